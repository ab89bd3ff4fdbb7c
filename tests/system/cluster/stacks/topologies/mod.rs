//! Fenced transactions on replicated databases with one writer. Each test starts its servers, and prints its figures.
//!
//! One holder in each of the five languages increments the same balance, all at the same time. They do that first
//! without the guard, which must lose updates, and then with it.

mod clusters;
mod holder;
mod race;
mod standbys;

use fencepost_testing::{running::PATIENCE, waiting::eventually};

use super::database::{Database, Pool, with_pool};

/// Of each of the five holders.
const UPDATES: usize = 200;

/// Creates all tables on the first server of a topology.
async fn create_tables(url: String) -> Database {
    let database = Database::with_schema(url).await;
    database.migrate().await;
    let version: String = with_pool!(database, pool => {
        sqlx::query_scalar("SELECT version()").fetch_one(pool).await.unwrap()
    });
    println!("server: {version}");
    database
}

/// Waits until another member has the writer's data and marks.
async fn wait_for_copy(writer: &Database, member: &Database) {
    let contents = async |of: &Database| (of.balance().await, of.entries().await, of.marks().await);
    let expected = contents(writer).await;
    let agrees = async || (contents(member).await == expected).then_some(());
    eventually("a member agrees with the writer", PATIENCE, agrees).await;
}
