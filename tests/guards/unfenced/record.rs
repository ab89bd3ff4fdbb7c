//! Recording a call: together with the guard and the caller's writes, once per call, and never two calls as
//! one.

use fencepost_guards::{
    EqualTokens, Refusal,
    unfenced::{
        Answer, CallError, CallProgress, CallState, Operation, OutgoingCall, REQUEST_BYTES_MAX,
        RecordOutcome,
    },
};

use crate::fixtures::{rules, sequencer, sequencer_for};
use crate::sql::{
    database::{Database, TestDialect},
    on_each_database,
};

use super::fixture::{Fixture, at, day, done};

async fn a_record_commits_with_the_callers_writes_or_not_at_all<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let operation = Operation::Only;
    let tx = fixture.pool.begin().await.unwrap();
    let seven = sequencer(7);
    let recorded = fixture.calls.record(tx, &seven, &operation, "5 EUR", at(0));
    let (tx, RecordOutcome::New(call)) = recorded.await.unwrap() else {
        panic!("not recorded");
    };
    assert_eq!(call.key.as_str(), "bank@account/1:7");
    tx.rollback().await.unwrap();
    assert_eq!(fixture.find(&call.key).await, None);
    // The mark was rolled back, too: an older grant is not stale yet.
    fixture.admit(&sequencer(6)).await;

    let again = fixture
        .record(&sequencer(7), &operation, "5 EUR")
        .await
        .unwrap();
    assert_eq!(again, RecordOutcome::New(call.clone()));
    assert_eq!(fixture.find(&call.key).await, Some(call));
}

async fn the_same_call_is_recorded_once_and_another_never_vanishes_behind_it<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "invoice 1").await;
    assert_eq!(call.key.as_str(), "bank@account/1:7:invoice%201");
    let again = fixture
        .record(&sequencer(7), &call.operation, "5 EUR")
        .await;
    assert_eq!(again.unwrap(), RecordOutcome::Existing(call.clone()));

    let other = fixture
        .record(&sequencer(7), &call.operation, "6 EUR")
        .await;
    assert!(
        matches!(other, Err(CallError::KeyTaken { .. })),
        "{other:?}"
    );
    let only = fixture
        .record(&sequencer(7), &Operation::Only, "6 EUR")
        .await;
    assert!(
        matches!(only, Err(CallError::OnlyCallConflict { .. })),
        "{only:?}"
    );

    let second = fixture.recorded(&sequencer(7), "invoice 2").await;
    assert_ne!(second.key, call.key);
}

async fn an_only_call_stays_the_only_one<DB: TestDialect>(database: Database<DB>) {
    let fixture = Fixture::new(database, day()).await;
    let only = fixture
        .record(&sequencer(7), &Operation::Only, "5 EUR")
        .await;
    assert!(matches!(only, Ok(RecordOutcome::New(_))), "{only:?}");
    let named = Operation::named("invoice 2").unwrap();
    let second = fixture.record(&sequencer(7), &named, "6 EUR").await;
    assert!(
        matches!(second, Err(CallError::OnlyCallConflict { .. })),
        "{second:?}"
    );
    // Grants for another resource are independent.
    let other = sequencer_for("bank", "account/2", 7);
    let other = fixture.record(&other, &named, "6 EUR").await;
    assert!(matches!(other, Ok(RecordOutcome::New(_))), "{other:?}");
}

async fn open_calls_of_an_earlier_grant_must_be_settled_first<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let first = fixture.recorded(&sequencer(7), "invoice 1").await;
    let second = fixture.recorded(&sequencer(7), "invoice 2").await;
    let operation = Operation::named("invoice 3").unwrap();
    for left in [first, second] {
        let blocked = fixture.record(&sequencer(8), &operation, "7 EUR").await;
        assert!(
            matches!(&blocked, Err(CallError::Unsettled(older)) if **older == left),
            "{blocked:?}"
        );
        let _ = fixture
            .send(&sequencer(8), &left.key, at(1), done("paid"))
            .await;
    }
    let recorded = fixture
        .record(&sequencer(8), &operation, "7 EUR")
        .await
        .unwrap();
    assert!(matches!(recorded, RecordOutcome::New(_)), "{recorded:?}");
}

async fn a_stale_or_foreign_grant_records_nothing<DB: TestDialect>(database: Database<DB>) {
    let fixture = Fixture::new(database, day()).await;
    fixture.admit(&sequencer(9)).await;
    for (by, wanted) in [
        (sequencer(7), true),
        (sequencer_for("mint", "account/1", 99), false),
    ] {
        let refused = fixture.record(&by, &Operation::Only, "5 EUR").await;
        let Err(CallError::Refused(refusal)) = refused else {
            panic!("{refused:?}");
        };
        assert_eq!(matches!(refusal, Refusal::Stale { .. }), wanted);
    }
    let mut connection = fixture.pool.acquire().await.unwrap();
    let open = fixture.calls.open_calls(&mut connection, None, 10).await;
    assert_eq!(open.unwrap(), []);
}

