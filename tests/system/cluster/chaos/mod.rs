//! The chaos tests: they inject faults into a cluster under load, record the history, and check it.
//!
//! `FENCEPOST_CHAOS_SEED` repeats a schedule. [`soak`] runs for a configurable time. Clocks that run at
//! different rates are not covered. A pass means that the checks found nothing under the listed faults.

mod delays;
mod http_callers;
mod nemesis;
mod report;
mod schedule;
mod soak;
mod upgrade;

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use fencepost::Environment;
use fencepost_testing::{
    checks::{RequiredEvent, RunCounts, RunHistory, RunInfo},
    history::{audit::NodeAudit, export, recorder::Recorder, watches::WatchRecord},
    nodes::{Cluster, client::NodeClient},
    rng::Rng,
    size,
    test_client::TestClient,
    waiting::TIMEOUT,
    workload::{
        client::{self, RunState},
        guards,
        library_client::LibraryClient,
        queueing, readers, tickets,
        watcher::Watcher,
    },
};
use tokio::task::JoinHandle;

use self::{
    nemesis::{InjectedFault, Nemesis},
    schedule::FaultCounts,
};

/// The number of clients that call the nodes themselves.
const CLIENTS: u32 = 14;

const LIBRARY_CLIENTS: u32 = 4;

/// The prefixes that are watched, each by one watcher: all resources, and the most used ones.
const WATCHED_PREFIXES: [&str; 3] = ["", "resource-1", "resource-"];

/// The deadline of one attempt. A client loses this time when it calls a stopped node.
const ATTEMPT_DEADLINE: Duration = Duration::from_millis(400);

/// The ids of the clients that pass locks on with tickets.
const SENDERS: [u32; 2] = [96, 97];

/// The id of the client that holds one resource for a long time.
const LONG_HOLDER: u32 = 98;

/// The id of the client that acquires all resources after the last fault.
const PROBE: u32 = 99;

/// The longest time until a resource can be granted again, after a live lease has ended.
pub(crate) const RECOVERY_BOUND: Duration = Duration::from_secs(10);

