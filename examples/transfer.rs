//! Moves money between two accounts while it holds both. A semaphore allows three such transfers at once.
//!
//! Start a cluster with `fencepost dev`, then run `cargo run --example transfer`. The accounts are in memory.

use std::error::Error;
use std::time::Duration;

use fencepost::{Client, HeldLock, HeldLocks, Options};
use fencepost_guards::{Rules, sql::GuardTable};
use sqlx::{Connection as _, Sqlite, SqliteConnection};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = ["127.0.0.1:7100", "127.0.0.1:7101", "127.0.0.1:7102"];
    let client = Client::connect(nodes, Options::from_env())?;
    let wait = Duration::from_secs(60);

    let slot = client
        .hold_slot(&"transfers".parse()?, 3)
        .wait(wait)
        .await?;
    println!("holding {} with token {}", slot.resource(), slot.token());

    let accounts = ["accounts/7".parse()?, "accounts/3".parse()?];
    let held = client.hold_all(&accounts).wait(wait).await?;
    held.while_held(transfer(&held)).await??;
    held.release().await?;
    slot.release().await?;
    Ok(())
}

async fn transfer(held: &HeldLocks) -> Result<(), Box<dyn Error>> {
    let mut database = SqliteConnection::connect("sqlite::memory:").await?;
    let schema = "CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL);
                  INSERT INTO accounts VALUES (3, 100), (7, 100);";
    sqlx::raw_sql(schema).execute(&mut database).await?;
    let rules = Rules::issued_by("dev".parse()?);
    let marks = GuardTable::<Sqlite>::create(&mut database, "fencing_marks", rules).await?;

    let tokens = held.locks().iter().map(HeldLock::sequencer);
    let mut transaction = marks.fenced_all(database.begin().await?, tokens).await?;
    let writes = "UPDATE accounts SET balance = balance - 10 WHERE id = 7;
                  UPDATE accounts SET balance = balance + 10 WHERE id = 3;";
    sqlx::raw_sql(writes).execute(&mut *transaction).await?;
    transaction.commit().await?;
    println!("moved 10 from account 7 to account 3");
    Ok(())
}
