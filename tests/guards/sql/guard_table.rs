//! The table of marks: the mark commits with the caller's writes, or not at all.

use fencepost_guards::{
    Guard as _, Refusal,
    sql::{GuardTable, SqlError, SqlGuard},
};
use sqlx::Connection as _;

use crate::fixtures::{
    ACCOUNT, fence_and_commit, resource, rules, sequencer, sequencer_for, stale,
};
use crate::sql::{
    database::{Database, TestDialect},
    on_each_database,
};

on_each_database!(
    and_old;
    the_mark_commits_with_the_callers_writes_or_not_at_all,
    a_crash_between_check_and_write_leaves_neither,
    a_stale_token_ends_the_transaction_by_a_question_mark,
    a_refusal_rolls_the_transaction_back_and_frees_the_mark,
    a_refusal_in_a_nested_transaction_loses_no_write_of_the_outer_one,
    a_dropped_transaction_keeps_the_mark_locked,
    a_pool_rolls_a_dropped_transaction_back,
    a_caller_that_gives_up_leaves_no_transaction_open,
    marks_outlive_the_process_that_wrote_them,
    a_table_of_marks_that_is_not_one_is_refused_when_it_is_opened,
    no_tool_can_put_text_or_nothing_where_a_mark_belongs,
);

async fn mark<DB: TestDialect>(database: &Database<DB>, guard: &GuardTable<DB>) -> Option<u64> {
    let mut connection = database.connect().await;
    let mark = guard
        .mark(&mut connection, &resource(ACCOUNT))
        .await
        .unwrap();
    mark.map(|mark| mark.token.get())
}

async fn the_mark_commits_with_the_callers_writes_or_not_at_all<DB: TestDialect>(
    database: Database<DB>,
) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);

    let mut tx = connection.begin().await.unwrap();
    tx = guard.fenced(tx, &sequencer(7)).await.unwrap();
    DB::run(&mut tx, "UPDATE accounts SET balance = 7 WHERE id = 1")
        .await
        .unwrap();
    tx.rollback().await.unwrap();
    assert_eq!(mark(&database, &guard).await, None);
    assert_eq!(database.account(1).await, Some((0, 0)));

    let mut tx = connection.begin().await.unwrap();
    tx = guard.fenced(tx, &sequencer(5)).await.unwrap();
    DB::run(&mut tx, "UPDATE accounts SET balance = 5 WHERE id = 1")
        .await
        .unwrap();
    tx.commit().await.unwrap();
    assert_eq!(mark(&database, &guard).await, Some(5));
    assert_eq!(database.account(1).await, Some((5, 0)));
}

async fn a_crash_between_check_and_write_leaves_neither<DB: TestDialect>(database: Database<DB>) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let mut tx = connection.begin().await.unwrap();
    tx = guard.fenced(tx, &sequencer(7)).await.unwrap();
    drop(tx);
    drop(connection);
    assert_eq!(mark(&database, &guard).await, None);

    let mut other = database.connect().await;
    let mut tx = other.begin().await.unwrap();
    tx = guard.fenced(tx, &sequencer(6)).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(mark(&database, &guard).await, Some(6));
}

async fn a_stale_token_ends_the_transaction_by_a_question_mark<DB: TestDialect>(
    database: Database<DB>,
) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let mut run = async |value: u64| -> Result<(), Box<dyn std::error::Error>> {
        let mut tx = guard
            .fenced(connection.begin().await?, &sequencer(value))
            .await?;
        let write = format!("UPDATE accounts SET balance = {value} WHERE id = 1");
        DB::run(&mut tx, &write).await?;
        tx.commit().await?;
        Ok(())
    };
    run(7).await.unwrap();
    let refused = run(6).await.unwrap_err();
    assert_eq!(
        refused.to_string(),
        "stale fencing token: presented 6, required at least 7"
    );
    assert_eq!(database.account(1).await, Some((7, 0)));
    run(7).await.unwrap();
}

/// The refusal takes the transaction with it, so a caller that ignores the result cannot commit.
async fn a_refusal_rolls_the_transaction_back_and_frees_the_mark<DB: TestDialect>(
    database: Database<DB>,
) {
    let guard = database.marks(rules()).await;
    let (mut late, mut next) = (database.connect().await, database.connect().await);
    DB::run(&mut next, DB::IMPATIENT).await.unwrap();
    admits(&guard, &mut next, 7).await;
    for refused in [sequencer(6), sequencer_for("casino", ACCOUNT, 9)] {
        let mut tx = late.begin().await.unwrap();
        DB::run(&mut tx, "UPDATE accounts SET balance = 6")
            .await
            .unwrap();
        let error = guard.fenced(tx, &refused).await.err().unwrap();
        assert!(matches!(error, SqlError::Refused(_)), "{error}");
        assert!(!error.may_retry());
        admits(&guard, &mut next, 7).await;
        assert_eq!(database.account(1).await, Some((0, 0)));
    }
}

async fn a_refusal_in_a_nested_transaction_loses_no_write_of_the_outer_one<DB: TestDialect>(
    database: Database<DB>,
) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    admits(&guard, &mut connection, 7).await;
    let mut outer = connection.begin().await.unwrap();
    DB::run(&mut outer, "UPDATE accounts SET balance = 1")
        .await
        .unwrap();
    for _ in 0..2 {
        let mut nested = outer.begin().await.unwrap();
        DB::run(&mut nested, "UPDATE accounts SET balance = 6")
            .await
            .unwrap();
        let error = guard.fenced(nested, &sequencer(6)).await.unwrap_err();
        assert_eq!(error.refusal(), stale(6, 7).err().as_ref());
    }
    outer.commit().await.unwrap();
    assert_eq!(database.account(1).await, Some((1, 0)));
}

