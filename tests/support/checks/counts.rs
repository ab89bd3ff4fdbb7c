//! Counts the events of a run.

use super::RunHistory;
use crate::history::{
    Outcome,
    audit::{AuditEvent, AuditLineKind},
    watches::WatchRecord,
};

/// The number of events in a run, for the report and for the SOMETIMES check.
#[derive(Debug)]
pub struct RunCounts {
    pub nodes: u64,
    pub grants: u64,
    pub refused: u64,
    pub reads: u64,
    pub renewals: u64,
    pub unknown_outcomes: u64,
    pub expiries: u64,
    pub superseded: u64,
    pub resumed_tickets: u64,
    pub refused_tickets: u64,
    /// Terms with at least one applied entry.
    pub terms: u64,
    pub snapshots_installed: u64,
    /// Restarts that loaded a snapshot.
    pub snapshots_loaded: u64,
    pub queue_grants: u64,
    pub withdrawn_waiters: u64,
    pub wait_timeouts: u64,
    pub detached_waiters: u64,
    /// Leases that the client library renewed.
    pub library_renewals: u64,
    /// Additional streams of watchers.
    pub resumed_watches: u64,
    pub watched_events: u64,
    /// Responses of the guard register, and the number of increased marks.
    pub admitted: u64,
    pub stale: u64,
    pub raised_marks: u64,
}

impl RunCounts {
    pub fn new(history: &RunHistory) -> Self {
        let operations = |matches: fn(&Outcome) -> bool| {
            history
                .operations
                .iter()
                .filter(|op| matches(&op.outcome))
                .count() as u64
        };
        let lines = || history.audits.iter().flat_map(|audit| &audit.lines);
        let terms: std::collections::BTreeSet<u64> = lines()
            .filter(|line| line.kind != AuditLineKind::Start)
            .map(|line| line.term)
            .collect();
        let log = &history.applied;
        let left = |how: &str| {
            let is_match =
                |(_, event): &&(u64, AuditEvent)| event.event == "left" && event.how == how;
            log.events.iter().filter(is_match).count() as u64
        };
        let library_renewals = log.grants.iter().filter(|grant| {
            grant.holder.starts_with("library-") && log.renewals.contains_key(&grant.token)
        });
        let resumes = history.operations.iter().filter(|op| op.ticket().is_some());
        let messages = history.watches.iter().flat_map(|watch| &watch.messages);
        Self {
            nodes: history.audits.len() as u64,
            grants: operations(|outcome| matches!(outcome, Outcome::Granted(_))),
            refused: operations(|outcome| {
                matches!(outcome, Outcome::Refused(_) | Outcome::HeldByOther(_))
            }),
            reads: operations(|outcome| matches!(outcome, Outcome::Inspected(_))),
            renewals: operations(|outcome| matches!(outcome, Outcome::Renewed)),
            unknown_outcomes: operations(|outcome| matches!(outcome, Outcome::Unknown(_))),
            expiries: history.applied.expiries.len() as u64,
            superseded: history.applied.superseded,
            resumed_tickets: resumes.filter(|op| op.grant().is_some()).count() as u64,
            refused_tickets: operations(|outcome| matches!(outcome, Outcome::TicketRefused { .. })),
            terms: terms.len() as u64,
            snapshots_installed: lines()
                .filter(|line| line.kind == AuditLineKind::Snapshot)
                .count() as u64,
            snapshots_loaded: lines()
                .filter(|l| l.kind == AuditLineKind::Start && l.index > 0)
                .count() as u64,
            queue_grants: log.grants.iter().filter(|grant| grant.after_wait).count() as u64,
            withdrawn_waiters: left("withdrawn"),
            wait_timeouts: left("waited_out"),
            detached_waiters: left("detached"),
            library_renewals: library_renewals.count() as u64,
            resumed_watches: history.watches.iter().map(WatchRecord::resume_count).sum(),
            admitted: operations(|outcome| *outcome == Outcome::Admitted),
            stale: operations(|outcome| matches!(outcome, Outcome::Stale(_))),
            raised_marks: log
                .events
                .iter()
                .filter(|(_, event)| event.event == "admitted")
                .count() as u64,
            watched_events: messages.map(|message| message.events.len() as u64).sum(),
        }
    }
}
