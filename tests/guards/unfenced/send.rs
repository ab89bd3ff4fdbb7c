//! Sending: under a locked mark, with one key, and with an answer that is stored.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use fencepost_guards::{
    Refusal,
    unfenced::{ANSWER_BYTES_MAX, Answer, CallError, CallProgress, CallState, Operation},
};
use sqlx::{Connection as _, Executor as _};

use crate::fixtures::{fence_and_commit, sequencer, sequencer_for};
use crate::sql::{
    database::{Database, TestDialect},
    on_each_database,
};

use super::fixture::{Fixture, at, day, done};

async fn an_answer_is_kept_and_the_call_not_made_again<DB: TestDialect>(database: Database<DB>) {
    let fixture = Fixture::new(database, day()).await;
    for (operation, answer, state) in [
        (
            "1",
            done("payment 77"),
            CallState::Done("payment 77".to_owned()),
        ),
        (
            "2",
            Answer::Refused("card declined".to_owned()),
            CallState::Refused("card declined".to_owned()),
        ),
    ] {
        let call = fixture.recorded(&sequencer(7), operation).await;
        let sent = fixture.send(&sequencer(7), &call.key, at(1), answer).await;
        let CallProgress::Settled(settled) = sent else {
            panic!("{sent:?}");
        };
        assert_eq!((&settled.state, settled.attempts), (&state, 1));
        assert_eq!(settled.sent_at, Some(at(1)));
        assert_eq!(fixture.find(&call.key).await, Some(settled.clone()));
        let again = fixture.send_nothing(&sequencer(7), &call.key, at(2)).await;
        assert_eq!(again, CallProgress::Settled(settled));
    }
}

async fn a_call_without_an_answer_is_sent_again_with_the_same_key_and_request<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let open = fixture
        .send(&sequencer(7), &call.key, at(1), Answer::Unknown)
        .await;
    assert!(matches!(open, CallProgress::Open(_)), "{open:?}");
    assert_eq!(
        fixture.find(&call.key).await.unwrap().state,
        CallState::Unknown
    );
    // A newer holder takes over. The key is still that of the grant that recorded the call.
    let key = call.key.clone();
    let service = async |out: fencepost_guards::unfenced::OutgoingCall| {
        assert_eq!((&out.key, &*out.request, out.attempt), (&key, "5 EUR", 2));
        done("paid")
    };
    let sent = fixture
        .send_to(&sequencer(8), &call.key, at(60), service)
        .await;
    let CallProgress::Settled(settled) = sent.unwrap() else {
        panic!("not settled");
    };
    assert_eq!((settled.attempts, settled.sent_at), (2, Some(at(1))));
}

async fn a_service_that_takes_too_long_leaves_the_call_unknown<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day().timeout(Duration::from_millis(20))).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let service = async |_| std::future::pending().await;
    let sent = fixture
        .send_to(&sequencer(7), &call.key, at(1), service)
        .await;
    let CallProgress::Open(open) = sent.unwrap() else {
        panic!("settled");
    };
    assert_eq!(open.state, CallState::Unknown);
}

async fn a_stale_holder_sends_nothing<DB: TestDialect>(database: Database<DB>) {
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    fixture.admit(&sequencer(9)).await;
    let refused = fixture.refused_send(&sequencer(7), &call.key, at(1)).await;
    assert!(matches!(refused, Refusal::Stale { .. }), "{refused:?}");
    assert_eq!(
        fixture.find(&call.key).await.unwrap().state,
        CallState::Pending
    );
}

#[tokio::test]
async fn a_holder_that_becomes_stale_before_sending_leaves_the_call_pending() {
    let database = Database::<sqlx::Sqlite>::new().await;
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    // A newer holder is admitted just when the send starts.
    let overtake = "CREATE TRIGGER overtake AFTER UPDATE ON payments WHEN new.state = 'unknown'
        BEGIN UPDATE fencing_marks SET token = 9; END";
    fixture.pool.execute(overtake).await.unwrap();
    let refused = fixture.refused_send(&sequencer(7), &call.key, at(1)).await;
    assert!(matches!(refused, Refusal::Stale { .. }), "{refused:?}");
    assert_eq!(fixture.find(&call.key).await, Some(call));
}

