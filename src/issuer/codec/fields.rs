//! Encoding of the core types in commands, outcomes and snapshots.

use fencepost_core::grant::{EndedHow, GrantStage, LeftHow, Revocation, Ttl};
use fencepost_core::resource::{CallerName, Holder, ResourceName, RevokeReason};
use fencepost_core::token::{Token, TokenValue};

use super::DecodeError;
use super::bytes::{Put, Reader};
use crate::Level;

pub(super) fn put_token(bytes: &mut Vec<u8>, token: &Token) {
    bytes.put_u64(token.value().get());
    bytes.put_u64(token.term());
    bytes.put_u64(token.index());
}

pub(super) fn token(reader: &mut Reader<'_>) -> Result<Token, DecodeError> {
    Ok(Token::new(
        token_value(reader)?,
        reader.u64()?,
        reader.u64()?,
    ))
}

pub(super) fn token_value(reader: &mut Reader<'_>) -> Result<TokenValue, DecodeError> {
    TokenValue::new(reader.u64()?).map_err(|_| DecodeError::Field { field: "token" })
}

pub(super) fn put_ttl(bytes: &mut Vec<u8>, ttl: Ttl) {
    bytes.put_varint(ttl.as_ms());
}

pub(super) fn ttl(reader: &mut Reader<'_>) -> Result<Ttl, DecodeError> {
    Ttl::from_ms(reader.varint()?).map_err(|_| DecodeError::Field { field: "ttl" })
}

/// Zero encodes `None`; it is not a valid TTL.
pub(super) fn put_optional_ttl(bytes: &mut Vec<u8>, ttl: Option<Ttl>) {
    bytes.put_varint(ttl.map_or(0, Ttl::as_ms));
}

pub(super) fn optional_ttl(reader: &mut Reader<'_>) -> Result<Option<Ttl>, DecodeError> {
    match reader.varint()? {
        0 => Ok(None),
        ms => Ttl::from_ms(ms)
            .map(Some)
            .map_err(|_| DecodeError::Field { field: "ttl" }),
    }
}

pub(super) fn resource(reader: &mut Reader<'_>) -> Result<ResourceName, DecodeError> {
    let field = "resource";
    ResourceName::new(reader.text(field)?).map_err(|_| DecodeError::Field { field })
}

pub(super) fn holder(reader: &mut Reader<'_>) -> Result<Holder, DecodeError> {
    let field = "holder";
    Holder::new(reader.text(field)?).map_err(|_| DecodeError::Field { field })
}

/// Empty text encodes `None`; it is not a valid reason.
pub(super) fn put_reason(bytes: &mut Vec<u8>, reason: Option<&RevokeReason>) {
    bytes.put_text(reason.map_or("", RevokeReason::as_str));
}

pub(super) fn reason(reader: &mut Reader<'_>) -> Result<Option<RevokeReason>, DecodeError> {
    let field = "reason";
    match reader.text(field)? {
        "" => Ok(None),
        text => RevokeReason::new(text)
            .map(Some)
            .map_err(|_| DecodeError::Field { field }),
    }
}

/// `None` has the same bytes as a revocation without a reason and an operator.
pub(super) fn put_revocation(bytes: &mut Vec<u8>, revocation: Option<&Revocation>) {
    put_reason(bytes, revocation.and_then(|it| it.reason.as_ref()));
    let operator = revocation.and_then(|it| it.operator.as_ref());
    bytes.put_text(operator.map_or("", CallerName::as_str));
}

pub(super) fn revocation(reader: &mut Reader<'_>) -> Result<Revocation, DecodeError> {
    let (reason, field) = (reason(reader)?, "operator");
    let operator = match reader.text(field)? {
        "" => None,
        text => Some(CallerName::new(text).map_err(|_| DecodeError::Field { field })?),
    };
    Ok(Revocation { reason, operator })
}

pub(super) fn put_level(bytes: &mut Vec<u8>, level: Level) {
    bytes.put_varint(u64::from(level.get()));
}

/// Nothing stores the initial level, which is the absence of a number.
pub(super) fn level(reader: &mut Reader<'_>) -> Result<Level, DecodeError> {
    match Level::new(reader.varint_u32("level")?) {
        Level::INITIAL => Err(DecodeError::Field { field: "level" }),
        level if level > Level::NEWEST => Err(DecodeError::Tag {
            what: "level",
            found: u8::try_from(level.get()).unwrap_or(u8::MAX),
        }),
        level => Ok(level),
    }
}

pub(super) fn put_stage(bytes: &mut Vec<u8>, stage: GrantStage) {
    bytes.put_u8(match stage {
        GrantStage::Working => 1,
        GrantStage::Finished => 2,
        GrantStage::RevocationPending => 3,
    });
}

pub(super) fn stage(reader: &mut Reader<'_>) -> Result<GrantStage, DecodeError> {
    match reader.u8()? {
        1 => Ok(GrantStage::Working),
        2 => Ok(GrantStage::Finished),
        3 => Ok(GrantStage::RevocationPending),
        found => Err(DecodeError::Tag {
            what: "stage",
            found,
        }),
    }
}

pub(super) fn flag(reader: &mut Reader<'_>, field: &'static str) -> Result<bool, DecodeError> {
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(DecodeError::Field { field }),
    }
}

pub(super) fn put_ended_how(bytes: &mut Vec<u8>, how: EndedHow) {
    bytes.put_u8(match how {
        EndedHow::Released => 1,
        EndedHow::Expired => 2,
        EndedHow::Revoked => 3,
        EndedHow::Superseded => 4,
    });
}

pub(super) fn ended_how(reader: &mut Reader<'_>) -> Result<EndedHow, DecodeError> {
    match reader.u8()? {
        1 => Ok(EndedHow::Released),
        2 => Ok(EndedHow::Expired),
        3 => Ok(EndedHow::Revoked),
        4 => Ok(EndedHow::Superseded),
        found => Err(DecodeError::Tag { what: "end", found }),
    }
}

pub(super) fn put_left_how(bytes: &mut Vec<u8>, how: LeftHow) {
    bytes.put_u8(match how {
        LeftHow::Withdrawn => 1,
        LeftHow::WaitedOut => 2,
        LeftHow::Superseded => 3,
        LeftHow::Detached => 4,
    });
}

pub(super) fn left_how(reader: &mut Reader<'_>) -> Result<LeftHow, DecodeError> {
    let what = "queue departure";
    match reader.u8()? {
        1 => Ok(LeftHow::Withdrawn),
        2 => Ok(LeftHow::WaitedOut),
        3 => Ok(LeftHow::Superseded),
        4 => Ok(LeftHow::Detached),
        found => Err(DecodeError::Tag { what, found }),
    }
}
