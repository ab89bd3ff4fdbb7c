//! Applying, repeating and undoing the script.

use std::process::Command;

use fencepost_guards::enforcement::Enforcement;

use super::{
    super::tools::{run_script, warnings_of},
    *,
};

#[tokio::test]
async fn it_belongs_to_the_transaction_of_its_tool_and_restores_the_settings() {
    let (_database, mut session) =
        database(&["BEGIN", "SET LOCAL search_path = \"a b\", public"]).await;
    let settings = "SELECT name, setting FROM pg_settings WHERE name NOT LIKE 'plpgsql.%'";
    let before = session.rows(settings).await;
    for script in [
        accounts().undo(),
        function(MARKS).undo(),
        accounts().apply(),
    ] {
        session.all(&[&script]).await;
        assert_eq!(session.rows(settings).await, before);
    }
    session.all(&["ROLLBACK"]).await;
    assert_eq!(session.objects().await, [""; 0]);
}

#[tokio::test]
async fn it_stops_with_the_cause_and_changes_nothing() {
    let tables = "CREATE VIEW v AS TABLE accounts;
        CREATE TABLE parent (id int); CREATE TABLE heir () INHERITS (parent);
        CREATE UNLOGGED TABLE volatile (LIKE fencing_marks INCLUDING ALL);
        CREATE TABLE keyless (LIKE fencing_marks)";
    let (_database, mut session) = database(&[tables]).await;
    for (marks, table, resource, cause) in [
        (
            "marks",
            "accounts",
            "a",
            "there is no table of marks \"public\".\"marks\"",
        ),
        ("volatile", "accounts", "a", "logged table"),
        ("keyless", "accounts", "a", "is not a table of marks"),
        ("accounts", MARKS, "a", "is not a table of marks"),
        (MARKS, "Accounts", "a", "there is no table"),
        (
            MARKS,
            "accounts",
            "{Id}",
            "column Id of the table does not exist",
        ),
        (MARKS, "v", "a", "is a view"),
        (MARKS, "parent", "a", "public.heir inherits"),
    ] {
        session
            .fails_with(&require_in(marks, table, resource).apply(), cause)
            .await;
    }
    assert_eq!(session.objects().await, [""; 0]);
    session
        .all(&[
            "INSERT INTO heir VALUES (1)",
            &require("heir", "a").apply(),
            &require("parent", "a").apply(),
        ])
        .await;
    session.lacks_fence(&["DELETE FROM parent"]).await;
}

#[tokio::test]
async fn no_undo_breaks_another_table() {
    let other = require("t", "t");
    let (_database, mut session) = database(&[
        "CREATE TABLE t (id int)",
        &accounts().apply(),
        &other.apply(),
    ])
    .await;
    session
        .all(&[
            &other.undo(),
            &other.undo(),
            "INSERT INTO t VALUES (1)",
            "TRUNCATE t",
        ])
        .await;
    let column = Enforcement::of_table(Dialect::Postgres, "accounts").unwrap();
    session.apply(&column.undo().unwrap()).await.unwrap();
    let error = session
        .apply(&marks(MARKS).undo_and_drop())
        .await
        .unwrap_err();
    assert!(error.contains("other objects depend on it"), "{error}");
    session
        .fails_with(&function(MARKS).undo(), "public.accounts still requires")
        .await;
    session.assert_requires_fence().await;

    session
        .all(&[&accounts().undo(), WRITE, FENCE, &function(MARKS).undo()])
        .await;
    assert_eq!(session.objects().await, [""; 0]);
    assert_eq!(
        session.rows("TABLE fencing_marks").await,
        ["accounts/1,prod,7"]
    );
}

