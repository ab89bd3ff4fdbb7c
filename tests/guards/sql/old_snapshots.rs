//! MySQL's REPEATABLE READ, at which a plain read may return data from before another holder was admitted: on
//! a MariaDB that refuses such a snapshot itself, and on one where the guard must detect it.

use fencepost_guards::{
    EqualTokens, Foreign, Refusal,
    enforcement::{Dialect, GuardTableScript},
    sql::{GuardTable, SqlError},
};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use sqlx::{Connection as _, MySql, MySqlConnection};

use crate::fixtures::{ACCOUNT, Verdict, fence_and_commit, rules, sequencer, sequencer_for};

use super::{
    database::{Database, TestDialect as _},
    groups::{group, present, tokens},
    isolation::{BALANCE, write_under_grant},
};

/// Generates two tests of each scenario, one per server.
macro_rules! on_both_servers {
    ($($scenario:ident),+ $(,)?) => {
        mod that_refuses {
            $($crate::sql::on_database!($scenario, MySql, new);)+
        }
        mod that_does_not {
            $($crate::sql::on_database!($scenario, MySql, old);)+
        }
    };
}
on_both_servers!(
    a_raised_mark_alone_does_not_protect_what_is_read,
    an_old_snapshot_is_refused_at_any_session_setting,
    a_mark_that_is_younger_than_the_snapshot_is_refused,
    an_old_snapshot_that_waits_for_the_mark_is_refused,
    a_transaction_that_waits_before_its_first_read_is_admitted,
    a_read_only_transaction_is_refused_by_the_database,
    an_outer_transaction_that_the_server_has_ended_cannot_commit,
    each_token_passes_once_where_that_is_the_rule,
    a_mark_of_another_issuer_is_not_compared,
    a_client_that_raises_in_steps_detects_the_guards_admissions,
    marks_that_change_when_they_are_locked_hide_no_old_snapshot,
    marks_with_our_triggers_and_an_automatic_timestamp_work,
);

/// The values of the session's own setting.
const SETTINGS: [&str; 2] = ["OFF", "ON"];

async fn set(connection: &mut MySqlConnection, setting: &str) {
    let set = format!("SET SESSION innodb_snapshot_isolation = {setting}");
    MySql::run(connection, &set).await.unwrap();
}

/// The transaction must start again, and the error says how to avoid that.
fn assert_refused(refused: &SqlError) {
    assert!(matches!(refused, SqlError::Isolation { .. }), "{refused}");
    assert!(refused.may_retry(), "{refused}");
    let shown = refused.to_string();
    assert!(shown.contains("before the first read"), "{shown}");
}

/// The control: the snapshot really is old, even for a transaction that has locked the newest mark. An
/// admission with an equal token makes it old, too.
async fn a_raised_mark_alone_does_not_protect_what_is_read(database: Database<MySql>) {
    let guard = database.marks(rules()).await;
    let (mut slow, mut quick) = (database.connect().await, database.connect().await);
    set(&mut slow, "OFF").await;
    for equal in [2, 2] {
        let mut tx = MySql::begin(&mut slow, "REPEATABLE READ").await.unwrap();
        let before = MySql::numbers(&mut tx, BALANCE).await.unwrap();
        let spend = "UPDATE accounts SET balance = balance + 1 WHERE id = 1";
        write_under_grant(&guard, &mut quick, equal).await.unwrap();
        MySql::run(&mut quick, spend).await.unwrap();
        let raise = "UPDATE fencing_marks SET token = 3 WHERE token <= 3";
        let mut savepoint = tx.begin().await.unwrap();
        assert_eq!(MySql::count(&mut savepoint, raise).await.unwrap(), 1);
        let after = MySql::numbers(&mut savepoint, BALANCE).await.unwrap();
        assert_eq!(after, before, "raised, and reads what was overwritten");
        savepoint.rollback().await.unwrap();
        assert_refused(
            &fence_and_commit(&guard, tx, &sequencer(3))
                .await
                .unwrap_err(),
        );
    }
}

