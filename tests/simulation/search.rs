//! Runs the seeds of a test, each in a new process that runs this test again.

use std::{
    env, fs,
    ops::Range,
    path::{Path, PathBuf},
    process::{self, Command, Stdio},
    sync::Mutex,
    thread,
    time::Instant,
};

use crate::{
    log,
    run::{self, Report, Run, StartScript},
    scenario::Scenario,
    script::Script,
    summary::Summary,
};

const SEEDS: &str = "FENCEPOST_SIMULATION_SEEDS";
const JOBS: &str = "FENCEPOST_SIMULATION_JOBS";
const FAILURES_MAX: &str = "FENCEPOST_SIMULATION_FAILURES_MAX";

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
    /// Requires that the script passes with these seeds, or with those in the environment. In the process of a single
    /// seed, it does not return.
    pub(crate) fn check<F: Future<Output = ()> + Send + 'static>(
        &self,
        seeds: Range<u64>,
        script: fn(Script) -> F,
    ) -> Summary {
        self.check_boxed(seeds, Box::new(move |input| Box::pin(script(input))))
    }

    fn check_boxed(&self, seeds: Range<u64>, script: StartScript) -> Summary {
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
            // Without a line of the test harness, which would say that this process has passed.
            process::exit(0);
        }
        check_environment();
        let summary = self.search(env::var(SEEDS).map_or(seeds, |text| parse_seeds(&text)));
        summary.print();
        let failed = &summary.failed_seeds;
        assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
        summary
    }

    /// A single seed from the environment prints its log, and keeps its history.
    fn search(&self, seeds: Range<u64>) -> Summary {
        let cores = thread::available_parallelism().unwrap().get();
        let jobs = count_from(JOBS, cores);
        let failures_max = count_from(FAILURES_MAX, 10);
        let is_replay = env::var_os(SEEDS).is_some() && seeds.end - seeds.start == 1;
        let files = is_replay.then(|| {
            Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!(
                "{}-{}",
                self.name.replace("::", "-"),
                seeds.start
            ))
        });
        println!("seeds {} to {}", seeds.start, seeds.end - 1);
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
        let is_optimized = fencepost_testing::scratch::profile_dir().ends_with("simulation");
        let target = match (self.name.starts_with("random::"), is_optimized) {
            (true, _) => return "cargo simulate".into(),
            (false, true) => "--package fencepost-simulation --profile simulation",
            (false, false) => "--test simulation",
        };
        format!(
            "cargo test {target} {} -- --include-ignored --nocapture",
            self.name
        )
    }

    /// With `files`, it prints the log of the run and keeps its history there.
    pub(crate) fn run_seed(&self, seed: u64, files: Option<&Path>) -> Report {
        let report = tempfile::NamedTempFile::new().unwrap();
        let mut command = Command::new(env::current_exe().unwrap());
        command.args([
            "--exact",
            self.name,
            "--include-ignored",
            "--nocapture",
            "-q",
        ]);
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
            // It may not exist.
            drop(fs::remove_dir_all(dir));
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
        if let Some(dir) = files.filter(|_| report.operations > 0) {
            println!("hash of all packets: {:016x}", report.trace);
            println!("operations and audit logs: {}", dir.display());
        }
        report
    }
}

/// A mistyped variable would otherwise be ignored, and other seeds would pass.
fn check_environment() {
    let known = [SEEDS, JOBS, FAILURES_MAX];
    for (name, _) in env::vars_os() {
        let name = name.to_string_lossy();
        let is_unknown = name.starts_with("FENCEPOST_SIMULATION") && !known.contains(&&*name);
        assert!(
            !is_unknown,
            "{name} is unknown: the variables are {known:?}"
        );
    }
    log::printed_targets();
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
        count.unwrap_or_else(|| panic!("{variable} must be 1 or more, not {text:?}"))
    })
}
