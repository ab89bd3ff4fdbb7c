//! The callers of the JSON API in a chaos test, and the work that they must get done.

use std::{collections::HashSet, ops::Range, sync::atomic::Ordering};

use fencepost_testing::{
    checks::{RequiredEvent, RunHistory},
    history::{Invocation, Operation, Outcome, recorder::Recorder},
    http_caller::HttpCaller,
    nodes::Cluster,
    rng::Rng,
    workload::{client::RunState, http_script},
};
use tokio::task::JoinHandle;

use super::ATTEMPT_DEADLINE;

const IDS: Range<u32> = 500..505;

/// Each caller starts at another node.
pub(super) fn start(
    cluster: &Cluster,
    recorder: &Recorder,
    state: &RunState,
    rng: &Rng,
) -> Vec<JoinHandle<()>> {
    let address = |node| cluster.layout.client_address(node);
    let mut nodes: Vec<_> = cluster.initial_members().map(address).collect();
    let start_caller = |id| {
        nodes.rotate_left(1);
        let rng = rng.fork(u64::from(id));
        let caller = HttpCaller::new(id, nodes.clone(), ATTEMPT_DEADLINE, recorder.clone(), rng);
        tokio::spawn(http_script::run(caller, state.clone()))
    };
    IDS.map(start_caller).collect()
}

pub(super) fn required_events(history: &RunHistory, state: &RunState) -> Vec<RequiredEvent> {
    let count = |matches: &dyn Fn(&Operation) -> bool| {
        let operations = history.operations.iter();
        let found = operations.filter(|op| IDS.contains(&op.client_id) && matches(op));
        found.count() as u64
    };
    let from_queue = history.applied.grants.iter().filter(|it| it.after_wait);
    let from_queue: HashSet<u64> = from_queue.map(|grant| grant.token).collect();
    let grants = count(&|op| op.grant().is_some());
    let waits = count(&|op| op.grant().is_some_and(|it| from_queue.contains(&it.token)));
    let repeats = state.http_repeats.load(Ordering::Relaxed);
    let renewals = count(&|op| {
        matches!(op.invocation, Invocation::Renew { .. }) && op.outcome == Outcome::Renewed
    });
    let admissions = count(&|op| op.outcome == Outcome::Admitted);
    let reads = count(&|op| matches!(op.outcome, Outcome::Inspected(_)));
    let required = [
        ("grants over HTTP", grants, 30),
        ("grants from the queue over HTTP", waits, 5),
        ("repeated acquires granted over HTTP", repeats, 5),
        ("renewals over HTTP", renewals, 10),
        ("tokens admitted over HTTP", admissions, 30),
        ("reads over HTTP", reads, 10),
    ];
    let event = |(description, count, min_count)| {
        println!("{description}: {count}");
        RequiredEvent {
            description,
            count,
            min_count,
        }
    };
    required.map(event).into()
}
