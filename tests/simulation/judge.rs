//! Applies the checks to a history, and counts its situations.

use std::{ops::Range, time::Duration};

use fencepost_testing::{
    checks::{
        CHECKS, CheckResult, RunCounts, RunHistory,
        protocol::{self, CallHistory},
    },
    history::Invocation,
};

use crate::{clients::LIBRARY_TICKETS, log, observer, script::Script};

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
        report(name, &history.check(name));
    }
}

/// Applies the checks of single calls. There was no fault until the end of `healthy`.
pub(crate) fn apply_protocol_checks(
    script: &Script,
    history: &RunHistory,
    healthy: Range<Duration>,
) {
    let (scenario, calls) = (&script.control.scenario, script.clients.recorder.calls());
    let circumstances = observer::circumstances(scenario, healthy);
    let Some(history) = CallHistory::new(history, &calls, circumstances) else {
        let why = "some entries are in no audit log".into();
        return report("MODEL", &CheckResult::Unknown(why));
    };
    for (name, check) in protocol::CHECKS {
        report(name, &check(&history));
    }
    for (situation, times) in history.situations() {
        log::count(&situation, times);
    }
}

fn report(name: &str, result: &CheckResult) {
    match result {
        CheckResult::Valid(_) => log::note(format_args!("{name}: {result}")),
        _ => log::fail(format!("{name}: {result}")),
    }
}

fn count_situations(history: &RunHistory) {
    let counts = RunCounts::new(history);
    let resumes = history.operations.iter().filter(|op| op.ticket().is_some());
    let resumed = resumes.filter(|op| op.client_id == LIBRARY_TICKETS && op.grant().is_some());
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
        ("tickets resumed by the library", resumed.count() as u64),
        ("watches resumed", counts.resumed_watches),
        ("stale tokens refused", counts.stale),
    ] {
        log::count(situation, times);
    }
}
