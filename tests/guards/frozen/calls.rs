//! No timeout unlocks the mark of a call that can still be sent.

use std::cell::Cell;

use fencepost_guards::unfenced::{Answer, CallProgress, Calls, IdempotencyKey, Operation};

use super::*;
use crate::unfenced::fixture::{HOUR, at, day, done};

/// More than a send has round trips.
const STEPS: usize = 48;

on_each_server!(
    a_frozen_sender_never_calls_after_a_newer_holder_was_admitted,
    a_call_outlasts_the_timeouts_and_its_waiters_get_an_error,
    the_timeouts_return_after_a_call_even_if_it_is_cancelled,
);

impl<DB: TestDialect> Database<DB> {
    /// Records a call for each grant.
    async fn calls(
        &self,
        grants: &[Sequencer],
    ) -> (GuardTable<DB>, Calls<DB>, Vec<IdempotencyKey>) {
        let (marks, mut connection) = (self.limited_marks().await, self.connect().await);
        let calls = Calls::create(
            &mut connection,
            "payments",
            marks.clone(),
            day().timeout(HOUR),
        );
        let (calls, mut keys) = (calls.await.unwrap(), Vec::new());
        for by in grants {
            let transaction = connection.begin().await.unwrap();
            let recorded = calls.record(transaction, by, &Operation::Only, "5 EUR", at(0));
            let (transaction, recorded) = recorded.await.unwrap();
            keys.push(recorded.into_call().key);
            transaction.commit().await.unwrap();
        }
        (marks, calls, keys)
    }

    /// Waits until the database has ended a transaction that begins now.
    async fn outlast_the_timeout(&self, marks: &GuardTable<DB>) {
        let by = sequencer_for("bank", "timer", 1);
        let timer = self.holder_pool().await.begin().await.unwrap();
        let _timer = marks.fenced(timer, &by).await.unwrap();
        admit(marks, &mut self.connect().await, &by).await.unwrap();
    }
}

async fn a_frozen_sender_never_calls_after_a_newer_holder_was_admitted<DB: TestDialect>(
    database: Database<DB>,
) {
    let grant = |step: usize, token| sequencer_for("bank", &step.to_string(), token);
    let grants: Vec<_> = (0..STEPS).map(|step| grant(step, 7)).collect();
    let (marks, calls, keys) = &database.calls(&grants).await;
    let (is_overtaken, mut frozen) = (&Cell::new(false), Vec::new());
    for (step, (by, key)) in grants.iter().zip(keys).enumerate() {
        let pool = database.holder_pool().await;
        let service = async move |_| {
            assert!(!is_overtaken.get(), "sent after step {step}");
            done("paid")
        };
        let send = async move { calls.send(&pool, by, key, at(1), service).await };
        frozen.extend(freeze_after(step + 1, send).await.map(|send| (step, send)));
    }
    database.outlast_the_timeout(marks).await;
    let (mut next, mut ended) = (database.impatient().await, 0);
    for (step, send) in frozen {
        let newer = admit(marks, &mut next, &grant(step, 8)).await;
        is_overtaken.set(newer.inspect_err(assert_names_the_lock).is_ok());
        ended += usize::from(send.await.is_err());
    }
    assert!(ended > 0, "the timeout applies before the call");
}

async fn a_call_outlasts_the_timeouts_and_its_waiters_get_an_error<DB: TestDialect>(
    database: Database<DB>,
) {
    let by = [sequencer(7)];
    let (marks, calls, keys) = database.calls(&by).await;
    let pool = database.limited_pool().await;
    let further_timeout = match is_postgres::<DB>() {
        true => {
            "SELECT set_config(name, '2s', false) FROM pg_settings WHERE name = 'transaction_timeout'"
        }
        false => "SET wait_timeout = 2 /*M! , idle_write_transaction_timeout = 2 */",
    };
    DB::run(&mut pool.acquire().await.unwrap(), further_timeout)
        .await
        .unwrap();
    let slow = async |answer| {
        database.outlast_the_timeout(&marks).await;
        let newer = admit(&marks, &mut database.impatient().await, &sequencer(8)).await;
        assert_names_the_lock(&newer.unwrap_err());
        answer
    };
    let sent = calls.send(&pool, &by[0], &keys[0], at(1), |_| slow(Answer::Unknown));
    assert!(matches!(sent.await.unwrap(), CallProgress::Open(_)));
    let asked = calls.ask(&pool, &by[0], &keys[0], |_| slow(done("paid")));
    assert!(matches!(asked.await.unwrap(), CallProgress::Settled(_)));
}

async fn the_timeouts_return_after_a_call_even_if_it_is_cancelled<DB: TestDialect>(
    database: Database<DB>,
) {
    let by = [sequencer(7)];
    let (_, calls, keys) = database.calls(&by).await;
    let (set, show) = match is_postgres::<DB>() {
        true => (
            "SET idle_in_transaction_session_timeout = '1h'",
            "SHOW idle_in_transaction_session_timeout",
        ),
        false => (
            "SET wait_timeout = 700 /*M! , idle_transaction_timeout = 800, idle_write_transaction_timeout = 900 */",
            "SHOW VARIABLES LIKE '%timeout'",
        ),
    };
    let pool = database.pool(1).await;
    let query = async |sql| {
        DB::texts(&mut pool.acquire().await.unwrap(), sql)
            .await
            .unwrap()
    };
    query(set).await;
    let before = query(show).await;
    // The first send finishes, and the others are dropped at each step.
    for step in [usize::MAX].into_iter().chain(1..STEPS) {
        let service = async |_| {
            tokio::task::yield_now().await;
            Answer::Unknown
        };
        drop(freeze_after(step, calls.send(&pool, &by[0], &keys[0], at(1), service)).await);
        assert_eq!(query(show).await, before, "step {step}");
    }
}
