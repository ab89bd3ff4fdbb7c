//! Waiters keep their positions with long timeouts, and if they do not count their attempts.

use fencepost_proto::v1::{
    AcquireRequest, AcquireResponse, ReleaseRequest, WatchRequest, acquire_response::Outcome,
    watch_request::What,
};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};
use tonic::Status;

use super::{LONG, check, ms, patient, quiet};
use crate::{
    control::{
        Condition::{Cut, Delayed, Killed},
        Host,
    },
    scenario::Scenario,
    script::Script,
};

impl Script {
    /// Waits for the lock that [`Script::start`] has taken. As in the JSON API, a retry is the same request.
    fn wait_at(&self, host: Host, holder: &str) -> JoinHandle<Result<AcquireResponse, Status>> {
        self.wait_with_id(host, holder, 7)
    }

    fn wait_with_id(
        &self,
        host: Host,
        holder: &str,
        id: u8,
    ) -> JoinHandle<Result<AcquireResponse, Status>> {
        let request = AcquireRequest {
            resource: "any".into(),
            holder: holder.into(),
            request_id: vec![id; 16].into(),
            ttl_ms: 60_000,
            wait_ms: 300_000,
            ..Default::default()
        };
        let node = self.node(host).with_deadline(LONG);
        tokio::spawn(async move { node.acquire(request).await })
    }

    /// 0 if the holder does not wait.
    async fn position(&self, host: Host, holder: &str) -> u32 {
        let found = self.node(host).queue_position("any", holder).await;
        found.unwrap().0
    }
}

/// One of the followers is spare, and would get the grant with its next batch of entries.
#[test]
fn a_waiter_at_any_follower_learns_of_its_grant_with_the_next_message() {
    let scenario = |seed| Scenario {
        step: ms(1),
        latency: ms(0),
        sync_time: ms(0),
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [leader, one, other] = script.start().await;
        script.wait_until_caught_up().await;
        let node = script.node(leader);
        for (number, follower) in (0..8).zip([one, other].repeat(4)) {
            let grant = node.inspect("any").await.unwrap().grant.unwrap();
            let call = script.wait_with_id(follower, &format!("waiter-{number}"), number + 1);
            while script.status(leader).await.waiters == 0 {}
            let release = ReleaseRequest {
                resource: grant.resource,
                holder: grant.holder,
                token: grant.token.unwrap().value,
            };
            node.release(release).await.unwrap();
            let response = timeout(ms(3), call).await.expect("the grant is late");
            assert!(matches!(
                response.unwrap().unwrap().outcome,
                Some(Outcome::Granted(_))
            ));
        }
    });
}

#[test]
fn a_waiter_at_a_leader_that_is_cut_off_keeps_its_position() {
    check(patient, |mut script| async move {
        let [leader, one, other] = script.start().await;
        let call = script.wait_at(leader, "live");
        sleep(ms(500)).await;
        let links = [one, other].map(|host| [Cut(leader, host), Cut(host, leader)]);
        let _cut = script.control.impose(links.concat());
        call.await.unwrap().unwrap_err();
        sleep(ms(1_400)).await;
        let _retry = script.wait_at(one, "live");
        sleep(ms(14_000)).await;
        assert_eq!(script.position(one, "live").await, 1);
    });
}

#[test]
fn a_waiter_at_a_leader_that_is_cut_off_keeps_its_turn() {
    check(patient, |mut script| async move {
        let [leader, one, other] = script.start().await;
        let call = script.wait_at(leader, "live");
        sleep(ms(500)).await;
        let links = [one, other].map(|host| [Cut(leader, host), Cut(host, leader)]);
        let _cut = script.control.impose(links.concat());
        while script.control.leader() == Some(leader) {
            sleep(ms(50)).await;
        }
        let node = script.node(script.control.leader().unwrap());
        let grant = async || node.inspect("any").await.unwrap().grant;
        let first = grant().await.unwrap();
        let release = ReleaseRequest {
            resource: first.resource,
            holder: first.holder,
            token: first.token.unwrap().value,
        };
        node.release(release).await.unwrap();
        sleep(ms(7_000)).await;
        assert!(call.is_finished(), "the old leader still has the call");
        let retry = script.wait_at(one, "live").await.unwrap().unwrap();
        assert!(
            matches!(retry.outcome, Some(Outcome::Granted(_))),
            "{retry:?}"
        );
        sleep(ms(700)).await;
        assert_eq!(grant().await, None, "the grant was never claimed");
    });
}

#[test]
fn only_the_dead_waiters_of_an_earlier_leader_stay_longer() {
    check(patient, |mut script| async move {
        let [leader, next, _] = script.start().await;
        let old = script.wait_at(leader, "old");
        sleep(ms(200)).await;
        old.abort();
        script
            .node(leader)
            .transfer_leader(next.into())
            .await
            .unwrap();
        let new = script.wait_at(next, "new");
        sleep(ms(200)).await;
        assert_eq!(script.position(next, "new").await, 2);
        new.abort();
        sleep(ms(2_800)).await;
        assert_eq!(script.position(next, "new").await, 0);
        sleep(ms(10_500)).await;
        assert_eq!(script.position(next, "old").await, 1);
        sleep(ms(800)).await;
        assert_eq!(script.position(next, "old").await, 0);
    });
}

/// The rounds move the crash through the interval between two reports.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_repeated_request_keeps_its_position_until_the_promised_time_after_a_crash() {
    check(quiet, |mut script| async move {
        let [leader, follower, crashing] = script.start().await;
        for round in 0..5 {
            let waiters = [leader, follower].map(|host| (host, format!("{round} to {host}")));
            for (_, holder) in &waiters {
                script.wait_at(crashing, holder);
            }
            sleep(ms(600 + 90 * round)).await;
            let killed = script.control.impose([Killed(crashing)]);
            sleep(ms(1_490)).await;
            let retries = waiters.map(|(host, holder)| script.wait_at(host, &holder));
            drop(killed);
            sleep(ms(800)).await;
            assert!(
                !retries.iter().any(JoinHandle::is_finished),
                "round {round}"
            );
            script.wait_until_caught_up().await;
        }
    });
}

#[test]
fn a_healthy_cluster_with_round_trips_of_300_ms_ends_no_wait_and_no_watch() {
    check(patient, |mut script| async move {
        let hosts @ [leader, follower, _] = script.start().await;
        let _far = script
            .control
            .impose(hosts.map(|host| Delayed(host, ms(150))));
        let calls = hosts.map(|host| script.wait_at(host, &format!("at {host}")));
        let watch = async |host| {
            let what = Some(What::Resource("any".into()));
            let request = WatchRequest {
                what,
                ..Default::default()
            };
            let mut events = script.node(host).watch(request).await.unwrap();
            while events.message().await.unwrap().is_some() {}
        };
        tokio::select! {
            () = watch(leader) => panic!("the leader has ended its watch"),
            () = watch(follower) => panic!("a follower has ended its watch"),
            () = sleep(ms(15_000)) => {}
        }
        assert!(!calls.iter().any(JoinHandle::is_finished));
    });
}
