//! Releases and withdrawals that the caller cannot repeat continue in the background.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fencepost::{Client, ErrorKind, HoldError, grant::Ttl};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    fake::{self, Action, FakeNode},
    waiting::wait_until,
};

use super::{hold, in_time};

const HOUR_MS: u64 = 3_600_000;

/// A node whose `calls` fail until the flag is set, and a client with a short timeout.
async fn outage(
    calls: &'static [&str],
    acquire: fn() -> Action,
) -> (FakeNode, Client, Arc<AtomicBool>) {
    let is_over = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_over);
    let node = FakeNode::start(move |call, _| match call {
        _ if calls.contains(&call) && !flag.load(Ordering::Relaxed) => {
            Action::Fail(Failure::new(Reason::NoLeader, "no leader is known"))
        }
        "acquire" => acquire(),
        "withdraw" => Action::GrantFromQueue,
        _ => Action::Answer,
    })
    .await;
    node.configure(|node| node.lease_ms = HOUR_MS);
    let client = fake::client(&[&node.address], crate::SHORT_TIMEOUT);
    (node, client, is_over)
}

#[tokio::test]
async fn a_failed_release_is_repeated_after_the_outage() {
    let (node, client, is_over) = outage(&["release"], || Action::Answer).await;
    let lock = hold(&client, "jobs", HOUR_MS).await;
    in_time(lock.release()).await.unwrap_err();
    in_time(client.finish()).await;
    let failed = node.count("release");
    is_over.store(true, Ordering::Relaxed);
    wait_until("the release is repeated", || node.count("release") > failed).await;
}

#[tokio::test]
async fn a_failed_withdrawal_is_repeated_after_the_outage() {
    let (node, client, is_over) = outage(&["withdraw"], || Action::NoAnswer).await;
    let hold = client.hold(&"jobs".parse().unwrap());
    in_time(hold.ttl(Ttl::from_ms(HOUR_MS).unwrap()))
        .await
        .unwrap_err();
    in_time(client.finish()).await;
    in_time(client.finish()).await;
    is_over.store(true, Ordering::Relaxed);
    wait_until("the grant is released", || node.count("release") > 0).await;
}

#[tokio::test]
async fn a_release_that_the_caller_can_repeat_is_not_retried() {
    let (node, client, is_over) = outage(&["release"], || Action::Answer).await;
    let grant = crate::acquire_grant(&client).await;
    let release = client.release(&grant.resource, &grant.holder, grant.token.value());
    in_time(release).await.unwrap_err();
    is_over.store(true, Ordering::Relaxed);
    // This call follows all earlier attempts on the stream.
    in_time(client.inspect(&grant.resource)).await.unwrap();
    let failed = node.count("release");
    in_time(client.finish()).await;
    assert_eq!(node.count("release"), failed);
}

#[tokio::test]
async fn a_hold_that_cannot_claim_its_grant_fails_in_time_and_releases_first() {
    let (node, client, _) = outage(&["renew"], || Action::Replay).await;
    let hold = client.hold(&"jobs".parse().unwrap());
    let error = in_time(hold.ttl(Ttl::from_ms(HOUR_MS).unwrap())).await;
    let HoldError::Failed(error) = error.unwrap_err() else {
        panic!("expected a failed call")
    };
    assert_eq!(*error.kind(), ErrorKind::UnknownOutcome);
    assert!(error.can_have_had_effect());
    assert!(error.to_string().contains("no leader"), "{error}");
    assert!(node.count("release") > 0);
}

#[tokio::test]
async fn a_burst_of_releases_does_not_delay_a_renewal() {
    let node = FakeNode::start_with("release", || Action::NoAnswer).await;
    let options = fencepost::Options::default().attempt_timeout(Duration::from_secs(3_600));
    let client =
        Client::connect([&node.address], options.timeout(Duration::from_secs(3_600))).unwrap();
    let grant = crate::acquire_grant(&client).await;
    let releases =
        (0..1_000).map(|_| client.release(&grant.resource, &grant.holder, grant.token.value()));
    let renewal = async {
        wait_until("the releases fill their slots", || {
            node.count("release") >= 256
        })
        .await;
        in_time(client.renew(&[grant.renewal()])).await.unwrap();
    };
    tokio::select! {
        _ = futures_util::future::join_all(releases) => panic!("the node answers no release"),
        () = renewal => {}
    }
}

/// Tokio's paused clock fires each timer as soon as the runtime is idle, so calls may time out. They must end.
#[test]
fn a_paused_clock_causes_no_hang() {
    let nodes = tokio::runtime::Runtime::new().unwrap();
    let node = nodes.block_on(FakeNode::start(|_, _| Action::Answer));
    let client = fake::client(&[&node.address], crate::SHORT_TIMEOUT);
    let application = std::thread::spawn(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime
            .enable_all()
            .start_paused(true)
            .build()
            .unwrap()
            .block_on(async {
                if let Ok(lock) = client.hold(&"jobs".parse().unwrap()).await {
                    tokio::time::sleep(Duration::from_secs(3_600)).await;
                    let _ = lock.release().await;
                }
                client.finish().await;
            });
    });
    fencepost_testing::waiting::block_until("the application ends", || application.is_finished());
    application.join().unwrap();
}

#[tokio::test]
async fn a_cancelled_request_that_had_no_effect_is_not_withdrawn() {
    let overloaded =
        || Failure::new(Reason::Overloaded, "busy").retry_after(Duration::from_secs(5));
    let node = FakeNode::start_with("acquire", move || Action::Fail(overloaded())).await;
    let client = super::client(&node);
    tokio::select! {
        _ = client.hold(&"jobs".parse().unwrap()).into_future() => panic!("the node grants nothing"),
        // The response to this call follows the refusal on the stream.
        () = async {
            wait_until("the request is sent", || node.count("acquire") > 0).await;
            in_time(client.inspect(&"other".parse().unwrap())).await.unwrap();
            tokio::task::yield_now().await;
        } => {}
    }
    assert_eq!(client.unreleased(), []);
}

#[test]
fn a_withdrawal_on_an_idle_runtime_stops_no_later_hold() {
    let busy = tokio::runtime::Runtime::new().unwrap();
    let node = busy.block_on(FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0) => Action::NoAnswer,
        ("acquire", _) => Action::Replay,
        _ => Action::Answer,
    }));
    let client = super::client(&node);
    let idle = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    idle.block_on(async {
        tokio::select! {
            _ = client.hold(&"cancelled".parse().unwrap()).into_future() => panic!("the node does not answer"),
            () = wait_until("the request is sent", || node.count("acquire") > 0) => {}
        }
    });
    assert_eq!(client.unreleased(), ["cancelled".parse().unwrap()]);
    busy.block_on(async {
        // A repeated grant is held only after a renewal.
        let lock = in_time(hold(&client, "jobs", HOUR_MS)).await;
        in_time(lock.release()).await.unwrap();
    });
}

#[test]
fn a_lock_that_outlives_its_runtime_is_released_on_another() {
    let second = tokio::runtime::Runtime::new().unwrap();
    let node = second.block_on(FakeNode::start(|_, _| Action::Answer));
    let client = super::client(&node);
    let first = tokio::runtime::Runtime::new().unwrap();
    let lock = first.block_on(hold(&client, "jobs", HOUR_MS));
    drop(first);
    second.block_on(async {
        drop(lock);
        in_time(client.finish()).await;
    });
    assert_eq!(node.count("release"), 1);
}
