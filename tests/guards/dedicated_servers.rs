//! PostgreSQL and MariaDB servers for a single test, which may crash them and restore a backup.
//!
//! Acknowledged commits must survive the crash, so these servers write each commit before they acknowledge
//! it.

use fencepost_guards::sql::SqlDatabase;
use fencepost_testing::databases::{self, Durability, Mariadb};
use sqlx::{MySql, Postgres};

/// A database with a server that a single test can use.
pub(crate) trait DedicatedServer: SqlDatabase {
    type Running: Send + Sync + 'static;

    fn start() -> Self::Running;
    fn fresh_on(running: &Self::Running) -> impl Future<Output = String> + Send;
    fn crash(running: &Self::Running);
    fn back_up_on(running: &Self::Running, url: &str);
    fn restore_on(running: &Self::Running);
}

impl DedicatedServer for Postgres {
    type Running = databases::Postgres;

    fn start() -> Self::Running {
        databases::Postgres::start(Durability::ServerCrash)
    }

    async fn fresh_on(running: &Self::Running) -> String {
        running.fresh("restarted").await
    }

    fn crash(running: &Self::Running) {
        running.crash();
    }

    fn back_up_on(running: &Self::Running, _: &str) {
        running.back_up();
    }

    fn restore_on(running: &Self::Running) {
        running.restore();
    }
}

impl DedicatedServer for MySql {
    type Running = Mariadb;

    fn start() -> Mariadb {
        Mariadb::start(Durability::ServerCrash)
    }

    async fn fresh_on(running: &Mariadb) -> String {
        running.fresh("restarted").await
    }

    fn crash(running: &Mariadb) {
        running.crash();
    }

    fn back_up_on(running: &Mariadb, url: &str) {
        running.back_up(url);
    }

    fn restore_on(running: &Mariadb) {
        running.restore();
    }
}
