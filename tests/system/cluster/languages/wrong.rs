//! Deliberately wrong clients fail the step for their mistake. The Python driver patches its library to make them.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;

use super::{
    basics,
    failover::{self, Fault},
    fixture::Fixture,
    hand_over,
    language::PYTHON,
    loss,
    trials::TRIALS,
};

/// A stall of the test itself can hide a mistake in timing, so the step may run several times.
async fn assert_fails(reason: &str, mut step: impl AsyncFnMut()) {
    for _ in 0..TRIALS {
        if let Err(panic) = AssertUnwindSafe(step()).catch_unwind().await {
            let message = panic.downcast::<String>().unwrap_or_default();
            assert!(message.contains(reason), "expected {reason:?}: {message}");
            return;
        }
    }
    panic!("the wrong client passed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_lease_counted_from_the_response_fails() {
    let (fixture, proxy) =
        Fixture::with_proxy(PYTHON.with_argument("--wrong=lease-from-response")).await;
    assert_fails("after the next grant", async || {
        loss::delayed_responses_extend_no_lease(&fixture, &proxy).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_grant_from_the_queue_counted_from_the_response_fails() {
    let (fixture, proxy) =
        Fixture::with_proxy(PYTHON.with_argument("--wrong=lease-from-response")).await;
    assert_fails("a TTL after the first attempt", async || {
        hand_over::a_prompt_grant_counts_from_the_first_attempt(&fixture, &proxy).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_claim_counted_from_the_response_fails() {
    let (fixture, proxy) =
        Fixture::with_proxy(PYTHON.with_argument("--wrong=lease-from-response")).await;
    assert_fails("counts from the response", async || {
        loss::a_delayed_claim_extends_no_lease(&fixture, &proxy).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_waiter_without_a_probe_fails() {
    let mut fixture = Fixture::with_nodes(PYTHON.with_argument("--wrong=no-probe"), 3).await;
    assert_fails("lost its position (detached)", async || {
        failover::a_waiter_and_a_holder_survive(&mut fixture, Fault::FrozenFollower).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_token_as_a_float_fails() {
    let fixture = Fixture::with_large_tokens(PYTHON.with_argument("--wrong=float-token")).await;
    assert_fails("the token is not exact", async || {
        basics::tokens_are_exact(&fixture).await
    })
    .await;
}
