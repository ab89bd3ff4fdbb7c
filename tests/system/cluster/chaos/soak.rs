//! The soak test: all faults in random order, for a configurable time.
//!
//! It runs in rounds. Each round has its own cluster, checks and seed, so memory does not grow, and the seed
//! repeats a single round. Rounds with an even seed cut links in a network, and those with an odd seed hold bytes in
//! relays. One cluster cannot have both.

use std::{
    any::Any,
    collections::BTreeMap,
    fmt, panic,
    time::{Duration, Instant},
};

use fencepost_testing::{nodes::Cluster, rng::Rng, size::env_number};
use tokio::runtime::Builder;

use super::{
    RunSummary, run,
    schedule::{self, FaultKind},
    seed, start,
};
use crate::partitions::Partition;

#[derive(Default)]
struct SoakTotals {
    rounds: u64,
    operations: usize,
    /// The count of each fault, and the longest time without grants after it.
    faults: BTreeMap<FaultKind, (u64, Duration)>,
    violations: Vec<String>,
}

/// Runs one short round, or long rounds for `FENCEPOST_SOAK_SECS`.
#[test]
#[ignore = "takes minutes; `.ci/run soak` runs it"]
fn no_order_of_faults_breaks_a_promise() {
    let soak = env_number("FENCEPOST_SOAK_SECS").map(Duration::from_secs);
    let repeat = soak.map_or("", |_| "FENCEPOST_SOAK_SECS=1 ");
    let (started_at, first) = (Instant::now(), seed());
    let mut total = SoakTotals::default();
    while total.rounds == 0 || soak.is_some_and(|soak| started_at.elapsed() < soak) {
        let seed = first + total.rounds;
        let number = total.rounds + 1;
        println!("round {number}: {repeat}FENCEPOST_CHAOS_SEED={seed} repeats it");
        match panic::catch_unwind(|| run_round(seed, soak.is_some())) {
            Ok(summary) => total.add(seed, summary),
            // A failed round does not end the soak test.
            Err(panic) => total.add_violations(seed, &[panic_message(&*panic)]),
        }
        println!("{total}");
    }
    assert_eq!(total.violations, Vec::<String>::new());
}

/// Runs one round. It has its own runtime, which ends all clients.
fn run_round(seed: u64, soak: bool) -> RunSummary {
    let rng = Rng::new(seed);
    let size = if rng.fork(1).percent(50) { 3 } else { 5 };
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
    if soak && !seed.is_multiple_of(2) {
        runtime.block_on(run_with_relays(size, &rng))
    } else {
        runtime.block_on(run_with_network(size, &rng, soak))
    }
}

async fn run_with_relays(size: u64, rng: &Rng) -> RunSummary {
    let mut cluster = Cluster::new_exclusive(size).await;
    replace_lost_volumes(&mut cluster);
    cluster.attach_relays();
    cluster.attach_disks();
    cluster.attach_sync_delays();
    start(&mut cluster);
    let faults = [
        schedule::PROCESS_FAULTS,
        schedule::RELAY_FAULTS,
        schedule::DISK_FAULTS,
    ];
    run(cluster, &faults.concat(), rng).await
}

async fn run_with_network(size: u64, rng: &Rng, soak: bool) -> RunSummary {
    let mut cluster = Cluster::with_network(size).await;
    replace_lost_volumes(&mut cluster);
    let mut faults = schedule::SHORT_FAULTS.to_vec();
    if soak {
        cluster.attach_disks();
        cluster.attach_sync_delays();
        faults.extend(schedule::LONG_FAULTS);
        faults.extend(schedule::DISK_FAULTS);
    }
    // The cluster must form although some nodes cannot reach each other at first.
    let mut first = rng.fork(2);
    let partition = *first.pick(&Partition::ALL);
    cluster.network().cut_links(partition.cut_links(1, size));
    start(&mut cluster);
    tokio::time::sleep(first.millis(0, 2_000)).await;
    cluster.network().cut_links([]);
    run(cluster, &faults, rng).await
}

/// The silence is shorter than many other faults, none of which may cause a replacement.
fn replace_lost_volumes(cluster: &mut Cluster) {
    cluster.use_auto_replace();
    cluster.replace_after(Duration::from_secs(1));
}

fn panic_message(panic: &dyn Any) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| Some((*panic.downcast_ref::<&str>()?).to_owned()));
    text.unwrap_or_else(|| "a panic without a message".into())
}

impl SoakTotals {
    fn add(&mut self, seed: u64, summary: RunSummary) {
        self.operations += summary.operations;
        for (injected, grant_gaps) in summary.faults {
            let (count, longest) = self.faults.entry(injected.fault.kind).or_default();
            *count += 1;
            *longest = (*longest).max(grant_gaps);
        }
        self.add_violations(seed, &summary.violations);
    }

    fn add_violations(&mut self, seed: u64, violations: &[String]) {
        self.rounds += 1;
        let named = violations.iter().map(|what| format!("seed {seed}: {what}"));
        self.violations.extend(named);
    }
}

impl fmt::Display for SoakTotals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (rounds, operations) = (self.rounds, self.operations);
        writeln!(f, "{operations} operations in {rounds} rounds so far")?;
        writeln!(f, " count  longest time without grants")?;
        for (what, (count, longest)) in &self.faults {
            writeln!(f, "{count:6}  {:6} ms  {what}", longest.as_millis())?;
        }
        write!(f, "violations: {}", self.violations.len())?;
        self.violations
            .iter()
            .try_for_each(|one| write!(f, "\n    {one}"))
    }
}
