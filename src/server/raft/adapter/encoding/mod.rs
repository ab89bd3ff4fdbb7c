//! The stored and sent bytes of log entries and snapshot headers. They do not depend on openraft's types,
//! which change between versions.
//!
//! The first byte names the format. These numbers are never reused, and golden tests fix the bytes. All
//! numbers are big-endian.
//!
//! | first byte | entry payload |
//! |---|---|
//! | 1 | blank: a leader's first entry |
//! | 2 | a command, as `issuer::codec` writes it |
//! | 3 | a membership |

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use fencepost_issuer::{LogId, codec};
use thiserror::Error;

use super::types::{
    EntryPayload, Proposal, RaftMembership, SnapshotMeta, StoredMembership, to_log_id,
    to_raft_log_id,
};
use crate::{raft::NodeRecord, store::InstanceId};

const BLANK: u8 = 1;
const COMMAND: u8 = 2;
const MEMBERSHIP: u8 = 3;
const SNAPSHOT_HEADER: u8 = 1;

/// Stored or received bytes that this version does not write.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("cannot read {what}: {why}")]
pub(in crate::raft) struct DecodeError {
    what: &'static str,
    why: String,
    pub(in crate::raft) is_other_version: bool,
}

impl DecodeError {
    pub(in crate::raft) fn new(what: &'static str, why: impl Into<String>) -> Self {
        Self {
            what,
            why: why.into(),
            is_other_version: false,
        }
    }

    /// For a format or kind that a newer version may have added.
    fn other_version(what: &'static str, found: impl std::fmt::Display) -> Self {
        let why = format!(
            "{found}. Another version of fencepost wrote it: run this node with that version"
        );
        Self {
            what,
            why,
            is_other_version: true,
        }
    }

    pub(super) fn from_codec(what: &'static str, error: codec::DecodeError) -> Self {
        match error {
            codec::DecodeError::Format { .. } | codec::DecodeError::Tag { .. } => {
                Self::other_version(what, error)
            }
            _ => Self::new(what, error.to_string()),
        }
    }
}

impl From<DecodeError> for std::io::Error {
    fn from(error: DecodeError) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}

/// Starts the payload of a command. The codec's bytes follow.
pub(in crate::raft) fn command_prefix(body_bytes: usize) -> BytesMut {
    let mut payload = BytesMut::with_capacity(1 + body_bytes);
    payload.put_u8(COMMAND);
    payload
}

pub(super) fn command_body(proposal: &Proposal) -> &[u8] {
    proposal.0.get(1..).unwrap_or_default()
}

