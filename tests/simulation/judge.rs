//! Applies the checks of the chaos tests to a history, and counts its situations.

use fencepost_testing::{
    checks::{CHECKS, CheckResult, RunCounts, RunHistory},
    history::Invocation,
};

use crate::log;

pub(crate) fn apply_all_checks(history: &RunHistory) {
    let mut invocations = history.operations.iter().map(|op| &op.invocation);
    let has_guards = invocations.any(|it| matches!(it, Invocation::Admit { .. }));
    let checks = CHECKS
        .iter()
        .map(|(name, _)| *name)
        .filter(|name| match *name {
            // It applies to many seeds together.
            "SOMETIMES" => false,
            "FENCED-REGISTER" => has_guards,
            _ => true,
        });
    apply_checks(history, checks);
    count_situations(history);
}

pub(crate) fn apply_checks<'a>(history: &RunHistory, checks: impl IntoIterator<Item = &'a str>) {
    for name in checks {
        match history.check(name) {
            result @ CheckResult::Valid(_) => log::note(format_args!("{name}: {result}")),
            result => log::fail(format!("{name}: {result}")),
        }
    }
}

fn count_situations(history: &RunHistory) {
    let counts = RunCounts::new(history);
    for (situation, times) in [
        ("grants", counts.grants),
        ("outcomes unknown to the client", counts.unknown_outcomes),
        ("changes of the leader", counts.terms.saturating_sub(1)),
        ("snapshots installed", counts.snapshots_installed),
        ("restarts from a snapshot", counts.snapshots_loaded),
        ("expiries", counts.expiries),
        ("grants from the queue", counts.queue_grants),
        ("waiters withdrawn", counts.withdrawn_waiters),
        ("waiters detached", counts.detached_waiters),
        ("waits that timed out", counts.wait_timeouts),
        ("leases renewed by the library", counts.library_renewals),
        ("watches resumed", counts.resumed_watches),
        ("stale tokens refused", counts.stale),
    ] {
        log::count(situation, times);
    }
}