async fn an_old_snapshot_is_refused_at_any_session_setting(database: Database<MySql>) {
    let guard = database.marks(rules()).await;
    let (mut slow, mut quick) = (database.connect().await, database.connect().await);
    for (setting, value) in SETTINGS.into_iter().zip([1, 11]) {
        set(&mut slow, setting).await;
        let mut tx = MySql::begin(&mut slow, "REPEATABLE READ").await.unwrap();
        // Its own admissions are in its snapshot, however many.
        for value in [value, value, value + 1] {
            tx = guard.fenced(tx, &sequencer(value)).await.unwrap();
            MySql::numbers(&mut tx, BALANCE).await.unwrap();
        }
        tx.commit().await.unwrap();
        let mut tx = MySql::begin(&mut slow, "REPEATABLE READ").await.unwrap();
        MySql::numbers(&mut tx, BALANCE).await.unwrap();
        write_under_grant(&guard, &mut quick, value + 2)
            .await
            .unwrap();
        let refused = fence_and_commit(&guard, tx, &sequencer(value + 3)).await;
        assert_refused(&refused.unwrap_err());
        // A new transaction gets the correct verdict: here, stale.
        let tx = MySql::begin(&mut slow, "REPEATABLE READ").await.unwrap();
        let verdict = fence_and_commit(&guard, tx, &sequencer(value))
            .await
            .unwrap();
        assert!(matches!(verdict, Err(Refusal::Stale { .. })), "{verdict:?}");
        write_under_grant(&guard, &mut slow, value + 3)
            .await
            .unwrap();
        let now = "SELECT @@innodb_snapshot_isolation";
        let now = MySql::numbers(&mut slow, now).await.unwrap();
        let left = i64::from(setting == "ON");
        assert_eq!(now, [[left]], "the session's setting was changed");
    }
}

async fn a_mark_that_is_younger_than_the_snapshot_is_refused(database: Database<MySql>) {
    let guard = database.marks(rules()).await;
    let (mut slow, mut quick) = (database.connect().await, database.connect().await);
    for setting in SETTINGS {
        set(&mut slow, setting).await;
        let mut tx = MySql::begin(&mut slow, "REPEATABLE READ").await.unwrap();
        MySql::numbers(&mut tx, BALANCE).await.unwrap();
        // The first admission makes the mark.
        write_under_grant(&guard, &mut quick, 1).await.unwrap();
        assert_refused(
            &fence_and_commit(&guard, tx, &sequencer(2))
                .await
                .unwrap_err(),
        );
        database.run("DELETE FROM fencing_marks").await;
    }
}

/// The age of the snapshot is checked when the lock is acquired, not when it is requested.
async fn an_old_snapshot_that_waits_for_the_mark_is_refused(database: Database<MySql>) {
    let guard = database.marks(rules()).await;
    for (setting, value) in SETTINGS.into_iter().zip([1, 11]) {
        let mut slow = database.connect().await;
        set(&mut slow, setting).await;
        let waited = waits_for_the_mark(&database, &guard, slow, value, true).await;
        assert_refused(&waited.unwrap_err());
    }
}

async fn a_transaction_that_waits_before_its_first_read_is_admitted(database: Database<MySql>) {
    let guard = database.marks(rules()).await;
    for (setting, value) in SETTINGS.into_iter().zip([1, 11]) {
        let mut slow = database.connect().await;
        set(&mut slow, setting).await;
        let waited = waits_for_the_mark(&database, &guard, slow, value, false).await;
        assert_eq!(waited.unwrap(), Ok(()));
    }
}

/// The result of a transaction that had to wait until an older holder's had committed.
async fn waits_for_the_mark(
    database: &Database<MySql>,
    guard: &GuardTable<MySql>,
    mut slow: MySqlConnection,
    value: u64,
    reads_first: bool,
) -> Result<Verdict, SqlError> {
    let mut older = database.connect().await;
    write_under_grant(guard, &mut older, value).await.unwrap();
    let mut held = MySql::begin(&mut older, "READ COMMITTED").await.unwrap();
    held = guard.fenced(held, &sequencer(value + 1)).await.unwrap();
    let id = MySql::numbers(&mut slow, "SELECT CAST(CONNECTION_ID() AS SIGNED)").await;
    let id = id.unwrap()[0][0];
    let raced = guard.clone();
    let waiting = tokio::spawn(async move {
        let mut tx = MySql::begin(&mut slow, "REPEATABLE READ").await?;
        if reads_first {
            MySql::numbers(&mut tx, BALANCE).await?;
        }
        fence_and_commit(&raced, tx, &sequencer(value + 2)).await
    });
    // Not from `innodb_trx`, which is not refreshed while it is polled.
    let waits = format!(
        "SELECT COUNT(*) FROM information_schema.processlist \
         WHERE id = {id} AND info LIKE '%fencing_marks%' AND time_ms > 50"
    );
    let mut watcher = database.connect().await;
    eventually("the transaction waits", TIMEOUT, async || {
        let is_waiting = MySql::numbers(&mut watcher, &waits).await.unwrap() == [[1]];
        (is_waiting || waiting.is_finished()).then_some(())
    })
    .await;
    held.commit().await.unwrap();
    waiting.await.unwrap()
}