/// Returns the command in a stored entry; `None` for an entry of another kind.
pub(in crate::raft) fn stored_command(payload: Bytes) -> Option<fencepost_issuer::Command> {
    match decode_payload(payload).ok()? {
        EntryPayload::Normal(proposal) => codec::decode_command(command_body(&proposal)).ok(),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

/// Whether an entry raises the token floor.
pub(super) fn raises_floor(payload: &EntryPayload) -> bool {
    matches!(payload, EntryPayload::Normal(proposal) if codec::is_raise_floor(command_body(proposal)))
}

/// Checks an entry of another node. Once it is committed, every node must be able to apply it.
pub(in crate::raft) fn check_payload(payload: &EntryPayload) -> Result<(), DecodeError> {
    match payload {
        EntryPayload::Blank => Ok(()),
        EntryPayload::Normal(proposal) => codec::decode_command(command_body(proposal))
            .map(drop)
            .map_err(|error| DecodeError::from_codec("a command", error)),
        EntryPayload::Membership(membership) => check_voters(membership),
    }
}

fn check_voters(membership: &RaftMembership) -> Result<(), DecodeError> {
    match membership.voter_ids().next() {
        Some(_) => Ok(()),
        None => Err(DecodeError::new("a membership", "it has no voters")),
    }
}

/// Encodes an entry's payload. A command was encoded when it was proposed.
pub(in crate::raft) fn encode_payload(payload: &EntryPayload) -> Bytes {
    match payload {
        EntryPayload::Blank => Bytes::from_static(&[BLANK]),
        EntryPayload::Normal(proposal) => proposal.0.clone(),
        EntryPayload::Membership(membership) => {
            let mut bytes = BytesMut::new();
            bytes.put_u8(MEMBERSHIP);
            put_membership(&mut bytes, membership);
            bytes.freeze()
        }
    }
}

/// Decodes an entry's payload. A command stays encoded until it is applied.
pub(in crate::raft) fn decode_payload(payload: Bytes) -> Result<EntryPayload, DecodeError> {
    match payload.first() {
        Some(&BLANK) if payload.len() == 1 => Ok(EntryPayload::Blank),
        Some(&COMMAND) => Ok(EntryPayload::Normal(Proposal(payload))),
        Some(&MEMBERSHIP) => {
            let mut rest = payload.slice(1..);
            let membership = get_membership(&mut rest)?;
            expect_end(&rest, "a membership")?;
            Ok(EntryPayload::Membership(membership))
        }
        Some(&BLANK) => Err(DecodeError::new("a blank entry", "it has content")),
        Some(kind) => Err(DecodeError::other_version(
            "a log entry",
            format!("unknown kind {kind}"),
        )),
        None => Err(DecodeError::new("a log entry", "it is empty")),
    }
}

/// The metadata of a snapshot: its last entry, and the membership at that entry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(in crate::raft) struct SnapshotHeader {
    pub(super) last: Option<LogId>,
    pub(super) membership: StoredMembership,
}

impl SnapshotHeader {
    pub(in crate::raft) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.last.map(to_raft_log_id),
            last_membership: self.membership.clone(),
        }
    }

    /// Checks the header of another node's snapshot, which the leader of `term` sends. `committed` is the last entry
    /// that is known to be committed here. openraft panics if these rules are broken.
    pub(in crate::raft) fn check(
        &self,
        term: u64,
        committed: Option<LogId>,
    ) -> Result<(), DecodeError> {
        const WHAT: &str = "a snapshot header";
        let last = self
            .last
            .ok_or_else(|| DecodeError::new(WHAT, "it names no last entry"))?;
        if last.term > term {
            let why = format!("entry {last} is newer than the leader's term, {term}");
            return Err(DecodeError::new(WHAT, why));
        }
        if let Some(committed) = committed
            && last > committed
            && last.index <= committed.index
        {
            let why = format!("entry {last} contradicts {committed}, which is committed here");
            return Err(DecodeError::new(WHAT, why));
        }
        check_voters(self.membership.membership())
    }

    pub(in crate::raft) fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_u8(SNAPSHOT_HEADER);
        put_log_id(&mut bytes, self.last);
        put_log_id(&mut bytes, (*self.membership.log_id()).map(to_log_id));
        put_membership(&mut bytes, self.membership.membership());
        bytes.freeze()
    }

    pub(in crate::raft) fn decode(mut bytes: Bytes) -> Result<Self, DecodeError> {
        const WHAT: &str = "a snapshot header";
        match bytes.try_get_u8() {
            Ok(SNAPSHOT_HEADER) => {}
            Ok(other) => {
                return Err(DecodeError::other_version(
                    WHAT,
                    format!("unknown format {other}"),
                ));
            }
            Err(_) => return Err(DecodeError::new(WHAT, "it is empty")),
        }
        let last = get_log_id(&mut bytes)?;
        let at = get_log_id(&mut bytes)?;
        let membership = get_membership(&mut bytes)?;
        expect_end(&bytes, WHAT)?;
        let membership = StoredMembership::new(at.map(to_raft_log_id), membership);
        Ok(Self { last, membership })
    }
}

