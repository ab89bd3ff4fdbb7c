//! A client belongs to exactly one cluster.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use fencepost::grant::ClusterId;
use fencepost::{
    Client, ClusterMismatch, Environment, Error, ErrorKind, LossReason, Options, ReleaseOutcome,
    WatchOptions,
};
use fencepost_testing::fake::{Action, FakeNode, client, unused_address};
use fencepost_testing::proxy::Proxy;
use tokio::sync::Notify;

use crate::hold::{ManualClock, in_time};
use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire, acquire_grant};

const RUNBOOK: &str = "\"Pinned applications\" in docs/repairing-a-cluster.md";

fn mismatch(error: &Error) -> &ClusterMismatch {
    match error.kind() {
        ErrorKind::ClusterMismatch(mismatch) => mismatch,
        other => panic!("expected a mismatch, got {other:?}"),
    }
}

#[tokio::test]
async fn a_client_with_a_cluster_option_rejects_every_other_cluster() {
    let theirs = FakeNode::start(|_, _| Action::Answer).await;
    theirs.configure(|node| node.cluster = 2);
    let endpoints = [unused_address(), theirs.address.clone()];
    let options = Options::default().cluster(ClusterId::new(1));
    let client = Client::connect(&endpoints, options).unwrap();
    let error = acquire(&client).await.unwrap_err();
    let mismatch = mismatch(&error);
    assert_eq!(
        (
            mismatch.first.get(),
            mismatch.second.get(),
            &mismatch.first_endpoint
        ),
        (1, 2, &None)
    );
    let text = error.to_string();
    for part in [format!("{:032x}", 1), format!("{:032x}", 2)] {
        assert!(text.contains(&part), "{text}");
    }
    assert!(text.contains(RUNBOOK), "{text}");
    assert_eq!(theirs.count("acquire"), 0);
}

/// The check of a silent endpoint takes longer than any of the calls.
#[tokio::test]
async fn a_client_with_a_cluster_option_recovers_although_its_calls_are_cancelled() {
    let (ours, theirs) = (
        FakeNode::start(|_, _| Action::Answer).await,
        FakeNode::start(|_, _| Action::Answer).await,
    );
    for node in [&ours, &theirs] {
        node.configure(|node| node.cluster = 2);
    }
    let options = Options::default().cluster(ClusterId::new(1));
    let client = Client::connect([&ours.address, &theirs.address], options).unwrap();
    mismatch(&acquire(&client).await.unwrap_err());
    ours.configure(|node| node.cluster = 1);
    // A second check shows that the client has met this node of the other cluster.
    while theirs.count("status") < 3 {
        drop(acquire(&client).await);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    theirs.configure(|node| node.script = Box::new(|_, _| Action::NoAnswer));
    let recovered = async {
        let patience = Duration::from_millis(500);
        while !matches!(
            tokio::time::timeout(patience, acquire(&client)).await,
            Ok(Ok(_))
        ) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LONG_TIMEOUT, recovered).await.unwrap();

    // Unless it has returned, a failover must not lead there.
    let refuse = || Action::ProxyStatus(tonic::Status::unavailable("no leader"));
    ours.configure(|node| node.script = Box::new(move |_, _| refuse()));
    theirs.configure(|node| node.script = Box::new(|_, _| Action::Answer));
    mismatch(&acquire(&client).await.unwrap_err());
    assert_eq!(theirs.count("acquire"), 0);
}

/// A client of cluster 1, whose one endpoint is a proxy in front of `node`.
fn client_behind_proxy(node: &FakeNode) -> (Client, Proxy, Arc<ManualClock>) {
    node.configure(|node| node.leader.clear());
    let (proxy, clock) = (Proxy::start(&node.address), ManualClock::new());
    let environment = Environment {
        clock: clock.clone(),
        ..Environment::default()
    };
    let options = Options::default().cluster(ClusterId::new(1));
    let options = options.attempt_timeout(LONG_TIMEOUT).follow_members(false);
    let client = Client::connect_with(environment, [proxy.address().to_string()], options);
    (client.unwrap(), proxy, clock)
}

#[tokio::test]
async fn renewals_replace_a_connection_to_another_cluster_once_a_second() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let (client, proxy, clock) = client_behind_proxy(&node);
    let renewals = [acquire_grant(&client).await.renewal()];
    node.configure(|node| node.cluster = 2);
    for connections in [2, 3] {
        for _ in 0..5 {
            mismatch(&client.renew(&renewals).await.unwrap_err());
        }
        assert_eq!(proxy.connections(), connections);
        clock.advance(Duration::from_secs(1));
    }
    let ours = FakeNode::start(|_, _| Action::Answer).await;
    proxy.redirect(&ours.address);
    mismatch(&client.renew(&renewals).await.unwrap_err());
    client.renew(&renewals).await.unwrap();
}