async fn a_read_only_transaction_is_refused_by_the_database(database: Database<MySql>) {
    let guard = database.marks(rules()).await;
    let mut connection = database.connect().await;
    let begun = connection.begin_with("START TRANSACTION READ ONLY").await;
    let tx = begun.unwrap();
    let refused = fence_and_commit(&guard, tx, &sequencer(1))
        .await
        .unwrap_err();
    assert!(!refused.may_retry(), "{refused}");
    assert!(refused.to_string().contains("READ ONLY"), "{refused}");
    write_under_grant(&guard, &mut connection, 1).await.unwrap();
}

async fn each_token_passes_once_where_that_is_the_rule(database: Database<MySql>) {
    let guard = database
        .marks(rules().equal_tokens(EqualTokens::Once))
        .await;
    let mut connection = database.connect().await;
    for value in [3, 4] {
        write_under_grant(&guard, &mut connection, value)
            .await
            .unwrap();
        for late in [value, value - 1] {
            let tx = connection.begin().await.unwrap();
            let verdict = fence_and_commit(&guard, tx, &sequencer(late))
                .await
                .unwrap();
            assert!(matches!(verdict, Err(Refusal::Stale { .. })), "{verdict:?}");
        }
    }
}

async fn a_mark_of_another_issuer_is_not_compared(database: Database<MySql>) {
    let guard = database.marks(rules()).await;
    let mut connection = database.connect().await;
    write_under_grant(&guard, &mut connection, 1).await.unwrap();
    database
        .run("UPDATE fencing_marks SET issuer = 'shop'")
        .await;
    let tx = connection.begin().await.unwrap();
    let verdict = fence_and_commit(&guard, tx, &sequencer(9)).await.unwrap();
    assert!(
        matches!(verdict, Err(Refusal::Foreign(Foreign::Issuer { .. }))),
        "{verdict:?}"
    );
    let sql = "SELECT token FROM fencing_marks";
    let token = MySql::numbers(&mut connection, sql).await.unwrap();
    assert_eq!(token, [[1]], "it was raised nevertheless");
}

/// The statements of `docs/reference/sql.md` and the guard can share a table of marks.
async fn a_client_that_raises_in_steps_detects_the_guards_admissions(database: Database<MySql>) {
    let guard = database.marks(rules()).await;
    let (mut slow, mut quick) = (database.connect().await, database.connect().await);
    set(&mut slow, "OFF").await;
    write_under_grant(&guard, &mut quick, 1).await.unwrap();
    // A higher token, and then an equal one.
    for value in [2, 2] {
        let mut tx = MySql::begin(&mut slow, "REPEATABLE READ").await.unwrap();
        let admissions = "SELECT admissions FROM fencing_marks";
        let before = MySql::numbers(&mut tx, admissions).await.unwrap();
        write_under_grant(&guard, &mut quick, value).await.unwrap();
        let lock = format!(
            "INSERT INTO fencing_marks VALUES ('{ACCOUNT}', 'bank', 0, 0) \
             ON DUPLICATE KEY UPDATE resource = resource"
        );
        MySql::run(&mut tx, &lock).await.unwrap();
        assert_eq!(MySql::numbers(&mut tx, admissions).await.unwrap(), before);
        let raise = format!(
            "UPDATE fencing_marks SET token = 3, admissions = admissions + 1 \
             WHERE token <= 3 AND admissions = {}",
            before[0][0]
        );
        assert_eq!(MySql::count(&mut tx, &raise).await.unwrap(), 0);
        tx.rollback().await.unwrap();
    }
}

