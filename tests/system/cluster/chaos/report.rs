//! The report of a run: the number of events, and the time without grants after each fault.

use std::time::Duration;

use fencepost_testing::{
    checks::{RunCounts, RunHistory},
    history::{Invocation, Timestamp},
    workload::client::RunState,
};

use super::{nemesis::InjectedFault, schedule::FaultKind};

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