async fn a_refusal_rolls_the_callers_writes_back<DB: TestDialect>(database: Database<DB>) {
    let mut other = database.connect().await;
    let fixture = Fixture::new(database, day()).await;
    fixture.admit(&sequencer(9)).await;
    let mut tx = fixture.pool.begin().await.unwrap();
    DB::run(&mut tx, "UPDATE accounts SET balance = 7")
        .await
        .unwrap();
    let seven = sequencer(7);
    let recorded = fixture
        .calls
        .record(tx, &seven, &Operation::Only, "5 EUR", at(0));
    assert!(recorded.await.unwrap_err().refusal().is_some());
    let balances = DB::numbers(&mut other, "SELECT balance FROM accounts").await;
    assert_eq!(balances.unwrap(), [[0]]);
}

/// The rows are those that version 0.2.0 stores for a call that is pending, and for one without an answer.
async fn a_call_with_a_key_without_the_issuer_keeps_it<DB: TestDialect>(database: Database<DB>) {
    let fixture = Fixture::new(database, day()).await;
    fixture.admit(&sequencer(7)).await;
    let stored = "INSERT INTO payments VALUES
        ('account/1:7:a', 'account/1', 'bank', 7, 'a', '5 EUR', 'pending', NULL, 0, 1000000000, NULL),
        ('account/1:7:b', 'account/1', 'bank', 7, 'b', '5 EUR', 'unknown', NULL, 1, 1000000001, 1000000001)";
    DB::run(&mut fixture.pool.acquire().await.unwrap(), stored)
        .await
        .unwrap();
    let echo = async |out: OutgoingCall| Answer::Done(out.key.to_string());
    let answer = |progress| match progress {
        Ok(CallProgress::Settled(call)) => call.state,
        other => panic!("{other:?}"),
    };

    // Its holder repeats the work.
    let (seven, operation) = (sequencer(7), Operation::named("a").unwrap());
    let again = fixture.record(&seven, &operation, "5 EUR").await;
    let Ok(RecordOutcome::Existing(call)) = again else {
        panic!("{again:?}");
    };
    let sent = fixture.send_to(&seven, &call.key, at(1), echo).await;
    assert_eq!(answer(sent), CallState::Done("account/1:7:a".to_owned()));

    // The next holder settles what is left.
    let blocked = fixture.record(&sequencer(8), &operation, "5 EUR").await;
    let Err(CallError::Unsettled(call)) = blocked else {
        panic!("{blocked:?}");
    };
    let sent = fixture.send_to(&sequencer(8), &call.key, at(1), echo).await;
    assert_eq!(answer(sent), CallState::Done("account/1:7:b".to_owned()));
    let new = fixture.recorded(&sequencer(8), "a").await;
    assert_eq!(new.key.as_str(), "bank@account/1:8:a");
}

async fn a_request_that_could_not_be_sent_again_exactly_is_refused<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let long = "x".repeat(REQUEST_BYTES_MAX + 1);
    for (request, complaint) in [(long.as_str(), "too long"), ("5\0EUR", "NUL")] {
        let error = fixture
            .record(&sequencer(7), &Operation::Only, request)
            .await;
        let message = error.unwrap_err().to_string();
        assert!(
            message.contains(complaint) && message.contains("65536"),
            "{message}"
        );
    }
    let longest = fixture
        .record(&sequencer(7), &Operation::Only, &long[1..])
        .await;
    let Ok(RecordOutcome::New(call)) = longest else {
        panic!("{longest:?}");
    };
    assert_eq!(call.state, CallState::Pending);
    assert_eq!(
        fixture.find(&call.key).await.unwrap().request.len(),
        long.len() - 1
    );
}

async fn a_guard_that_admits_each_token_once_does_not_fit<DB: TestDialect>(database: Database<DB>) {
    let once = rules().equal_tokens(EqualTokens::Once);
    let unfit = Fixture::by(database, once, day())
        .await
        .map(|_| ())
        .unwrap_err();
    assert!(
        unfit.to_string().contains("admits each token once"),
        "{unfit}"
    );
}

#[test]
fn names_of_operations_have_limits() {
    for name in ["", " a", "a ", "a\nb", &"x".repeat(65)] {
        let message = Operation::named(name).unwrap_err().to_string();
        assert!(message.contains("64 characters"), "{message}");
    }
    assert!(Operation::named(&"日".repeat(64)).is_ok());
}

on_each_database!(
    a_guard_that_admits_each_token_once_does_not_fit,
    a_record_commits_with_the_callers_writes_or_not_at_all,
    the_same_call_is_recorded_once_and_another_never_vanishes_behind_it,
    an_only_call_stays_the_only_one,
    open_calls_of_an_earlier_grant_must_be_settled_first,
    a_stale_or_foreign_grant_records_nothing,
    a_refusal_rolls_the_callers_writes_back,
    a_call_with_a_key_without_the_issuer_keeps_it,
    a_request_that_could_not_be_sent_again_exactly_is_refused,
);
