//! Measures the lock of the crate `etcd-client` with the driver command `cycle`. `LOCK_SERVER` is the leader.
//!
//! All holders share one client. Each keeps its lease for all its locks, so a lock takes two calls.

#![allow(
    clippy::disallowed_methods,
    reason = "a benchmark reads clocks to measure"
)]

use std::{
    env,
    error::Error,
    io,
    time::{Duration, Instant},
};

use etcd_client::{Client, LockOptions};
use futures_util::future::try_join_all;
use serde::Deserialize;
use serde_json::json;

/// Longer than a run, so that no lease needs a renewal.
const LEASE_SECONDS: i64 = 86_400;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Deserialize)]
struct Cycle {
    id: String,
    prefix: String,
    holders: usize,
    shared: bool,
    duration_ms: u64,
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut client = Client::connect([env::var("LOCK_SERVER")?], None).await?;
    let mut leases = Vec::new();
    println!("{}", json!({"event": "ready"}));
    for line in io::stdin().lines() {
        let cycle: Cycle = serde_json::from_str(&line?)?;
        while leases.len() < cycle.holders {
            leases.push(client.lease_grant(LEASE_SECONDS, None).await?.id());
        }
        let started = Instant::now();
        let end = started + Duration::from_millis(cycle.duration_ms);
        let holders = (0..cycle.holders).map(|number| {
            let name = match cycle.shared {
                true => cycle.prefix.clone(),
                false => format!("{}{number}", cycle.prefix),
            };
            hold_until(client.clone(), name, leases[number], end)
        });
        // On a worker thread, as in the driver of fencepost.
        let counts = tokio::spawn(try_join_all(holders)).await??;
        let count: u64 = counts.iter().sum();
        let elapsed_ms = started.elapsed().as_millis();
        let event =
            json!({"event": "cycled", "id": cycle.id, "count": count, "elapsed_ms": elapsed_ms});
        println!("{event}");
    }
    Ok(())
}

/// Returns the number of locks.
async fn hold_until(mut client: Client, name: String, lease: i64, end: Instant) -> Result<u64> {
    let mut count = 0;
    while Instant::now() < end {
        let options = LockOptions::new().with_lease(lease);
        let locked = client.lock(name.as_str(), Some(options)).await?;
        let unlocked = client.unlock(locked.key()).await?;
        // The call also succeeds if the key does not exist. Deleting it makes a new revision.
        let [before, after] =
            [locked.header(), unlocked.header()].map(|header| header.map(|it| it.revision()));
        if after <= before {
            return Err(format!("{name} was not released").into());
        }
        count += 1;
    }
    Ok(count)
}
