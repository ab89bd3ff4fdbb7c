//! Reads the audit log of a node (`fencepost serve --audit-log`): one JSON object per line and applied entry.
//!
//! After a restart, a node writes a `start` line, applies some entries again and writes them again. After
//! it receives a snapshot, it writes a `snapshot` line and continues from there. A killed process may leave an
//! incomplete line. The reader skips it, because the node had acknowledged nothing in it.

use std::{fs, io, path::Path};

use serde::Deserialize;

use super::Timestamp;

/// The audit log of one node, over all its restarts.
#[derive(Clone, Debug, Default)]
pub struct NodeAudit {
    pub node: u64,
    pub lines: Vec<AuditLine>,
    /// The number of lines that are not valid JSON: at most one per kill.
    pub torn_lines: usize,
    /// The node was removed from the cluster, so it lacks the later entries.
    pub was_removed: bool,
}

/// One line, without the fields that the checks do not need.
#[derive(Clone, Debug, Deserialize)]
pub struct AuditLine {
    pub kind: AuditLineKind,
    pub term: u64,
    pub index: u64,
    /// The chained hash up to and including this entry.
    pub hash: String,
    /// Starts only.
    #[serde(default)]
    pub node_id: u64,
    /// Starts only.
    pub cluster_id: Option<String>,
    /// The leader's wall clock, in the format of RFC 3339.
    pub proposed_at: Option<String>,
    /// When the harness saw the line. Only the simulation knows it.
    #[serde(skip)]
    pub seen_at: Timestamp,
    #[serde(default)]
    pub command: AuditCommand,
    #[serde(default)]
    pub outcome: AuditOutcome,
    #[serde(default)]
    pub events: Vec<AuditEvent>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditLineKind {
    /// A process started. Index and hash are those of the state that it loaded from disk.
    Start,
    /// A snapshot from the leader replaced the state.
    Snapshot,
    Blank,
    Membership,
    Entry,
}

/// The fields of all commands. `docs/audit-log.md` says which ones each has.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct AuditCommand {
    pub op: String,
    pub resource: String,
    pub holder: String,
    pub request_id: String,
    pub attempt: u32,
    pub ttl_ms: u64,
    pub wait_ms: u64,
    pub token: String,
    pub reason: Option<String>,
    pub above: String,
    pub once: bool,
    pub how: String,
    /// The items of an expiry, a renewal and a withdrawal.
    pub leases: Vec<AuditItem>,
    pub renewals: Vec<AuditItem>,
    pub places: Vec<AuditItem>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct AuditItem {
    pub token: String,
    /// The number of renewals that the leader knew when it computed the deadline.
    pub renewals: u64,
    /// 0 keeps the TTL.
    pub ttl_ms: u64,
    pub request_id: String,
    pub attempt: u32,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub struct AuditOutcome {
    pub result: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct AuditEvent {
    pub event: String,
    pub resource: String,
    pub holder: String,
    pub token: String,
    pub request_id: String,
    pub ttl_ms: u64,
    /// Grants only: the initial lease.
    pub lease_ms: u64,
    /// Grants only: the grant came from the queue.
    pub after_wait: bool,
    /// New waiters only: the position in the queue, from 1.
    pub position: u32,
    /// Waiters that left without a grant: how they left the queue.
    pub how: String,
}

impl NodeAudit {
    /// Reads a node's file. A missing file is an error: without an audit log, there is nothing to compare.
    pub fn read(node: u64, path: &Path) -> io::Result<Self> {
        Ok(Self::parse(node, &fs::read_to_string(path)?))
    }

    pub fn parse(node: u64, text: &str) -> Self {
        let mut audit = Self {
            node,
            ..Self::default()
        };
        for line in text.lines().filter(|line| !line.is_empty()) {
            match serde_json::from_str::<AuditLine>(line) {
                Ok(line) => audit.lines.push(line),
                Err(_) => audit.torn_lines += 1,
            }
        }
        audit
    }
}

impl AuditLine {
    /// Whether the node has loaded a state, and not applied an entry.
    pub fn is_load(&self) -> bool {
        matches!(self.kind, AuditLineKind::Start | AuditLineKind::Snapshot)
    }
}

impl AuditCommand {
    /// The number of renewals that the leader knew when it expired this token. Returns 0 if the command does
    /// not contain the token; then any renewal is a contradiction.
    pub fn renewals_of(&self, token: u64) -> u64 {
        let due = self
            .leases
            .iter()
            .find(|due| due.token == token.to_string());
        due.map_or(0, |due| due.renewals)
    }
}

impl AuditEvent {
    /// The token as a number, or 0 if the event has none.
    pub fn token(&self) -> u64 {
        self.token.parse().unwrap_or(0)
    }
}

#[test]
fn reads_audit_lines_and_skips_a_torn_one() {
    let text = r#"
{"v":1,"kind":"start","term":0,"index":0,"hash":"00","at":"2026-01-01T00:00:00Z","cluster_id":"c","node_id":1,"boot":1}
{"v":1,"kind":"blank","term":1,"index":1,"hash":"00"}
{"v":1,"kind":"entry","term":1,"index":2,"hash":"a1","command":{"op":"acquire","resource":"r","holder":"h","ttl_ms":900,"request_id":"07","attempt":1,"wait_ms":0},"outcome":{"result":"granted"},"events":[{"event":"granted","resource":"r","holder":"h","token":"65538","ttl_ms":900,"request_id":"07","after_wait":false}]}
{"v":1,"kind":"entry","term":1,"ind
{"v":1,"kind":"entry","term":1,"index":3,"hash":"a2","command":{"op":"expire","leases":[{"token":"65538","renewals":2}]},"outcome":{"result":"expire"},"events":[{"event":"expired","resource":"r","holder":"h","token":"65538","renewals":3}]}
"#;
    let audit = NodeAudit::parse(1, text);
    assert_eq!((audit.lines.len(), audit.torn_lines), (4, 1));
    assert_eq!(audit.lines[2].events[0].token(), 65_538);
    assert_eq!(audit.lines[3].command.renewals_of(65_538), 2);
    assert_eq!(audit.lines[3].command.renewals_of(65_539), 0);
}
