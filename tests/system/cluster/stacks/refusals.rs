//! Which tokens are refused, and that nothing of their transactions arrives.

use fencepost::sequencer::Sequencer;
use fencepost_guards::enforcement::Dialect;
use fencepost_testing::stacks::{Application, with_fences};

use super::{
    database::Database,
    scenario::{Write, fence, fenced, raise},
};

pub(super) async fn missing_table(app: &mut Application, database: &Database) {
    let message = app.refuses(&fenced(&fence("a", 1)), "missing").await;
    let names_step = ["--guard-table fencing_marks --no-triggers", "migrate"];
    assert!(names_step.iter().any(|step| message.contains(step)));
    let has_limit = message.contains("--idle-timeout 30s");
    assert_eq!(
        has_limit,
        database.dialect == Dialect::Postgres,
        "{message}"
    );
}

/// A holder reads, and is paused before the transaction that writes. As floats, the two tokens would be equal.
pub(super) async fn late_holder(app: &mut Application, database: &Database, resource: &str) {
    for token in [9, 1 << 53, (1 << 63) - 2] {
        let (late, newer) = (fence(resource, token), fence(resource, token + 1));
        app.all(&[&fenced(&late), "read", "end"]).await;
        let balance = database.deposit(&newer).await;
        let message = app.refuses(&fenced(&late), "stale").await;
        let tokens = format!("presented {token}, required at least {}", token + 1);
        assert!(message.contains(&tokens), "{message}");

        // The session must not remember the old balance.
        app.all(&[&fenced(&newer)]).await;
        assert_eq!(app.read().await, balance);
        app.all(&["end"]).await;
    }
}

pub(super) async fn issuers(app: &mut Application, database: &Database, resource: &str) {
    let ours = fence(resource, 5);
    database.deposit(&ours).await;
    for token in [4, 5, 6] {
        let foreign = Sequencer {
            issuer: "Prod".parse().unwrap(),
            ..fence(resource, token)
        };
        let message = app.refuses(&fenced(&foreign), "foreign").await;
        assert!(message.contains("foreign fencing token: "), "{message}");
    }
    let unnamed = format!("fenced\t\t{resource}\t6");
    assert!(app.refuses(&unnamed, "invalid").await.contains("issuer"));
    assert_eq!(database.mark(&ours).await, Some(5));
}

/// The application ignores the refusal, writes what it has read before, and commits.
pub(super) async fn swallowed(app: &mut Application, database: &Database) {
    let (late, valid) = (fence("swallowed", 5), fence("a valid mark", 5));
    let newer = fence("swallowed", 6);
    database.deposit(&newer).await;
    let outer = fenced(&valid);
    let both = with_fences("raise", &[&late, &valid]);
    for (begin, call, writes_first) in [
        ("begin", raise(&late), false),
        ("begin", raise(&late), true),
        ("begin", both, false),
        (&outer, fenced(&late), false),
        (&outer, raise(&late), true),
    ] {
        let balance = database.balance().await;
        app.all(&[begin]).await;
        let (early, later) = (Write::new(app.read().await + 1), Write::new(balance + 2));
        if writes_first {
            app.all(&[&early.command]).await;
        }
        // An ORM refuses unsaved changes before it presents the token.
        let kind = app.run(&call).await.expect_err(&call).kind;
        assert!(kind == "stale" || (writes_first && kind == "usage"));
        app.run(&later.command).await.ok();
        let ended = app.run("end").await;
        assert!(begin == "begin" || ended.is_err(), "the block reports it");
        assert!(!early.arrived(database).await && !later.arrived(database).await);
        assert_eq!(database.mark(&valid).await, None);

        // No lock is left, and the connection can write again.
        database.deposit(&newer).await;
        app.all(&[&fenced(&newer)]).await;
        let write = Write::increment(app).await;
        app.all(&["end"]).await;
        assert!(write.arrived(database).await);
    }
}

/// The application writes, skips a resource whose token is refused, and commits. The refusal has undone the write.
pub(super) async fn undone_writes(app: &mut Application, database: &Database) {
    let (late, valid) = (fence("skipped", 5), fence("paid", 5));
    database.deposit(&fence("skipped", 6)).await;
    let hides_loss = app.has_limit("commit-after-refusal");
    assert!(!hides_loss || database.dialect != Dialect::Postgres);
    for (is_write_fenced, refused_calls) in [
        (false, vec![raise(&late)]),
        (true, vec![raise(&late)]),
        (true, vec![fenced(&late)]),
        (true, vec![raise(&late), raise(&late)]),
    ] {
        app.all(&["begin"]).await;
        if is_write_fenced {
            app.all(&[&raise(&valid)]).await;
        }
        let write = Write::increment(app).await;
        for call in &refused_calls {
            app.run(call).await.expect_err(call);
        }
        let is_committed = app.run("end").await.is_ok();
        // A block that cannot join a transaction may leave it as it is.
        let has_arrived = write.arrived(database).await;
        assert!(
            has_arrived == is_committed || hides_loss,
            "{refused_calls:?}: the commit must say whether the write has arrived"
        );

        app.all(&["begin", &raise(&valid)]).await;
        let write = Write::increment(app).await;
        app.all(&["end"]).await;
        assert!(write.arrived(database).await, "the next commit works");
    }
}

/// Each name has its own mark, and it is the one that Rust finds.
pub(super) async fn names(app: &mut Application, database: &Database) {
    let longest = "\u{1F512}".repeat(160);
    let markup = r#"'"`\%s ? $1 :token {0} @a --"#;
    let names = ["e", "E", "\u{e9}", "e\u{301}", "1", "01", markup, &longest];
    // The tokens fall, so a shared mark would refuse.
    for (name, token) in names.iter().zip((1..100).rev()) {
        let fence = fence(name, token);
        app.all(&[&fenced(&fence), "end"]).await;
        assert_eq!(database.mark(&fence).await, Some(fence.token.as_i64()));
    }
}

/// One writer forgets the call, and one has the wrong lock. An ORM may send their writes only at the end of the block.
pub(super) async fn without_the_right_fence(app: &mut Application, database: &Database) {
    for begin in ["begin", &fenced(&fence("accounts/2", 1))] {
        app.all(&[begin]).await;
        let write = Write::new(app.read().await + 1);
        let (written, ended) = (app.run(&write.command).await, app.run("end").await);
        let failure = written
            .and(ended)
            .expect_err("the database refuses the write");
        assert!(
            failure.message.contains("write without a fence"),
            "{failure:?}"
        );
        assert!(!write.arrived(database).await);

        app.all(&[&fenced(&fence("accounts/1", 1))]).await;
        let write = Write::increment(app).await;
        app.all(&["end"]).await;
        assert!(write.arrived(database).await);
    }
    late_holder(app, database, "accounts/1").await;
}
