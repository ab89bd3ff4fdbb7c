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
    session.commits(&[FENCE, WRITE]).await;
    session
        .all(&["ALTER TABLE accounts ALTER id TYPE bigint"])
        .await;
    assert!(
        session
            .lacks_fence(&[FENCE, WRITE])
            .await
            .contains("has changed")
    );
    run_script(&database, &accounts().apply()).unwrap();
    session.assert_requires_fence().await;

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
