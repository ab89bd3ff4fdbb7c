//! Purging deletes old settled calls, and none whose loss could repeat a call.

use fencepost_guards::unfenced::{Answer, CallError, CallProgress, PURGE_MAX, ServiceOptions};

use crate::fixtures::{sequencer, sequencer_for};
use crate::sql::{
    database::{Database, TestDialect},
    on_each_database,
};

use super::fixture::{Fixture, HOUR, at, day, done};

/// Two days after the other times.
fn later() -> std::time::SystemTime {
    at(48 * HOUR.as_secs())
}

impl<DB: TestDialect> Fixture<DB> {
    async fn purge(&self, limit: usize) -> u64 {
        let mut connection = self.pool.acquire().await.unwrap();
        let purged = self.calls.purge(&mut connection, 24 * HOUR, later(), limit);
        purged.await.unwrap()
    }
}

async fn old_settled_calls_are_purged_and_open_ones_never<DB: TestDialect>(database: Database<DB>) {
    let fixture = Fixture::new(database, day()).await;
    let seven = sequencer(7);
    let mut calls = Vec::new();
    for name in ["done", "refused", "unknown", "pending", "young"] {
        calls.push(fixture.recorded(&seven, name).await);
    }
    let refused = Answer::Refused("no".to_owned());
    let young = 24 * HOUR.as_secs();
    for (call, answer, sent) in [
        (&calls[0], done("paid"), 0),
        (&calls[1], refused, 0),
        (&calls[2], Answer::Unknown, 0),
        (&calls[4], done("paid"), young),
    ] {
        let _ = fixture.send(&seven, &call.key, at(sent), answer).await;
    }
    // The grant is still the newest: a holder that repeats its work must find its records.
    assert_eq!(fixture.purge(10).await, 0);
    fixture.admit(&sequencer(8)).await;
    assert_eq!(fixture.purge(10).await, 2);
    for (n, call) in calls.iter().enumerate() {
        assert_eq!(
            fixture.find(&call.key).await.is_some(),
            n > 1,
            "{}",
            call.key
        );
    }
    assert_eq!(fixture.purge(10).await, 0);
    // A purged call cannot be repeated, because its grant is refused.
    let again = fixture.record(&seven, &calls[0].operation, "5 EUR").await;
    assert!(matches!(again, Err(CallError::Refused(_))), "{again:?}");
    // The age of a call that is settled late counts from its first send.
    let sent = fixture
        .send(&sequencer(8), &calls[2].key, at(1), done("paid"))
        .await;
    assert!(matches!(sent, CallProgress::Settled(_)), "{sent:?}");
    assert_eq!(fixture.purge(10).await, 1);
}

async fn a_purge_is_bounded_and_two_at_once_share_the_work<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    // Names that a database might treat as equal have separate marks.
    for name in ["a", "A"] {
        for token in [7, 8] {
            let by = sequencer_for("bank", name, token);
            for n in 0..6 {
                let call = fixture.recorded(&by, &n.to_string()).await;
                let _ = fixture.send(&by, &call.key, at(n), done("paid")).await;
            }
        }
    }
    fixture.admit(&sequencer_for("bank", "A", 9)).await;
    assert_eq!(fixture.purge(4).await, 4);
    let (one, other) = tokio::join!(fixture.purge(PURGE_MAX), fixture.purge(PURGE_MAX));
    assert_eq!(one + other, 14, "six of \"a\" at 8 stay");
    for n in 0..6 {
        let key = format!("bank@a:8:{n}").parse().unwrap();
        assert!(fixture.find(&key).await.is_some(), "{key}");
    }
}

async fn ages_within_the_services_memory_and_limits_out_of_range_are_refused<DB: TestDialect>(
    database: Database<DB>,
) {
    let fixture = Fixture::new(database, day()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let _ = fixture
        .send(&sequencer(7), &call.key, at(0), done("paid"))
        .await;
    fixture.admit(&sequencer(8)).await;
    let mut connection = fixture.pool.acquire().await.unwrap();
    let short = 23 * HOUR - std::time::Duration::from_millis(1);
    let purged = fixture
        .calls
        .purge(&mut connection, short, later(), 1)
        .await;
    assert!(matches!(purged, Err(CallError::Age { .. })), "{purged:?}");
    for limit in [0, PURGE_MAX + 1] {
        let purged = fixture
            .calls
            .purge(&mut connection, 24 * HOUR, later(), limit);
        let purged = purged.await;
        assert!(matches!(purged, Err(CallError::Page { .. })), "{purged:?}");
    }
    // Earlier than any time.
    let age = std::time::Duration::MAX;
    let purged = fixture.calls.purge(&mut connection, age, later(), 1).await;
    assert_eq!(purged.unwrap(), 0);
    assert!(fixture.find(&call.key).await.is_some());
}

async fn without_idempotency_keys_any_age_may_be_purged<DB: TestDialect>(database: Database<DB>) {
    let fixture = Fixture::new(database, ServiceOptions::without_idempotency()).await;
    let call = fixture.recorded(&sequencer(7), "1").await;
    let _ = fixture
        .send(&sequencer(7), &call.key, at(0), done("sent"))
        .await;
    fixture.admit(&sequencer(8)).await;
    let mut connection = fixture.pool.acquire().await.unwrap();
    let age = std::time::Duration::ZERO;
    let purged = fixture.calls.purge(&mut connection, age, at(1), 1).await;
    assert_eq!(purged.unwrap(), 1);
}

on_each_database!(
    old_settled_calls_are_purged_and_open_ones_never,
    a_purge_is_bounded_and_two_at_once_share_the_work,
    ages_within_the_services_memory_and_limits_out_of_range_are_refused,
    without_idempotency_keys_any_age_may_be_purged,
);