async fn a_newer_holder_is_not_admitted_while_a_call_is_under_way<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    // A newer holder that does not wait for locks: it fails immediately.
    let mut newer = fixture.pool.acquire().await.unwrap();
    DB::run(&mut newer, DB::IMPATIENT).await.unwrap();
    let service = async |_| {
        let tx = newer.begin().await.unwrap();
        let busy = fence_and_commit(&fixture.guard, tx, &sequencer(9)).await;
        assert!(busy.unwrap_err().may_retry());
        done("paid")
    };
    let sent = fixture
        .send_to(&sequencer(7), &call.key, at(1), service)
        .await;
    assert!(matches!(sent.unwrap(), CallProgress::Settled(_)));
    fixture.admit(&sequencer(9)).await;
}

async fn a_send_that_is_given_up_leaves_the_call_unknown_and_the_mark_free<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let (reached, mut under_way) = tokio::sync::mpsc::channel::<()>(1);
    let service = async |_| {
        reached.send(()).await.unwrap();
        std::future::pending().await
    };
    let seven = sequencer(7);
    let send = fixture.send_to(&seven, &call.key, at(1), service);
    tokio::select! {
        sent = send => panic!("{sent:?}"),
        _ = under_way.recv() => {}
    }
    fixture.admit(&sequencer(9)).await;
    let left = fixture.find(&call.key).await.unwrap();
    assert_eq!(left.state, CallState::Unknown);
}

async fn settlers_at_once_make_one_call<DB: TestDialect>(database: Database<DB>) {
    let fixture = std::sync::Arc::new(Fixture::new(database, day()).await);
    let call = fixture.recorded(&sequencer(7), "1").await;
    let (under_way, made) = (
        std::sync::Arc::new(AtomicUsize::new(0)),
        std::sync::Arc::new(AtomicUsize::new(0)),
    );
    let mut settlers = tokio::task::JoinSet::new();
    for _ in 0..6 {
        let (fixture, key) = (std::sync::Arc::clone(&fixture), call.key.clone());
        let (under_way, made) = (
            std::sync::Arc::clone(&under_way),
            std::sync::Arc::clone(&made),
        );
        settlers.spawn(async move {
            let service = async |_| {
                assert_eq!(under_way.fetch_add(1, SeqCst), 0, "two at once");
                tokio::task::yield_now().await;
                under_way.fetch_sub(1, SeqCst);
                made.fetch_add(1, SeqCst);
                done("paid")
            };
            fixture
                .calls
                .send(&fixture.pool, &sequencer(8), &key, at(1), service)
                .await
                .unwrap()
        });
    }
    let outcomes = settlers.join_all().await;
    assert_eq!(made.load(SeqCst), 1, "{outcomes:?}");
    let settled = fixture.find(&call.key).await.unwrap();
    assert_eq!(settled.state, CallState::Done("paid".to_owned()));
}

async fn a_call_of_another_resource_or_of_none_is_not_sent<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let other = sequencer_for("bank", "account/2", 99);
    let nothing = async |out| panic!("{out:?} went out");
    let error = fixture
        .calls
        .send(&fixture.pool, &other, &call.key, at(1), nothing)
        .await;
    assert!(
        matches!(error, Err(CallError::OtherResource { .. })),
        "{error:?}"
    );
    let unknown = fencepost_guards::unfenced::IdempotencyKey::new(
        &other,
        &Operation::Only,
        Default::default(),
    );
    let error = fixture
        .calls
        .send(&fixture.pool, &other, &unknown, at(1), nothing)
        .await;
    assert!(
        matches!(error, Err(CallError::NoSuchCall { .. })),
        "{error:?}"
    );
}

async fn any_answer_can_be_kept<DB: TestDialect>(database: Database<DB>) {
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let answer = format!("a\0{}", "ä".repeat(ANSWER_BYTES_MAX));
    let sent = fixture
        .send(&sequencer(7), &call.key, at(1), done(&answer))
        .await;
    let CallProgress::Settled(call) = sent else {
        panic!("{sent:?}");
    };
    let CallState::Done(kept) = call.state else {
        panic!("not done");
    };
    assert!(
        kept.starts_with("a?ää") && kept.len() <= ANSWER_BYTES_MAX,
        "{}",
        kept.len()
    );
}

on_each_database!(
    a_service_that_takes_too_long_leaves_the_call_unknown,
    a_send_that_is_given_up_leaves_the_call_unknown_and_the_mark_free,
    an_answer_is_kept_and_the_call_not_made_again,
    a_call_without_an_answer_is_sent_again_with_the_same_key_and_request,
    a_stale_holder_sends_nothing,
    a_newer_holder_is_not_admitted_while_a_call_is_under_way,
    settlers_at_once_make_one_call,
    a_call_of_another_resource_or_of_none_is_not_sent,
    any_answer_can_be_kept,
);
