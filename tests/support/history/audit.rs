//! Reads the audit log of a node (`fencepost serve --audit-log`): one JSON object per line and applied entry.
//!
//! After a restart, a node writes a `start` line, applies some entries again and writes them again. After
//! it receives a snapshot, it writes a `snapshot` line and continues from there. A killed process may leave an
//! incomplete line. The reader skips it, because the node had acknowledged nothing in it.

use std::{fs, io, ops::Deref, path::Path};

use fencepost_core::audit::LogLine;
pub use fencepost_core::audit::{
    Command as AuditCommand, Event as AuditEvent, Kind as AuditLineKind,
};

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

/// A line with a position in the log.
#[derive(Clone, Debug)]
pub struct AuditLine {
    pub line: LogLine,
    /// When the harness saw the line. Only the simulation knows it.
    pub seen_at: Timestamp,
}

impl Deref for AuditLine {
    type Target = LogLine;

    fn deref(&self) -> &LogLine {
        &self.line
    }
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
            match serde_json::from_str::<LogLine>(line) {
                Ok(line) if line.kind != AuditLineKind::Unknown => audit.lines.push(AuditLine {
                    line,
                    seen_at: Timestamp::ZERO,
                }),
                _ => audit.torn_lines += 1,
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

    pub fn events(&self) -> &[AuditEvent] {
        self.line.events.as_deref().unwrap_or_default()
    }

    /// The number of renewals that the leader knew when it expired this token. Returns 0 if the command does
    /// not contain the token; then any renewal is a contradiction.
    pub fn renewals_of(&self, token: u64) -> u64 {
        let mut leases = self.command.leases.iter().flatten();
        let due = leases.find(|due| due.token == token.to_string());
        due.and_then(|due| due.renewals).unwrap_or(0)
    }
}

/// The token of an event as a number, or 0 if it has none.
pub fn token_of(event: &AuditEvent) -> u64 {
    event.token.parse().unwrap_or(0)
}

/// The reason of a revocation, which is empty if it has none.
pub fn reason_of(command: &AuditCommand) -> &str {
    let reason = command.reason.as_ref().and_then(Option::as_deref);
    reason.unwrap_or_default()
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
    assert_eq!(token_of(&audit.lines[2].events()[0]), 65_538);
    assert_eq!(audit.lines[3].renewals_of(65_538), 2);
    assert_eq!(audit.lines[3].renewals_of(65_539), 0);
}
