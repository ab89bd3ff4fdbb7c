//! Required fences in MySQL itself.

mod check;
mod releases;
mod scripts;
mod servers;
mod writes;

use fencepost_guards::enforcement::{
    Dialect, FenceFunctionScript, GuardTableScript, RequiredFenceScript, TriggerRefusal,
};
use fencepost_testing::databases::{self, Mariadb};

use super::{super::tools::run_script, ACCOUNTS, MARKS, Session, TestDatabase, WRITE};

const FENCE: &str = "CALL fencepost_fence('accounts/1', 'prod', 7)";

fn require(table: &str, resource: &str) -> RequiredFenceScript {
    RequiredFenceScript::new(Dialect::MySql, MARKS, table, resource).unwrap()
}

fn accounts() -> RequiredFenceScript {
    require("accounts", "accounts/{id}")
}

fn function() -> FenceFunctionScript {
    FenceFunctionScript::new(Dialect::MySql, MARKS).unwrap()
}

/// The statements of the released clients.
fn raise(resource: &str, token: u64) -> String {
    format!(
        "INSERT INTO {MARKS} VALUES ('{resource}', 'prod', 0, 0) ON DUPLICATE KEY UPDATE resource = resource;
         SELECT admissions INTO @seen FROM {MARKS} WHERE resource = '{resource}';
         UPDATE {MARKS} SET token = {token}, admissions = admissions + 1 WHERE resource = '{resource}' AND token <= {token} AND admissions = @seen"
    )
}

fn at(url: String) -> TestDatabase {
    TestDatabase {
        dialect: Dialect::MySql,
        url,
        _directory: None,
    }
}

/// A database with two accounts and a table of marks, after the tool has run this script.
async fn database_in(server: &Mariadb, script: &str) -> (TestDatabase, Session) {
    let database = at(server.fresh("required").await);
    let marks = GuardTableScript::new(Dialect::MySql, MARKS)
        .unwrap()
        .table_if_missing();
    let accounts = ACCOUNTS.replace("VALUES", "(id) VALUES");
    run_script(&database, &format!("{accounts};\n{marks};\n{script}")).unwrap();
    let session = database.session().await;
    (database, session)
}

async fn database(script: &str) -> (TestDatabase, Session) {
    database_in(databases::mariadb(), script).await
}

async fn assert_requires_fence(session: &mut Session) {
    session.lacks_fence(&[WRITE]).await;
    session.commits(&[&raise("accounts/1", 7), WRITE]).await;
}

fn assert_stops(database: &TestDatabase, script: &str, cause: &str) {
    let error = run_script(database, script).expect_err(cause);
    assert!(error.contains(cause), "no {cause:?} in: {error}");
}

async fn triggers(session: &mut Session) -> Vec<String> {
    session.rows("SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = DATABASE() ORDER BY 1").await
}

#[tokio::test]
async fn only_the_right_server_accepts_the_script() {
    let (database, _) = database("").await;
    match Mariadb::is_mysql() {
        true => run_script(&database, &accounts().apply()).unwrap(),
        false => assert_stops(&database, &accounts().apply(), "does not work in MariaDB"),
    }
}
