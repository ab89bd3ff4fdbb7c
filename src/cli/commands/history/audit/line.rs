//! Parses the lines of an audit log, as `docs/audit-log.md` describes them.

use fencepost_core::audit::{self, CallLine, Event, Kind};
use fencepost_core::grant::ClusterId;
use fencepost_core::resource::ResourceName;
use memchr::memmem::Finder;
use serde::Deserialize;

use crate::commands::history::time::parse_rfc3339;

pub(super) const VERSION: u64 = audit::VERSION;

pub(super) enum AuditLine {
    Log(LogLine),
    /// A line without a position in the log, such as that of a refused call.
    Other,
}

pub(super) enum LineError {
    Damaged,
    Version(u64),
}

pub(super) struct LogLine {
    pub(super) kind: LineKind,
    pub(super) index: u64,
    pub(super) written_ms: u64,
    /// Old nodes do not write this, and some entries have no such time.
    pub(super) proposed_ms: Option<u64>,
    pub(super) cluster: Option<ClusterId>,
    /// The events of an entry, or the grants of a snapshot.
    pub(super) events: Vec<Event>,
    /// The reason in the command of a revocation. Old nodes do not repeat it in the event.
    pub(super) reason: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LineKind {
    /// The node applied the entry at this index.
    Entry,
    /// The node started or received a snapshot, and continues after this index.
    State,
}

/// The only field that lines of all versions have.
#[derive(Deserialize)]
struct VersionJson {
    v: u64,
}

pub(super) fn parse(text: &[u8]) -> Result<AuditLine, LineError> {
    let json = match serde_json::from_slice::<audit::LogLine>(text) {
        Ok(json) if json.v == VERSION => json,
        _ => return parse_other(text),
    };
    let kind = match json.kind {
        Kind::Entry | Kind::Blank | Kind::Membership => LineKind::Entry,
        Kind::Start | Kind::Snapshot => LineKind::State,
        _ => return Ok(AuditLine::Other),
    };
    let grants = json.grants.into_iter().flatten().map(|grant| {
        let mut held = Event::default();
        (held.resource, held.holder, held.token) = (grant.resource, grant.holder, grant.token);
        held
    });
    let time = |text: &str| parse_rfc3339(text).ok_or(LineError::Damaged);
    Ok(AuditLine::Log(LogLine {
        kind,
        index: json.index,
        written_ms: time(&json.at)?,
        proposed_ms: json.proposed_at.as_deref().map(time).transpose()?,
        cluster: json.cluster_id.flatten().and_then(|id| id.parse().ok()),
        events: json.events.into_iter().flatten().chain(grants).collect(),
        reason: json.command.reason.flatten(),
    }))
}

fn parse_other(text: &[u8]) -> Result<AuditLine, LineError> {
    match serde_json::from_slice(text) {
        Ok(VersionJson { v }) if v != VERSION => return Err(LineError::Version(v)),
        _ => {}
    }
    match serde_json::from_slice::<CallLine>(text).map(|call| call.kind) {
        Ok(Kind::OperatorCall | Kind::RefusedCall | Kind::Unknown) => Ok(AuditLine::Other),
        _ => Err(LineError::Damaged),
    }
}

/// Recognizes lines about other resources much more quickly than a parser.
pub(super) struct LineFilter {
    resource: Finder<'static>,
    index: Finder<'static>,
}

impl LineFilter {
    pub(super) fn new(resource: &ResourceName) -> Self {
        Self {
            resource: Finder::new(&format!("\"{resource}\"")).into_owned(),
            index: Finder::new("\"index\":"),
        }
    }

    /// Returns the index of a line of the kind `entry` that does not name the resource. `None` if the line has to be
    /// parsed, also because a tool has changed its layout.
    ///
    /// Without escapes, a name has one spelling and contains no quote. So a name cannot imitate a field.
    pub(super) fn unrelated_entry(&self, text: &[u8]) -> Option<u64> {
        let has_escapes = memchr::memchr(b'\\', text).is_some();
        if has_escapes || !text.ends_with(b",\"v\":1}\n") || self.resource.find(text).is_some() {
            return None;
        }
        let value = &text[self.index.find(text)? + self.index.needle().len()..];
        let (digits, rest) = value.split_at(value.iter().position(|byte| *byte == b',')?);
        let index = str::from_utf8(digits).ok()?.parse().ok()?;
        rest.starts_with(b",\"kind\":\"entry\"").then_some(index)
    }
}
