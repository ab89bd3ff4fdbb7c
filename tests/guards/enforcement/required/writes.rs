//! Which transactions may write.

use super::{super::tools::run_script, *};

#[tokio::test]
async fn a_write_needs_the_mark_of_its_own_transaction() {
    let (_database, mut session) = database(&[&accounts().apply()]).await;
    session.commits(&[&fence("accounts/1"), WRITE]).await;
    session
        .commits(&["SAVEPOINT s", FENCE, "RELEASE s", WRITE])
        .await;
    session
        .commits(&[FENCE, "SAVEPOINT s", FENCE, "ROLLBACK TO s", WRITE])
        .await;
    for before in [
        "SELECT",
        &raise(MARKS, "accounts/1", 6),
        &fence("accounts/1").replace("prod", "test"),
        &fence("accounts/2"),
        &format!("SAVEPOINT s; {FENCE}; ROLLBACK TO s"),
        &format!("{FENCE}; COMMIT AND CHAIN"),
        "SELECT FROM fencing_marks FOR UPDATE",
        "UPDATE fencing_marks SET issuer = issuer",
        "INSERT INTO fencing_marks VALUES ('accounts/1', 'prod', 1) ON CONFLICT DO NOTHING",
        &format!(
            "CREATE TEMP TABLE fencing_marks (LIKE fencing_marks INCLUDING ALL); {}",
            fence("accounts/1")
        ),
    ] {
        assert_eq!(
            session.lacks_fence(&[before, WRITE]).await,
            "fencepost: write without a fence: UPDATE on public.accounts needs the resource \"accounts/1\"; \
             hold its lock, and fence this transaction before the write"
        );
    }
    assert_eq!(session.balances().await, ["3", "0"]);
}

#[tokio::test]
async fn every_kind_of_write_is_checked() {
    let view = "CREATE VIEW visible AS SELECT * FROM accounts";
    let (database, mut session) = database(&[&accounts().apply(), view]).await;
    let mut writes = vec![
        "DELETE FROM accounts WHERE id = 1",
        "INSERT INTO accounts VALUES (1)",
        "INSERT INTO accounts VALUES (1) ON CONFLICT (id) DO UPDATE SET balance = 1",
        "WITH changed AS (UPDATE visible SET balance = 2 WHERE id = 1) SELECT",
    ];
    // MERGE came with PostgreSQL 15.
    if session.rows("SHOW server_version_num").await[0].as_str() >= "15" {
        writes.push("MERGE INTO accounts USING (SELECT 1) s (n) ON id = n WHEN MATCHED THEN UPDATE SET balance = 2");
    }
    for write in writes {
        session.lacks_fence(&[write]).await;
        session.commits(&[FENCE, write]).await;
    }
    session
        .lacks_fence(&[FENCE, "UPDATE accounts SET balance = 9"])
        .await;
    let copy = "COPY accounts FROM STDIN;\n3\t5\n\\.\n";
    assert!(
        run_script(&database, copy)
            .unwrap_err()
            .contains("accounts/3")
    );
    run_script(
        &database,
        &format!("BEGIN; {};\n{copy}COMMIT;", fence("accounts/3")),
    )
    .unwrap();
    assert_eq!(session.balances().await, ["2", "0", "5"]);
}

/// This also fixes the format of notes, which the functions of different releases share.
#[tokio::test]
async fn a_setting_that_outlives_its_transaction_fences_nothing() {
    let (_database, mut session) = database(&[&accounts().apply()]).await;
    let notes = "'fencepost.fenced_' || (hashtext('accounts/1') & 63)";
    let note = "(\tID\tpublic\tfencing_marks\t'accounts/1'\t)";
    for (call, setting, value) in [(FENCE, notes, note), (ALLOW, "'fencepost.unfenced'", "ID")] {
        session.all(&["BEGIN", call, call, WRITE]).await;
        let id = session.rows("SELECT pg_current_xact_id()::text").await;
        let keep = format!("SELECT set_config({setting}, current_setting({setting}), false)");
        assert_eq!(session.rows(&keep).await, [value.replace("ID", &id[0])]);
        session.all(&["COMMIT"]).await;
        session.assert_requires_fence().await;
    }
}

