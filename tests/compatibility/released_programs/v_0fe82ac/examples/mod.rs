//! The examples of 0fe82ac run against a node.
//!
//! The copies differ in three ways: `main` takes the node's address, files are in a temporary directory, and sleeps take
//! milliseconds instead of seconds. If a copy does not compile, change the library.

#[rustfmt::skip]
#[allow(warnings, reason = "a copy")]
mod guarded_write;
#[rustfmt::skip]
#[allow(warnings, reason = "a copy")]
mod leader_election;
#[rustfmt::skip]
#[allow(warnings, reason = "a copy")]
mod unfenced_payment;

use std::path::PathBuf;

use fencepost::fence::sqlite::Documents;
use fencepost_testing::scratch;
use fencepost_testing::waiting::{TIMEOUT, eventually};
use tempfile::TempDir;

use super::{TestResult, start_node};

thread_local! {
    /// Each test has its own thread.
    static DIRECTORY: TempDir = scratch::in_memory();
}

fn path(name: &str) -> PathBuf {
    DIRECTORY.with(|directory| directory.path().join(name))
}

#[tokio::test]
async fn guarded_write_writes_all_parts() -> TestResult {
    let node = start_node().await;
    guarded_write::main([node.endpoints()]).await?;
    let store = Documents::open(&path("guarded-write.sqlite"), "dev".parse()?).await?;
    let last = store.read(&"nightly-report".parse()?).await?.unwrap();
    assert_eq!(
        last.body,
        format!("part 40 of 40, with token {}", last.token)
    );
    Ok(())
}

#[tokio::test]
async fn leader_election_resigns_and_leads_again() -> TestResult {
    let node = start_node().await;
    let store = Documents::open(&path("leader-election.sqlite"), "dev".parse()?).await?;
    let resource = "example/leader".parse()?;
    let mut first = None;
    let second_term = eventually("a write has a higher token", TIMEOUT, async || {
        let token = store.read(&resource).await.unwrap()?.token;
        (token > *first.get_or_insert(token)).then_some(())
    });
    tokio::select! {
        result = leader_election::main([node.endpoints()]) => panic!("it ended: {result:?}"),
        () = second_term => Ok(()),
    }
}

#[tokio::test]
async fn unfenced_payment_pays_each_invoice_once_in_two_runs() -> TestResult {
    let node = start_node().await;
    for _ in 0..2 {
        unfenced_payment::main([node.endpoints()]).await?;
    }
    let file = path("unfenced-payment-service.sqlite");
    let pool = sqlx::SqlitePool::connect(file.to_str().unwrap()).await?;
    let query = sqlx::query_scalar("SELECT what FROM payments ORDER BY what");
    let paid: Vec<String> = query.fetch_all(&pool).await?;
    assert_eq!(paid, ["pay invoice 1", "pay invoice 2", "pay invoice 3"]);
    Ok(())
}
