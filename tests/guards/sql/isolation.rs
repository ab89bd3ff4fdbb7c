//! Single interleavings that an isolation level could get wrong, at each available level.

use std::sync::Arc;

use fencepost_guards::{
    Refusal,
    sql::{GuardTable, SqlError},
};
use sqlx::Connection as _;
use tokio::sync::Barrier;

use crate::fixtures::{
    ACCOUNT, Judged as _, resource, rules, sequencer, sequencer_for, verdict_or_failure,
};

use super::{
    database::{Database, TestDialect},
    on_each_database,
};

on_each_database!(
    and_old;
    an_admitted_transaction_finishes_before_a_newer_one_is_admitted,
    what_is_read_after_being_fenced_is_never_older_than_the_last_admission,
    a_write_that_waited_for_a_newer_one_is_refused,
    a_savepoint_that_is_rolled_back_takes_the_mark_back,
    two_resources_in_opposite_orders_end_in_an_error_that_may_be_retried,
);

pub(super) const BALANCE: &str = "SELECT balance FROM accounts WHERE id = 1";

/// A complete transaction under a grant.
pub(super) async fn write_under_grant<DB: TestDialect>(
    guard: &GuardTable<DB>,
    connection: &mut DB::Connection,
    value: u64,
) -> Result<(), SqlError> {
    let done = run_transaction(guard, connection, value).await;
    if done.is_err() {
        // A dropped transaction is rolled back when its connection is used next.
        DB::run(connection, "SELECT 1").await?;
    }
    done
}

async fn run_transaction<DB: TestDialect>(
    guard: &GuardTable<DB>,
    connection: &mut DB::Connection,
    value: u64,
) -> Result<(), SqlError> {
    let mut tx = DB::begin(connection, DB::USUAL).await?;
    tx = guard.fenced(tx, &sequencer(value)).await?;
    let write =
        format!("UPDATE accounts SET balance = {value}, fencing_token = {value} WHERE id = 1");
    DB::run(&mut tx, &write).await?;
    tx.commit().await?;
    Ok(())
}

/// The mark stays locked from `fenced` to the commit. A newer holder's transaction waits for it, so that its
/// writes come later, and never in between.
async fn an_admitted_transaction_finishes_before_a_newer_one_is_admitted<DB: TestDialect>(
    database: Database<DB>,
) {
    let guard = database.marks(rules()).await;
    let mut expected = Vec::new();
    for (&level, value) in DB::LEVELS.iter().zip([1, 11, 21, 31]) {
        let (mut older, mut newer) = (database.connect().await, database.connect().await);
        let mut tx = DB::begin(&mut older, level).await.unwrap();
        tx = guard.fenced(tx, &sequencer(value)).await.unwrap();
        let raced = guard.clone();
        let waiting =
            tokio::spawn(async move { write_under_grant(&raced, &mut newer, value + 1).await });
        // A connection that does not wait is refused, so the lock is really held.
        let mut probe = database.connect().await;
        DB::run(&mut probe, DB::IMPATIENT).await.unwrap();
        let busy = write_under_grant(&guard, &mut probe, value + 2)
            .await
            .unwrap_err();
        assert!(busy.may_retry(), "{level}: {busy}");
        assert!(!waiting.is_finished());

        let write =
            format!("UPDATE accounts SET balance = 1, fencing_token = {value} WHERE id = 1");
        DB::run(&mut tx, &write).await.unwrap();
        tx.commit().await.unwrap();
        waiting.await.unwrap().unwrap();
        expected.extend([value, value + 1].map(|value| i64::try_from(value).unwrap()));
        assert_eq!(database.history().await, expected, "{level}");
    }
}

/// A transaction reads, then another holder is admitted, then this transaction is admitted. Its next reads
/// must not return older data: they return the newest, or the transaction must start again.
async fn what_is_read_after_being_fenced_is_never_older_than_the_last_admission<DB: TestDialect>(
    database: Database<DB>,
) {
    let guard = database.marks(rules()).await;
    let (mut slow, mut quick) = (database.connect().await, database.connect().await);
    DB::run(&mut quick, DB::IMPATIENT).await.unwrap();
    for (&level, value) in DB::LEVELS.iter().zip([2, 12, 22, 32]) {
        let mut tx = DB::begin(&mut slow, level).await.unwrap();
        let before = DB::numbers(&mut tx, BALANCE).await.unwrap();
        let newest = match write_under_grant(&guard, &mut quick, value).await {
            Ok(()) => vec![vec![i64::try_from(value).unwrap()]],
            // At a level at which a read locks out writers, no other holder is admitted in between.
            Err(error) => {
                assert!(error.may_retry(), "{level}: {error}");
                before
            }
        };
        let error = match guard.fenced(tx, &sequencer(value + 1)).await {
            Ok(mut tx) => {
                let read = DB::numbers(&mut tx, BALANCE).await.unwrap();
                assert_eq!(
                    read, newest,
                    "{level}: admitted, and reads what was overwritten"
                );
                tx.commit().await.unwrap();
                continue;
            }
            Err(error) => error,
        };
        assert!(error.may_retry(), "{level}: {error}");
        write_under_grant(&guard, &mut slow, value + 1)
            .await
            .unwrap();
    }
}

