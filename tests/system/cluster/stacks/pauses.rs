//! A holder is paused with an open transaction, or waits for another that is.

use fencepost_guards::enforcement::Dialect;
use fencepost_testing::{
    stacks::{Application, with_fences},
    waiting::TIMEOUT,
};
use tokio::time::timeout;

use super::{
    database::Database,
    scenario::{Write, fence, fenced, raise},
};

/// The transaction reads first, and another holder commits before it presents its token.
pub(super) async fn between_read_and_mark(app: &mut Application, database: &Database) {
    for (other, token) in [(6, 5), (7, 8)] {
        let ours = fence("read first", token);
        app.all(&["begin"]).await;
        let late = Write::new(app.read().await + 1);
        if database.is_locked().await {
            // This stack begins with SQLite's write lock, so no holder can come in between.
            return app.all(&["end"]).await;
        }
        let balance = database.deposit(&fence("read first", other)).await;
        let Err(failure) = app.run(&raise(&ours)).await else {
            assert!(token > other);
            assert_eq!(app.read().await, balance, "the row is read again");
            app.all(&["end"]).await;
            continue;
        };
        let retry = match database.dialect {
            Dialect::Postgres => None,
            Dialect::MariaDb | Dialect::MySql => Some("snapshot"),
            // SQLITE_BUSY_SNAPSHOT
            Dialect::Sqlite => Some("other"),
        };
        let is_stale = token < other && failure.kind == "stale";
        assert!(is_stale || retry == Some(&*failure.kind), "{failure:?}");
        app.run(&late.command).await.ok();
        app.run("end").await.ok();
        assert!(!late.arrived(database).await);
        if token > other {
            app.all(&["begin", &raise(&ours)]).await;
            assert_eq!(app.read().await, balance);
            app.all(&["end"]).await;
        }
    }
}

/// The newer holder waits, and then sees the write.
pub(super) async fn inside_the_block(app: &mut Application, database: &Database) {
    app.all(&[&fenced(&fence("paused", 5))]).await;
    let before = app.read().await;
    let resume = async {
        database.wait_for_waiter().await;
        app.all(&[&Write::new(before + 1).command, "end"]).await;
    };
    let newer = fence("paused", 6);
    let (after, ()) = tokio::join!(database.deposit(&newer), resume);
    assert_eq!(after, before + 11);
}

/// The token is compared, and the row is read, after the wait.
pub(super) async fn behind_another_holder(app: &mut Application, database: &Database) {
    for (other, token) in [(6, 5), (7, 8)] {
        let paused = async |balance| {
            app.send(&fenced(&fence("waiting", token)));
            database.wait_for_waiter().await;
            Some(balance + 10)
        };
        let before = database.fenced(&fence("waiting", other), paused).await;
        let response = app.response().await;
        if token < other {
            assert_eq!(response.unwrap_err().kind, "stale");
        } else {
            response.unwrap();
            assert_eq!(app.read().await, before.unwrap() + 10);
            app.all(&["end"]).await;
        }
    }
}

/// In MySQL, the guard's own SELECT begins the snapshot. So it must lock all marks before it reads the first.
pub(super) async fn behind_the_holder_of_a_second_mark(app: &mut Application, database: &Database) {
    let (first, second) = (fence("pair 1", 6), fence("pair 2", 6));
    let paused = async |balance| {
        app.send(&with_fences("fenced", &[&first, &second]));
        database.wait_for_waiter().await;
        Some(balance + 10)
    };
    let before = database.fenced(&fence("pair 2", 5), paused).await;
    app.response()
        .await
        .expect("the application has not read yet");
    assert_eq!(app.read().await, before.unwrap() + 10);
    app.all(&["end"]).await;
}

/// While the application waits for its first mark, it has not locked the second.
pub(super) async fn order_of_marks(app: &mut Application, database: &Database) {
    // A collation would reverse the first pair, and UTF-16 the second.
    for names in [
        ["order Z", "order a"],
        ["order \u{FF5E}", "order \u{1F512}"],
    ] {
        let [first, second] = names.map(|name| fence(name, 5));
        database.deposit(&first).await;
        database.deposit(&second).await;
        let paused = async |_| {
            app.send(&with_fences("fenced", &[&second, &first]));
            database.wait_for_waiter().await;
            let other = timeout(TIMEOUT, database.fenced(&second, async |_| None)).await;
            other.expect("the second mark is free");
            None
        };
        database.fenced(&first, paused).await;
        app.response().await.unwrap();
        app.all(&["end"]).await;
    }
}
