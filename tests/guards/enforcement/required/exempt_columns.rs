//! Columns that an UPDATE may change without a fence.

use super::{super::tools::warnings_of, *};

const COLUMNS: &str = "CREATE DOMAIN tally AS int NOT NULL;
    ALTER TABLE accounts ADD seen timestamptz, ADD visits tally DEFAULT 0, ADD twice int GENERATED ALWAYS AS (2 * visits) STORED";
const VISIT: &str = "UPDATE accounts SET visits = visits + 1, balance = balance";

fn exempting() -> RequiredFenceScript {
    accounts().exempt_columns(&["seen", "visits"]).unwrap()
}

#[tokio::test]
async fn only_their_changes_need_no_fence() {
    let (database, mut session) = database(&[COLUMNS, &exempting().apply()]).await;
    session
        .commits(&[VISIT, "UPDATE accounts SET seen = now()"])
        .await;
    let message = session.lacks_fence(&[&format!("{VISIT} + 1")]).await;
    assert!(message.ends_with("it changes balance"), "{message}");
    for write in [
        "DELETE FROM accounts",
        "INSERT INTO accounts VALUES (3)",
        "UPDATE accounts SET id = -id",
        "TRUNCATE accounts",
    ] {
        session.lacks_fence(&[write]).await;
    }
    session.all(&[&exempting().observe().apply()]).await;
    assert_eq!(warnings_of(&database, VISIT).unwrap(), "");
    session.all(&[&accounts().apply()]).await;
    session.lacks_fence(&[VISIT]).await;
}

#[tokio::test]
async fn later_columns_are_protected_against_any_change() {
    let (_database, mut session) = database(&[COLUMNS, &exempting().apply(), VISIT]).await;
    session
        .all(&[
            "ALTER TABLE accounts DROP seen",
            "CREATE EXTENSION citext",
            "SET extra_float_digits = -15",
        ])
        .await;
    for (kind, old, new) in [
        ("json", "'{}'", "'{ }'"),
        ("jsonb", "NULL", "'null'"),
        ("numeric", "1.0", "1.00"),
        ("float8", "1.1", "1.2"),
        ("citext", "'a'", "'A'"),
        ("box", "'1,4,0,0'", "'2,2,0,0'"),
        ("text", "repeat('a', 99999)", "NULL"),
    ] {
        let add =
            format!("ALTER TABLE accounts DROP IF EXISTS later, ADD later {kind} DEFAULT {old}");
        session
            .all(&[&add, VISIT, &format!("{VISIT}, later = {old}")])
            .await;
        session
            .lacks_fence(&[&format!("{VISIT}, later = {new}")])
            .await;
    }
}

#[tokio::test]
async fn they_cannot_change_a_generated_resource() {
    let plan = require("accounts", "{twice}")
        .exempt_columns(&["visits"])
        .unwrap();
    let (_database, mut session) = database(&[COLUMNS, &plan.apply()]).await;
    session.lacks_fence(&[VISIT]).await;
    let misspelt = accounts().exempt_columns(&["Seen"]).unwrap().apply();
    session
        .fails_with(&misspelt, "column Seen of the table does not exist")
        .await;
}

#[tokio::test]
async fn a_snapshot_from_before_a_migration_checks_the_present_columns() {
    let (database, mut session) = database(&[
        COLUMNS,
        "ALTER TABLE accounts ADD old int",
        &exempting().apply(),
    ])
    .await;
    session
        .all(&["BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT"])
        .await;
    warnings_of(&database, "ALTER TABLE accounts DROP old, ADD later int").unwrap();
    session
        .lacks_fence(&[VISIT, "UPDATE accounts SET later = 1"])
        .await;
}
