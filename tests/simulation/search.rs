//! Runs the seeds of a test, each in a new process that runs this test again.

use std::{
    env, fs,
    ops::Range,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Mutex,
    thread,
    time::Instant,
};

use crate::{
    run::{self, Report, Run},
    scenario::Scenario,
    script::Script,
    summary::Summary,
};

const SEEDS: &str = "FENCEPOST_SIMULATION_SEEDS";

/// Turns on one bug in a build with the patches in `planted`.
const PLANTED_BUG: &str = "FENCEPOST_PLANTED_BUG";

/// Tell a new process its seed, where to write its report, and where to keep other files.
const CHILD_SEED: &str = "FENCEPOST_SIMULATION_CHILD_SEED";
const CHILD_REPORT: &str = "FENCEPOST_SIMULATION_CHILD_REPORT";
const CHILD_FILES: &str = "FENCEPOST_SIMULATION_CHILD_FILES";

pub(crate) struct Test<'a> {
    pub(crate) name: &'a str,
    pub(crate) scenario: fn(u64) -> Scenario,
}

impl Test<'_> {
    /// Requires that the script passes with these seeds, or with those in the environment. Returns `None` in the process
    /// of a single seed.
    pub(crate) fn check<F: Future<Output = ()> + Send + 'static>(
        &self,
        seeds: Range<u64>,
        script: fn(Script) -> F,
    ) -> Option<Summary> {
        if let Ok(seed) = env::var(CHILD_SEED) {
            let seed = seed.parse().unwrap();
            let report = run::run(Run {
                seed,
                scenario: (self.scenario)(seed),
                script,
                files: env::var_os(CHILD_FILES).map(PathBuf::from),
            });
            let path = env::var_os(CHILD_REPORT).unwrap();
            fs::write(path, serde_json::to_vec(&report).unwrap()).unwrap();
            return None;
        }
        let summary = self.search(env::var(SEEDS).map_or(seeds, |text| parse_seeds(&text)));
        summary.print();
        let failed = &summary.failed_seeds;
        assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
        Some(summary)
    }

    /// A single seed prints its log, and keeps its history.
    fn search(&self, seeds: Range<u64>) -> Summary {
        let cores = thread::available_parallelism().unwrap().get();
        let jobs = count_from("FENCEPOST_SIMULATION_JOBS", cores);
        let failures_max = count_from("FENCEPOST_SIMULATION_FAILURES_MAX", 10);
        let files = (seeds.end - seeds.start == 1).then(|| {
            Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("simulation-{}", seeds.start))
        });
        let shared = Mutex::new((seeds, Summary::default()));
        let next_seed = || {
            let (seeds, summary) = &mut *shared.lock().unwrap();
            seeds
                .next()
                .filter(|_| summary.failed_seeds.len() < failures_max)
        };
        let work = || {
            while let Some(seed) = next_seed() {
                let started = Instant::now();
                let report = self.run_seed(seed, files.as_deref());
                let (_, summary) = &mut *shared.lock().unwrap();
                let has_failed = !report.findings.failures.is_empty();
                summary.add(seed, report, started.elapsed());
                if has_failed {
                    println!("  repeat it: {SEEDS}={seed} {}", self.command());
                }
            }
        };
        thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(work))));
        shared.into_inner().unwrap().1
    }

    fn command(&self) -> String {
        match self.name.starts_with("random::") {
            true => "cargo simulate".into(),
            false => format!(
                "cargo test --test simulation -- --exact {} --nocapture",
                self.name
            ),
        }
    }

    /// With `files`, it prints the log of the run and keeps its history there.
    pub(crate) fn run_seed(&self, seed: u64, files: Option<&Path>) -> Report {
        let report = tempfile::NamedTempFile::new().unwrap();
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", self.name, "--nocapture", "--format=terse"]);
        // Other variables, such as the switches for tests, could change the run.
        let is_passed = |name: &str| [PLANTED_BUG, "RUST_LOG", "RUST_BACKTRACE"].contains(&name);
        let passed = env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_passed));
        command.env_clear().envs(passed);
        command
            .env(CHILD_SEED, seed.to_string())
            .env(CHILD_REPORT, report.path());
        if let Some(silence) = (self.scenario)(seed).replace_after {
            command.env(
                "FENCEPOST_TEST_REPLACE_AFTER_MS",
                silence.as_millis().to_string(),
            );
        }
        if let Some(dir) = files {
            fs::create_dir_all(dir).unwrap();
            command.env(CHILD_FILES, dir);
        } else {
            command
                .env_remove("RUST_LOG")
                .stdout(Stdio::null())
                .stderr(Stdio::null());
        }
        let status = command.status().unwrap();
        let report = serde_json::from_slice(&fs::read(report.path()).unwrap());
        let report = report
            .unwrap_or_else(|_| Report::failed(format!("the process has crashed ({status})")));
        if let Some(dir) = files {
            println!(
                "trace {:016x}; the operations and audit logs are in {}",
                report.trace,
                dir.display()
            );
        }
        report
    }
}

fn parse_seeds(text: &str) -> Range<u64> {
    let number = |text: &str| text.trim().parse::<u64>().ok();
    let seeds = match text.split_once("..") {
        Some((from, to)) => number(from).zip(number(to)),
        None => number(text).and_then(|seed| Some((seed, seed.checked_add(1)?))),
    };
    let seeds = seeds
        .map(|(from, to)| from..to)
        .filter(|seeds| !seeds.is_empty());
    seeds.unwrap_or_else(|| {
        panic!("{SEEDS} must be a seed like 17 or a range like 0..1000, not {text:?}")
    })
}

fn count_from(variable: &str, default: usize) -> usize {
    env::var(variable).map_or(default, |text| {
        let count = text.parse().ok().filter(|count| *count > 0);
        count.unwrap_or_else(|| panic!("{variable} must be a number from 1, not {text:?}"))
    })
}
