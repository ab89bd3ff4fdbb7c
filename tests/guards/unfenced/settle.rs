//! Settling open calls: when a call may be sent again, and the alternatives.

use fencepost_guards::unfenced::{Answer, CallError, CallProgress, CallState, ServiceOptions};

use crate::fixtures::sequencer;
use crate::sql::{
    database::{Database, TestDialect},
    on_each_database,
};

use super::fixture::{Fixture, HOUR, at, day, done};

async fn beyond_the_retention_of_its_key_a_call_is_not_sent_again<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let _ = fixture
        .send(&sequencer(7), &call.key, at(0), Answer::Unknown)
        .await;
    let seconds = 23 * HOUR.as_secs();
    let within = fixture
        .send(&sequencer(7), &call.key, at(seconds - 1), Answer::Unknown)
        .await;
    assert!(matches!(within, CallProgress::Open(_)), "{within:?}");
    // Counted from the first send, not from the last.
    let over = fixture
        .send_nothing(&sequencer(7), &call.key, at(seconds))
        .await;
    assert!(matches!(over, CallProgress::MustAsk(_)), "{over:?}");
    // A clock that was set back to before the first send says nothing about the retention.
    let behind = at(0) - HOUR;
    let behind = fixture.send_nothing(&sequencer(7), &call.key, behind).await;
    assert!(matches!(behind, CallProgress::MustAsk(_)), "{behind:?}");
}

async fn a_call_that_was_never_sent_may_be_sent_at_any_age<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, ServiceOptions::without_idempotency()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let late = at(1_000 * HOUR.as_secs());
    let sent = fixture
        .send(&sequencer(8), &call.key, late, done("paid"))
        .await;
    assert!(matches!(sent, CallProgress::Settled(_)), "{sent:?}");
}

async fn without_idempotency_keys_a_call_is_never_sent_twice<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, ServiceOptions::without_idempotency()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let _ = fixture
        .send(&sequencer(7), &call.key, at(0), Answer::Unknown)
        .await;
    let outcome = fixture.send_nothing(&sequencer(7), &call.key, at(0)).await;
    assert!(matches!(outcome, CallProgress::MustAsk(_)), "{outcome:?}");
}

async fn asking_settles_only_calls_that_the_service_remembers<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let ask = async |by: u64, answer: Answer| {
        let service = async |_| answer;
        let by = sequencer(by);
        fixture
            .calls
            .ask(&fixture.pool, &by, &call.key, service)
            .await
    };
    // Never sent, so that the service is not asked.
    let pending = ask(7, done("paid")).await.unwrap();
    assert!(
        matches!(&pending, CallProgress::Open(call) if call.state == CallState::Pending),
        "{pending:?}"
    );
    let _ = fixture
        .send(&sequencer(7), &call.key, at(0), Answer::Unknown)
        .await;
    let open = ask(7, Answer::Unknown).await.unwrap();
    assert!(matches!(open, CallProgress::Open(_)), "{open:?}");
    fixture.admit(&sequencer(8)).await;
    let stale = ask(7, done("paid")).await;
    assert!(matches!(stale, Err(CallError::Refused(_))), "{stale:?}");
    let settled = ask(8, done("paid")).await.unwrap();
    assert!(matches!(settled, CallProgress::Settled(_)), "{settled:?}");
}

async fn a_person_may_conclude_and_a_settled_call_stays_as_it_is<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, ServiceOptions::without_idempotency()).await;
    let (unwanted, sent) = (
        fixture.recorded(&sequencer(7), "1").await,
        fixture.recorded(&sequencer(7), "2").await,
    );
    let _ = fixture
        .send(&sequencer(7), &sent.key, at(0), Answer::Unknown)
        .await;
    let conclude = async |key, by: u64, answer: Answer| {
        let tx = fixture.pool.begin().await.unwrap();
        let (tx, progress) = fixture
            .calls
            .conclude(tx, &sequencer(by), key, answer)
            .await?;
        tx.commit().await.unwrap();
        Ok::<_, CallError>(progress)
    };
    let given_up = Answer::Refused("not wanted any more".to_owned());
    let progress = conclude(&unwanted.key, 8, given_up).await.unwrap();
    assert!(matches!(progress, CallProgress::Settled(_)), "{progress:?}");
    let progress = conclude(&sent.key, 7, done("as the bank says")).await;
    assert!(
        matches!(progress, Err(CallError::Refused(_))),
        "{progress:?}"
    );
    let progress = conclude(&sent.key, 8, done("as the bank says"))
        .await
        .unwrap();
    assert!(matches!(progress, CallProgress::Settled(_)), "{progress:?}");
    let CallProgress::Settled(call) = conclude(&unwanted.key, 8, done("after all")).await.unwrap()
    else {
        panic!("not settled");
    };
    assert_eq!(
        call.state,
        CallState::Refused("not wanted any more".to_owned())
    );
    let nothing = fixture
        .send_nothing(&sequencer(8), &unwanted.key, at(1))
        .await;
    assert!(matches!(nothing, CallProgress::Settled(_)), "{nothing:?}");
}

on_each_database!(
    beyond_the_retention_of_its_key_a_call_is_not_sent_again,
    a_call_that_was_never_sent_may_be_sent_at_any_age,
    without_idempotency_keys_a_call_is_never_sent_twice,
    asking_settles_only_calls_that_the_service_remembers,
    a_person_may_conclude_and_a_settled_call_stays_as_it_is,
);
