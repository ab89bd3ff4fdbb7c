//! Holders race, while a paused one has left its transaction, and then writes what it has read.

use std::sync::atomic::{AtomicU64, Ordering};

use super::*;

/// Returns how many acknowledged increments are missing. `call` is the keyword that runs `fencepost_fence`.
pub(super) async fn lost_updates(database: &TestDatabase, call: &str) -> u64 {
    let (tokens, acknowledged) = (AtomicU64::new(1), AtomicU64::new(0));
    let balance = async |session: &mut Session| session.balances().await[0].parse::<u64>().unwrap();
    let increment = |read| format!("UPDATE accounts SET balance = {read} + 1 WHERE id = 1");
    let holder = async || {
        let mut session = database.session().await;
        for _ in 0..30 {
            let token = tokens.fetch_add(1, Ordering::Relaxed);
            let fence = format!("BEGIN; {call} fencepost_fence('accounts/1', 'prod', {token})");
            match session.run(&fence).await {
                Ok(_) => {
                    let write = increment(balance(&mut session).await);
                    session.all(&[&write, "COMMIT"]).await;
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                }
                Err(error) => {
                    assert!(error.to_string().contains("stale"), "{error}");
                    session.all(&["ROLLBACK"]).await;
                }
            }
        }
        session
    };
    let mut paused = holder().await;
    let late = increment(balance(&mut paused).await);
    tokio::join!(holder(), holder(), holder(), holder());
    let passed = u64::from(paused.run(&late).await.is_ok());
    acknowledged.load(Ordering::Relaxed) + passed - balance(&mut paused).await
}

#[tokio::test]
async fn updates_are_lost_only_without_the_requirement() {
    let (required, _) = database(&[&accounts().apply()]).await;
    assert_eq!(lost_updates(&required, "SELECT").await, 0);
    let (control, _) = database(&[&function(MARKS).apply()]).await;
    assert!(lost_updates(&control, "SELECT").await > 0);
}
