//! Runs the statements for several locks in `docs/guards/other-stacks.md`.

use fencepost_testing::markdown::blocks_in;

use super::*;

const PAGE: &str = include_str!("../../../../docs/guards/other-stacks.md");

/// The statement for PostgreSQL, with the tokens as the text that `/v1/acquire` returns.
fn postgres_statement(leases: &[(&str, &str, u64)]) -> String {
    let lease = |(resource, issuer, token): &(&str, &str, u64)| {
        format!(
            r#"{{"resource": "{resource}", "issuer": "{issuer}", "token": "{token}", "ttl": "10s"}}"#
        )
    };
    let leases: Vec<_> = leases.iter().map(lease).collect();
    blocks_in(PAGE, "sql postgresql")[0].replace(":leases", &format!("'[{}]'", leases.join(",")))
}

#[tokio::test]
async fn the_statement_for_postgres_admits_all_or_fails() {
    let (_database, mut session) = database(&[&accounts().apply()]).await;
    let large = (1 << 62) + 1;
    let first = ("accounts/1", "prod", large);
    let valid = postgres_statement(&[("accounts/2", "prod", 7), first, first]);
    assert_eq!(session.rows(&valid).await, ["3"]);
    let write = "UPDATE accounts SET balance = 1";
    session.commits(&[&valid, write]).await;
    for (issuer, token, error) in [("prod", 6, "stale fencing"), ("other", 8, "issuer change")] {
        let group = [
            ("a", "prod", 1),
            ("accounts/2", issuer, token),
            ("z", "prod", 1),
        ];
        session.fails_with(&postgres_statement(&group), error).await;
    }
    let empty = postgres_statement(&[]);
    session.fails_with(&empty, "fencepost: ").await;
    let marks = "SELECT token FROM fencing_marks ORDER BY resource";
    assert_eq!(session.rows(marks).await, [&large.to_string(), "7"]);
}

#[tokio::test]
async fn the_statement_for_postgres_locks_in_the_order_of_the_bytes() {
    let (database, mut holder) = database(&[&function(MARKS).apply()]).await;
    let mut waiter = database.session().await;
    let group = ["\u{1F512}", "a", "Z", "\u{FF5E}"].map(|name| (name, "prod", 8));
    holder.all(&["BEGIN", &fence("Z")]).await;
    let holding = async {
        holder.wait_until_it_blocks().await;
        let later = ["a", "\u{FF5E}", "\u{1F512}"].map(fence).join(";");
        holder.all(&[&later, "COMMIT"]).await;
    };
    let statement = postgres_statement(&group);
    assert_eq!(tokio::join!(waiter.rows(&statement), holding).0, ["4"]);
}

/// Follows the page in an open transaction, and ends it. Returns whether the group was admitted.
async fn follow_in_mysql(session: &mut Session, issuer: &str, tokens: [u64; 2]) -> bool {
    let mut statements = blocks_in(PAGE, "sql mysql")[0].to_owned();
    for (number, token) in (1..).zip(tokens) {
        statements = statements
            .replace(
                &format!(":resource{number}"),
                &format!("'accounts/{number}'"),
            )
            .replace(&format!(":issuer{number}"), &format!("'{issuer}'"))
            .replace(&format!(":token{number}"), &token.to_string());
    }
    let [lock, read, raise, _] = statements.split(";\n").collect::<Vec<_>>()[..] else {
        panic!("the page has three statements");
    };
    session.all(&[lock]).await;
    let mut raise = raise.to_owned();
    for row in session.rows(read).await {
        let (resource, admissions) = row.split_once(',').unwrap();
        raise = raise.replace(&resource.replace("accounts/", ":admissions"), admissions);
    }
    let raise = raise
        .replace(":admissions1", "-1")
        .replace(":admissions2", "-1");
    let error = session
        .run(&raise)
        .await
        .err()
        .map(|error| error.to_string());
    assert!(error.iter().all(|text| text.contains("1690")), "{error:?}");
    let is_admitted = error.is_none();
    let ending = if is_admitted { "COMMIT" } else { "ROLLBACK" };
    session.all(&[ending]).await;
    is_admitted
}

#[tokio::test]
async fn the_statements_for_mysql_admit_all_or_fail() {
    let database = TestDatabase::fresh(Dialect::MySql, "group").await;
    let (mut session, mut other) = (database.session().await, database.session().await);
    let table = GuardTableScript::new(Dialect::MySql, MARKS).unwrap();
    session.all(&[&table.table_if_missing()]).await;
    let marks = "SELECT token FROM fencing_marks ORDER BY resource";
    // The first snapshot lacks the marks, and the second has their tokens.
    for _ in 0..2 {
        session.all(&["BEGIN", marks]).await;
        other.all(&["BEGIN"]).await;
        assert!(follow_in_mysql(&mut other, "prod", [5, 7]).await);
        assert!(!follow_in_mysql(&mut session, "prod", [5, 7]).await);
    }
    for (issuer, tokens, is_admitted) in [
        ("prod", [9, 6], false),
        ("prod", [4, 9], false),
        ("Prod", [9, 9], false),
        ("prod", [6, 7], true),
    ] {
        session.all(&["BEGIN"]).await;
        assert_eq!(
            follow_in_mysql(&mut session, issuer, tokens).await,
            is_admitted
        );
    }
    assert_eq!(session.rows(marks).await, ["6", "7"]);
}
