//! How the two forms begin, join and end transactions.

use fencepost_testing::stacks::{Application, Stack};

use super::{
    database::Database,
    scenario::{Write, fence, fenced, raise},
};

pub(super) async fn commit_and_rollback(app: &mut Application, database: &Database) {
    let (first, second) = (fence("commit", 5), fence("commit", 6));
    // One lease can fence many transactions.
    for _ in 0..2 {
        app.all(&[&fenced(&first)]).await;
        let write = Write::increment(app).await;
        assert!(!write.arrived(database).await);
        app.all(&["end"]).await;
        assert!(write.arrived(database).await);
        assert_eq!(database.mark(&first).await, Some(5));
    }
    app.all(&[&fenced(&second)]).await;
    let write = Write::increment(app).await;
    app.all(&["fail"]).await;
    assert!(!write.arrived(database).await);
    assert_eq!(database.mark(&first).await, Some(5));
}

pub(super) async fn joining(app: &mut Application, database: &Database, stack: Stack) {
    let (outer, inner) = (fence("outer", 5), fence("inner", 5));
    for (ending, commits) in [("fail", false), ("end", true)] {
        app.all(&[&fenced(&outer), &fenced(&inner), &fenced(&outer)])
            .await;
        let write = Write::increment(app).await;
        app.all(&["end", "end"]).await;
        assert!(!write.arrived(database).await);
        app.all(&[ending]).await;
        assert_eq!(write.arrived(database).await, commits);
        assert_eq!(database.mark(&inner).await, commits.then_some(5));
    }
    let joined = fence("joined", 5);
    for (ending, commits) in [("fail", false), ("end", true)] {
        app.all(&["begin", "read"]).await;
        if let Err(failure) = app.run(&fenced(&joined)).await {
            // These interfaces do not show whether any code will commit an open transaction.
            assert!(["dbapi", "jdbc"].contains(&stack.name), "{failure:?}");
            assert_eq!(failure.kind, "usage");
            app.run("fail").await.ok();
            continue;
        }
        let write = Write::increment(app).await;
        app.all(&["end"]).await;
        assert!(!write.arrived(database).await);
        app.all(&[ending]).await;
        assert_eq!(write.arrived(database).await, commits);
        assert_eq!(database.mark(&joined).await, commits.then_some(5));
    }
}

pub(super) async fn only_the_mark(app: &mut Application, database: &Database) {
    let fence = fence("only the mark", 5);
    // If a driver begins transactions implicitly, the program must turn that off outside its blocks.
    app.refuses(&raise(&fence), "usage").await;
    for (ending, commits) in [("fail", false), ("end", true)] {
        app.all(&["begin", &raise(&fence)]).await;
        let write = Write::increment(app).await;
        assert_eq!(database.mark(&fence).await, None);
        app.all(&[ending]).await;
        assert_eq!(write.arrived(database).await, commits);
        assert_eq!(database.mark(&fence).await, commits.then_some(5));
    }
}

pub(super) async fn savepoints(app: &mut Application, database: &Database) {
    let (before, inside) = (fence("before savepoint", 5), fence("in savepoint", 5));
    app.all(&[&fenced(&before)]).await;
    if let Err(failure) = app.run("savepoint").await {
        assert_eq!(failure.kind, "unsupported");
        return app.all(&["end"]).await;
    }
    // The rollback takes the inner mark and the writes that rely on it, and leaves the outer mark.
    app.all(&[&fenced(&inside)]).await;
    let write = Write::increment(app).await;
    app.all(&["end", "fail", "end"]).await;
    assert!(!write.arrived(database).await);
    assert_eq!(database.mark(&before).await, Some(5));
    assert_eq!(database.mark(&inside).await, None);

    if !app.has_limit("hidden-savepoints") {
        app.all(&["begin", "savepoint"]).await;
        app.refuses(&raise(&inside), "usage").await;
        for _ in 0..2 {
            app.run("fail").await.ok();
        }
    }
}

/// After a swallowed error, PostgreSQL turns COMMIT into ROLLBACK. The block must not report that as success.
pub(super) async fn failed_statement(app: &mut Application, database: &Database) {
    app.all(&[&fenced(&fence("failed statement", 5))]).await;
    let write = Write::increment(app).await;
    // The entry exists. An ORM may notice that only at the end.
    let repeated = app.run(&write.command).await;
    let ended = app.run("end").await;
    assert!(repeated.is_err() || ended.is_err());
    assert_eq!(write.arrived(database).await, ended.is_ok());
}
