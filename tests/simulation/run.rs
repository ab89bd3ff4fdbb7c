//! Runs one seed in this process, and judges it.

use std::{
    fs,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use fencepost_testing::{
    checks::{CHECKS, CheckResult, RunCounts, RunHistory},
    history::Invocation,
    rng::Rng,
};

use crate::{
    control::{CLIENT_HOST, Control},
    log::{self, Findings},
    scenario::Scenario,
    script::Script,
    system,
    world::World,
};

/// In real time. Simulated time stands still while a task is busy. A step takes microseconds, and the checks a second.
const STEP_TIME_MAX: Duration = Duration::from_secs(20);

#[derive(Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Report {
    pub(crate) findings: Findings,
    pub(crate) simulated: Duration,
    pub(crate) operations: u64,
    /// A hash of all packets with their times.
    pub(crate) trace: u64,
}

impl Report {
    pub(crate) fn failed(why: impl Into<String>) -> Self {
        let mut report = Self::default();
        report.findings.failures.push(why.into());
        report
    }
}

/// It must be the first use of tokio in its process, because tokio's random numbers depend on a global counter.
/// The operations and the audit logs go to `files`.
pub(crate) fn run(seed: u64, files: Option<PathBuf>) -> Report {
    let steps = Arc::new(AtomicU64::new(0));
    let ((sender, report), counted) = (mpsc::channel(), Arc::clone(&steps));
    let thread = thread::Builder::new().stack_size(16 << 20);
    thread
        .spawn(move || sender.send(simulate(seed, files, &counted)))
        .unwrap();
    loop {
        let before = steps.load(Ordering::Relaxed);
        match report.recv_timeout(STEP_TIME_MAX) {
            Ok(report) => return report,
            Err(RecvTimeoutError::Disconnected) => {
                return Report::failed("the simulation has panicked");
            }
            Err(RecvTimeoutError::Timeout) if steps.load(Ordering::Relaxed) == before => {
                return Report::failed("BUSY: a task loops without waiting, or blocks its thread");
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
}

fn simulate(seed: u64, files: Option<PathBuf>, steps: &AtomicU64) -> Report {
    let rng = Rng::new(seed);
    system::take_over(rng.fork(1));
    let control = Control::new(Scenario::new(seed));
    println!("{:?}", control.scenario);
    let mut world = World::new(Arc::clone(&control), rng.fork(2));
    log::start();
    let holders: Vec<_> = control
        .holder_hosts()
        .into_iter()
        .map(|host| world.runtime(host))
        .collect();
    let (shared, operations_file) = (
        Arc::clone(&control),
        files.as_ref().map(|dir| dir.join("operations.txt")),
    );
    let script = world.runtime(CLIENT_HOST).spawn(async move {
        let mut script = Script::new(Arc::clone(&shared), &rng.fork(3));
        let history = script.run(&holders).await;
        operations_file.inspect(|path| history.write_operations(path));
        count(&history);
        // SOMETIMES applies to many seeds together, and not every run has guards.
        let has_guards = history
            .operations
            .iter()
            .any(|op| matches!(op.invocation, Invocation::Admit { .. }));
        let checks = CHECKS.iter().map(|(name, _)| *name);
        judge(
            &history,
            checks
                .filter(|name| *name != "SOMETIMES" && (has_guards || *name != "FENCED-REGISTER")),
        );
        if shared.scenario.loses_all_disks {
            judge(&script.lose_all_disks().await, ["TOKEN-RT", "TOKEN-UNIQ"]);
        }
    });
    while !script.is_finished() && !log::has_failed() {
        world.step();
        steps.fetch_add(1, Ordering::Relaxed);
    }
    if let Some(dir) = files {
        for (host, machine) in control.machines().iter() {
            let text = machine.audit_log.lock().unwrap();
            fs::write(dir.join(format!("audit-{host}.log")), &*text).unwrap();
        }
    }
    let mut findings = log::finish();
    Report {
        operations: findings.situations.remove("operations").unwrap_or(0),
        findings,
        simulated: world.now,
        trace: world.network.trace(),
    }
}

fn judge<'a>(history: &RunHistory, checks: impl IntoIterator<Item = &'a str>) {
    for name in checks {
        match history.check(name) {
            result @ CheckResult::Valid(_) => log::note(format_args!("{name}: {result}")),
            result => log::fail(format!("{name}: {result}")),
        }
    }
}

fn count(history: &RunHistory) {
    let counts = RunCounts::new(history);
    for (situation, times) in [
        ("operations", history.operations.len() as u64),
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
