//! Conflicts in the database that fail the fence of a live holder. They are too rare to wait for, so these steps cause
//! them. The error must not call the holder stale, and its next attempt must commit with the same token.

use fencepost_guards::enforcement::Dialect;
use fencepost_testing::{running::PATIENCE, stacks::Application, waiting::eventually};
use sqlx::{AssertSqlSafe, Executor as _};

use super::jobs::{Catalog, Job, LOCK, RETRIED_DEADLOCKS, TTL_MS};
use crate::stacks::{
    database::{Database, Pool, with_pool},
    groups::issued_by,
    holds::{ISSUER, Side},
    scenario::fence,
};

/// All marks of the lock must exist, and no other job may run.
pub(super) async fn are_retried(catalog: &Catalog, app: &mut Application) {
    deadlock(catalog, app).await;
    // At its default level, PostgreSQL takes a snapshot for each statement.
    if catalog.database.dialect != Dialect::Postgres {
        for side in [Side::Shared, Side::Exclusive] {
            old_snapshot(catalog, app, side).await;
        }
    }
}

/// Only an exclusive holder has several marks, so only its fence can deadlock.
async fn deadlock(catalog: &Catalog, app: &mut Application) {
    let mut job = Job::hold(catalog, app, Side::Exclusive, TTL_MS).await;
    let before = catalog.count_of(RETRIED_DEADLOCKS);
    // PostgreSQL ends the rival instead if that takes over a second to close the cycle.
    let is_victim = async || {
        let change = against_a_rival(&catalog.database, Box::pin(job.prepare(0))).await;
        let change = change.expect("the token is admitted");
        (catalog.count_of(RETRIED_DEADLOCKS) > before).then_some(change)
    };
    let change = eventually("a deadlock fails the fence", PATIENCE, is_victim).await;
    assert!(job.commit(&change).await);
    job.release().await;
}

/// Runs `work` beside a transaction that locks the last mark, and then the first.
async fn against_a_rival<T>(database: &Database, work: impl Future<Output = T>) -> T {
    let lock = |mark: &str| {
        let condition = format!("resource = '{LOCK}/{mark}'");
        AssertSqlSafe(format!(
            "SELECT 1 FROM fencing_marks WHERE {condition} FOR UPDATE"
        ))
    };
    // InnoDB ends the transaction that has written less.
    let rows: Vec<String> = (0..2_000).map(|id| format!("({id})")).collect();
    let insert = AssertSqlSafe(format!("INSERT INTO entries VALUES {}", rows.join(",")));
    with_pool!(database, pool => {
        let mut rival = pool.begin().await.unwrap();
        rival.execute(insert).await.unwrap();
        rival.execute(lock("shared/99")).await.unwrap();
        let close_cycle = async {
            database.wait_for_waiter().await;
            if let Err(error) = rival.execute(lock("exclusive")).await {
                assert!(error.to_string().contains("deadlock"), "{error}");
            }
            rival.rollback().await.unwrap();
        };
        tokio::join!(work, close_cycle).0
    })
}

/// The holder reads before its fence. In between, the previous holder of its mark commits once more.
async fn old_snapshot(catalog: &Catalog, app: &mut Application, side: Side) {
    let mut job = Job::hold(catalog, app, side, TTL_MS).await;
    let resource = job.resource().await;
    let with_token = |token| issued_by(ISSUER, fence(resource.as_str(), token));
    let mark = catalog.database.mark(&with_token(1)).await.unwrap();

    job.app.all(&["begin", "query\tSELECT id FROM blobs"]).await;
    let previous = with_token(mark.try_into().unwrap());
    catalog.database.deposit(&previous).await;
    job.app.refuses("raise\theld", "snapshot").await;
    job.app.run("fail").await.ok();
    catalog.count("retried old snapshots");

    let change = job.prepare(catalog.new_id()).await;
    assert!(job.commit(&change.expect("the token is admitted")).await);
    job.release().await;
}
