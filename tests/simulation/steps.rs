//! One failure at each step of each change of the members, the leader or the level.
//!
//! The windows between two steps are a few milliseconds wide, so random faults miss them. Here each seed names a change, a
//! step and a fault: one node is lost, or one link is cut in one direction. While the fault lasts, grants must return, by
//! the steps of `docs/repairing-a-cluster.md` if necessary, and all earlier grants must be there. Then the fault ends, and
//! the change must complete.
//!
//! A step is a moment in which any node logs its progress, queues or syncs a vote or an entry of Raft itself, or applies a
//! membership. Finalizing leaves few such traces and is short, so each of its moments is a step.

use std::{
    sync::{Arc, LazyLock, atomic::Ordering},
    time::{Duration, Instant},
};

use fencepost_issuer::Level;
use fencepost_testing::{
    history::Outcome, nodes::client::NodeClient, rng::Rng, size::short_or_full,
    test_client::TestClient, workload::client::RunState,
};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::{
    cases::{LONG, quiet},
    clients::node_clients,
    control::{Condition, Control, Host, Imposed},
    faults::Nemesis,
    log,
    members::MemberChange,
    scenario::Scenario,
    script::{POLL_INTERVAL, Script, expect},
    search::Test,
    upgrades::Version,
};

/// This many seeds in a row try all cases. Later ones repeat them with other timings and kinds of faults.
const SEEDS_FOR_ALL_CASES: usize = 5_000;

/// A prime that does not divide the number of cases. So any few seeds in a row are spread over all of them.
const STRIDE: u64 = 2_731;

const BLOCKED_MOVES: &str = "moves that needed a confirmation";

/// How long the operator goes on with the change after the fault, before grants are demanded.
const OPERATOR_TIME: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    /// A node is added and promoted, and a follower is removed.
    ExchangeFollower,
    ExchangeLeader,
    /// A follower returns with an empty disk.
    Replace,
    /// A follower restarts at another address.
    Move,
    Transfer,
    /// The leader hands over because it stops.
    Stop,
    /// The leader hands over because of its disk.
    StuckDisk,
    /// The operator raises the level of an upgraded cluster.
    Finalize,
}

/// Other followers would behave like `Bystander`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Leader,
    /// The follower that is removed, replaced or moved, or that is to take over.
    Follower,
    Bystander,
    NewMachine,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Lose(Role),
    Cut(Role, Role),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    nodes: u8,
    change: Change,
    /// The fault begins after this many steps.
    step: u32,
    fault: Fault,
}

impl Change {
    const ALL: [Self; 8] = [
        Self::ExchangeFollower,
        Self::ExchangeLeader,
        Self::Replace,
        Self::Move,
        Self::Transfer,
        Self::Stop,
        Self::StuckDisk,
        Self::Finalize,
    ];

    /// A run fails if the change has more steps without a fault.
    fn steps_max(self) -> u32 {
        match self {
            Self::ExchangeFollower => 30,
            Self::ExchangeLeader => 46,
            Self::Replace => 36,
            Self::Move => 20,
            Self::Transfer => 22,
            Self::Stop => 23,
            Self::StuckDisk => 22,
            Self::Finalize => 24,
        }
    }

    /// The faults that leave a majority of each configuration intact and connected.
    fn faults(self, nodes: u8) -> Vec<Fault> {
        use Role::{Bystander, Follower, Leader, NewMachine};
        let (roles, failed): (&[Role], _) = match self {
            Self::ExchangeFollower | Self::ExchangeLeader => {
                (&[Leader, Follower, Bystander, NewMachine], None)
            }
            Self::Move => (&[Leader, Bystander, NewMachine], None),
            Self::Transfer | Self::Finalize => (&[Leader, Follower, Bystander], None),
            Self::Replace => (&[Leader, Follower, Bystander], Some(Follower)),
            Self::Stop | Self::StuckDisk => (&[Leader, Follower, Bystander], Some(Leader)),
        };
        // If the change itself begins with a failure, three nodes tolerate no second one elsewhere.
        let is_tolerated = |hit: [Role; 2]| nodes > 3 || failed.is_none_or(|it| hit.contains(&it));
        let pairs = roles.iter().flat_map(|a| roles.iter().map(|b| [*a, *b]));
        let to_fault = |[a, b]: [Role; 2]| match a == b {
            true => Fault::Lose(a),
            false => Fault::Cut(a, b),
        };
        pairs.filter(|it| is_tolerated(*it)).map(to_fault).collect()
    }

