//! The encoding of log entries, snapshots and the input of the hash chain.
//!
//! These bytes are stored and sent, so they never change. Each encoding begins with a format byte, and a
//! number is never reused for another meaning; the golden bytes in `tests/issuer` check this. The code is
//! written by hand, so that no library update can change the encoding. Decoding rejects invalid bytes and
//! never panics.

mod bytes;
mod command;
mod event;
mod fields;
mod outcome;
mod snapshot;

use bytes::{Put, Reader};
use fencepost_core::limits::COMMAND_BYTES_MAX;

use crate::{Command, Event, InstanceId, NodeId, Outcome};

pub use snapshot::{Snapshot, SnapshotError};

/// The format of commands, outcomes and events.
const FORMAT: u8 = 1;

mod tag {
    pub(super) const BLANK: u8 = 0;
    pub(super) const ACQUIRE: u8 = 1;
    pub(super) const RENEW: u8 = 2;
    pub(super) const RELEASE: u8 = 3;
    pub(super) const EXPIRE: u8 = 4;
    pub(super) const REVOKE: u8 = 5;
    pub(super) const RAISE_FLOOR: u8 = 6;
    pub(super) const WITHDRAW: u8 = 7;
    pub(super) const PROMOTE: u8 = 8;
    pub(super) const ADMIT: u8 = 9;
    pub(super) const MEMBERS: u8 = 10;
    pub(super) const RAISE_LEVEL: u8 = 11;
    pub(super) const REVOKE_WITH_OPERATOR: u8 = 12;
    pub(super) const BEGIN_REVOCATION: u8 = 13;
    pub(super) const FINISH: u8 = 14;
}

/// Why bytes cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The format is unknown to this version.
    #[error("format {found} is unknown to this version")]
    Format {
        /// The format byte.
        found: u8,
    },
    /// A number has no meaning in this version.
    #[error("{what} number {found} is unknown to this version")]
    Tag {
        /// What the number denotes.
        what: &'static str,
        /// The number.
        found: u8,
    },
    /// The bytes end too early.
    #[error("the bytes end too early")]
    Truncated,
    /// Bytes follow after the end.
    #[error("bytes follow after the end")]
    Trailing,
    /// A field has an invalid value.
    #[error("{field} has an invalid value")]
    Field {
        /// The field.
        field: &'static str,
    },
    /// The bytes exceed the maximum length of a command.
    #[error("the bytes are longer than a command may be ({COMMAND_BYTES_MAX} bytes)")]
    TooLong,
}

/// A command that is too long for a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the command takes {bytes} bytes: it may take at most {COMMAND_BYTES_MAX}; split it")]
pub struct CommandTooLong {
    /// The encoded length.
    pub bytes: usize,
}

/// Encodes a command for the log. The leader does so once, before it proposes the command.
pub fn encode_command(command: &Command) -> Result<Vec<u8>, CommandTooLong> {
    let mut bytes = Vec::with_capacity(128);
    bytes.put_u8(FORMAT);
    command::put(&mut bytes, command);
    if bytes.len() > COMMAND_BYTES_MAX {
        return Err(CommandTooLong { bytes: bytes.len() });
    }
    Ok(bytes)
}

/// Returns whether an encoded command is a [`RaiseFloor`](crate::RaiseFloor), without decoding it.
#[must_use]
pub fn is_raise_floor(bytes: &[u8]) -> bool {
    bytes.starts_with(&[FORMAT, tag::RAISE_FLOOR])
}

/// Decodes a command. Names and TTLs are validated again.
pub fn decode_command(bytes: &[u8]) -> Result<Command, DecodeError> {
    if bytes.len() > COMMAND_BYTES_MAX {
        return Err(DecodeError::TooLong);
    }
    let mut reader = read_format(bytes)?;
    let command = command::read(&mut reader)?;
    reader.end()?;
    Ok(command)
}

/// Encodes an outcome as in the hash chain.
#[must_use]
pub fn encode_outcome(outcome: &Outcome) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(64);
    bytes.put_u8(FORMAT);
    outcome::put(&mut bytes, outcome);
    bytes
}

fn read_format(bytes: &[u8]) -> Result<Reader<'_>, DecodeError> {
    let mut reader = Reader::new(bytes);
    match reader.u8()? {
        FORMAT => Ok(reader),
        found => Err(DecodeError::Format { found }),
    }
}

/// Encodes an entry with a command, its outcome and its events for the hash chain.
pub(super) fn put_entry(
    bytes: &mut Vec<u8>,
    command: &Command,
    outcome: &Outcome,
    events: &[Event],
) {
    bytes.put_u8(FORMAT);
    command::put(bytes, command);
    outcome::put(bytes, outcome);
    bytes.put_varint(events.len() as u64);
    for event in events {
        event::put(bytes, event);
    }
}

/// Encodes an entry without a command for the hash chain.
pub(super) fn put_blank(bytes: &mut Vec<u8>) {
    bytes.put(&[FORMAT, tag::BLANK]);
}

/// Encodes a membership entry for the hash chain.
pub(super) fn put_members(bytes: &mut Vec<u8>, members: &[(NodeId, InstanceId)]) {
    bytes.put(&[FORMAT, tag::MEMBERS]);
    bytes.put_varint(members.len() as u64);
    for (id, instance) in members {
        bytes.put_u64(*id);
        bytes.put_u128(instance.get());
    }
}