/// A late statement that had to wait for the row sees the row as it is then.
async fn a_write_that_waited_for_a_newer_one_is_refused<DB: TestDialect>(database: Database<DB>) {
    let accounts = database.accounts(rules()).await;
    for (&level, value) in DB::LEVELS.iter().zip([2, 12, 22, 32]) {
        let (mut newer, mut late) = (database.connect().await, database.connect().await);
        let mut tx = DB::begin(&mut newer, DB::USUAL).await.unwrap();
        let write = accounts.write(&resource(ACCOUNT), &sequencer(value));
        let write = write.key(DB::number(1)).set("balance", DB::number(1));
        assert_eq!(write.update(&mut tx).await.verdict(), Ok(()));
        let raced = accounts.clone();
        let waiting = tokio::spawn(async move {
            let mut tx = DB::begin(&mut late, level).await?;
            let write = raced.write(&resource(ACCOUNT), &sequencer(value - 1));
            let write = write.key(DB::number(1)).set("balance", DB::number(0));
            let outcome = verdict_or_failure(write.update(&mut tx).await);
            tx.commit().await?;
            outcome
        });
        tx.commit().await.unwrap();
        match waiting.await.unwrap() {
            Ok(outcome) => assert!(matches!(outcome, Err(Refusal::Stale { .. })), "{outcome:?}"),
            Err(error) => assert!(error.may_retry(), "{level}: {error}"),
        }
        let mark = i64::try_from(value).unwrap();
        assert_eq!(database.account(1).await, Some((1, mark)), "{level}");
    }
}

async fn a_savepoint_that_is_rolled_back_takes_the_mark_back<DB: TestDialect>(
    database: Database<DB>,
) {
    let guard = database.marks(rules()).await;
    let mut connection = database.connect().await;
    for (&level, value) in DB::LEVELS.iter().zip([2, 12, 22, 32]) {
        let mut tx = DB::begin(&mut connection, level).await.unwrap();
        let savepoint = tx.begin().await.unwrap();
        let mut savepoint = guard.fenced(savepoint, &sequencer(value)).await.unwrap();
        let write = format!("UPDATE accounts SET balance = {value} WHERE id = 1");
        DB::run(&mut savepoint, &write).await.unwrap();
        savepoint.rollback().await.unwrap();
        // The mark was rolled back with the writes, so that an older token passes.
        tx = guard.fenced(tx, &sequencer(value - 1)).await.unwrap();
        tx.commit().await.unwrap();
        let mark = guard
            .mark(&mut connection, &resource(ACCOUNT))
            .await
            .unwrap();
        assert_eq!(mark.unwrap().token.get(), value - 1, "{level}");
        assert_eq!(database.account(1).await, Some((0, 0)), "{level}");
    }
}

/// Two transactions want two resources in opposite orders. If each gets its first one, one of the two must
/// try again.
async fn two_resources_in_opposite_orders_end_in_an_error_that_may_be_retried<DB: TestDialect>(
    database: Database<DB>,
) {
    let guard = database.marks(rules()).await;
    for (&level, value) in DB::LEVELS.iter().zip([1, 11, 21, 31]) {
        let both_have_one = Arc::new(Barrier::new(2));
        let mut transactions = tokio::task::JoinSet::new();
        for order in [["account/1", "account/2"], ["account/2", "account/1"]] {
            let (guard, mut connection) = (guard.clone(), database.connect().await);
            let both_have_one = Arc::clone(&both_have_one);
            transactions.spawn(async move {
                let mut retries = 0;
                let mut meet = (!DB::ONE_WRITER).then_some(&*both_have_one);
                while let Err(error) =
                    fenced_by_both(&guard, &mut connection, level, order, value, meet.take()).await
                {
                    assert!(error.may_retry(), "{level}: {error}");
                    retries += 1;
                }
                retries
            });
        }
        let retries: usize = transactions.join_all().await.iter().sum();
        assert!(retries > 0 || DB::ONE_WRITER, "{level}: they did not meet");
        for name in ["account/1", "account/2"] {
            let mut connection = database.connect().await;
            let mark = guard.mark(&mut connection, &resource(name)).await.unwrap();
            assert_eq!(mark.unwrap().token.get(), value, "{level}");
        }
    }
}

async fn fenced_by_both<DB: TestDialect>(
    guard: &GuardTable<DB>,
    connection: &mut DB::Connection,
    level: &'static str,
    order: [&str; 2],
    value: u64,
    mut both_have_one: Option<&Barrier>,
) -> Result<(), SqlError> {
    let mut tx = DB::begin(connection, level).await?;
    for name in order {
        let sequencer = sequencer_for("bank", name, value);
        tx = guard.fenced(tx, &sequencer).await?;
        if let Some(both_have_one) = both_have_one.take() {
            both_have_one.wait().await;
        }
    }
    tx.commit().await?;
    Ok(())
}