#[tokio::test]
async fn a_repair_needs_no_fence_until_its_transaction_ends() {
    let (_database, mut session) = database(&[&accounts().apply(), ALLOW]).await;
    session.lacks_fence(&[WRITE]).await;
    session
        .lacks_fence(&["SAVEPOINT s", ALLOW, "ROLLBACK TO s", WRITE])
        .await;
    let message = session.lacks_fence(&[FENCE, "TRUNCATE accounts"]).await;
    assert!(message.contains("fencepost_allow_unfenced()"), "{message}");
    session
        .commits(&[
            ALLOW,
            "TRUNCATE accounts",
            "INSERT INTO accounts VALUES (1)",
            WRITE,
        ])
        .await;
    session.lacks_fence(&[WRITE]).await;
    assert_eq!(session.balances().await, ["1"]);
}

#[tokio::test]
async fn ending_the_exception_keeps_the_fences() {
    let rows = "INSERT INTO accounts SELECT generate_series(3, 2000)";
    let (_database, mut session) = database(&[rows, &accounts().apply(), END]).await;
    session
        .lacks_fence(&["SAVEPOINT s", ALLOW, WRITE, END, "RELEASE s", WRITE])
        .await;
    session.commits(&[ALLOW, END, ALLOW, WRITE]).await;
    let fences =
        "SELECT fencepost_fence('accounts/' || n, 'prod', 7) FROM generate_series(2, 2000) n";
    session
        .commits(&[FENCE, ALLOW, fences, END, "UPDATE accounts SET balance = 1"])
        .await;
}

#[tokio::test]
async fn exempt_inserts_do_not_exempt_an_upsert() {
    let (_database, mut session) = database(&[&accounts().exempt_inserts().apply()]).await;
    let upsert = "INSERT INTO accounts VALUES (3) ON CONFLICT (id) DO UPDATE SET balance = 1";
    session.commits(&[upsert]).await;
    session.lacks_fence(&[upsert]).await;
    session.lacks_fence(&["DELETE FROM accounts"]).await;
    session.all(&[&accounts().apply()]).await;
    session
        .lacks_fence(&["INSERT INTO accounts VALUES (4)"])
        .await;
}

#[tokio::test]
async fn a_cascade_needs_the_resource_of_the_rows_that_it_changes() {
    let cards = "CREATE TABLE cards (id int, account int REFERENCES accounts ON DELETE CASCADE); INSERT INTO cards VALUES (5, 1)";
    let own = require("cards", "cards/{id}").apply();
    let (_database, mut session) = database(&[cards, &own]).await;
    let delete = "DELETE FROM accounts WHERE id = 1";
    assert!(
        session
            .lacks_fence(&[FENCE, delete])
            .await
            .contains("cards/5")
    );
    session.lacks_fence(&["TRUNCATE accounts CASCADE"]).await;
    session
        .all(&[&require("cards", "accounts/{account}").apply()])
        .await;
    session.commits(&[FENCE, delete]).await;
}

#[tokio::test]
async fn many_marks_fence_exactly_their_rows() {
    let rows = "INSERT INTO accounts SELECT generate_series(3, 2000)";
    let (_database, mut session) = database(&[rows, &accounts().apply()]).await;
    let fences =
        "SELECT fencepost_fence('accounts/' || n, 'prod', 7) FROM generate_series(2, 2000) n";
    session
        .commits(&[fences, "UPDATE accounts SET balance = 1 WHERE id > 1"])
        .await;
    session.lacks_fence(&[fences, WRITE]).await;
}

#[tokio::test]
async fn the_statements_of_the_page_do_what_it_says() {
    let (_database, mut session) = database(&[&accounts().apply()]).await;
    let pages = concat!(
        include_str!("../../../../docs/guards/other-stacks.md"),
        include_str!("../../../../docs/guards/transactions.md"),
        include_str!("../../../../docs/reference/sql.md"),
    );
    let blocks = ["sql", "sql list-fences", "sql reset"]
        .map(|head| fencepost_testing::markdown::blocks_in(pages, head));
    assert!(blocks.iter().all(|found| !found.is_empty()));
    for block in blocks.concat() {
        match block.split_once("\n-- ") {
            Some((sql, error)) => assert_eq!(
                session.lacks_fence(&[sql]).await,
                error.replace("\n--", "").trim()
            ),
            None => session.all(&[&super::with_lease(block)]).await,
        }
    }
    assert_eq!(session.balances().await, ["1000", "0"]);
}
