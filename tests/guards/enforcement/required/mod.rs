//! Required fences in PostgreSQL and [`mysql`], and the function `fencepost_fence`.

mod exempt_columns;
mod function;
mod group_page;
mod idle_timeout;
mod locks;
mod migrations;
mod mysql;
mod observing;
mod races;
mod releases;
mod resources;
mod roles;
mod status;
mod writes;

use fencepost_guards::enforcement::{
    Dialect, FenceFunctionScript, GuardTableScript, RequiredFenceScript, TriggerRefusal,
};
use fencepost_testing::waiting::{TIMEOUT, eventually};

use super::{Session, TestDatabase};

const MARKS: &str = "fencing_marks";
const ACCOUNTS: &str =
    "CREATE TABLE accounts (id int PRIMARY KEY, balance bigint NOT NULL DEFAULT 0);
    INSERT INTO accounts VALUES (1), (2)";
const WRITE: &str = "UPDATE accounts SET balance = balance + 1 WHERE id = 1";
const FENCE: &str = "SELECT fencepost_fence('accounts/1', 'prod', 7)";
const ALLOW: &str = "SELECT fencepost_allow_unfenced()";
const END: &str = "SELECT fencepost_end_unfenced()";

fn require(table: &str, resource: &str) -> RequiredFenceScript {
    require_in(MARKS, table, resource)
}

fn require_in(marks: &str, table: &str, resource: &str) -> RequiredFenceScript {
    RequiredFenceScript::new(Dialect::Postgres, marks, table, resource).unwrap()
}

fn accounts() -> RequiredFenceScript {
    require("accounts", "accounts/{id}")
}

fn function(marks: &str) -> FenceFunctionScript {
    FenceFunctionScript::new(Dialect::Postgres, marks).unwrap()
}

fn marks(name: &str) -> GuardTableScript {
    GuardTableScript::new(Dialect::Postgres, name).unwrap()
}

/// The statement of the released clients.
fn raise(marks: &str, resource: &str, token: u64) -> String {
    format!(
        "INSERT INTO {marks} AS mark VALUES ($r${resource}$r$, 'prod', {token}) ON CONFLICT (resource)
         DO UPDATE SET token = excluded.token WHERE mark.issuer = excluded.issuer AND mark.token <= excluded.token"
    )
}

fn fence(resource: &str) -> String {
    raise(MARKS, resource, 7)
}

/// A database with two accounts and a table of marks, after these statements.
async fn database(statements: &[&str]) -> (TestDatabase, Session) {
    let database = TestDatabase::fresh(Dialect::Postgres, "required").await;
    let mut session = database.session().await;
    session
        .all(&[ACCOUNTS, &marks(MARKS).table_if_missing()])
        .await;
    session.all(statements).await;
    (database, session)
}

impl Session {
    async fn commits(&mut self, statements: &[&str]) {
        self.all(&[&["BEGIN"], statements, &["COMMIT"]].concat())
            .await;
    }

    /// Runs a transaction whose last statement must lack a fence, and returns the message.
    async fn lacks_fence(&mut self, statements: &[&str]) -> String {
        let (last, before) = statements.split_last().unwrap();
        self.all(&[&["BEGIN"], before].concat()).await;
        let error = self.run(last).await.expect_err(&statements.join("; "));
        self.all(&["COMMIT"]).await;
        let refusal = fencepost_guards::sql::trigger_refusal(&error);
        assert_eq!(refusal, Some(TriggerRefusal::Unfenced), "{last}: {error}");
        let error = error.as_database_error().unwrap();
        assert_eq!(error.code().unwrap(), "ZF006");
        error.message().to_owned()
    }

    async fn fails_with(&mut self, sql: &str, part: &str) {
        let error = self.run(sql).await.expect_err(part).to_string();
        assert!(error.contains(part), "no {part:?} in: {error}");
    }

    async fn assert_requires_fence(&mut self) {
        self.lacks_fence(&[WRITE]).await;
        self.commits(&[FENCE, WRITE]).await;
    }

    /// Waits until another session waits for a lock of this one.
    async fn wait_until_it_blocks(&mut self) {
        let waiters = "SELECT pid FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))";
        eventually("a session waits", TIMEOUT, async || {
            self.rows(waiters).await.pop()
        })
        .await;
    }

    async fn balances(&mut self) -> Vec<String> {
        self.rows("SELECT balance FROM accounts ORDER BY id").await
    }

    /// The names of our functions and triggers.
    async fn objects(&mut self) -> Vec<String> {
        self.rows(
            "SELECT proname::text FROM pg_proc WHERE proname LIKE 'fencepost%'
             UNION SELECT tgname::text FROM pg_trigger WHERE NOT tgisinternal ORDER BY 1",
        )
        .await
    }
}

/// Puts the values of a lease in place of the parameters in a statement of the manual.
fn with_lease(sql: &str) -> String {
    sql.replace(
        ":resource, :issuer, :token",
        "'accounts/1', 'prod', 1798316402008557",
    )
}