#[tokio::test]
async fn a_changed_table_refuses_writes_until_the_script_is_applied_again() {
    let (database, mut session) = database(&[&accounts().apply()]).await;
    session
        .all(&["ALTER TABLE accounts RENAME id TO number"])
        .await;
    assert!(
        session
            .lacks_fence(&[FENCE, "DELETE FROM accounts WHERE number = 1"])
            .await
            .contains("has changed")
    );
    run_script(&database, &require("accounts", "accounts/{number}").apply()).unwrap();
    session
        .commits(&[FENCE, "DELETE FROM accounts WHERE number = 1"])
        .await;

    session
        .all(&[
            "ALTER TABLE accounts RENAME TO old",
            ACCOUNTS,
            &accounts().undo(),
        ])
        .await;
    session.lacks_fence(&["DELETE FROM old"]).await;
    session.fails_with(&accounts().apply(), "was renamed").await;
    session
        .all(&[&require("old", "old").apply(), &accounts().apply()])
        .await;
    session.commits(&[&fence("old"), "DELETE FROM old"]).await;

    session
        .all(&["ALTER TABLE fencing_marks RENAME TO marks"])
        .await;
    session
        .all(&[&require_in("marks", "accounts", "accounts/{id}").apply()])
        .await;
    session.assert_requires_fence().await;
}

#[tokio::test]
async fn a_restored_dump_has_the_rows_and_requires_the_fence() {
    let (database, mut session) = database(&[&accounts().apply()]).await;
    session.commits(&[FENCE, WRITE]).await;
    let dump = Command::new("pg_dump").arg(&database.url).output().unwrap();
    assert!(dump.status.success(), "{dump:?}");
    let copy = TestDatabase::fresh(Dialect::Postgres, "restored").await;
    run_script(&copy, str::from_utf8(&dump.stdout).unwrap()).unwrap();
    let mut session = copy.session().await;
    session
        .lacks_fence(&[&raise(MARKS, "accounts/1", 6), WRITE])
        .await;
    session.assert_requires_fence().await;
    assert_eq!(session.balances().await, ["2", "0"]);
    session
        .fails_with("DROP TABLE fencing_marks", "depend on it")
        .await;
    session
        .fails_with("DROP FUNCTION fencepost_required_fences", "depend on it")
        .await;
}

#[tokio::test]
async fn an_undo_warns_of_a_wrong_name() {
    let (database, _) = database(&[]).await;
    for script in [require("Accounts", "a").undo(), function("Marks").undo()] {
        assert!(
            warnings_of(&database, &script)
                .unwrap()
                .contains("there is no table")
        );
    }
}

#[tokio::test]
async fn an_open_session_keeps_writing_after_ordinary_migrations() {
    let (database, mut session) = database(&[&accounts().apply()]).await;
    for change in [
        "ADD note text",
        "ALTER id TYPE bigint",
        "DROP note",
        "ALTER id TYPE numeric",
        "RENAME id TO old; ALTER TABLE accounts ADD id int; ALTER TABLE accounts ALTER id TYPE int USING old, DROP old",
        "RENAME TO renamed; CREATE VIEW accounts AS TABLE renamed",
    ] {
        run_script(&database, &format!("ALTER TABLE accounts {change}")).unwrap();
        for write in [
            WRITE,
            "DELETE FROM accounts WHERE id = 1",
            "INSERT INTO accounts (id) VALUES (1)",
        ] {
            session.lacks_fence(&[&fence("accounts/2"), write]).await;
            session.commits(&[FENCE, write]).await;
        }
        session
            .lacks_fence(&[FENCE, "UPDATE accounts SET id = 3 WHERE id = 1"])
            .await;
    }
}

/// As Ruby's `<<~SQL.squish` does. The script of another table then replaces the function that writes notes.
#[tokio::test]
async fn it_works_with_joined_lines() {
    let squish = |script: String| {
        script
            .replace("\\t", "\t")
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    let plan = accounts()
        .exempt_inserts()
        .exempt_columns(&["note"])
        .unwrap();
    let tables = "ALTER TABLE accounts ADD note text; CREATE TABLE t (id int)";
    let (_database, mut session) =
        database(&[tables, &squish(plan.clone().observe().apply()), WRITE]).await;
    for script in [squish(plan.apply()), require("t", "t").apply()] {
        session
            .all(&[&script, "UPDATE accounts SET note = random()"])
            .await;
        session.assert_requires_fence().await;
        assert_eq!(session.problems().await, "");
    }
    session.all(&[&squish(plan.undo()), WRITE]).await;
    let odd = "a   b\\t#";
    session
        .commits(&[
            &squish(require("accounts", odd).apply()),
            &fence(odd),
            WRITE,
        ])
        .await;
}