/// As documented, the next holder waits until the connection is used again.
async fn a_dropped_transaction_keeps_the_mark_locked<DB: TestDialect>(database: Database<DB>) {
    let guard = database.marks(rules()).await;
    let (mut late, mut next) = (database.connect().await, database.connect().await);
    DB::run(&mut next, DB::IMPATIENT).await.unwrap();
    let tx = late.begin().await.unwrap();
    drop(guard.fenced(tx, &sequencer(7)).await.unwrap());
    // SQLite's driver rolls back immediately.
    if !DB::ONE_WRITER {
        waits(&guard, &mut next).await;
    }
    late.ping().await.unwrap();
    admits(&guard, &mut next, 9).await;
}

async fn waits<DB: TestDialect>(guard: &GuardTable<DB>, next: &mut DB::Connection) {
    let tx = next.begin().await.unwrap();
    let waits = fence_and_commit(guard, tx, &sequencer(20))
        .await
        .unwrap_err();
    assert!(waits.may_retry(), "{waits}");
}

async fn admits<DB: TestDialect>(guard: &GuardTable<DB>, next: &mut DB::Connection, value: u64) {
    let mut tx = next.begin().await.unwrap();
    tx = guard.fenced(tx, &sequencer(value)).await.unwrap();
    tx.commit().await.unwrap();
}

async fn a_pool_rolls_a_dropped_transaction_back<DB: TestDialect>(database: Database<DB>) {
    let (guard, pool) = (database.marks(rules()).await, database.pool(1).await);
    let mut next = database.connect().await;
    let tx = pool.begin().await.unwrap();
    drop(guard.fenced(tx, &sequencer(7)).await.unwrap());
    // The connection is not taken from the pool again. The next holder waits, but not forever.
    let bound = std::time::Duration::from_secs(60);
    let admitted = admits(&guard, &mut next, 8);
    tokio::time::timeout(bound, admitted).await.unwrap();
}

async fn marks_outlive_the_process_that_wrote_them<DB: TestDialect>(database: Database<DB>) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let mut tx = connection.begin().await.unwrap();
    tx = guard.fenced(tx, &sequencer(7)).await.unwrap();
    tx.commit().await.unwrap();
    connection.close().await.unwrap();

    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let tx = connection.begin().await.unwrap();
    let verdict = fence_and_commit(&guard, tx, &sequencer(6)).await.unwrap();
    assert!(matches!(verdict, Err(Refusal::Stale { .. })), "{verdict:?}");
}

async fn a_table_of_marks_that_is_not_one_is_refused_when_it_is_opened<DB: TestDialect>(
    database: Database<DB>,
) {
    let mut connection = database.connect().await;
    let missing = GuardTable::<DB>::open(&mut connection, "fencing_marks", rules()).await;
    assert!(
        matches!(missing, Err(SqlError::Unfit { .. })),
        "{missing:?}"
    );
    let other = GuardTable::<DB>::create(&mut connection, "accounts", rules()).await;
    assert!(matches!(other, Err(SqlError::Unfit { .. })), "{other:?}");
    let name =
        GuardTable::<DB>::create(&mut connection, "marks\"; DROP TABLE accounts; --", rules());
    let error = name.await.unwrap_err();
    assert!(matches!(error, SqlError::Identifier { .. }), "{error}");
    assert_eq!(database.account(1).await, Some((0, 0)));
}

async fn no_tool_can_put_text_or_nothing_where_a_mark_belongs<DB: TestDialect>(
    database: Database<DB>,
) {
    let guard = database.marks(rules()).await;
    let mut connection = database.connect().await;
    let mut tx = connection.begin().await.unwrap();
    tx = guard.fenced(tx, &sequencer(7)).await.unwrap();
    tx.commit().await.unwrap();
    for value in ["'ten'", "NULL", "-1", "9223372036854775808"] {
        let spoil = format!("UPDATE fencing_marks SET token = {value}");
        let refused = DB::run(&mut connection, &spoil).await;
        assert!(refused.is_err(), "{value} was taken for a mark");
    }
    assert_eq!(mark(&database, &guard).await, Some(7));
}

async fn a_caller_that_gives_up_leaves_no_transaction_open<DB: TestDialect>(
    database: Database<DB>,
) {
    let pool = database.pool(1).await;
    let guard = SqlGuard::new(pool.clone(), database.marks(rules()).await);
    let holder = sequencer(5);
    for balance in 1..30 {
        let yields = async {
            for _ in 0..balance {
                tokio::task::yield_now().await;
            }
        };
        // Dropped after more and more steps, at first while the transaction is being started.
        tokio::select! {
            biased;
            _ = guard.admit(&holder) => {}
            () = yields => {}
        }
        // Another write on the same connection, which must be permanent by itself.
        let write = format!("UPDATE accounts SET balance = {balance} WHERE id = 1");
        let mut connection = pool.acquire().await.unwrap();
        DB::run(&mut connection, &write).await.unwrap();
        drop(connection);
        let found = database.account(1).await.map(|(found, _)| found);
        assert_eq!(
            found,
            Some(balance),
            "the write was in another's transaction"
        );
    }
}
