//! Test servers end with the process that started them, however it ends.

use std::path::PathBuf;

use fencepost_testing::{
    binary::rerun_test,
    databases,
    running::{Running, processes_naming, wait_until_gone},
    waiting::block_until,
};

use crate::stores::connect;

/// Set in the process that is to be killed.
const ROLE: &str = "FENCEPOST_TEST_STARTS_SERVERS";
const NAME: &str = "private_servers::servers_end_with_the_process_that_started_them";

/// In the child process: starts all servers, prints their directories, and waits to be killed.
fn start_all_and_wait() {
    let servers = [
        databases::postgres().server(),
        databases::mariadb().server(),
        databases::redis().server(),
    ];
    for server in servers {
        println!("\nlives in {}", server.directory().display());
    }
    loop {
        std::thread::park();
    }
}

#[test]
fn servers_end_with_the_process_that_started_them() {
    if std::env::var_os(ROLE).is_some() {
        return start_all_and_wait();
    }
    let mut child = Running::start(rerun_test(NAME).env(ROLE, "1"));
    let directories = [(); 3].map(|()| {
        let line = child.wait_for("lives in ");
        PathBuf::from(line.trim_start_matches("lives in "))
    });
    for directory in &directories {
        assert!(
            directory.join("data").is_dir(),
            "{directory:?} is not there"
        );
        assert!(!processes_naming(directory).is_empty(), "no server");
    }

    // This sends SIGKILL.
    drop(child);
    for directory in &directories {
        wait_until_gone(directory);
        block_until("the directory is removed", || !directory.exists());
    }
}

#[tokio::test]
async fn a_fresh_database_is_empty_and_separate() {
    use sqlx::Connection as _;

    let server = databases::postgres();
    let (one, other) = (server.fresh("same").await, server.fresh("same").await);
    assert_ne!(one, other);
    let mut connection = sqlx::PgConnection::connect(&one).await.unwrap();
    let create = sqlx::query("CREATE TABLE t (n INT)");
    create.execute(&mut connection).await.unwrap();
    let mut connection = sqlx::PgConnection::connect(&other).await.unwrap();
    let count = sqlx::query("SELECT * FROM t")
        .execute(&mut connection)
        .await;
    assert!(count.is_err());

    let server = databases::mariadb();
    let (one, other) = (server.fresh("same").await, server.fresh("same").await);
    assert_ne!(one, other);
    let mut connection = sqlx::MySqlConnection::connect(&one).await.unwrap();
    let create = sqlx::query("CREATE TABLE t (n INT)");
    create.execute(&mut connection).await.unwrap();
    let mut connection = sqlx::MySqlConnection::connect(&other).await.unwrap();
    let count = sqlx::query("SELECT * FROM t")
        .execute(&mut connection)
        .await;
    assert!(count.is_err());

    let server = databases::redis();
    let (one, other) = (server.fresh("same").await, server.fresh("same").await);
    assert_ne!(one, other);
    let mut connection = connect(&one).await;
    let set = redis::cmd("SET").arg("k").arg(1).to_owned();
    set.query_async::<()>(&mut connection).await.unwrap();
    let mut connection = connect(&other).await;
    let get = redis::cmd("GET").arg("k").to_owned();
    let found: Option<i64> = get.query_async(&mut connection).await.unwrap();
    assert_eq!(found, None);
}
