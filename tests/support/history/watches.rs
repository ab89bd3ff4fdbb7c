//! The messages that watchers received, over all nodes and connections.

use std::fmt;

use super::audit::{AuditEvent, token_of};

/// One watch, from its first cursor to its end.
#[derive(Clone, Debug, Default)]
pub struct WatchRecord {
    pub watcher: u32,
    /// The watch covers resources with this prefix.
    pub prefix: String,
    pub includes_renewals: bool,
    pub includes_pending_revocations: bool,
    /// The watch starts after this index.
    pub start_index: u64,
    pub messages: Vec<WatchMessage>,
    /// The watch ended with the error that the requested history is no longer available.
    pub history_lost: bool,
}

#[derive(Clone, Debug, Default)]
pub struct WatchMessage {
    pub node: u64,
    /// The number of the watcher's stream, from 1.
    pub stream: u32,
    /// All events up to this index have been delivered.
    pub cursor: u64,
    pub events: Vec<ObservedEvent>,
}

/// An event in a form that watch messages and audit logs share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedEvent {
    /// The event name of the audit log. For waiters that left the queue, it includes the reason.
    pub kind: String,
    pub resource: String,
    pub holder: String,
    /// 0 for events of the queue.
    pub token: u64,
    /// The position of a new waiter; 0 for all other events.
    pub position: u32,
    /// For grants and renewals only.
    pub lease_ms: u64,
    pub after_wait: bool,
}

impl WatchRecord {
    /// The index up to which the watcher has received all events.
    pub fn last_cursor(&self) -> u64 {
        self.messages
            .last()
            .map_or(self.start_index, |message| message.cursor)
    }

    /// How often the watch continued on another stream.
    pub fn resume_count(&self) -> u64 {
        let streams: std::collections::BTreeSet<u32> =
            self.messages.iter().map(|message| message.stream).collect();
        (streams.len() as u64).saturating_sub(1)
    }
}

impl ObservedEvent {
    /// Converts an audit event. Returns `None` for events that are not part of watches.
    pub fn from_audit(event: &AuditEvent) -> Option<Self> {
        let (kind, lease_ms) = match event.event.as_str() {
            "granted" => ("granted".to_owned(), event.lease_ms),
            "renewed" => ("renewed".to_owned(), event.ttl_ms),
            "left" => (format!("left: {}", event.how), 0),
            "queued" | "released" | "expired" | "revocation_pending" | "revoked" | "superseded" => {
                (event.event.clone(), 0)
            }
            _ => return None,
        };
        Some(Self {
            kind,
            resource: event.resource.clone(),
            holder: event.holder.clone(),
            token: token_of(event),
            position: event.position,
            lease_ms,
            after_wait: event.after_wait == Some(true),
        })
    }
}

impl fmt::Display for ObservedEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.kind, self.resource, self.holder)?;
        if self.token > 0 {
            write!(f, " token {}", self.token)?;
        }
        Ok(())
    }
}
