//! The database ends the frozen transaction.

use std::time::Instant;

use fencepost_guards::issuer_table::{AcquireOutcome, IssuerTable};
use fencepost_testing::waiting::eventually;
use sqlx::MySql;

use super::*;
use crate::{
    fixtures::{ACCOUNT, Judged as _, resource},
    issuer_table::{bank, holder, ttl},
};

on_each_server!(
    a_frozen_fenced_transaction_ends_and_commits_nothing,
    a_frozen_write_to_a_token_column_ends_and_commits_nothing,
    an_issuer_table_grants_again_wherever_an_acquire_froze,
);

async fn a_frozen_fenced_transaction_ends_and_commits_nothing<DB: TestDialect>(
    database: Database<DB>,
) {
    let (marks, mut next) = (database.limited_marks().await, database.connect().await);
    let mut frozen = Vec::new();
    for step in ["fenced", "written"] {
        let (pool, since) = (database.holder_pool().await, Instant::now());
        let (transaction, holder) = (pool.begin().await.unwrap(), sequencer_for("bank", step, 7));
        let mut transaction = marks.fenced(transaction, &holder).await.unwrap();
        if step == "written" {
            DB::run(&mut transaction, WRITE).await.unwrap();
        }
        frozen.push((step, since, pool, transaction));
    }
    for (step, since, pool, transaction) in frozen {
        let newer = sequencer_for("bank", step, 9);
        admit(&marks, &mut next, &newer).await.unwrap();
        assert!(since.elapsed() >= LIMIT, "{step}");
        transaction.commit().await.expect_err(step);
        // The pool replaces the closed connection.
        admit(&marks, &mut pool.acquire().await.unwrap(), &newer)
            .await
            .unwrap();
    }
    assert_eq!(database.account(1).await, Some((0, 0)));
}

async fn a_frozen_write_to_a_token_column_ends_and_commits_nothing<DB: TestDialect>(
    database: Database<DB>,
) {
    let (accounts, mut next) = (database.accounts(rules()).await, database.connect().await);
    let write = |token| {
        let write = accounts.write(&resource(ACCOUNT), &sequencer(token));
        write.key(DB::number(1)).set("balance", DB::number(1))
    };
    let mut frozen = database.limited_pool().await.begin().await.unwrap();
    assert_eq!(write(7).update(&mut frozen).await.verdict(), Ok(()));
    assert_eq!(in_time(write(8).update(&mut next)).await.verdict(), Ok(()));
    frozen.commit().await.unwrap_err();
    assert_eq!(database.history().await, [8]);
}

async fn an_issuer_table_grants_again_wherever_an_acquire_froze<DB: TestDialect>(
    database: Database<DB>,
) {
    let next = IssuerTable::create(database.pool(1).await, "lock_grants", bank())
        .await
        .unwrap();
    let mut frozen = Vec::new();
    for step in 1..=12 {
        let table = IssuerTable::open(database.limited_pool().await, "lock_grants", bank());
        let (table, name) = (table.await.unwrap(), resource(&step.to_string()));
        let acquire = async move { table.acquire(&name, &holder("frozen"), ttl(1000)).await };
        frozen.push((step, freeze_after(step, acquire).await));
    }
    for (step, _acquire) in frozen {
        let name = resource(&step.to_string());
        eventually("the next holder gets the lock", TIMEOUT, async || {
            let outcome = in_time(next.acquire(&name, &holder("next"), ttl(1000))).await;
            matches!(outcome.unwrap(), AcquireOutcome::Granted(_)).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn mysql_ends_a_holder_that_stops_reading() {
    let database = Database::<MySql>::new().await;
    let (marks, mut holder) = (database.marks(rules()).await, database.connect().await);
    MySql::run(&mut holder, "SET net_write_timeout = 1")
        .await
        .unwrap();
    let mut transaction = holder.begin().await.unwrap();
    transaction = marks.fenced(transaction, &sequencer(7)).await.unwrap();
    let large = "SELECT REPEAT('x', 1000000) FROM information_schema.collations";
    let frozen = freeze_after(3, MySql::run(&mut transaction, large)).await;
    admit(&marks, &mut database.connect().await, &sequencer(8))
        .await
        .unwrap();
    frozen.unwrap().await.unwrap_err();
}
