//! The first waiter learns of its grant before the release is committed, and keeps its turn whatever happens to that entry.

use std::time::Duration;

use fencepost::{Client, HeldLock, grant::Ttl};
use fencepost_proto::v1::{
    AcquireRequest, Granted, ReleaseRequest, RenewItem, acquire_response::Outcome,
    renew_outcome::Outcome as Renewal,
};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::{LONG, check, ms, patient, quiet};
use crate::{
    control::{Condition::Held, Host, Imposed},
    script::Script,
};

/// [`Script::start`] takes this lock.
const RESOURCE: &str = "any";

impl Script {
    /// Returns when the leader has measured its distance to the followers.
    async fn start_at_a_distance(&mut self) -> ([Host; 3], ReleaseRequest) {
        let hosts = self.start().await;
        sleep(ms(2_500)).await;
        let found = self.node(hosts[0]).inspect(RESOURCE).await;
        let grant = found.unwrap().grant.unwrap();
        let release = ReleaseRequest {
            resource: grant.resource,
            holder: grant.holder,
            token: grant.token.unwrap().value,
        };
        (hosts, release)
    }

    async fn wait_for_waiters(&self, leader: Host, count: u64) {
        while self.status(leader).await.waiters < count {}
        sleep(ms(50)).await;
    }

    /// Two holds of the library, in the order of the queue.
    async fn queue_two(&self, client: &Client, leader: Host) -> [JoinHandle<HeldLock>; 2] {
        // The client finds the leader.
        client.inspect(&RESOURCE.parse().unwrap()).await.unwrap();
        let wait = || {
            let hold = client.hold(&RESOURCE.parse().unwrap());
            let hold = hold.ttl(Ttl::from_ms(60_000).unwrap()).wait(LONG);
            tokio::spawn(async { hold.await.unwrap() })
        };
        let first = wait();
        self.wait_for_waiters(leader, 1).await;
        let second = wait();
        self.wait_for_waiters(leader, 2).await;
        [first, second]
    }

    /// Sends a release that the leader cannot commit, and returns when the first waiter's claim follows it in the log.
    async fn stall_claim(&self, hosts: [Host; 3], release: &ReleaseRequest) -> Imposed {
        let [leader, followers @ ..] = hosts;
        let last = self.status(leader).await.last_log_index;
        let stall = self.isolate(leader, followers);
        let (node, release) = (self.node(leader), release.clone());
        tokio::spawn(async move { node.release(release).await });
        sleep(ms(150)).await;
        assert_eq!(self.status(leader).await.last_log_index, last + 2);
        stall
    }
}

#[test]
fn a_waiter_keeps_its_turn_through_a_release_that_takes_longer_than_its_first_lease() {
    check(patient, |mut script| async move {
        let (hosts, release) = script.start_at_a_distance().await;
        let client = script.clients.library();
        let [first, second] = script.queue_two(&client, hosts[0]).await;
        let stall = script.stall_claim(hosts, &release).await;
        sleep(ms(2_500)).await;
        assert!(!first.is_finished());
        drop(stall);
        let lock = timeout(ms(3_000), first).await.unwrap().unwrap();
        assert!(!second.is_finished());
        lock.release().await.unwrap();
        second.await.unwrap().release().await.unwrap();
    });
}

#[test]
fn a_waiter_keeps_its_position_if_the_release_is_lost() {
    check(quiet, |mut script| async move {
        let (hosts, release) = script.start_at_a_distance().await;
        let client = script.clients.library();
        let [first, second] = script.queue_two(&client, hosts[0]).await;
        let _isolated = script.stall_claim(hosts, &release).await;
        let leader = script.successor_of(hosts[0]).await;
        // Longer than the new leader keeps a waiter without a call.
        sleep(ms(8_000)).await;
        assert!(!first.is_finished() && !second.is_finished());
        script.node(leader).release(release).await.unwrap();
        let lock = timeout(ms(1_000), first).await.unwrap().unwrap();
        assert!(!second.is_finished());
        lock.release().await.unwrap();
        second.await.unwrap().release().await.unwrap();
    });
}

/// The claim is in the log, so the grant would otherwise last for its whole TTL.
#[test]
fn a_hold_that_is_dropped_during_its_claim_passes_the_lock_on() {
    check(patient, |mut script| async move {
        let (hosts, release) = script.start_at_a_distance().await;
        let client = script.clients.library();
        let [first, second] = script.queue_two(&client, hosts[0]).await;
        let stall = script.stall_claim(hosts, &release).await;
        first.abort();
        sleep(ms(100)).await;
        drop(stall);
        let lock = timeout(ms(1_500), second).await.unwrap().unwrap();
        lock.release().await.unwrap();
    });
}

/// An entry names only the token. So a claim of another holder, or one with a TTL, must wait for the applied grant.
#[test]
fn only_a_plain_claim_of_the_waiter_follows_an_uncommitted_grant_into_the_log() {
    check(patient, |mut script| async move {
        let ([leader, followers @ ..], release) = script.start_at_a_distance().await;
        let node = script.node(leader);
        let request = AcquireRequest {
            resource: RESOURCE.into(),
            holder: "waiter".into(),
            ttl_ms: 60_000,
            wait_ms: 60_000,
            accepts_uncommitted: true,
            ..Default::default()
        };
        let (response, _, _stall) = tokio::join!(
            node.acquire(request),
            timeout(ms(1_000), async {
                sleep(ms(300)).await;
                node.release(release).await
            }),
            async {
                sleep(ms(200)).await;
                (script.control).impose(followers.map(|host| Held(host, leader)))
            }
        );
        let Some(Outcome::Granted(Granted {
            token: Some(token),
            uncommitted: true,
            ..
        })) = response.unwrap().outcome
        else {
            panic!("no early grant");
        };
        let appends = async |holder: &str, ttl_ms| {
            let last = script.status(leader).await.last_log_index;
            let claim = node.renew(RenewItem {
                resource: RESOURCE.into(),
                holder: holder.into(),
                token: token.value,
                ttl_ms,
                finished: false,
            });
            if let Ok(Ok(response)) = timeout(Duration::from_millis(100), claim).await {
                let outcome = response.outcomes[0].outcome;
                assert!(!matches!(outcome, Some(Renewal::Renewed(_))));
            }
            script.status(leader).await.last_log_index - last
        };
        assert_eq!(appends("other", 0).await, 0);
        assert_eq!(appends("waiter", 100).await, 0);
        assert_eq!(appends("waiter", 0).await, 1);
    });
}
