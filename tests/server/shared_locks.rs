//! The leader refuses a new request for a plain lock or a shared lock while the other one is in use, and nothing else.

use fencepost_proto::v1::{self, acquire_response::Outcome, resume_response::Outcome as Resumed};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use tonic::Code;

use crate::{
    nodes::{Nodes, acquire, error_info, expect_granted, expect_token, inspect, release, renew},
    tickets::{resume, send},
    waiters::{LONG_MS, PendingAcquire, retry, wait, wait_for},
};

async fn take(nodes: &Nodes, resource: &str) -> u64 {
    expect_token(&mut nodes.issuer(0), acquire(resource, "worker", LONG_MS)).await
}

async fn give_up(nodes: &Nodes, resource: &str, token: u64) {
    let request = release(resource, "worker", token);
    nodes.issuer(0).release(request).await.unwrap();
}

/// Takes the plain lock, and leaves only its minimum hold.
async fn finish_job(nodes: &Nodes) -> u64 {
    let token = expect_token(&mut nodes.issuer(0), wait("sender")).await;
    let items = vec![v1::RenewItem {
        finished: true,
        ..renew("r", "sender", token)
    }];
    let request = v1::RenewRequest { items };
    nodes.issuer(0).renew(request).await.unwrap();
    token
}

async fn wait_for_waiter(nodes: &Nodes, resource: &str) {
    eventually("the request is queued", TIMEOUT, async || {
        let found = nodes.issuer(0).inspect(inspect(resource)).await.unwrap();
        (found.into_inner().queue == 1).then_some(())
    })
    .await;
}

/// The refusal is final for a plain request, and temporary for a part of the shared lock.
async fn assert_refused(nodes: &Nodes, n: usize, request: v1::AcquireRequest) {
    let is_plain = request.resource == "r";
    let status = PendingAcquire::start(nodes, n, request).result().await;
    let status = status.unwrap_err();
    let (code, reason, metadata) = error_info(&status);
    let expected = match is_plain {
        true => (Code::FailedPrecondition, "REFUSED"),
        false => (Code::ResourceExhausted, "LIMIT"),
    };
    assert_eq!((code, &*reason), expected);
    assert_eq!(metadata["effect"], "none");
    assert_eq!(metadata.contains_key("retry_after_ms"), !is_plain);
    let message = status.message();
    assert!(
        message.contains("`fencepost hold r --exclusive`"),
        "{message}"
    );
    assert!(!message.contains("worker"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_request_is_refused_until_the_last_holder_has_left() {
    let nodes = Nodes::start(1).await;
    // Ordinary locks around the slots must not hide them.
    for other in [
        "r/a",
        "r/shared/-",
        "r/shared/00",
        "r/shared/1x",
        "r/shared/2500",
    ] {
        take(&nodes, other).await;
    }
    let slots = [0, 9, 10, 99, 100, 250, 255].map(|slot| format!("r/shared/{slot}"));
    for part in slots.iter().map(String::as_str).chain(["r/exclusive"]) {
        let token = take(&nodes, part).await;
        assert_refused(&nodes, 0, acquire("r", "plain", LONG_MS)).await;
        assert_refused(&nodes, 0, wait("plain")).await;
        give_up(&nodes, part, token).await;
    }
    // The cluster has not remembered the refusal of this request id.
    expect_token(&mut nodes.issuer(0), wait("plain")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn similar_names_and_both_sides_of_a_shared_lock_are_not_refused() {
    let nodes = Nodes::start(1).await;
    let long = "r".repeat(150);
    for (held, requested) in [
        ("a/shared/x", "a"),
        ("b/shared/01", "b"),
        ("c/shared/256", "c"),
        ("d/exclusively", "d"),
        ("e/exclusive/x", "e"),
        ("f/slots/0", "f"),
        ("g/h/exclusive", "g"),
        ("ij/exclusive", "i"),
        ("k/exclusive/shared/0", "k/exclusive"),
        ("l/shared/7/exclusive", "l/shared/7"),
        ("m/exclusive", "m/exclusive/shared/0"),
        ("n", "n/slots/0"),
        ("o", "o/shared/256"),
        ("p", "p/q/exclusive"),
        (&format!("{long}/exclusive"), &long),
    ] {
        take(&nodes, held).await;
        take(&nodes, requested).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_request_is_refused_until_the_plain_holder_has_left() {
    let nodes = Nodes::start(1).await;
    let token = take(&nodes, "r").await;
    for part in ["r/shared/0", "r/shared/255", "r/exclusive"] {
        assert_refused(&nodes, 0, acquire(part, "shared", LONG_MS)).await;
        assert_refused(&nodes, 0, wait_for(part, "shared")).await;
    }
    give_up(&nodes, "r", token).await;
    let request = retry(&wait_for("r/exclusive", "shared"));
    expect_token(&mut nodes.issuer(0), request).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_finished_job_refuses_nothing_but_its_waiter_does() {
    let nodes = Nodes::start(1).await;
    finish_job(&nodes).await;
    let token = take(&nodes, "r/shared/3").await;
    give_up(&nodes, "r/shared/3", token).await;

    let _waiter = PendingAcquire::start(&nodes, 0, wait("next"));
    wait_for_waiter(&nodes, "r").await;
    assert_refused(&nodes, 0, acquire("r/shared/3", "shared", LONG_MS)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn holders_and_waiters_continue_when_both_locks_are_in_use() {
    let nodes = Nodes::start(1).await;
    let mut issuer = nodes.issuer(0);
    let plain = finish_job(&nodes).await;
    let [first, next] = ["first", "next"].map(|holder| wait_for("r/exclusive", holder));
    let exclusive = expect_token(&mut issuer, first.clone()).await;
    let first_call = PendingAcquire::start(&nodes, 0, next.clone());
    wait_for_waiter(&nodes, "r/exclusive").await;
    let replayed = expect_granted(&mut issuer, retry(&wait("sender"))).await;
    assert!(replayed.replayed);
    let Resumed::Granted(resumed) = send(nodes.raw(0), resume(plain, "a")).await.unwrap() else {
        panic!("the ticket was refused");
    };
    let plain = resumed.token.unwrap().value;

    let second_call = PendingAcquire::start(&nodes, 0, retry(&next));
    assert!(expect_granted(&mut issuer, retry(&first)).await.replayed);
    for (resource, holder, token) in [("r", "sender", plain), ("r/exclusive", "first", exclusive)] {
        let items = vec![renew(resource, holder, token)];
        issuer.renew(v1::RenewRequest { items }).await.unwrap();
        // A take-over would start new work.
        assert_refused(&nodes, 0, acquire(resource, holder, LONG_MS)).await;
    }
    let request = release("r/exclusive", "first", exclusive);
    issuer.release(request).await.unwrap();
    assert!(matches!(second_call.outcome().await, Outcome::Granted(_)));
    drop(first_call);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_and_the_next_leader_refuse_too() {
    for (held, refused) in [("r/shared/3", "r"), ("r", "r/shared/3")] {
        let mut nodes = Nodes::start(3).await;
        let leader = nodes.leader().await;
        let other = (leader + 1) % 3;
        PendingAcquire::start(&nodes, leader, acquire(held, "worker", LONG_MS))
            .granted()
            .await;
        assert_refused(&nodes, other, wait_for(refused, "later")).await;
        nodes.crash(leader).await;
        assert_refused(&nodes, other, wait_for(refused, "later")).await;
    }
}
