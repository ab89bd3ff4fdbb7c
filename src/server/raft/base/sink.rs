//! Observers of applied entries.

use std::{sync::Arc, time::Duration};

use fencepost_issuer::{Command, Event, InstanceId, LogId, Outcome, Replica};

/// Receives each applied entry in log order, on every node, before its result is returned.
///
/// A node has several sinks: the audit log, the history for watches, and the waiting calls. They all receive
/// every entry, and are called in the order in which the node was given them. These calls block the state
/// machine, so they must be short.
pub trait AppliedSink: Send + Sync {
    /// Receives consecutive entries after they were applied. All sinks share the records, so that a sink can
    /// keep one without copying it.
    fn on_applied(&self, records: &[Arc<AppliedRecord>]);

    /// Called when a snapshot replaces the state: the node's own at a start, the leader's later. The sinks do
    /// not receive the entries up to `at`.
    fn on_snapshot(&self, at: LogId, replica: &Replica);

    /// For a sink that writes to a file: the age of its write in progress. The node treats a stalled write like a stuck
    /// disk.
    fn write_age(&self) -> Duration {
        Duration::ZERO
    }
}

/// One applied entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedRecord {
    /// Its log id.
    pub at: LogId,
    /// The chained hash of the state after it.
    pub hash: [u8; 32],
    /// Its content.
    pub kind: AppliedRecordKind,
}

/// The content of an applied entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AppliedRecordKind {
    /// The first entry of a new leader.
    Blank,
    /// A new membership.
    Members(Vec<(u64, InstanceId)>),
    /// A command and its result.
    Command {
        /// The command.
        command: Command,
        /// Its result.
        outcome: Outcome,
        /// The events that it caused.
        events: Vec<Event>,
    },
}

impl AppliedRecordKind {
    pub(in crate::raft) fn outcome(&self) -> Option<&Outcome> {
        match self {
            Self::Command { outcome, .. } => Some(outcome),
            Self::Blank | Self::Members(_) => None,
        }
    }
}
