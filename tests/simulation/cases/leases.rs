//! The effect of elections on leases: live holders keep theirs, leases of dead holders end in time, and an old leader
//! ends nothing when it resumes. Waiters keep their positions while they stay connected.

use std::time::{Duration, Instant};

use fencepost::{
    HeldLock, HoldError,
    resource::{Holder, ResourceName},
};
use fencepost_testing::{
    history::Outcome,
    library_locks::{hold_lock, record_lease_check, resource_name},
};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::{LONG, acquire, check, quiet};
use crate::{
    control::{
        CLIENT_HOST,
        Condition::{Held, Killed, Paused},
    },
    script::Script,
};

const TTL: Duration = Duration::from_secs(5);

/// Ten holders, which renew through the library.
async fn hold_locks(script: &mut Script) -> Vec<(u32, HeldLock)> {
    let (client, recorder) = (script.clients.library(), &script.clients.recorder);
    let hold = async |number| (number, hold_lock(&client, recorder, number, TTL).await);
    join_all((1..=10).map(hold)).await
}

/// A rival tries to acquire the resources all the time. The checks fail if it is granted while a lease is valid.
async fn assert_held_for(time: Duration, script: &mut Script, holders: &[(u32, HeldLock)]) {
    let (mut rival, end) = (script.clients.test_client(99), Instant::now() + time);
    rival.attempt_timeout = Some(Duration::from_millis(50));
    for (number, held) in holders.iter().cycle().take_while(|_| Instant::now() < end) {
        held.check().unwrap();
        record_lease_check(&script.clients.recorder, *number, held);
        let mut request = rival.request(&resource_name(*number), "rival", TTL);
        rival.acquire(&mut request, Duration::ZERO).await;
        sleep(Duration::from_millis(50)).await;
    }
}

/// etcd#2660: an election expired all keys, although their owners were alive.
#[test]
fn live_holders_outlast_three_seconds_without_a_leader() {
    check(quiet, |mut script| async move {
        let [leader, follower, _] = script.start().await;
        let holders = hold_locks(&mut script).await;
        let killed = script.control.impose([Killed(leader)]);
        let paused = script.control.impose([Paused(follower)]);
        assert_held_for(Duration::from_secs(3), &mut script, &holders).await;
        drop(paused);
        assert_held_for(TTL, &mut script, &holders).await;
        drop(killed);
        script.verify().await;
    });
}

/// etcd#15247: a leader that was stuck did not notice that it had been deposed, and later revoked all leases.
#[test]
fn a_leader_that_resumes_late_ends_no_renewed_lease() {
    check(quiet, |mut script| async move {
        let [leader, ..] = script.start().await;
        let holders = hold_locks(&mut script).await;
        let paused = script.control.impose([Paused(leader)]);
        // Until all deadlines that the old leader knows have passed.
        assert_held_for(TTL + Duration::from_secs(1), &mut script, &holders).await;
        drop(paused);
        assert_held_for(TTL / 2, &mut script, &holders).await;
        script.verify().await;
    });
}

/// etcd#9888, #9395: every election restarted all leases, so they never expired in a cluster with frequent elections.
#[test]
fn elections_do_not_restart_leases() {
    check(quiet, |mut script| async move {
        script.start().await;
        let (mut dead, mut waiter) = (script.clients.test_client(1), script.clients.test_client(2));
        let mut request = dead.request("ledger", "dead", TTL);
        acquire(&mut dead, &mut request).await;
        let start = Instant::now();
        let next = tokio::spawn(async move {
            let mut request = waiter.waiting_request("ledger", "next", TTL, LONG);
            acquire(&mut waiter, &mut request).await;
            start.elapsed()
        });
        while !next.is_finished() {
            let leader = script.control.leader().unwrap();
            script
                .node(leader)
                .transfer_leader((leader % 3 + 1).into())
                .await
                .unwrap();
            sleep(Duration::from_millis(400)).await;
        }
        let took = next.await.unwrap();
        assert!(took < TTL + Duration::from_millis(500), "{took:?}");
        script.verify().await;
    });
}

/// The waiter is granted but cannot claim its grant. It joins the queue again, and reaches no node.
#[test]
fn a_hold_that_was_granted_does_not_report_that_nothing_happened() {
    check(quiet, |mut script| async move {
        let hosts = script.start().await;
        let mut first = script.clients.test_client(1);
        let mut request = first.request("ledger", "first", Duration::from_millis(600));
        acquire(&mut first, &mut request).await;
        let (resource, holder) = (
            ResourceName::new("ledger").unwrap(),
            Holder::new("next").unwrap(),
        );
        let hold = script.clients.library().hold(&resource).take_over(&holder);
        let waiter = tokio::spawn(hold.wait(Duration::from_secs(1)).into_future());
        sleep(Duration::from_millis(300)).await;
        let held = script
            .control
            .impose(hosts.map(|host| Held(CLIENT_HOST, host)));
        sleep(Duration::from_millis(600)).await;
        let _killed = script.control.impose(hosts.map(Killed));
        sleep(Duration::from_millis(20)).await;
        drop(held);
        let result = waiter.await.unwrap();
        assert!(matches!(result, Err(HoldError::Ended { .. })), "{result:?}");
    });
}

/// The leader queues the request, but the follower hears nothing more from it. The follower must end the call while
/// the caller can still keep its position at another node.
#[test]
fn a_waiter_keeps_its_position_if_the_response_to_the_forwarded_call_is_lost() {
    check(quiet, |mut script| async move {
        let [leader, follower, _] = script.start().await;
        let (mut first, mut waiter) =
            (script.clients.test_client(1), script.clients.test_client(2));
        // This opens the connection for forwarded calls.
        let mut request = first.request("ledger", "first", Duration::from_secs(5));
        acquire(first.prefer(follower.into()), &mut request).await;
        let held = script.control.impose([Held(leader, follower)]);
        let mut request = waiter.waiting_request("ledger", "next", LONG, LONG);
        waiter.attempt_timeout = Some(LONG);
        let outcome = waiter
            .prefer(follower.into())
            .acquire(&mut request, LONG)
            .await;
        assert!(matches!(outcome, Outcome::Granted(_)), "{outcome:?}");
        drop(held);
        script.verify().await;
    });
}
