//! Converts between protobuf messages and the values of the state machine.

use std::fmt::Display;

use fencepost_core::grant::{EndedHow, GrantStage, LeftHow, RequestId, Ttl};
use fencepost_core::limits::WAIT_MS_MAX;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::{Token, TokenValue};
use fencepost_issuer::{Acquire, Event, LiveGrant, Machine, RequestKey};
use fencepost_proto::failure::Failure;
use fencepost_proto::v1::{self, WatchEventKind as Kind};

use super::node::wall_ms;

/// Names the `field` of a value that is not valid.
pub(super) fn valid<T>(field: &str, value: Result<T, impl Display>) -> Result<T, Failure> {
    value.map_err(|error| Failure::invalid(field, error.to_string()))
}

pub(super) fn resource(name: &str) -> Result<ResourceName, Failure> {
    valid("resource", ResourceName::new(name))
}

pub(super) fn token(value: u64) -> Result<TokenValue, Failure> {
    valid("token", TokenValue::new(value))
}

pub(super) fn request_key(name: &str, holder: &str, id: &[u8]) -> Result<RequestKey, Failure> {
    let holder = valid("holder", Holder::new(holder))?;
    let id = valid("request_id", RequestId::new(id))?;
    Ok(RequestKey::new(&id, &resource(name)?, &holder))
}

pub(super) fn acquire(request: &v1::AcquireRequest) -> Result<Acquire, Failure> {
    let wait_ms = u32::try_from(request.wait_ms).ok();
    let wait_ms = wait_ms.filter(|_| request.wait_ms <= WAIT_MS_MAX);
    let too_long = || Failure::invalid("wait_ms", format!("it must be at most {WAIT_MS_MAX}"));
    Ok(Acquire {
        resource: resource(&request.resource)?,
        holder: valid("holder", Holder::new(request.holder.as_str()))?,
        ttl: valid("ttl_ms", Ttl::from_ms(request.ttl_ms))?,
        request: request_key(&request.resource, &request.holder, &request.request_id)?,
        attempt: request.attempt,
        asked_at: None,
        wait_ms: wait_ms.ok_or_else(too_long)?,
        stamped_at_ms: wall_ms(),
    })
}

/// The response for a live grant.
pub(super) fn granted(machine: &Machine, token: Token, replayed: bool) -> v1::Granted {
    let grant = machine.grant(token.value()).expect("the grant is live");
    v1::Granted {
        token: Some(token.into()),
        lease_ms: grant.lease().as_ms(),
        after_wait: grant.after_wait,
        replayed,
        granted_at_unix_ms: grant.granted_at_ms,
        uncommitted: false,
    }
}

pub(super) fn ended(token: TokenValue, how: EndedHow) -> v1::Ended {
    v1::Ended {
        token: Some(Token::new(token, 0, 0).into()),
        how: v1::EndedHow::from(how).into(),
    }
}

pub(super) fn left(how: LeftHow) -> v1::Left {
    let how = v1::LeftHow::from(how).into();
    v1::Left { how }
}

pub(super) fn grant(live: LiveGrant<'_>) -> v1::Grant {
    let grant = live.grant;
    v1::Grant {
        resource: grant.resource.to_string(),
        holder: grant.holder.to_string(),
        token: Some(grant.token.into()),
        ttl_ms: grant.ttl.as_ms(),
        remaining_ms: u64::try_from(live.remaining.as_millis()).unwrap_or(u64::MAX),
        renewals: grant.renewals,
        granted_at_unix_ms: grant.granted_at_ms,
        expires_at_unix_ms: grant.expires_at_ms,
        revocation: None,
        finished: grant.stage == GrantStage::Finished,
    }
}

/// Returns `None` for events that a watch does not report.
pub(super) fn event(event: &Event) -> Option<v1::WatchEvent> {
    let mut message = v1::WatchEvent {
        resource: event.resource()?.to_string(),
        holder: event.holder()?.to_string(),
        at_unix_ms: wall_ms(),
        ..v1::WatchEvent::default()
    };
    let (kind, token) = match *event {
        Event::Granted {
            token,
            lease,
            after_wait,
            ..
        } => {
            (message.lease_ms, message.after_wait) = (lease.as_ms(), after_wait);
            (Kind::Granted, Some(token))
        }
        Event::Renewed { token, ttl, .. } => {
            message.lease_ms = ttl.as_ms();
            (Kind::Renewed, Some(token))
        }
        Event::Ended { token, how, .. } => (ended_kind(how), Some(token)),
        Event::Queued { position, .. } => {
            message.position = position;
            (Kind::Queued, None)
        }
        Event::Left { how, .. } => (left_kind(how), None),
        // This cluster revokes only at once.
        Event::RevocationPending { .. } | Event::FloorRaised { .. } | Event::Admitted { .. } => {
            return None;
        }
    };
    (message.kind, message.token) = (kind.into(), token.map(Into::into));
    Some(message)
}

fn ended_kind(how: EndedHow) -> Kind {
    match how {
        EndedHow::Released => Kind::Released,
        EndedHow::Expired => Kind::Expired,
        EndedHow::Revoked => Kind::Revoked,
        EndedHow::Superseded => Kind::Superseded,
    }
}

fn left_kind(how: LeftHow) -> Kind {
    match how {
        LeftHow::Withdrawn => Kind::Withdrawn,
        LeftHow::WaitedOut => Kind::WaitedOut,
        LeftHow::Superseded => Kind::PlaceSuperseded,
        LeftHow::Detached => Kind::Detached,
    }
}
