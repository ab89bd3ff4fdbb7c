//! The lines of the audit log. For the crates of fencepost only: nodes write these types, and `fencepost history` and
//! the tests read them. `docs/audit-log.md` describes the format for users.
//!
//! - Readers ignore unknown fields and kinds. [`VERSION`] increases when a field changes its meaning.
//! - A line has only the fields of its kind, command or event. The others are `None` here, or empty or 0 if no line
//!   can have that value.
//! - Tokens, hashes and request ids are strings, because they can exceed 2^53. Times have the format of RFC 3339.
//! - Fields are declared, and so written, in alphabetical order. `fencepost history` skips lines by this layout.

#![allow(missing_docs, reason = "docs/audit-log.md describes each field")]

use serde::{Deserialize, Deserializer, Serialize};

/// The field `v` of every line.
pub const VERSION: u64 = 1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Kind {
    /// A process started. Index and hash are those of the state that it loaded from disk.
    Start,
    /// A snapshot from the leader replaced the state.
    Snapshot,
    /// The node applied a command.
    Entry,
    Blank,
    Membership,
    OperatorCall,
    RefusedCall,
    /// A kind of a later release.
    #[default]
    #[serde(other)]
    Unknown,
}

/// A line with a position in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LogLine {
    #[serde(default)]
    pub at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boot: Option<u64>,
    /// `null` in the `start` line of a node that belongs to no cluster yet.
    #[serde(default, deserialize_with = "nullable")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<Option<String>>,
    #[serde(default, skip_serializing_if = "is_absent")]
    pub command: Command,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub events: Option<Vec<Event>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grants: Option<Vec<Item>>,
    #[serde(default)]
    pub hash: String,
    pub index: u64,
    pub kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub marks: Option<Vec<Item>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u64>,
    #[serde(default, skip_serializing_if = "is_absent")]
    pub outcome: Outcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proposed_at: Option<String>,
    #[serde(default)]
    pub term: u64,
    #[serde(default)]
    pub v: u64,
}

/// A line about a call. It has no position in the log, because the node decides about the call alone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CallLine {
    pub at: String,
    #[serde(default)]
    pub caller: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    pub kind: Kind,
    #[serde(default, skip_serializing_if = "is_absent")]
    pub left_out: u64,
    #[serde(default)]
    pub method: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    pub v: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// The command of an entry: `op` and its parameters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Command {
    #[serde(skip_serializing_if = "is_absent")]
    pub above: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub attempt: Option<u32>,
    #[serde(skip_serializing_if = "is_absent")]
    pub holder: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub how: String,
    /// The items of an expiry.
    #[serde(skip_serializing_if = "is_absent")]
    pub leases: Option<Vec<Item>>,
    #[serde(skip_serializing_if = "is_absent")]
    pub level: u32,
    #[serde(skip_serializing_if = "is_absent")]
    pub once: Option<bool>,
    pub op: String,
    /// In a revocation.
    #[serde(skip_serializing_if = "is_absent")]
    pub operator: String,
    /// The items of a withdrawal.
    #[serde(skip_serializing_if = "is_absent")]
    pub places: Option<Vec<Item>>,
    /// `null` in a revocation without a reason.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_absent")]
    pub reason: Option<Option<String>>,
    /// The items of a renewal.
    #[serde(skip_serializing_if = "is_absent")]
    pub renewals: Option<Vec<Item>>,
    #[serde(skip_serializing_if = "is_absent")]
    pub request_id: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub resource: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub token: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub ttl_ms: u64,
    #[serde(skip_serializing_if = "is_absent")]
    pub wait_ms: Option<u64>,
}

/// An element of a list: a grant or a mark in a snapshot, or a lease or a request in a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Item {
    #[serde(skip_serializing_if = "is_absent")]
    pub attempt: Option<u32>,
    #[serde(skip_serializing_if = "is_absent")]
    pub holder: String,
    /// In an expiry: the number of renewals that the leader knew when it computed the deadline.
    #[serde(skip_serializing_if = "is_absent")]
    pub renewals: Option<u64>,
    #[serde(skip_serializing_if = "is_absent")]
    pub request_id: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub resource: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub token: String,
    /// A renewal without it keeps the TTL.
    #[serde(skip_serializing_if = "is_absent")]
    pub ttl_ms: u64,
}

/// The outcome of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Outcome {
    /// In a withdrawal: the outcome for each request.
    #[serde(skip_serializing_if = "is_absent")]
    pub places: Option<Vec<String>>,
    pub result: String,
}

/// A change that a command caused: `event` and its details.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Event {
    /// Whether a grant came from the queue.
    #[serde(skip_serializing_if = "is_absent")]
    pub after_wait: Option<bool>,
    #[serde(skip_serializing_if = "is_absent")]
    pub attempt: Option<u32>,
    pub event: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub floor: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub holder: String,
    /// How a waiter left the queue without a grant.
    #[serde(skip_serializing_if = "is_absent")]
    pub how: String,
    /// The first lease of a grant.
    #[serde(skip_serializing_if = "is_absent")]
    pub lease_ms: u64,
    /// Who has revoked the grant.
    #[serde(skip_serializing_if = "is_absent")]
    pub operator: String,
    /// The position of a new waiter in the queue, from 1.
    #[serde(skip_serializing_if = "is_absent")]
    pub position: u32,
    /// Why the grant was revoked.
    #[serde(skip_serializing_if = "is_absent")]
    pub reason: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub renewals: Option<u64>,
    #[serde(skip_serializing_if = "is_absent")]
    pub request_id: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub resource: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub token: String,
    #[serde(skip_serializing_if = "is_absent")]
    pub ttl_ms: u64,
    #[serde(skip_serializing_if = "is_absent")]
    pub wait_ms: Option<u64>,
}

fn is_absent<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Reads `null` as `Some(None)`, so that it differs from a missing field.
fn nullable<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(from).map(Some)
}
