//! A process freezes or is cut off while its requests wait. All waiters use the library.

use std::time::{Duration, Instant};

use fencepost::{Client, HeldLock, resource::Holder};
use fencepost_proto::v1::AcquireRequest;
use tokio::{task::JoinHandle, time::sleep};

use super::{LONG, check, ms, quiet};
use crate::{
    control::{
        CLIENT_HOST,
        Condition::{self, Cut, Paused},
        Host,
    },
    scenario::Scenario,
    script::{Script, expect},
};

const FROZEN: Host = CLIENT_HOST + 1;
const OTHER: Host = CLIENT_HOST + 2;

fn two_processes(seed: u64) -> Scenario {
    Scenario {
        holders: 2,
        ..quiet(seed)
    }
}

/// The queue of a lock that the script holds.
struct Queue {
    script: Script,
    leader: Host,
    first: Option<HeldLock>,
    /// The libraries of the two processes.
    clients: [Client; 2],
}

impl Queue {
    async fn new(mut script: Script) -> Self {
        let [leader, ..] = script.start().await;
        let first = script
            .clients
            .library()
            .hold(&"stock".parse().unwrap())
            .await;
        let clients = [0, 1].map(|process| {
            let _process = script.holders[process].enter();
            script.clients.library()
        });
        Self {
            script,
            leader,
            first: Some(first.unwrap()),
            clients,
        }
    }

    async fn len(&self) -> u64 {
        self.script.status(self.leader).await.waiters
    }

    /// Adds a waiter, which releases the lock at once. Its task returns when it got the lock.
    async fn join(&self, host: Host, name: &str) -> JoinHandle<Instant> {
        let (process, before) = (usize::from(host - FROZEN), self.len().await);
        let (client, name) = (self.clients[process].clone(), Holder::new(name).unwrap());
        let waiter = self.script.holders[process].spawn(async move {
            let hold = client.hold(&"stock".parse().unwrap()).named(&name);
            let lock = hold.wait(LONG).await.unwrap();
            let entered = Instant::now();
            lock.release().await.unwrap();
            entered
        });
        while self.len().await == before {}
        waiter
    }

    async fn release(&mut self) -> Instant {
        self.first.take().unwrap().release().await.unwrap();
        Instant::now()
    }

    /// Returns how long a live waiter is delayed by waiters with these names.
    async fn delay_behind(&mut self, names: Vec<String>, fault: Vec<Condition>) -> Duration {
        let mut frozen = Vec::new();
        for name in names {
            frozen.push(self.join(FROZEN, &name).await);
        }
        let live = self.join(OTHER, "live").await;
        let fault = self.script.control.impose(fault);
        let released = self.release().await;
        let entered = expect("the live waiter enters", live).await.unwrap();
        drop(fault);
        for waiter in frozen {
            expect("a removed waiter joins again", waiter)
                .await
                .unwrap();
        }
        entered - released
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn the_waiters_of_a_paused_process_delay_the_next_by_six_seconds() {
    check(two_processes, |script| async move {
        let mut queue = Queue::new(script).await;
        let names = vec!["shop@a:7".to_owned(); 40];
        let delay = queue.delay_behind(names, vec![Paused(FROZEN)]).await;
        assert!(delay < ms(6_300), "{delay:?}");
        assert_eq!(
            queue.clients[1].resends(),
            0,
            "the live waiter was recalled"
        );
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn the_waiters_of_many_processes_on_a_lost_machine_delay_the_next_by_eight_seconds() {
    check(two_processes, |script| async move {
        let mut queue = Queue::new(script).await;
        let names = (0..20).map(|pid| format!("shop@a:{pid}")).collect();
        let links = [1, 2, 3].map(|node| [Cut(FROZEN, node), Cut(node, FROZEN)]);
        let delay = queue.delay_behind(names, links.concat()).await;
        assert!(delay < ms(8_300), "{delay:?}");
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn long_runs_of_waiters_from_several_processes_delay_the_next_by_twelve_seconds() {
    check(two_processes, |script| async move {
        let mut queue = Queue::new(script).await;
        let names = (0..20).map(|n| format!("shop@a:{}", n / 4)).collect();
        let delay = queue.delay_behind(names, vec![Paused(FROZEN)]).await;
        assert!(delay < ms(12_400), "{delay:?}");
    });
}

/// The worst case: the pause begins just before the recall, which reaches this waiter because it has the same name.
#[test]
fn a_recalled_waiter_that_is_paused_for_three_seconds_keeps_its_position() {
    check(two_processes, |script| async move {
        let mut queue = Queue::new(script).await;
        for _ in 0..5 {
            queue.join(FROZEN, "replica").await;
        }
        let paused = queue.join(OTHER, "replica").await;
        let behind = queue.join(OTHER, "behind").await;
        let _frozen = queue.script.control.impose([Paused(FROZEN)]);
        let released = queue.release().await;
        sleep(ms(1_950)).await;
        let pause = queue.script.control.impose([Paused(OTHER)]);
        sleep(ms(3_000)).await;
        assert_eq!(queue.len().await, 4, "only three have had their turns");
        drop(pause);
        let entered = paused.await.unwrap();
        assert!(entered < released + ms(6_300));
        assert!(entered < behind.await.unwrap());
        assert!(queue.clients[1].resends() > 0, "it was not recalled");
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_live_waiter_with_the_same_name_repeats_its_request_only_once() {
    check(two_processes, |script| async move {
        let mut queue = Queue::new(script).await;
        let names = vec!["live".to_owned(); 5];
        queue.delay_behind(names, vec![Paused(FROZEN)]).await;
        assert_eq!(queue.clients[1].resends(), 1);
    });
}

#[test]
fn a_caller_that_may_not_retry_is_never_recalled() {
    check(two_processes, |script| async move {
        let mut queue = Queue::new(script).await;
        for name in ["a", "b", "c"] {
            queue.join(FROZEN, name).await;
        }
        let request = AcquireRequest {
            resource: "stock".into(),
            holder: "a:simple".into(),
            ttl_ms: 60_000,
            wait_ms: 60_000,
            ..Default::default()
        };
        let node = queue.script.node(queue.leader);
        let _frozen = queue.script.control.impose([Paused(FROZEN)]);
        let (response, _) = tokio::join!(node.acquire(request), queue.release());
        assert!(response.is_ok(), "{response:?}");
    });
}