    /// Returns when the change is complete, with the condition that has caused it.
    async fn carry_out(
        self,
        mut nemesis: Nemesis,
        leader: Host,
        follower: Host,
    ) -> Option<Imposed> {
        let cause = match self {
            Self::Stop => Some(Condition::Stopped(leader)),
            Self::StuckDisk => Some(Condition::SlowDisk(leader, LONG)),
            _ => None,
        };
        let cause = cause.map(|condition| nemesis.control.impose([condition]));
        match self {
            Self::ExchangeFollower => nemesis.add_and_remove(follower).await,
            Self::ExchangeLeader => nemesis.add_and_remove(leader).await,
            Self::Replace => nemesis.replace(&[follower]).await,
            Self::Move => {
                nemesis.restart_on_new_machine(follower).await;
                nemesis.update_node(follower, false).await;
            }
            Self::Transfer => {
                let result = nemesis
                    .operator
                    .transfer_leader(Some(follower.into()))
                    .await;
                log::note(format_args!("the operator's call: {result:?}"));
            }
            Self::Finalize => nemesis.finalize().await,
            Self::Stop | Self::StuckDisk => {
                while nemesis.control.leader() == Some(leader) {
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
        cause
    }
}

static CASES: LazyLock<Vec<Case>> = LazyLock::new(|| {
    let mut cases = Vec::new();
    for (nodes, change) in [3, 5]
        .into_iter()
        .flat_map(|n| Change::ALL.map(|it| (n, it)))
    {
        for step in 0..=change.steps_max() {
            let faults = change.faults(nodes).into_iter();
            cases.extend(faults.map(|fault| Case {
                nodes,
                change,
                step,
                fault,
            }));
        }
    }
    cases
});

impl Case {
    fn of(seed: u64) -> Self {
        let count = CASES.len() as u64;
        CASES[usize::try_from(seed % count * STRIDE % count).unwrap()]
    }
}

pub(crate) fn scenario(seed: u64) -> Scenario {
    let (case, rng) = (Case::of(seed), &mut Rng::new(seed).fork(4));
    let member_change = match case.change {
        Change::ExchangeFollower | Change::ExchangeLeader => Some(MemberChange::AddAndRemove),
        Change::Move => Some(MemberChange::Move),
        _ => None,
    };
    let flags = rng.percent(50).then_some(("auto-replace", "true"));
    Scenario {
        nodes: case.nodes,
        flags: flags.into_iter().collect(),
        replace_after: Some(Duration::from_secs(1)),
        member_change,
        step_case: Some(case),
        old_nodes: (1..=case.nodes)
            .filter(|_| case.change == Change::Finalize)
            .collect(),
        ..quiet(seed)
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn one_failure_at_any_step_never_costs_the_cluster() {
    let count = CASES.len();
    assert!(
        count <= SEEDS_FOR_ALL_CASES && !(count as u64).is_multiple_of(STRIDE),
        "{count} cases"
    );
    let name = "steps::one_failure_at_any_step_never_costs_the_cluster";
    let summary = Test { name, scenario }.check(0..short_or_full(4, 12), run);
    assert!(
        summary.runs < count as u64 || summary.situations.contains_key(BLOCKED_MOVES),
        "SOMETIMES: no fault has blocked a move"
    );
}

pub(crate) async fn run(mut script: Script) {
    let control = Arc::clone(&script.control);
    let case = control.scenario.step_case.unwrap();
    script.prepare().await;
    let leader = control.leader().unwrap();
    let mut followers: Vec<Host> = (1..=case.nodes).filter(|host| *host != leader).collect();
    script.rng.shuffle(&mut followers);
    let host = |role| match role {
        Role::Leader => leader,
        Role::Follower => followers[0],
        Role::Bystander => followers[1],
        Role::NewMachine => control.scenario.machines(),
    };
    let state = script.clients.state.clone();
    let grants = tokio::spawn(collect_grants(script.clients.test_client(1), state.clone()));
    // The lines of the start are no steps.
    sleep(Duration::from_secs(1)).await;

    let change = case
        .change
        .carry_out(script.nemesis.clone(), leader, followers[0]);
    let change = tokio::spawn(change);
    let steps = wait_for_steps(&control, case, || change.is_finished()).await;
    assert!(
        steps < case.change.steps_max(),
        "raise `steps_max`: {case:?}"
    );
    log::count(
        "faults between two steps of a change",
        u64::from(steps == case.step),
    );
    let fault = control.impose(match (case.fault, script.rng.percent(50)) {
        (Fault::Lose(role), true) => vec![Condition::Killed(host(role))],
        (Fault::Lose(role), false) => [Condition::Killed, Condition::PoweredOff]
            .map(|it| it(host(role)))
            .into(),
        (Fault::Cut(from, to), true) => vec![Condition::Cut(host(from), host(to))],
        (Fault::Cut(from, to), false) => vec![Condition::Blocked(host(from), host(to))],
    });
    let give_up_at = Instant::now() + OPERATOR_TIME;
    while !change.is_finished() && Instant::now() < give_up_at {
        sleep(POLL_INTERVAL).await;
    }
    if case.change == Change::Move {
        script.confirm_move_if_blocked(followers[0]).await;
    }
    state.stop.store(true, Ordering::Relaxed);
    let recovery_bound = control.scenario.recovery_bound();
    if timeout(recovery_bound, script.grant()).await.is_err() {
        return log::fail(format!(
            "RECOVERY: no grant within {recovery_bound:?} in {case:?}"
        ));
    }
    let grants = expect("the client stops", grants).await.unwrap();
    script.assert_live(&grants).await;

    drop(fault);
    drop(expect("the change completes", change).await.unwrap());
    script.verify().await;
    script.assert_newest_level().await;
}

/// Returns how many steps it has seen: those of the case, or fewer if the change was complete before.
async fn wait_for_steps(control: &Control, case: Case, is_complete: impl Fn() -> bool) -> u32 {
    /// The followers learn of the last commit after the operator.
    const AFTERMATH: Duration = Duration::from_millis(200);
    /// The first byte of an entry with a command.
    const COMMAND: u8 = 2;
    let (mut read, mut memberships) = (vec![0; control.node_hosts().len()], 0);
    let mut observe = || {
        let mut unsynced = Vec::new();
        for (machine, read) in control.machines().values().zip(&mut read) {
            let audit_log = machine.audit_log.lock().unwrap();
            let new = str::from_utf8(audit_log.get(*read..).unwrap_or_default()).unwrap();
            memberships += new.matches(r#""kind":"membership""#).count();
            *read = audit_log.len();
            unsynced.push(machine.disk.unsynced(|payload| payload[0] != COMMAND));
        }
        (log::info_lines(), unsynced, memberships)
    };
    let (mut last, mut steps, mut end) = (observe(), 0, None);
    while steps < case.step && end.is_none_or(|end| Instant::now() < end) {
        sleep(control.scenario.step).await;
        let now = observe();
        steps += u32::from(now != last || (case.change == Change::Finalize && end.is_none()));
        last = now;
        end = end.or(is_complete().then(|| Instant::now() + AFTERMATH));
    }
    steps
}

/// Acquires one resource after the other until it is stopped. Returns those that were granted, with their tokens.
async fn collect_grants(mut client: TestClient, state: RunState) -> Vec<(String, u64)> {
    let mut grants = Vec::new();
    for number in 0.. {
        if state.stop.load(Ordering::Relaxed) {
            break;
        }
        let resource = format!("kept/{number}");
        let mut request = client.request(&resource, "keeper", LONG);
        match client.acquire(&mut request, Duration::from_secs(1)).await {
            Outcome::Granted(granted) => grants.push((resource, granted.token)),
            _ => client.preferred_node = (client.preferred_node + 1) % client.nodes.len(),
        }
        sleep(client.rng.millis(0, 500)).await;
    }
    grants
}

impl Script {
    /// Waits for the first grant, and upgrades the old nodes.
    async fn prepare(&mut self) {
        self.wait_for_cluster().await;
        self.grant().await;
        let old_nodes = &self.control.scenario.old_nodes;
        if !old_nodes.is_empty() {
            self.nemesis.install(old_nodes, Version::New).await;
            self.grant().await;
            self.wait_until_caught_up().await;
        }
    }

    async fn assert_newest_level(&self) {
        let status = self.status(self.control.leader().unwrap()).await;
        assert_eq!(status.level, Level::NEWEST.get());
    }

    /// Does what the nodes ask for if a move has left them without a quorum.
    pub(crate) async fn confirm_move_if_blocked(&mut self, id: Host) {
        let is_blocked = timeout(Duration::from_secs(4), self.grant()).await.is_err();
        if !is_blocked {
            return;
        }
        log::count(BLOCKED_MOVES, 1);
        let nodes = node_clients(&self.control);
        let statuses = join_all(nodes.iter().map(NodeClient::status)).await;
        let mut headers = statuses
            .into_iter()
            .filter_map(|status| status.ok()?.header);
        assert!(
            headers.any(|header| header.why_no_part.contains("--old-process-gone")),
            "no node names the remedy"
        );
        expect(
            "the confirmed move completes",
            self.nemesis.update_node(id, true),
        )
        .await;
    }

    async fn assert_live(&self, grants: &[(String, u64)]) {
        let list = async {
            loop {
                match self.nemesis.operator.list("kept/", 1_000, None).await {
                    Ok(page) => return page.grants,
                    Err(_) => sleep(POLL_INTERVAL).await,
                }
            }
        };
        let listed = expect("the grants are listed", list).await;
        for (resource, token) in grants {
            if !listed.iter().any(|it| it.token.value().get() == *token) {
                log::fail(format!(
                    "NO-LOST-GRANT: token {token} of {resource} is not live"
                ));
            }
        }
    }
}