#[tokio::test]
async fn a_watch_replaces_its_connection_to_another_cluster() {
    let ours = FakeNode::start(|_, _| Action::Answer).await;
    let theirs = FakeNode::start(|_, _| Action::Answer).await;
    theirs.configure(|node| node.cluster = 2);
    let (client, proxy, clock) = client_behind_proxy(&ours);
    acquire_grant(&client).await;
    let first_batch = async || {
        let mut watch = client.watch(WatchOptions::prefix(""));
        in_time(watch.next()).await.unwrap()
    };
    // Only the connection for watches is opened while the proxy is wrong.
    proxy.redirect(&theirs.address);
    mismatch(&first_batch().await.unwrap_err());
    proxy.redirect(&ours.address);
    clock.advance(Duration::from_secs(1));
    first_batch().await.unwrap();
}

#[tokio::test]
async fn a_late_answer_from_another_cluster_makes_later_calls_fail() {
    let released = fail_after_a_late_answer(Options::default()).await;
    mismatch(&released.unwrap_err());
    // This client has not waited for the other endpoint, so it must not strand its lock.
    let released = fail_after_a_late_answer(Options::default().cluster(ClusterId::new(1))).await;
    released.unwrap();
}

/// Returns the result of releasing a grant from before that answer.
async fn fail_after_a_late_answer(options: Options) -> Result<ReleaseOutcome, Error> {
    let signal = Arc::new(Notify::new());
    let ours = FakeNode::start(|_, _| Action::Answer).await;
    let answer = Arc::clone(&signal);
    let theirs = FakeNode::start(move |call, _| match call {
        "status" => Action::After(Arc::clone(&answer), Box::new(Action::Answer)),
        _ => Action::Answer,
    });
    let theirs = theirs.await;
    theirs.configure(|node| node.cluster = 2);
    let options = options.attempt_timeout(LONG_TIMEOUT);
    let client = Client::connect([&ours.address, &theirs.address], options).unwrap();
    let grant = acquire_grant(&client).await;
    signal.notify_one();
    let refused = async {
        loop {
            if let Err(error) = acquire(&client).await {
                return error;
            }
        }
    };
    let error = tokio::time::timeout(LONG_TIMEOUT, refused).await.unwrap();
    assert_eq!(mismatch(&error).second.get(), 2);
    client
        .release(&grant.resource, &grant.holder, grant.token.value())
        .await
}

/// It could belong to another cluster, which would obey a call such as the removal of a node.
#[tokio::test]
async fn with_a_cluster_option_a_silent_endpoint_gets_no_call_during_the_grace() {
    for names_leader in [true, false] {
        let refuse = || Action::ProxyStatus(tonic::Status::unavailable("no leader"));
        let ours = FakeNode::start_with("acquire", refuse).await;
        if !names_leader {
            ours.configure(|node| node.leader.clear());
        }
        let called = Arc::new(OnceLock::new());
        let first_call = Arc::clone(&called);
        let silent = FakeNode::start(move |call, _| {
            if call == "status" {
                return Action::NoAnswer;
            }
            first_call.get_or_init(Instant::now);
            Action::Answer
        })
        .await;
        let options = Options::default().cluster(ClusterId::new(1));
        let client = Client::connect([&ours.address, &silent.address], options).unwrap();
        let start = Instant::now();
        acquire_grant(&client).await;
        assert!(*called.get().unwrap() >= start + Duration::from_millis(200));
    }
}