fn seed() -> u64 {
    size::seed("FENCEPOST_CHAOS_SEED")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_the_leader_and_delaying_messages_and_syncs_breaks_no_promise() {
    let rng = Rng::new(seed());
    let mut cluster = Cluster::new_exclusive(3).await;
    cluster.attach_relays();
    cluster.attach_sync_delays();
    start(&mut cluster);
    let summary = run(cluster, schedule::PROCESS_FAULTS, &rng).await;
    assert_eq!(summary.violations, Vec::<String>::new());
}

struct RunSummary {
    operations: usize,
    /// The injected faults, with the longest time without grants after each.
    faults: Vec<(InjectedFault, Duration)>,
    /// The checks that found a violation or could not decide.
    violations: Vec<String>,
}

fn start(cluster: &mut Cluster) {
    take_snapshots_often(cluster);
    cluster.start_all();
}

/// Sets a low limit, so that nodes take, load and send snapshots during the run.
fn take_snapshots_often(cluster: &mut Cluster) {
    cluster.set_flag("snapshot-entries", "400");
}

/// Injects faults into a cluster under load and checks the history.
async fn run(cluster: Cluster, fault_counts: &FaultCounts, rng: &Rng) -> RunSummary {
    run_with(cluster, rng, async |nemesis| {
        let mut faults = Vec::new();
        for fault in schedule::shuffled_faults(fault_counts, &mut rng.fork(0)) {
            faults.push(nemesis.inject(fault).await);
        }
        faults
    })
    .await
}

/// Runs a scenario on a cluster under load and checks the history. The scenario returns the faults for the report.
async fn run_with(
    mut cluster: Cluster,
    rng: &Rng,
    scenario: impl AsyncFnOnce(&mut Nemesis<'_>) -> Vec<InjectedFault>,
) -> RunSummary {
    cluster.wait_until_ready().await;

    let recorder = Recorder::new();
    let state = RunState::default();
    let mut tasks = clients(&cluster, &recorder, &state, rng);
    tasks.extend(library_clients(&cluster, &recorder, &state, rng));
    tasks.extend(http_callers::start(&cluster, &recorder, &state, rng));
    tasks.extend(guards_and_readers(&cluster, &recorder, &state, rng));
    let watchers = watchers(&cluster, &state, rng).await;

    let mut nemesis = Nemesis {
        cluster: &mut cluster,
        recorder: &recorder,
        state: &state,
        rng: rng.fork(2_000),
    };
    let initial_rate = nemesis.measure_throughput(Duration::from_secs(3)).await;
    let faults = scenario(&mut nemesis).await;

    let healed_at = recorder.now();
    state.stop.store(true, Ordering::Relaxed);
    for client in tasks {
        client.await.expect("no client panics");
    }
    let mut probe = test_client(&cluster, &recorder, rng, PROBE);
    for resource in state.load.resource_names() {
        client::probe(
            &mut probe,
            &resource,
            Instant::now() + RECOVERY_BOUND + TIMEOUT,
        )
        .await;
    }
    export::write_if_requested(&recorder.history());
    let last = cluster.wait_until_caught_up().await;
    let watches = finish_watches(watchers, &state, last).await;
    let node_failures = stop_all(&mut cluster).await;

    let audits = cluster
        .initial_members()
        .map(|node| NodeAudit::read(node, &cluster.layout.audit_log(node)).unwrap());
    let info = RunInfo {
        healed_at: Some(healed_at),
        resources: state.load.resource_names(),
        recovery_bound: RECOVERY_BOUND,
        node_failures,
        required_events: Vec::new(),
    };
    let mut history = RunHistory::new(recorder.history(), audits.collect(), info);
    history.watches = watches;
    let counts = RunCounts::new(&history);
    let mut required = required_events(&counts, &faults, &state, initial_rate);
    required.extend(http_callers::required_events(&history, &state));
    history.info.required_events = required;
    report::print(&history, &counts, &faults, &state);
    let mut violations = history.run_all_checks();
    violations.extend(state.contradictions.lock().unwrap().clone());
    if !violations.is_empty() {
        let operations = cluster.layout.dir().join("operations.txt");
        recorder.write_to(&operations);
        cluster.layout.keep_dir();
        println!("kept: {}", cluster.layout.dir().display());
    }
    RunSummary {
        operations: history.operations.len(),
        faults: report::grant_gaps(&history, &faults),
        violations,
    }
}

/// Starts the clients that call the nodes themselves. One holds a resource for a long time, and some pass tickets on.
fn clients(
    cluster: &Cluster,
    recorder: &Recorder,
    state: &RunState,
    rng: &Rng,
) -> Vec<JoinHandle<()>> {
    let client = |id| test_client(cluster, recorder, rng, id);
    let start_client = |id| tokio::spawn(client::run(client(id), state.clone()));
    let long_holder = tokio::spawn(queueing::hold_repeatedly(
        client(LONG_HOLDER),
        state.clone(),
    ));
    (1..=CLIENTS)
        .map(start_client)
        .chain([long_holder])
        .chain(SENDERS.map(|id| tokio::spawn(tickets::run(client(id), state.clone()))))
        .collect()
}

fn library_clients(
    cluster: &Cluster,
    recorder: &Recorder,
    state: &RunState,
    rng: &Rng,
) -> Vec<JoinHandle<()>> {
    let start_client = |number: u32| {
        let client = LibraryClient {
            id: CLIENTS + number,
            recorder: recorder.clone(),
            rng: rng.fork(u64::from(CLIENTS + number)),
        };
        tokio::spawn(client.run(Environment::default(), cluster.endpoints(), state.clone()))
    };
    (1..=LIBRARY_CLIENTS).map(start_client).collect()
}

/// Starts a guard and a reader for each node.
fn guards_and_readers(
    cluster: &Cluster,
    recorder: &Recorder,
    state: &RunState,
    rng: &Rng,
) -> Vec<JoinHandle<()>> {
    let client = |id| test_client(cluster, recorder, rng, u32::try_from(id).unwrap());
    let start_both = |node: u64| {
        [
            tokio::spawn(guards::run(client(200 + node), node, state.clone())),
            tokio::spawn(readers::run(client(300 + node), node, state.clone())),
        ]
    };
    cluster.initial_members().flat_map(start_both).collect()
}

/// Starts the watchers. They receive all events from now on.
async fn watchers(cluster: &Cluster, state: &RunState, rng: &Rng) -> Vec<JoinHandle<WatchRecord>> {
    let status = cluster.status(cluster.wait_for_leader().await).await;
    let header = status
        .and_then(|status| status.header)
        .expect("the leader reports its status");
    let from = (header.cluster_id, header.applied_index);
    let mut watchers = Vec::new();
    for (number, prefix) in (1..).zip(WATCHED_PREFIXES) {
        let rng = rng.fork(1_000 + u64::from(number));
        let watcher = Watcher::new(number, node_clients(cluster), rng, prefix, from.clone());
        watchers.push(tokio::spawn(watcher.follow(state.clone())));
    }
    watchers
}

async fn finish_watches(
    watchers: Vec<JoinHandle<WatchRecord>>,
    state: &RunState,
    last: u64,
) -> Vec<WatchRecord> {
    state.last_index.store(last, Ordering::Relaxed);
    let mut watches = Vec::new();
    for watcher in watchers {
        let watch = tokio::time::timeout(TIMEOUT, watcher).await;
        watches.push(
            watch
                .expect("the watcher receives the last entry in time")
                .unwrap(),
        );
    }
    watches
}

fn node_clients(cluster: &Cluster) -> Vec<NodeClient> {
    cluster
        .initial_members()
        .map(|node| NodeClient::new(cluster.layout.client_address(node), ATTEMPT_DEADLINE))
        .collect()
}

fn test_client(cluster: &Cluster, recorder: &Recorder, rng: &Rng, id: u32) -> TestClient {
    TestClient::new(
        id,
        node_clients(cluster),
        recorder.clone(),
        rng.fork(u64::from(id)),
    )
}

/// Stops all nodes as an operator does, the leader last. Returns the nodes that did not exit with 0.
async fn stop_all(cluster: &mut Cluster) -> Vec<String> {
    let leader = cluster.wait_for_leader().await;
    let mut nodes: Vec<u64> = cluster.initial_members().collect();
    nodes.sort_by_key(|node| *node == leader);
    let mut node_failures = Vec::new();
    for node in nodes {
        let code = cluster.terminate(node).await;
        if code != 0 {
            node_failures.push(format!("node {node} exited with {code} after SIGTERM"));
        }
    }
    node_failures
}

/// The events that must occur often enough, or the run proves nothing.
fn required_events(
    counts: &RunCounts,
    faults: &[InjectedFault],
    state: &RunState,
    initial_rate: u64,
) -> Vec<RequiredEvent> {
    let faults = faults.len() as u64;
    let replays = state.replays.load(Ordering::Relaxed);
    let resumed_waits = state.resumed_waits.load(Ordering::Relaxed);
    let required: [(&'static str, u64, u64); 23] = [
        ("leader changes", counts.terms.saturating_sub(1), faults / 3),
        ("snapshots installed", counts.snapshots_installed, 1),
        ("restarts from a snapshot", counts.snapshots_loaded, 1),
        ("responses replayed for a known request id", replays, 10),
        ("refusals", counts.refused, 100),
        ("reads", counts.reads, 200),
        ("renewals", counts.renewals, 200),
        ("expiries", counts.expiries, 20),
        ("grants superseded", counts.superseded, 20),
        ("tickets resumed", counts.resumed_tickets, 5),
        ("tickets refused", counts.refused_tickets, 5),
        ("grants from the queue", counts.queue_grants, 100),
        ("reconnected waiters that were granted", resumed_waits, 5),
        ("waiters withdrawn", counts.withdrawn_waiters, 10),
        ("waits that timed out", counts.wait_timeouts, 5),
        ("waiters detached", counts.detached_waiters, 3),
        (
            "leases renewed by the client library",
            counts.library_renewals,
            20,
        ),
        ("watches resumed", counts.resumed_watches, 20),
        ("events watched", counts.watched_events, 2_000),
        ("tokens admitted by the register", counts.admitted, 300),
        ("increased marks of the register", counts.raised_marks, 100),
        ("tokens refused by the register", counts.stale, 100),
        // 100 for three nodes. More nodes share the same machine.
        (
            "operations per second before the first fault",
            initial_rate,
            300 / counts.nodes,
        ),
    ];
    required
        .into_iter()
        .map(|(description, count, min_count)| RequiredEvent {
            description,
            count,
            min_count,
        })
        .collect()
}