fn put_membership(bytes: &mut BytesMut, membership: &RaftMembership) {
    let configs = membership.get_joint_config();
    put_count(bytes, configs.len());
    for config in configs {
        put_ids(bytes, config);
    }
    let nodes: Vec<_> = membership.nodes().collect();
    put_count(bytes, nodes.len());
    for (id, node) in nodes {
        bytes.put_u64(*id);
        bytes.put_slice(&node.instance.to_bytes());
        put_text(bytes, &node.peer_address);
        put_text(bytes, &node.client_address);
    }
}

fn get_membership(bytes: &mut Bytes) -> Result<RaftMembership, DecodeError> {
    let mut configs = Vec::new();
    for _ in 0..get_count(bytes)? {
        configs.push(get_ids(bytes)?);
    }
    let mut nodes = BTreeMap::new();
    for _ in 0..get_count(bytes)? {
        let id = bytes.try_get_u64().map_err(truncated)?;
        let mut instance = [0; 16];
        bytes.try_copy_to_slice(&mut instance).map_err(truncated)?;
        let record = NodeRecord {
            instance: InstanceId::from_bytes(instance),
            peer_address: get_text(bytes)?,
            client_address: get_text(bytes)?,
        };
        nodes.insert(id, record);
    }
    if configs.is_empty() && nodes.is_empty() {
        return Ok(RaftMembership::default());
    }
    RaftMembership::new(configs, nodes)
        .map_err(|error| DecodeError::new("a membership", error.to_string()))
}

fn put_ids(bytes: &mut BytesMut, ids: &BTreeSet<u64>) {
    put_count(bytes, ids.len());
    for id in ids {
        bytes.put_u64(*id);
    }
}

fn get_ids(bytes: &mut Bytes) -> Result<BTreeSet<u64>, DecodeError> {
    let count = get_count(bytes)?;
    (0..count)
        .map(|_| bytes.try_get_u64().map_err(truncated))
        .collect()
}

fn put_log_id(bytes: &mut BytesMut, id: Option<LogId>) {
    match id {
        None => bytes.put_u8(0),
        Some(id) => {
            bytes.put_u8(1);
            bytes.put_u64(id.term);
            bytes.put_u64(id.index);
        }
    }
}

fn get_log_id(bytes: &mut Bytes) -> Result<Option<LogId>, DecodeError> {
    match bytes.try_get_u8().map_err(truncated)? {
        0 => Ok(None),
        1 => {
            let term = bytes.try_get_u64().map_err(truncated)?;
            let index = bytes.try_get_u64().map_err(truncated)?;
            Ok(Some(LogId::new(term, index)))
        }
        other => Err(DecodeError::new(
            "a log id",
            format!("unknown mark {other}"),
        )),
    }
}

fn put_text(bytes: &mut BytesMut, text: &str) {
    put_count(bytes, text.len());
    bytes.put_slice(text.as_bytes());
}

fn get_text(bytes: &mut Bytes) -> Result<String, DecodeError> {
    let length = get_count(bytes)?;
    if bytes.remaining() < length {
        return Err(truncated(()));
    }
    let text = bytes.split_to(length);
    String::from_utf8(text.to_vec()).map_err(|_| DecodeError::new("an address", "it is not UTF-8"))
}

/// Counts have 32 bits. The numbers of nodes and ids and the lengths of addresses are limited far below that.
fn put_count(bytes: &mut BytesMut, count: usize) {
    bytes.put_u32(u32::try_from(count).expect("a membership has fewer than 2^32 of anything"));
}

fn get_count(bytes: &mut Bytes) -> Result<usize, DecodeError> {
    let count = bytes.try_get_u32().map_err(truncated)?;
    usize::try_from(count).map_err(truncated)
}

fn expect_end(bytes: &Bytes, what: &'static str) -> Result<(), DecodeError> {
    if bytes.is_empty() {
        return Ok(());
    }
    Err(DecodeError::new(
        what,
        format!("{} bytes too many", bytes.len()),
    ))
}

fn truncated<E>(_: E) -> DecodeError {
    DecodeError::new("stored bytes", "they end too early")
}

#[cfg(test)]
mod tests;