async fn marks_that_change_when_they_are_locked_hide_no_old_snapshot(database: Database<MySql>) {
    let (mut slow, mut quick) = (database.connect().await, database.connect().await);
    set(&mut slow, "OFF").await;
    let timestamp = "ALTER TABLE fencing_marks ADD updated_at DATETIME(6);
        CREATE TRIGGER touch BEFORE UPDATE ON fencing_marks FOR EACH ROW SET NEW.updated_at = NOW(6)";
    let versioning = "ALTER TABLE fencing_marks ADD SYSTEM VERSIONING";
    for change in [timestamp, versioning] {
        let guard = database.marks(rules()).await;
        database.run(change).await;
        write_under_grant(&guard, &mut quick, 1).await.unwrap();
        let mut tx = MySql::begin(&mut slow, "REPEATABLE READ").await.unwrap();
        MySql::numbers(&mut tx, BALANCE).await.unwrap();
        database
            .run("UPDATE fencing_marks SET token = 2, admissions = admissions + 1")
            .await;
        match guard.fenced(tx, &sequencer(3)).await.unwrap_err() {
            // The server has checked the snapshot itself.
            error @ SqlError::Isolation { .. } => assert_refused(&error),
            error => assert_names_the_change(&error),
        }
        // In the larger group, the mark is in the first of two statements.
        for others in [1, 1_000] {
            let names: Vec<_> = (0..others).map(|n| format!("other/{n}")).collect();
            let locks: Vec<_> = names
                .iter()
                .map(|name| (&**name, 3))
                .chain([(ACCOUNT, 3)])
                .collect();
            let (tx, group) = (slow.begin().await.unwrap(), group(&locks));
            assert_names_the_change(&guard.fenced_all(tx, &group).await.unwrap_err());
        }
        assert_eq!(tokens::<MySql>(&mut slow).await, [2]);
        database.run("DROP TABLE fencing_marks").await;
    }
}

fn assert_names_the_change(error: &SqlError) {
    let shown = error.to_string();
    assert!(!error.may_retry(), "{shown}");
    for part in ["fencing_marks", "trigger or system versioning", "remove"] {
        assert!(shown.contains(part), "{shown}");
    }
}

async fn marks_with_our_triggers_and_an_automatic_timestamp_work(database: Database<MySql>) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let script = GuardTableScript::new(Dialect::MySql, "fencing_marks").unwrap();
    database.apply(&script.apply()).await;
    database.run(
        "ALTER TABLE fencing_marks ADD updated_at DATETIME(6) ON UPDATE CURRENT_TIMESTAMP(6);
         CREATE TRIGGER audit AFTER UPDATE ON fencing_marks FOR EACH ROW INSERT INTO history (token) VALUES (0), (0)",
    ).await;
    for value in [1, 1, 2] {
        write_under_grant(&guard, &mut connection, value)
            .await
            .unwrap();
        let both = group(&[(ACCOUNT, value), ("other", value)]);
        present(&guard, &mut connection, &both).await.unwrap();
    }
}

/// Only the steps set this variable, which shows how the mark was raised.
#[tokio::test]
async fn marks_are_raised_in_steps_only_if_the_server_has_no_snapshot_check() {
    let (new, old) = (Database::new().await, Database::<MySql>::old().await);
    for (database, in_steps) in [(new, 1), (old, 0)] {
        let guard = database.marks(rules()).await;
        let mut connection = database.connect().await;
        // A first admission, and one with an existing mark.
        for value in [1, 2] {
            let mut tx = connection.begin().await.unwrap();
            let holder = sequencer_for("bank", "account/2", value);
            tx = guard.fenced(tx, &holder).await.unwrap();
            let admissions = MySql::numbers(&mut tx, "SELECT @fencepost_seen IS NULL").await;
            assert_eq!(admissions.unwrap(), [[in_steps]]);
            tx.commit().await.unwrap();
        }
    }
}

/// The server answers an old snapshot by rolling back the outer transaction, too.
async fn an_outer_transaction_that_the_server_has_ended_cannot_commit(database: Database<MySql>) {
    let guard = database.marks(rules()).await;
    let (mut slow, mut quick) = (database.connect().await, database.connect().await);
    set(&mut slow, "ON").await;
    let insert = "INSERT INTO accounts (id, balance) VALUES (2, 0)";
    for (value, later_writes) in [(5, 0), (7, 3)] {
        let mut outer = MySql::begin(&mut slow, "REPEATABLE READ").await.unwrap();
        MySql::run(&mut outer, insert).await.unwrap();
        MySql::numbers(&mut outer, BALANCE).await.unwrap();
        write_under_grant(&guard, &mut quick, value).await.unwrap();
        let nested = outer.begin().await.unwrap();
        let error = guard
            .fenced(nested, &sequencer(value + 1))
            .await
            .unwrap_err();
        assert!(matches!(error, SqlError::Isolation { .. }), "{error}");
        for _ in 0..later_writes {
            MySql::run(&mut outer, insert).await.unwrap_err();
        }
        match later_writes {
            0 => assert!(outer.commit().await.is_err()),
            _ => outer.rollback().await.unwrap(),
        }
        write_under_grant(&guard, &mut slow, value + 1)
            .await
            .unwrap();
        assert_eq!(database.account(2).await, None);
    }
}
