//! Whole clusters with their clients in one thread, on simulated time. `docs/verification.md` says how to use it.

#![cfg(target_os = "linux")]
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for their timeouts, and fail by panicking"
)]

mod clients;
mod control;
mod faults;
mod log;
mod members;
mod network;
mod node;
mod process;
mod run;
mod scenario;
mod script;
mod search;
mod system;
mod world;

use std::{env, fs, ops::Range, path::Path, thread, time::Instant};

use search::{SEEDS, Summary};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The seeds of `cargo test`.
const FIXED_SEEDS: Range<u64> = 0..40;

#[test]
fn no_seed_breaks_a_promise() {
    if search::run_if_child() {
        return;
    }
    let seeds = env::var(SEEDS).map_or(FIXED_SEEDS, |text| parse_seeds(&text));
    let cores = thread::available_parallelism().unwrap().get();
    let summary = match seeds.end - seeds.start {
        1 => run_with_log(seeds.start),
        _ => search::search(
            seeds.clone(),
            count_from("FENCEPOST_SIMULATION_JOBS", cores),
            count_from("FENCEPOST_SIMULATION_FAILURES_MAX", 10),
        ),
    };
    summary.print();
    assert_eq!(summary.failed_seeds, [0; 0], "these seeds have failed");
    if seeds == FIXED_SEEDS {
        assert_eq!(
            summary.missing_situations(),
            [""; 0],
            "SOMETIMES: the seeds never reach these situations"
        );
    }
}

#[test]
fn a_seed_gives_the_same_trace_in_two_processes() {
    let trace = |seed| {
        let report = search::run_seed(seed, None);
        assert!(report.operations > 0, "seed {seed}: {:?}", report.findings);
        report.trace
    };
    let traces = [1, 2].map(trace);
    assert_eq!(traces, [1, 2].map(trace));
    assert_ne!(traces[0], traces[1]);
}

fn run_with_log(seed: u64) -> Summary {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("simulation-{seed}"));
    fs::create_dir_all(&dir).unwrap();
    let (mut summary, started) = (Summary::default(), Instant::now());
    let report = search::run_seed(seed, Some(&dir));
    println!(
        "trace {:016x}; the operations and audit logs are in {}",
        report.trace,
        dir.display()
    );
    summary.add(seed, report, started.elapsed());
    summary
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
