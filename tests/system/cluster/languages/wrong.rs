//! Deliberately wrong clients fail the step for their mistake. The TypeScript driver patches its library to make them.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;

use super::{
    basics,
    commands::{KEEP, LONG},
    failover::{self, Fault},
    fixture::Fixture,
    hand_over,
    language::TYPESCRIPT,
    loss,
    shared::{self, Caller, SIDES, Side},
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
        Fixture::with_proxy(TYPESCRIPT.with_argument("--wrong=lease-from-response")).await;
    assert_fails("after the next grant", async || {
        loss::delayed_responses_extend_no_lease(&fixture, &proxy).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_grant_from_the_queue_counted_from_the_response_fails() {
    let (fixture, proxy) =
        Fixture::with_proxy(TYPESCRIPT.with_argument("--wrong=lease-from-response")).await;
    assert_fails("a TTL after the first attempt", async || {
        hand_over::a_prompt_grant_counts_from_the_first_attempt(&fixture, &proxy).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_claim_counted_from_the_response_fails() {
    let (fixture, proxy) =
        Fixture::with_proxy(TYPESCRIPT.with_argument("--wrong=lease-from-response")).await;
    assert_fails("counts from the response", async || {
        loss::a_delayed_claim_extends_no_lease(&fixture, &proxy).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_waiter_without_a_probe_fails() {
    let mut fixture = Fixture::with_nodes(TYPESCRIPT.with_argument("--wrong=no-probe"), 3).await;
    assert_fails("lost its position (detached)", async || {
        failover::a_waiter_and_a_holder_survive(&mut fixture, Fault::FrozenFollower).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_token_as_a_float_fails() {
    let fixture = Fixture::with_large_tokens(TYPESCRIPT.with_argument("--wrong=float-token")).await;
    assert_fails("the token is not exact", async || {
        basics::tokens_are_exact(&fixture).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_shared_lock_that_reads_before_its_grant_fails() {
    let (fixture, proxy) =
        Fixture::with_single_calls(TYPESCRIPT.with_argument("--wrong=read-before-acquire")).await;
    for side in SIDES {
        assert_fails("works beside an earlier holder", async || {
            shared::a_grant_just_before_is_seen(&fixture, proxy.calls(), side).await;
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_shared_lock_that_waits_for_higher_tokens_fails() {
    let (fixture, proxy) =
        Fixture::with_single_calls(TYPESCRIPT.with_argument("--wrong=wait-for-higher")).await;
    for side in SIDES {
        assert_fails("waits for a higher token", async || {
            shared::a_grant_just_after_is_ignored(&fixture, proxy.calls(), side).await;
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_exclusive_fence_without_the_shared_marks_fails() {
    let fixture =
        Fixture::with_nodes(TYPESCRIPT.with_argument("--wrong=only-exclusive-mark"), 1).await;
    assert_fails("a stale shared holder is admitted", async || {
        shared::a_guard_refuses_only_stale_holders(&fixture).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn one_mark_for_all_shared_holders_fails() {
    let fixture = Fixture::with_nodes(TYPESCRIPT.with_argument("--wrong=one-shared-mark"), 1).await;
    assert_fails("a live shared holder is refused", async || {
        shared::a_guard_refuses_only_stale_holders(&fixture).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_ticket_of_a_shared_lease_fails() {
    let fixture @ Fixture { driver, .. } =
        &Fixture::with_nodes(TYPESCRIPT.with_argument("--wrong=resume-shared"), 1).await;
    assert_fails("a ticket would break the order", async || {
        shared::a_holder_cannot_detach(fixture, Side::Shared).await;
    })
    .await;

    // The resumed lease has a higher token than the exclusive waiter, so both work at once.
    let worker = Caller::new(fixture, Side::Shared);
    worker.hold().await;
    let exclusive = worker.another(Side::Exclusive);
    exclusive.request(LONG);
    exclusive.wait_for_grant().await;
    let (resumed, _) = driver.resume(&driver.detach(&worker.id, KEEP).await).await;
    exclusive.expect_held().await;
    driver.release_held(&resumed).await;
}
