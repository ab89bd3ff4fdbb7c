//! Acquires a lock, writes through a guard, notices the loss of the lock, and releases it.
//!
//! Start a cluster with `fencepost dev`, then run `cargo run --example guarded_write`. Two copies take turns.
//! Suspend one (Ctrl-Z) for a minute and resume it: it notices that it lost the lock. If it still tries to
//! write, the guard rejects the write as soon as the other copy has written.

use std::error::Error;
use std::time::Duration;

use fencepost::sequencer::Sequencer;
use fencepost::{Client, Options};
use fencepost_guards::Rules;
use fencepost_guards::fenced::FencedResource;
use fencepost_guards::file::FileStore;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = ["127.0.0.1:7100", "127.0.0.1:7101", "127.0.0.1:7102"];
    let client = Client::connect(nodes, Options::from_env())?;
    // One guarded file for each resource. The store also rejects tokens of other issuers.
    let files = FileStore::open("guarded-files")?;
    let store = FencedResource::new(files, Rules::issued_by("dev".parse()?));

    let resource = "nightly-report".parse()?;
    // Waits in the queue for up to two minutes. The client then renews the lease in the background.
    let wait = Duration::from_secs(120);
    let lock = client.hold(&resource).wait(wait).await?;
    println!("{resource} is held with token {}", lock.token());

    // Stops the work if the lock is lost.
    lock.while_held(work(&store, lock.sequencer())).await??;
    let outcome = lock.release().await?;
    println!("{outcome:?}");
    Ok(())
}

/// Writes 40 parts. Each write carries the sequencer, and the store compares it and writes in one step.
async fn work(
    store: &FencedResource<FileStore>,
    sequencer: &Sequencer,
) -> Result<(), Box<dyn Error>> {
    for part in 1..=40 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let body = format!("part {part} of 40, with token {}", sequencer.token);
        let resource = &sequencer.resource;
        // Fails if a newer holder has written. Nothing is changed then, and a retry does not help.
        store.apply(resource, body.as_bytes(), sequencer).await?;
        println!("wrote {body}");
    }
    Ok(())
}
