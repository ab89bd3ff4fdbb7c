//! A table that only reports writes without a fence.

use super::{super::tools::warnings_of, *};

#[tokio::test]
async fn each_statement_is_reported_once_and_none_is_refused() {
    let (database, mut session) = database(&[&accounts().observe().apply()]).await;
    let reports = |sql: &str| warnings_of(&database, sql).unwrap();
    assert_eq!(reports(&format!("BEGIN; {FENCE}; {WRITE}; COMMIT")), "");
    let text = reports(&format!(
        "BEGIN; UPDATE accounts SET balance = 5; {WRITE}; COMMIT"
    ));
    assert_eq!(
        text.matches("WARNING:  fencepost: write without a fence")
            .count(),
        2,
        "{text}"
    );
    for part in [
        "public.accounts",
        "accounts/1",
        "psql",
        "it changes balance",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert_eq!(session.balances().await, ["6", "5"]);
    for write in [
        "UPDATE accounts SET balance = 987654",
        "INSERT INTO accounts VALUES (3, 987654)",
    ] {
        let text = reports(&format!("\\set SHOW_CONTEXT always\n{write}"));
        assert!(
            text.contains("WARNING") && !text.contains("987654"),
            "{text}"
        );
    }
    assert!(reports("TRUNCATE accounts").contains("TRUNCATE on"));
    let renamed = "ALTER TABLE accounts RENAME id TO number; INSERT INTO accounts VALUES (1)";
    assert!(reports(renamed).contains("has changed"));
}

#[tokio::test]
async fn neither_writers_nor_a_switch_of_the_mode_wait() {
    let plan = require("accounts", "bank");
    let observing = plan.clone().observe().apply();
    let (database, _open) = database(&[&observing, "BEGIN", WRITE, FENCE]).await;
    let mut session = database.session().await;
    let write = "UPDATE accounts SET balance = 1 WHERE id = 2";
    session
        .all(&["SET lock_timeout = '1s'", write, &plan.apply()])
        .await;
    session.lacks_fence(&[write]).await;
    session.all(&[&observing, write]).await;
}
