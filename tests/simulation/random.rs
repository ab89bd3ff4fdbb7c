//! The random runs: clients work during faults, then a majority must grant again, then all nodes must catch up.

use std::{ops::Range, sync::atomic::Ordering, time::Duration};

use fencepost_testing::{
    checks::{RunHistory, RunInfo},
    rng::Rng,
    size::short_or_full,
    workload::client::RunState,
};
use futures_util::future::join;
use tokio::time::{sleep, timeout};

use crate::{
    faults::{Fault, Nemesis},
    judge, levels, log,
    members::{self, MemberChange},
    scenario::Scenario,
    script::{POLL_INTERVAL, Script, expect},
    search::Test,
    steps,
    upgrades::{self, UpgradeRecord},
    watches,
};

/// The number of seeds for each size.
const SHORT_SEEDS: u64 = 6;
const FULL_SEEDS: u64 = 16;

/// One in this many seeds runs a case of `steps` instead.
const STEP_CASE_INTERVAL: u64 = 20;

const ALL_DISKS_LOST: &str = "members: all disks lost";

const RANDOM: Test = Test {
    name: "random::no_seed_breaks_a_promise",
    scenario: |seed| match seed % STEP_CASE_INTERVAL == STEP_CASE_INTERVAL - 1 {
        true => steps::scenario(seed / STEP_CASE_INTERVAL),
        false => Scenario::new(seed),
    },
};

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn no_seed_breaks_a_promise() {
    let summary = RANDOM.check(0..short_or_full(SHORT_SEEDS, FULL_SEEDS), run);
    // Each change of the code changes what the seeds do, so a few seeds may miss the rarest situations.
    let percent_min = match summary.runs {
        1_000.. => 100,
        FULL_SEEDS.. => 70,
        SHORT_SEEDS.. => 50,
        _ => 0,
    };
    let missing = summary.missing_situations();
    assert!(
        100 * missing.len() <= (100 - percent_min) * summary.situations.len(),
        "SOMETIMES: no seed has reached {missing:?}"
    );
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_seed_gives_the_same_trace_in_two_processes() {
    let trace = |seed| {
        let report = RANDOM.run_seed(seed, None);
        assert!(report.operations > 0, "seed {seed}: {:?}", report.findings);
        report.trace
    };
    let traces = [1, 2].map(trace);
    for (seed, first) in (1..=short_or_full(1, 2)).zip(traces) {
        assert_eq!(trace(seed), first, "seed {seed}");
    }
    assert_ne!(traces[0], traces[1]);
}

async fn run(mut script: Script) {
    list_situations();
    let scenario = script.control.scenario.clone();
    if scenario.step_case.is_some() {
        return steps::run(script).await;
    }
    let state = script.clients.state.clone();
    let tasks = script.clients.start(&script.holders);
    if scenario.has_early_faults {
        let _ = timeout(
            script.rng.millis(500, 3_000),
            new_nemesis(&mut script).run(),
        )
        .await;
    }
    let formed = script.wait_for_cluster().await;
    let watches = tokio::spawn(watches::follow(script.clients.fork(), formed));
    let healthy = begin_gently(&mut script).await;
    let (nemesis, delay) = (new_nemesis(&mut script), script.rng.millis(0, 3_000));
    let member_change = tokio::spawn(async move {
        if let Some(change) = scenario.member_change {
            sleep(delay).await;
            nemesis.change_members(change).await;
        }
    });
    let upgrade = cause_faults(&mut script).await;
    // The other changes leave a healthy majority.
    while scenario.member_change == Some(MemberChange::UnmountedDisks)
        && !member_change.is_finished()
    {
        sleep(POLL_INTERVAL).await;
    }

    state.stop.store(true, Ordering::Relaxed);
    let info = probe_with_lasting_faults(&mut script).await;
    expect("the clients stop", tasks.join_all()).await;
    expect("the change of the members ends", member_change)
        .await
        .unwrap();
    script.wait_until_caught_up().await;
    let operations = script.clients.recorder.history();
    let last_grant = operations
        .iter()
        .filter_map(|op| Some(op.grant()?.index))
        .max();
    state
        .last_index
        .store(last_grant.unwrap_or(1), Ordering::Relaxed);
    let watches = expect("a watch gets the last grant", watches).await;

    let mut history = script.history(info);
    history.watches = watches.unwrap();
    watches::judge_lost_histories(&history);
    judge::apply_all_checks(&history);
    judge::apply_protocol_checks(&script, &history, healthy);
    levels::check(&script.control.scenario, &history, &upgrade);
    report_clients(&state);
    if scenario.member_change.is_some() {
        script.check_members().await;
    }
    if scenario.loses_all_disks && !log::has_failed() {
        lose_all_disks(&mut script).await;
    }
}

/// Old nodes are upgraded during the faults, as far as the time allows.
async fn cause_faults(script: &mut Script) -> UpgradeRecord {
    let (nemesis, operator) = (new_nemesis(script), new_nemesis(script));
    let (scenario, mut record) = (&script.control.scenario, UpgradeRecord::default());
    let upgrade = async {
        if !scenario.old_nodes.is_empty() {
            operator
                .upgrade_at_random(&script.clients.recorder, &mut record)
                .await;
        }
    };
    let _ = timeout(scenario.fault_time, join(nemesis.run(), upgrade)).await;
    record
}

fn report_clients(state: &RunState) {
    state
        .contradictions
        .lock()
        .unwrap()
        .drain(..)
        .for_each(log::fail);
    for (situation, times) in [
        ("responses replayed", &state.replays),
        ("waits resumed at another node", &state.resumed_waits),
        ("leases that the library lost", &state.lost_leases),
    ] {
        log::count(situation, times.load(Ordering::Relaxed));
    }
}

/// SOMETIMES can miss only the situations that it knows.
fn list_situations() {
    let faults = Fault::ALL.iter().chain(&Fault::WITHOUT_ELECTION);
    let faults = faults.map(|fault| format!("faults: {fault:?}"));
    let changes = MemberChange::ALL.map(|change| format!("members: {change:?}"));
    let others = upgrades::SITUATIONS.into_iter().chain([ALL_DISKS_LOST]);
    for situation in faults.chain(changes).chain(others.map(String::from)) {
        log::count(&situation, 0);
    }
}

/// Some runs with quick disks and links begin without faults, for longer than the leader keeps a waiter without a call.
/// Returns that time, without the first moments of the cluster. Then come faults that waiters survive.
async fn begin_gently(script: &mut Script) -> Range<Duration> {
    let scenario = &script.control.scenario;
    let is_quick = scenario.sync_time.max(scenario.latency) < Duration::from_millis(5);
    // A node that waits to be added fails all calls.
    let is_whole = !scenario.has_early_faults && scenario.machines() == scenario.nodes;
    if !is_quick || !is_whole || !(scenario.aims_at_waiters() || script.rng.percent(20)) {
        return Range::default();
    }
    sleep(Duration::from_millis(700)).await;
    let start = script.clients.recorder.now();
    sleep(Duration::from_secs(5)).await;
    let healthy = start..script.clients.recorder.now();
    new_nemesis(script).disturb_waiters().await;
    healthy
}

fn new_nemesis(script: &mut Script) -> Nemesis {
    Nemesis {
        rng: Rng::new(script.rng.next()),
        ..script.nemesis.clone()
    }
}

/// A minority may stay broken, unless a change of the members needs it.
async fn probe_with_lasting_faults(script: &mut Script) -> RunInfo {
    let lasting = match script.control.scenario.member_change {
        Some(_) => Vec::new(),
        None => script.nemesis.lasting_faults(),
    };
    log::count(
        "recoveries with a broken minority",
        u64::from(!lasting.is_empty()),
    );
    let _lasting = script.control.impose(lasting);
    script.probe().await
}

/// The tokens of the new cluster must be above those of the old one. Their logs have nothing in common.
async fn lose_all_disks(script: &mut Script) {
    log::count(ALL_DISKS_LOST, 1);
    let hosts = script.control.node_hosts();
    script.nemesis.exchange_disks(&hosts, Vec::new()).await;
    expect("a new cluster forms", members::form_cluster()).await;
    let info = script.probe().await;
    let history = RunHistory::new(script.clients.recorder.history(), Vec::new(), info);
    judge::apply_checks(&history, ["TOKEN-RT", "TOKEN-UNIQ", "RECOVERY"]);
}
