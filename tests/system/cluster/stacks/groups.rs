//! One call presents the tokens of several locks.

use fencepost::sequencer::Sequencer;
use fencepost_guards::enforcement::Dialect;
use fencepost_testing::stacks::{Application, with_fences};

use super::{
    database::Database,
    scenario::{Write, fence, fenced},
};

/// In the order of their UTF-8 bytes, which is neither that of a collation nor that of UTF-16.
const ORDERED: [&str; 6] = ["10", "9", "Z", "a", "\u{FF5E}", "\u{1F512}"];

/// Appends a group to a command, in reverse order.
pub(super) fn with_group(command: &str, group: &[Sequencer]) -> String {
    with_fences(command, &group.iter().rev().collect::<Vec<_>>())
}

pub(super) fn numbered(prefix: &str, count: u64, token: u64) -> Vec<Sequencer> {
    let name = |number| format!("{prefix}/{number:03}");
    (0..count).map(|n| fence(&name(n), token)).collect()
}

pub(super) fn issued_by(issuer: &str, fence: Sequencer) -> Sequencer {
    let issuer = issuer.parse().unwrap();
    Sequencer { issuer, ..fence }
}

/// The commands that open a fenced transaction: the guard begins it, or the application does.
fn openings(group: &[Sequencer]) -> [Vec<String>; 2] {
    [
        vec![with_group("fenced", group)],
        vec!["begin".to_owned(), with_group("raise", group)],
    ]
}

/// Commits a write, and checks that exactly the marks of the group have become its tokens.
pub(super) async fn commits(
    app: &mut Application,
    database: &Database,
    opening: &[String],
    group: &[Sequencer],
) {
    let mut expected = database.marks().await;
    for fence in group {
        let mark = (fence.issuer.to_string(), fence.token.as_i64());
        expected.insert(fence.resource.to_string(), mark);
    }
    for command in opening {
        app.all(&[command]).await;
    }
    let write = Write::increment(app).await;
    app.all(&["end"]).await;
    assert!(write.arrived(database).await);
    let mut found = database.marks().await;
    found.retain(|resource, mark| expected.remove(resource).as_ref() != Some(mark));
    assert!(
        found.is_empty() && expected.is_empty(),
        "wrong marks: {found:?}; missing marks: {expected:?}"
    );
}

/// Checks that each form refuses the group with this text, and that nothing arrives if the application commits anyway.
async fn refuses(
    app: &mut Application,
    database: &Database,
    group: &[Sequencer],
    (kind, text): (&str, &str),
) {
    let before = database.marks().await;
    let (block, call) = (with_group("fenced", group), with_group("raise", group));
    let message = app.refuses(&block, kind).await;
    assert!(message.contains(text), "{message}");
    let outer = fenced(&fence("around a group", 5));
    for (begin, call) in [("begin", &call), (&outer, &block)] {
        app.all(&[begin]).await;
        let write = Write::new(app.read().await + 1);
        let message = app.refuses(call, kind).await;
        assert!(message.contains(text), "{message}");
        app.run(&write.command).await.ok();
        app.run("end").await.ok();
        assert!(!write.arrived(database).await);
    }
    assert!(database.marks().await == before, "a mark has moved");
}

