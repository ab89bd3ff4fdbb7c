//! Names that databases often treat as equal.

use fencepost_guards::{
    Refusal,
    sequencer::Sequencer,
    unfenced::{Answer, CallError, CallProgress, CallState, Operation, RecordOutcome},
};

use crate::{
    fixtures::sequencer_for,
    sql::{
        database::{Database, TestDialect},
        on_each_database,
    },
};

use super::fixture::{Fixture, at, day, done};

/// From the record to the answer, with names that databases often treat as equal.
async fn calls_are_distinguished_by_exact_names<DB: TestDialect>(database: Database<DB>) {
    let fixture = Fixture::new(database, day()).await;
    let grant = |name: &str, token| sequencer_for("bank", name, token);
    for name in ["account/1", "Account/1", "accöunt/1", "account/1 x"] {
        let call = fixture.recorded(&grant(name, 7), "invoice 1").await;
        assert_eq!(fixture.find(&call.key).await, Some(call.clone()));
        let upper = Operation::named("INVOICE 1").unwrap();
        let other = fixture
            .record(&grant(name, 7), &upper, "6 EUR")
            .await
            .unwrap();
        assert!(matches!(other, RecordOutcome::New(_)), "{other:?}");
        one_call(&fixture, &grant(name, 8), &call).await;
    }
    let mut connection = fixture.pool.acquire().await.unwrap();
    let backlog = fixture
        .calls
        .backlog(&mut connection, at(60))
        .await
        .unwrap();
    assert_eq!((backlog.pending, backlog.unknown), (4, 0));
    let page = fixture
        .calls
        .open_calls(&mut connection, None, 3)
        .await
        .unwrap();
    let rest = fixture
        .calls
        .open_calls(&mut connection, page.last(), 3)
        .await
        .unwrap();
    assert_eq!((page.len(), rest.len()), (3, 1));
}

async fn one_call<DB: TestDialect>(
    fixture: &Fixture<DB>,
    newer: &Sequencer,
    call: &fencepost_guards::unfenced::Call,
) {
    let open = fixture
        .send(&call.sequencer, &call.key, at(1), Answer::Unknown)
        .await;
    assert!(matches!(open, CallProgress::Open(_)), "{open:?}");
    let blocked = fixture.record(newer, &Operation::Only, "1 EUR").await;
    assert!(
        matches!(blocked, Err(CallError::Unsettled(_))),
        "{blocked:?}"
    );
    fixture.admit(newer).await;
    let stale = fixture
        .refused_send(&call.sequencer, &call.key, at(2))
        .await;
    assert!(matches!(stale, Refusal::Stale { .. }), "{stale:?}");
    let answer = "bezahlt: 5 €, \0 '; --";
    let sent = fixture.send(newer, &call.key, at(2), done(answer)).await;
    let CallProgress::Settled(settled) = sent else {
        panic!("{sent:?}");
    };
    let kept = answer.replace('\0', "?");
    assert_eq!(
        (&settled.state, settled.attempts),
        (&CallState::Done(kept), 2)
    );
    assert_eq!(fixture.find(&call.key).await, Some(settled));
}

on_each_database!(calls_are_distinguished_by_exact_names);
