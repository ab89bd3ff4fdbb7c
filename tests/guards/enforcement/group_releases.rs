//! A group raises its marks in the tables of every release, with their triggers.

use std::{fs, path::PathBuf};

use fencepost_guards::{
    Refusal,
    enforcement::{Dialect, GuardTableScript},
    sql::{GuardTable, SqlDatabase},
};
use fencepost_testing::{databases::Mariadb, releases::recorded};
use sqlx::Connection as _;

use crate::fixtures::{refused_resource, rules, sequencer_for};

use super::{ACCOUNTS, Session, TestDatabase, tools::warnings_of};

const WRITE: &str = "UPDATE accounts SET balance = balance + 1";

async fn database(dialect: Dialect, marks: &str, script: PathBuf) -> (TestDatabase, Session) {
    let database = TestDatabase::fresh(dialect, "group").await;
    let mut session = database.session().await;
    session.all(&ACCOUNTS).await;
    // The scripts for the triggers create their own table.
    if marks == "fencing_marks" {
        let table = GuardTableScript::new(dialect, marks).unwrap();
        session.all(&[&table.table_if_missing()]).await;
    }
    warnings_of(&database, &fs::read_to_string(script).unwrap()).unwrap();
    (database, session)
}

/// Presents tokens for the three accounts. If they are admitted, `admitted` runs before the commit.
async fn present<DB: SqlDatabase>(
    connection: &mut DB::Connection,
    marks: &str,
    tokens: [u64; 3],
    admitted: &impl AsyncFn(&mut DB::Connection),
) -> Result<(), (String, Refusal)> {
    let guard = GuardTable::<DB>::open(connection, marks, rules()).await;
    let guard = guard.unwrap();
    let sequencer = |(id, token)| sequencer_for("bank", &format!("accounts/{id}"), token);
    let group: Vec<_> = (1..).zip(tokens).map(sequencer).collect();
    let fenced = guard.fenced_all(connection.begin().await.unwrap(), &group);
    let mut tx = fenced.await.map_err(refused_resource)?;
    admitted(&mut tx).await;
    tx.commit().await.unwrap();
    Ok(())
}

/// The marks are new, equal, lower, and then one is higher.
async fn exercise<DB: SqlDatabase>(
    connection: &mut DB::Connection,
    marks: &str,
    admitted: impl AsyncFn(&mut DB::Connection),
) {
    for tokens in [[5, 5, 5], [5, 5, 5], [6, 7, 8]] {
        let presented = present::<DB>(connection, marks, tokens, &admitted).await;
        presented.unwrap();
    }
    let refused = present::<DB>(connection, marks, [9, 6, 9], &admitted).await;
    let (resource, refusal) = refused.unwrap_err();
    assert_eq!(resource, "accounts/2");
    assert!(refusal.to_string().ends_with("6, required at least 7"));
}

/// Exercises the script of this name in each release. `statement` must succeed in each admitted transaction.
async fn with_each_release(dialect: Dialect, script: &str, marks: &str, statement: &'static str) {
    for path in recorded(script) {
        println!("{}", path.display());
        let (_database, mut session) = database(dialect, marks, path).await;
        macro_rules! exercise {
            ($database:ty, $connection:expr) => {
                exercise::<$database>($connection, marks, async |tx| {
                    sqlx::raw_sql(statement).execute(tx).await.unwrap();
                })
                .await
            };
        }
        match &mut session {
            Session::Postgres(connection) => exercise!(sqlx::Postgres, connection),
            Session::MySql(connection) => exercise!(sqlx::MySql, connection),
            Session::Sqlite(connection) => exercise!(sqlx::Sqlite, connection),
        }
        let tokens = format!("SELECT token FROM {marks} ORDER BY resource");
        assert_eq!(session.rows(&tokens).await, ["6", "7", "8"]);
    }
}

#[tokio::test]
async fn with_the_triggers_in_postgres() {
    with_each_release(Dialect::Postgres, "postgres.sql", "marks", "SELECT 1").await;
}

#[tokio::test]
async fn with_the_triggers_in_mariadb() {
    // MySQL does not understand the scripts for MariaDB.
    if !Mariadb::is_mysql() {
        with_each_release(Dialect::MariaDb, "mariadb.sql", "marks", "SELECT 1").await;
    }
}

#[tokio::test]
async fn with_the_triggers_in_sqlite() {
    with_each_release(Dialect::Sqlite, "sqlite.sql", "marks", "SELECT 1").await;
}

#[tokio::test]
async fn with_the_idle_timeout() {
    let fails_without =
        "SELECT 1 / (current_setting('idle_in_transaction_session_timeout') = '5min')::int";
    with_each_release(
        Dialect::Postgres,
        "idle-timeout.sql",
        "fencing_marks",
        fails_without,
    )
    .await;
}

#[tokio::test]
async fn with_a_required_fence_in_postgres() {
    with_each_release(
        Dialect::Postgres,
        "required-fence.sql",
        "fencing_marks",
        WRITE,
    )
    .await;
}

#[tokio::test]
async fn with_a_required_fence_in_mysql() {
    // Only MySQL itself can require a fence.
    if Mariadb::is_mysql() {
        with_each_release(
            Dialect::MySql,
            "required-fence-mysql.sql",
            "fencing_marks",
            WRITE,
        )
        .await;
    }
}
