//! Runs one seed in this process.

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

use fencepost_testing::{history::recorder::Recorder, rng::Rng};
use futures_util::future::BoxFuture;
use rustix::time::{ClockId, clock_gettime};

use crate::{
    control::{CLIENT_HOST, Control},
    log::{self, Findings},
    members::form_cluster,
    scenario::Scenario,
    script::Script,
    system,
    world::World,
};

/// Simulated time stands still while a task is busy. A step needs microseconds of CPU time, and the checks a second.
const STEP_CPU_TIME_MAX: Duration = Duration::from_secs(10);

/// A task that blocks needs no CPU time. The limit is generous, because neither does a process on a busy machine.
const STEP_SECONDS_MAX: u32 = 300;

/// Boxed, so that the code that runs a seed is compiled once, and not for each case.
pub(crate) type StartScript = Box<dyn Fn(Script) -> BoxFuture<'static, ()> + Send>;

pub(crate) struct Run {
    pub(crate) seed: u64,
    pub(crate) scenario: Scenario,
    pub(crate) script: StartScript,
    /// Where to write the operations, the calls and the audit logs.
    pub(crate) files: Option<PathBuf>,
}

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
pub(crate) fn run(run: Run) -> Report {
    let steps = Arc::new(AtomicU64::new(0));
    let ((sender, report), counted) = (mpsc::channel(), Arc::clone(&steps));
    let thread = thread::Builder::new().stack_size(16 << 20);
    thread
        .spawn(move || sender.send(simulate(run, &counted)))
        .unwrap();
    let (mut step, mut cpu_time_at_step, mut seconds) = (0, cpu_time(), 0);
    loop {
        match report.recv_timeout(Duration::from_secs(1)) {
            Ok(report) => return report,
            Err(RecvTimeoutError::Disconnected) => {
                return Report::failed("the simulation has panicked");
            }
            Err(RecvTimeoutError::Timeout) => seconds += 1,
        }
        let current = steps.load(Ordering::Relaxed);
        if current != step {
            (step, cpu_time_at_step, seconds) = (current, cpu_time(), 0);
        } else if cpu_time() - cpu_time_at_step > STEP_CPU_TIME_MAX || seconds > STEP_SECONDS_MAX {
            return Report::failed("BUSY: a task loops without waiting, or blocks its thread");
        }
    }
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap()
}

fn simulate(run: Run, steps: &AtomicU64) -> Report {
    let rng = Rng::new(run.seed);
    system::take_over(rng.fork(1));
    println!("{:?}", run.scenario);
    let control = Control::new(run.scenario);
    let mut world = World::new(Arc::clone(&control), rng.fork(2));
    log::start();
    let holders = control
        .holder_hosts()
        .into_iter()
        .map(|host| world.runtime(host));
    let recorder = Recorder::with_calls();
    let script = Script::new(
        Arc::clone(&control),
        recorder.clone(),
        holders.collect(),
        &rng.fork(3),
    );
    world.runtime(CLIENT_HOST).spawn(form_cluster());
    let script = world.runtime(CLIENT_HOST).spawn((run.script)(script));
    while !script.is_finished() && !log::has_failed() {
        world.step();
        steps.fetch_add(1, Ordering::Relaxed);
    }
    if let Some(dir) = run.files {
        recorder.write_to(&dir.join("operations.txt"));
        let calls = recorder
            .calls()
            .into_iter()
            .map(|call| format!("{call:?}\n"));
        fs::write(dir.join("calls.txt"), calls.collect::<String>()).unwrap();
        for (host, machine) in control.machines().iter() {
            let text = machine.audit_log.lock().unwrap();
            fs::write(dir.join(format!("audit-{host}.log")), &*text).unwrap();
        }
    }
    Report {
        findings: log::finish(),
        simulated: world.now,
        operations: recorder.operation_count() as u64,
        trace: world.network.trace(),
    }
}
