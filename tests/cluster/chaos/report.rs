//! The report of a run: the number of events, and the time without grants after each fault.

use std::{fs, path::Path, time::Duration};

use super::{client::RunState, nemesis::InjectedFault, schedule::FaultKind};
use crate::{
    checks::RunHistory,
    history::{
        Invocation, Outcome, Timestamp,
        audit::{AuditEvent, AuditLineKind},
        watches::WatchRecord,
    },
};

/// The number of events in a run, for the report and for the SOMETIMES check.
#[derive(Debug)]
pub(crate) struct RunCounts {
    pub(crate) nodes: u64,
    pub(crate) grants: u64,
    pub(crate) refused: u64,
    pub(crate) reads: u64,
    pub(crate) renewals: u64,
    pub(crate) unknown_outcomes: u64,
    pub(crate) expiries: u64,
    pub(crate) superseded: u64,
    /// Terms with at least one applied entry.
    pub(crate) terms: u64,
    pub(crate) snapshots_installed: u64,
    /// Restarts that loaded a snapshot.
    pub(crate) snapshots_loaded: u64,
    pub(crate) queue_grants: u64,
    pub(crate) withdrawn_waiters: u64,
    pub(crate) wait_timeouts: u64,
    pub(crate) detached_waiters: u64,
    /// Leases that the client library renewed.
    pub(crate) library_renewals: u64,
    /// Additional streams of watchers.
    pub(crate) resumed_watches: u64,
    pub(crate) watched_events: u64,
    /// Responses of the guard register, and the number of increased marks.
    pub(crate) admitted: u64,
    pub(crate) stale: u64,
    pub(crate) raised_marks: u64,
}

impl RunCounts {
    pub(crate) fn new(history: &RunHistory) -> Self {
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

/// Returns the longest time without grants after each fault, until the next fault.
pub(crate) fn grant_gaps(
    history: &RunHistory,
    faults: &[InjectedFault],
) -> Vec<(InjectedFault, Duration)> {
    let mut grant_times: Vec<Timestamp> = history
        .operations
        .iter()
        .filter(|op| matches!(op.invocation, Invocation::Acquire { .. }) && op.grant().is_some())
        .filter_map(|op| op.completed_at)
        .collect();
    grant_times.sort_unstable();
    let ends = faults
        .iter()
        .skip(1)
        .map(|next| next.started_at)
        .chain([Timestamp::MAX]);
    let longest = |fault: &InjectedFault, end: Timestamp| {
        let gaps = grant_times
            .windows(2)
            .filter(|pair| pair[1] > fault.started_at && pair[1] <= end);
        gaps.map(|pair| pair[1] - pair[0].max(fault.started_at))
            .max()
            .unwrap_or_default()
    };
    faults
        .iter()
        .zip(ends)
        .map(|(fault, end)| (*fault, longest(fault, end)))
        .collect()
}

pub(crate) fn print(
    history: &RunHistory,
    counts: &RunCounts,
    faults: &[InjectedFault],
    state: &RunState,
) {
    println!("operations     {}", history.operations.len());
    println!("faults         {}", faults.len());
    println!("grants         {}", counts.grants);
    println!("entries        {}", history.applied.entries);
    println!("unknown        {}", counts.unknown_outcomes);
    println!("{counts:?}");
    let lost_leases = state.lost_leases.load(std::sync::atomic::Ordering::Relaxed);
    println!("lost leases    {lost_leases}");
    let resumed_waits = state
        .resumed_waits
        .load(std::sync::atomic::Ordering::Relaxed);
    println!("resumed waits  {resumed_waits}");
    for watch in &history.watches {
        println!(
            "watcher {} of {:?}: up to {} on {} streams{}",
            watch.watcher,
            watch.prefix,
            watch.last_cursor(),
            watch.resume_count() + 1,
            if watch.history_lost {
                ", then the history was no longer available"
            } else {
                ""
            },
        );
    }
    let gaps = grant_gaps(history, faults);
    println!("time without grants after each fault:");
    for (injected, gap) in &gaps {
        let (started_at, healed_at) = (
            injected.started_at.as_secs_f64(),
            injected.healed_at.as_secs_f64(),
        );
        println!(
            "  {started_at:7.2} s to {healed_at:7.2} s  {:6} ms  {}",
            gap.as_millis(),
            injected.fault
        );
    }
    let mut leader_kills: Vec<Duration> = gaps
        .iter()
        .filter(|(injected, _)| injected.fault.kind == FaultKind::KillLeader)
        .map(|(_, gap)| *gap)
        .collect();
    leader_kills.sort_unstable();
    if let Some(median) = leader_kills.get(leader_kills.len() / 2) {
        println!(
            "median after kill -9 of the leader: {} ms",
            median.as_millis()
        );
    }
}

/// Writes all operations to a file, to investigate a failure together with the audit logs.
pub(crate) fn write_operations(history: &RunHistory, path: &Path) {
    let lines = history.operations.iter().map(|op| format!("{op:?}\n"));
    fs::write(path, lines.collect::<String>()).unwrap();
}
