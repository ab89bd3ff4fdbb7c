//! Compares each client library with the lock library that its users would otherwise pick.
//! `benches/clients/run` builds and starts it, and `docs/benchmarks.md` describes the method.
//!
//! Each contender is a program that knows the command `cycle` of the conformance suite's drivers. The folders of the
//! languages have those that the suite lacks. All servers run on the same machine, with their data on disk.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a benchmark reads clocks to measure, and a panic is its failure"
)]

mod chart;
#[path = "../common/mod.rs"]
mod common;
mod contenders;
#[expect(dead_code, reason = "only the conformance suite uses some methods")]
#[path = "../../tests/system/cluster/languages/driver.rs"]
mod driver;
mod leases;
mod results;
mod servers;
mod tables;
mod throughput;

use std::{
    env, fs,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Parser;

use contenders::{Case, Contender, Language};
use results::Results;

const COMMAND: &str = "benches/clients/run";
const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Compares each client library with the usual lock library of its language
///
/// A run without arguments takes about 11 minutes; other programs should not run meanwhile. It saves its results as
/// target/client-benchmark/full.json, and replaces the tables in docs/benchmarks.md and the chart in
/// docs/benchmarks.svg. Any other run saves partial.json and partial.svg there, and does not change the documents.
/// Neither does a run during which a leader changes.
///
/// To compare only hand-overs with Curator, with both TTLs, in 90 s:
/// `benches/clients/run java --cases hand-overs,short-ttl-hand-overs --no-variants --no-leases`
///
/// FENCEPOST_TEST_BINARY names an optimized `fencepost`, which saves its build. FENCEPOST_TEST_CLIENTS replaces
/// target/clients, and JAVA_OPTS has flags for the Java clients; with either, a run is partial.
#[derive(Parser, PartialEq)]
#[command(bin_name = COMMAND)]
struct Settings {
    /// Languages to measure
    #[arg(value_enum, default_values_t = Language::ALL)]
    languages: Vec<Language>,
    /// Cases to measure, separated by commas
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Case::ALL)]
    cases: Vec<Case>,
    /// Leave out the many leases through a failover
    #[arg(long)]
    no_leases: bool,
    /// Leave out single calls
    #[arg(long)]
    no_variants: bool,
    /// Number of turns of each library in each case
    #[arg(long, default_value_t = 5)]
    rounds: u32,
    /// Duration of a turn
    #[arg(long, default_value = "1s", value_parser = humantime::parse_duration)]
    duration: Duration,
    /// Duration of the warm-up of each JVM. Other programs get a part of it
    #[arg(long, default_value = "30s", value_parser = humantime::parse_duration)]
    warm_up: Duration,
    /// Do not measure, but read the results of an earlier run. A relative path starts at the root of the repository
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Change the documents, although the run has arguments
    #[arg(long)]
    write_docs: bool,
}

impl Settings {
    fn contenders(&self) -> impl Iterator<Item = Contender> {
        let languages = Language::ALL.into_iter();
        let selected = languages.filter(|language| self.languages.contains(language));
        let contenders = selected.flat_map(Language::contenders);
        contenders.filter(|contender| !(self.no_variants && contender.is_variant()))
    }

    fn is_full_run(&self) -> bool {
        let is_unset = |name: &&str| env::var_os(name).is_none();
        *self == Self::parse_from([COMMAND])
            && ["FENCEPOST_TEST_CLIENTS", "JAVA_OPTS"].iter().all(is_unset)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    // `cargo bench` passes this flag.
    let settings = Settings::parse_from(env::args().filter(|argument| argument != "--bench"));
    let root = Path::new(ROOT);
    let is_full_run = settings.is_full_run();
    let name = if is_full_run { "full" } else { "partial" };
    let saved = root.join("target/client-benchmark").join(name);
    fs::create_dir_all(saved.parent().unwrap()).unwrap();
    let results: Results = match &settings.from {
        Some(file) => serde_json::from_slice(&fs::read(file).unwrap()).unwrap(),
        None => measure(&settings, &saved.with_extension("json")).await,
    };
    let (tables, chart) = (tables::write(&results), chart::draw(&results));
    println!("{tables}\n{}", tables::for_developers(&results));
    if (is_full_run && !results.has_leader_changed) || settings.write_docs {
        common::markdown::insert(&root.join("docs/benchmarks.md"), COMMAND, &tables).unwrap();
        fs::write(root.join("docs/benchmarks.svg"), chart).unwrap();
        eprintln!("wrote docs/benchmarks.md and docs/benchmarks.svg");
    } else {
        fs::write(saved.with_extension("svg"), chart).unwrap();
    }
}

/// Saves the results to `file` after each part, so that a later failure does not lose them.
async fn measure(settings: &Settings, file: &Path) -> Results {
    let save = |results: &Results| fs::write(file, serde_json::to_vec_pretty(results).unwrap());
    let mut cluster = servers::start_fencepost().await;
    let mut results = Results::new();
    throughput::measure(settings, &mut cluster, &mut results).await;
    save(&results).unwrap();
    if !settings.no_leases {
        for client in settings.contenders().filter(|it| it.is_client()) {
            let failover = leases::measure(client, &mut cluster).await;
            results.failovers.push(failover);
            save(&results).unwrap();
        }
    }
    eprintln!("wrote {}", file.display());
    results
}
