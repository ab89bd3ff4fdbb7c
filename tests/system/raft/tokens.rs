//! Each new leader starts its tokens at its wall clock, if the other nodes confirm that clock.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use fencepost_issuer::{Acquire, Command, Outcome, Release};
use fencepost_server::raft::ProposeError;
use fencepost_testing::waiting::{TIMEOUT, wait_until};

use crate::harness::{Cluster, Node, STEADY, acquire, blank_disk, setups, token, wall_clock_us};

/// Proposes a command at each running node until one of them commits it.
async fn propose_at_any(cluster: &Cluster, command: &Command) -> Outcome {
    let end = Instant::now() + TIMEOUT;
    loop {
        for node in cluster.nodes.values() {
            if let Ok(committed) = node.propose(command).await {
                return committed.outcome;
            }
        }
        assert!(Instant::now() < end, "no node committed {command:?}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// The token of the last grant, as the first node knows it.
fn last_token(node: &Node) -> u64 {
    let last = node
        .raft
        .state()
        .read(|replica| replica.machine().last_token());
    last.flatten().map_or(0, |token| token.get())
}

#[tokio::test]
async fn no_grant_comes_before_the_new_leaders_floor() {
    let mut cluster = Cluster::of(3).await;
    for round in 0..5 {
        let resource = format!("queued-{round}");
        let held = token(&cluster.propose(&acquire(&resource, "holder")).await);
        let Command::Acquire(waiting) = acquire(&resource, "waiter") else {
            unreachable!("it is an acquire")
        };
        let waiting = Acquire {
            wait_ms: 60_000,
            ..waiting
        };
        cluster.propose(&Command::Acquire(waiting)).await;
        cluster.converge().await;
        let leader = cluster.leader().await.setup.id;
        let setup = cluster.kill(leader);
        let killed_at = wall_clock_us();

        // The release grants the resource to the waiter.
        let release = Command::Release(Release {
            token: held.value(),
            stamped_at_ms: 0,
        });
        let free = acquire(&format!("free-{round}"), "a");
        tokio::join!(
            propose_at_any(&cluster, &release),
            propose_at_any(&cluster, &free)
        );
        cluster.converge().await;
        let node = cluster.nodes.values().next().unwrap();
        let tokens = node.raft.state().read(|replica| {
            let machine = replica.machine();
            [resource.clone(), format!("free-{round}")].map(|name| {
                let grant = machine.inspect(&name.parse().unwrap()).unwrap();
                grant.token.value().get()
            })
        });
        let tokens = tokens.unwrap();
        assert!(
            tokens.iter().all(|token| *token > killed_at),
            "in round {round}, one of {tokens:?} is not above the clock, {killed_at}"
        );
        cluster.restart(&setup).await;
    }
}

#[tokio::test]
async fn a_new_cluster_issues_no_tokens_until_all_clocks_agree() {
    for wrong in [1, 3] {
        let mut cluster = Cluster {
            nodes: std::collections::BTreeMap::new(),
        };
        let mut setups = setups(3);
        for setup in &mut setups {
            setup.timing = STEADY;
            // The leader waits only four heartbeats for the clock of the last node.
            setup.timing.heartbeat = Duration::from_millis(300);
        }
        let clock = &setups[wrong - 1].clock_ahead_s;
        clock.store(3_600, Ordering::Relaxed);
        for setup in &setups {
            cluster.restart(setup).await;
        }
        let leader = cluster.leader().await;
        let refused = loop {
            match leader.propose(&acquire("a", "a")).await {
                Err(ProposeError::NoTokens { why }) => break why,
                Err(_) => {}
                Ok(granted) => panic!("{granted:?}"),
            }
        };
        for part in [format!("node {wrong}"), "3600 s".to_owned()] {
            assert!(refused.contains(&part), "`{part}` is in: {refused}");
        }
        assert_eq!(leader.raft.why_no_part(), Some(refused));
        clock.store(0, Ordering::Relaxed);
        let now = wall_clock_us();
        let first = token(&cluster.propose(&acquire("a", "a")).await);
        assert!(
            (now..now + 60_000_000).contains(&first.value().get()),
            "{first}"
        );
        assert_eq!(cluster.leader().await.raft.why_no_part(), None);
    }
}

#[tokio::test]
async fn a_running_cluster_fails_over_to_a_wrong_clock_and_keeps_its_floor() {
    let mut cluster = Cluster::of(3).await;
    let before = token(&cluster.propose(&acquire("a", "a")).await);
    let leader = cluster.leader().await.setup.id;
    // Of the two remaining nodes, no majority agrees.
    let clock = &cluster.nodes[&cluster.followers(leader)[0]]
        .setup
        .clock_ahead_s;
    clock.store(-86_400, Ordering::Relaxed);
    cluster.kill(leader);
    let after = token(&cluster.propose(&acquire("b", "a")).await);
    assert!(after > before);
    let term = 1 << 16;
    assert!(
        after.value().get() < before.value().get() + 1_000 * term,
        "the floor stays: {before}, {after}"
    );
    let leader = cluster.leader().await;
    wait_until("the leader reports its clock", || {
        leader.raft.is_clock_wrong()
    })
    .await;
    assert_eq!(leader.raft.why_no_part(), None);
}

#[tokio::test]
async fn a_leader_reports_a_jump_that_it_refuses_until_the_clocks_are_corrected() {
    let cluster = Cluster::of(1).await;
    let before = token(&cluster.propose(&acquire("a", "a")).await);
    let leader = cluster.leader().await;
    // The next era of NTP begins 136 years later.
    leader.setup.clock_ahead_s.store(1 << 32, Ordering::Relaxed);
    wait_until("the leader reports its clock", || {
        leader.raft.is_clock_wrong()
    })
    .await;
    assert_eq!(leader.raft.why_no_part(), None);
    let after = token(&cluster.propose(&acquire("b", "a")).await);
    assert!(after > before && after.value().get() < wall_clock_us() + 60_000_000);
    leader.setup.clock_ahead_s.store(0, Ordering::Relaxed);
    wait_until("the report ends", || !leader.raft.is_clock_wrong()).await;
}

#[tokio::test]
async fn a_cluster_that_lost_all_disks_continues_with_higher_tokens() {
    let mut cluster = Cluster::of(3).await;
    let mut last = 0;
    for round in 0..3 {
        for n in 0..50 {
            let granted = cluster.propose(&acquire(&format!("r{n}"), "a")).await;
            let granted = token(&granted).value().get();
            assert!(granted > last, "round {round}: {granted} after {last}");
            last = granted;
        }
        cluster.converge().await;
        assert_eq!(last_token(&cluster.nodes[&1]), last);
        let mut setups = [1, 2, 3].map(|id| cluster.kill(id));
        for setup in &mut setups {
            setup.disk = blank_disk(setup.id);
            cluster.restart(setup).await;
        }
    }
}
