//! Runs many seeds, each in a new process, and sums up their reports.

use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use crate::{
    run::{self, Report},
    scenario::Scenario,
};

pub(crate) const SEEDS: &str = "FENCEPOST_SIMULATION_SEEDS";

/// Turns on one bug in a build with the patches in `planted`.
const PLANTED_BUG: &str = "FENCEPOST_PLANTED_BUG";

/// Tell a new process its seed, where to write its report, and where to keep other files.
const CHILD_SEED: &str = "FENCEPOST_SIMULATION_CHILD_SEED";
const CHILD_REPORT: &str = "FENCEPOST_SIMULATION_CHILD_REPORT";
const CHILD_FILES: &str = "FENCEPOST_SIMULATION_CHILD_FILES";

/// The test that calls [`run_if_child`].
const CHILD_TEST: &str = "no_seed_breaks_a_promise";

/// Runs one seed if [`run_seed`] has started this process.
pub(crate) fn run_if_child() -> bool {
    let Ok(seed) = env::var(CHILD_SEED) else {
        return false;
    };
    let files = env::var_os(CHILD_FILES).map(PathBuf::from);
    let report = run::run(seed.parse().unwrap(), files);
    fs::write(
        env::var(CHILD_REPORT).unwrap(),
        serde_json::to_vec(&report).unwrap(),
    )
    .unwrap();
    true
}

/// With `files`, it prints the log of the run and keeps its history there.
pub(crate) fn run_seed(seed: u64, files: Option<&Path>) -> Report {
    let report = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .args(["--exact", CHILD_TEST, "--nocapture", "--format=terse"])
        .env_clear();
    command
        .env(CHILD_SEED, seed.to_string())
        .env(CHILD_REPORT, report.path());
    command.envs(env::vars().filter(|(name, _)| name == PLANTED_BUG));
    if let Some(silence) = Scenario::new(seed).replace_after {
        command.env(
            "FENCEPOST_TEST_REPLACE_AFTER_MS",
            silence.as_millis().to_string(),
        );
    }
    if let Some(dir) = files {
        let passed = env::vars().filter(|(name, _)| name == "RUST_LOG" || name == "RUST_BACKTRACE");
        command.env(CHILD_FILES, dir).envs(passed);
    } else {
        command.stdout(Stdio::null()).stderr(Stdio::null());
    }
    let status = command.status().unwrap();
    let report = serde_json::from_slice(&fs::read(report.path()).unwrap());
    report.unwrap_or_else(|_| Report::failed(format!("the process has crashed ({status})")))
}

#[derive(Default)]
pub(crate) struct Summary {
    runs: u64,
    simulated: Duration,
    /// The sum over all threads.
    real: Duration,
    operations: u64,
    /// In how many runs each occurred, and how often in all.
    situations: BTreeMap<String, (u64, u64)>,
    pub(crate) failed_seeds: Vec<u64>,
}

/// Runs the seeds on `jobs` threads, until `failures_max` of them have failed.
pub(crate) fn search(
    seeds: impl Iterator<Item = u64> + Send,
    jobs: usize,
    failures_max: usize,
) -> Summary {
    let shared = Mutex::new((seeds, Summary::default()));
    let next_seed = || {
        let (seeds, summary) = &mut *shared.lock().unwrap();
        seeds
            .next()
            .filter(|_| summary.failed_seeds.len() < failures_max)
    };
    thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    let started = Instant::now();
                    let report = run_seed(seed, None);
                    shared
                        .lock()
                        .unwrap()
                        .1
                        .add(seed, report, started.elapsed());
                }
            });
        }
    });
    shared.into_inner().unwrap().1
}

impl Summary {
    pub(crate) fn add(&mut self, seed: u64, report: Report, real: Duration) {
        self.runs += 1;
        self.simulated += report.simulated;
        self.real += real;
        self.operations += report.operations;
        for (situation, times) in report.findings.situations {
            let (runs, total) = self.situations.entry(situation).or_default();
            (*runs, *total) = (*runs + u64::from(times > 0), *total + times);
        }
        if !report.findings.failures.is_empty() {
            self.failed_seeds.push(seed);
            println!(
                "seed {seed} fails: {}",
                report.findings.failures.join("\n  ")
            );
            println!("  repeat it: {SEEDS}={seed} cargo simulate");
        }
        if self.runs.is_multiple_of(100) {
            println!("{} seeds, {} failed", self.runs, self.failed_seeds.len());
        }
    }

    pub(crate) fn missing_situations(&self) -> Vec<&str> {
        let missing = self.situations.iter().filter(|(_, (runs, _))| *runs == 0);
        missing.map(|(situation, _)| situation.as_str()).collect()
    }

    pub(crate) fn print(&self) {
        println!("{:>8} {:>10}  situation", "runs", "times");
        for (situation, (runs, times)) in &self.situations {
            println!("{runs:8} {times:10}  {situation}");
        }
        println!(
            "{} seeds, {} failed; {} operations in {} simulated seconds, {:.1} per second on each core",
            self.runs,
            self.failed_seeds.len(),
            self.operations,
            self.simulated.as_secs(),
            self.simulated.div_duration_f64(self.real),
        );
    }
}