/// Each resource gets its own token and issuer, whether its mark is missing, lower or equal.
pub(super) async fn new_and_old(app: &mut Application, database: &Database) {
    // Arrays, JSON and lists of values each give a meaning to some of these.
    let markup = [r#"{"a",b}"#, r"'\", "%s ? $1 :token", "x'00'", "e", "E"];
    for form in 0..2 {
        let names = markup.into_iter().chain(ORDERED);
        let names = names.map(|name| format!("mixed {form} {name}"));
        // As floats, these tokens would be equal.
        let tokens = names.chain(["NULL".to_owned()]).zip((1 << 62)..);
        let mut group: Vec<_> = tokens.map(|(name, token)| fence(&name, token)).collect();
        group[1].issuer = r#"{"o'ther\"#.parse().unwrap();
        let earlier = [group[0].clone(), fence(group[4].resource.as_str(), 7)];
        for group in [&earlier[..], &group, &group] {
            commits(app, database, &openings(group)[form], group).await;
        }
    }
}

/// The error is that of the first refused resource in order. Its tokens or issuers show which one that is.
pub(super) async fn refused(app: &mut Application, database: &Database, prefix: &str) {
    let named = |name: &str, token| fence(&format!("{prefix} {name}"), token);
    let marks = [
        named("b", 1),
        issued_by("other", named("c", 20)),
        named("d", 40),
        issued_by("another", named("e", 60)),
        named("f", 80),
    ];
    commits(app, database, &openings(&marks)[0], &marks).await;
    let valid = [named("a", 2), named("b", 2), named("g", 2)];
    let stale = ("stale", "presented 39, required at least 40");
    for (invalid, error) in [
        (vec![named("d", 39)], stale),
        (vec![named("d", 39), named("e", 61), named("f", 79)], stale),
        (vec![named("c", 21)], ("foreign", "\"other\"")),
        (
            vec![named("c", 19), named("d", 39), named("e", 61)],
            ("foreign", "\"other\""),
        ),
    ] {
        let group = [&valid[..2], &invalid, &valid[2..]].concat();
        refuses(app, database, &group, error).await;
    }
}

/// The tokens of one resource are presented in the caller's order.
pub(super) async fn duplicates(app: &mut Application, database: &Database) {
    for form in 0..2 {
        let named = |name: &str, token| fence(&format!("twice {form} {name}"), token);
        let equal = [named("a", 5), named("b", 5), named("a", 5), named("b", 5)];
        for _ in 0..2 {
            commits(app, database, &openings(&equal)[form], &equal).await;
        }
        // The command has them in reverse order.
        let rising = [named("a", 7), named("b", 5), named("a", 6)];
        commits(app, database, &openings(&rising)[form], &rising[..2]).await;
    }
    let (ours, other) = (fence("twice", 6), fence("twice beside", 6));
    let falling = [fence("twice", 5), other.clone(), ours.clone()];
    let stale = ("stale", "presented 5, required at least 6");
    refuses(app, database, &falling, stale).await;
    let two_issuers = [issued_by("other", ours.clone()), other, ours];
    refuses(app, database, &two_issuers, ("foreign", "\"other\"")).await;
}

pub(super) async fn thousand_locks(app: &mut Application, database: &Database) {
    for (form, token) in [(0, 5), (1, 6)] {
        let group = numbered("many", 1_000, token);
        commits(app, database, &openings(&group)[form], &group).await;
    }
    let mut group = numbered("many", 1_000, 7);
    group[990] = fence(group[990].resource.as_str(), 4);
    let stale = ("stale", "presented 4, required at least 6");
    refuses(app, database, &group, stale).await;
}

/// In MySQL, one mark that is newer than the transaction's snapshot refuses the group, even with the same token.
pub(super) async fn old_snapshot(app: &mut Application, database: &Database) {
    if database.dialect == Dialect::Postgres {
        return;
    }
    let group = numbered("old snapshot", 3, 5);
    // The first time, the snapshot lacks the mark.
    for _ in 0..2 {
        // A rollback empties the cache of an ORM, so that the read reaches the database.
        app.all(&["begin", "fail", "begin"]).await;
        let late = Write::new(app.read().await + 1);
        database.deposit(&group[1]).await;
        app.refuses(&with_group("raise", &group), "snapshot").await;
        app.run(&late.command).await.ok();
        app.run("end").await.ok();
        assert!(!late.arrived(database).await);
        assert_eq!(database.mark(&group[0]).await, None);
    }
}

/// Another holder has locked some marks when the application asks for all. In any other order, they would deadlock.
pub(super) async fn beside_separate_marks(app: &mut Application, database: &Database) {
    let mut group = ORDERED.map(|name| fence(&format!("beside {name}"), 5));
    for locked in 1..group.len() {
        // The last mark is new each time.
        group[5] = fence(&format!("beside {} {locked}", ORDERED[5]), 5);
        let before = database.balance().await;
        let pause = async {
            app.send(&with_group("fenced", &group[locked - 1..]));
            database.wait_for_waiter().await;
        };
        database.add_one_mark_by_mark(&group, locked, pause).await;
        app.response().await.unwrap();
        assert_eq!(app.read().await, before + 1);
        app.all(&["end"]).await;
    }

    const ROUNDS: i64 = 10;
    let before = database.balance().await;
    let other = async {
        for _ in 0..ROUNDS {
            database.add_one_mark_by_mark(&group, 0, async {}).await;
        }
    };
    let application = async {
        for _ in 0..ROUNDS {
            app.all(&[&with_group("fenced", &group)]).await;
            Write::increment(app).await;
            app.all(&["end"]).await;
        }
    };
    tokio::join!(other, application);
    assert_eq!(database.balance().await, before + 2 * ROUNDS);
}

/// The writes need `accounts/1`. Its mark is new at first, and exists later.
pub(super) async fn with_a_required_fence(app: &mut Application, database: &Database) {
    let group = ["accounts/0", "accounts/1", "accounts/3"].map(|name| fence(name, 1));
    let others = [group[0].clone(), group[2].clone()];
    commits(app, database, &openings(&group)[0], &group).await;
    for opening in openings(&group) {
        commits(app, database, &opening, &group).await;
    }
    lacks_the_required_fence(app, database, &with_group("fenced", &others)).await;
}

/// Checks that the database refuses the writes of the block that this command opens.
pub(super) async fn lacks_the_required_fence(
    app: &mut Application,
    database: &Database,
    opening: &str,
) {
    app.all(&[opening]).await;
    let write = Write::new(app.read().await + 1);
    let (written, ended) = (app.run(&write.command).await, app.run("end").await);
    let message = written.and(ended).unwrap_err().message;
    assert!(message.contains("write without a fence"), "{message}");
    assert!(!write.arrived(database).await);
}