#[tokio::test]
async fn a_new_cluster_with_lower_tokens_is_rejected_permanently() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    acquire_grant(&client).await;
    node.configure(|node| (node.cluster, node.floor) = (2, 1));
    let error = acquire(&client).await.unwrap_err();
    assert_eq!(
        mismatch(&error).first_endpoint.as_ref(),
        Some(&mismatch(&error).second_endpoint)
    );
    assert!(
        error.can_have_had_effect(),
        "the other cluster received the call"
    );
    let count = node.count("acquire");
    assert!(acquire(&client).await.is_err());
    assert_eq!(
        node.count("acquire"),
        count,
        "the client sends no further calls"
    );
}

#[tokio::test]
async fn a_client_follows_a_new_cluster_with_higher_tokens_and_loses_its_leases() {
    let nodes = [
        FakeNode::start(|_, _| Action::Answer).await,
        FakeNode::start(|_, _| Action::Answer).await,
    ];
    let client = client(&[&nodes[0].address, &nodes[1].address], LONG_TIMEOUT);
    let old = client.keep_alive(acquire_grant(&client).await);
    for node in &nodes {
        node.configure(|node| node.cluster = 2);
    }
    // The new cluster has not raised its tokens yet.
    let (grant, ()) = tokio::join!(acquire_grant(&client), async {
        while nodes[0].count("status") < 5 {
            tokio::task::yield_now().await;
        }
        assert!(old.check().is_ok());
        for node in &nodes {
            node.configure(|node| (node.floor, node.applied) = (1 << 40, 1 << 41));
        }
    });
    assert!(grant.token > old.token());
    assert_eq!(client.cluster_id(), Some(ClusterId::new(2)));
    let lost = tokio::time::timeout(LONG_TIMEOUT, old.lost())
        .await
        .unwrap();
    assert_eq!(lost.reason(), LossReason::Unknown);
    let new = client.keep_alive(grant);
    acquire_grant(&client).await;
    assert!(
        new.check().is_ok(),
        "only leases of the old cluster are lost"
    );
}

#[tokio::test]
async fn a_client_does_not_follow_while_the_old_cluster_answers() {
    let nodes = [
        FakeNode::start(|_, _| Action::Answer).await,
        FakeNode::start(|_, _| Action::Answer).await,
    ];
    let client = client(&[&nodes[0].address, &nodes[1].address], LONG_TIMEOUT);
    acquire_grant(&client).await;
    nodes[1].configure(|node| (node.cluster, node.floor) = (2, 1 << 40));
    let leader = nodes[1].address.clone();
    nodes[0].configure(|node| node.leader = leader);
    let refused = async {
        loop {
            if let Err(error) = acquire(&client).await {
                return error;
            }
        }
    };
    let error = tokio::time::timeout(LONG_TIMEOUT, refused).await.unwrap();
    assert_eq!(mismatch(&error).second.get(), 2);
}

#[tokio::test]
async fn a_hint_to_another_cluster_is_followed_only_once() {
    let (ours, theirs) = (
        FakeNode::start(|_, _| Action::Answer).await,
        FakeNode::start(|_, _| Action::Answer).await,
    );
    theirs.configure(|node| node.cluster = 2);
    ours.configure(|node| node.leader.clone_from(&theirs.address));
    let client = client(&[&ours.address], LONG_TIMEOUT);
    acquire_grant(&client).await;
    acquire_grant(&client).await;
    assert_eq!((ours.count("acquire"), theirs.count("acquire")), (2, 1));
}

#[tokio::test]
async fn a_call_to_unreachable_endpoints_had_no_effect() {
    let (first, second) = (unused_address(), unused_address());
    let client = client(&[&first, &second], SHORT_TIMEOUT);
    let error = acquire(&client).await.unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::Unavailable);
    assert!(!error.can_have_had_effect(), "nothing was ever sent");
    assert!(error.to_string().contains("cannot be reached"), "{error}");
}
