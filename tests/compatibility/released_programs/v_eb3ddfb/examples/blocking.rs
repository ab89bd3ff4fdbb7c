//! Holds a lock in a program without async code.
//!
//! Start a cluster with `fencepost dev`, then run `cargo run --example blocking`. Two copies take turns.

use std::error::Error;
use std::io;
use std::time::Duration;

use fencepost::{BlockingClient, Client, Options};

fn main() -> Result<(), Box<dyn Error>> {
    let nodes = ["127.0.0.1:7100", "127.0.0.1:7101", "127.0.0.1:7102"];
    // A thread of the client renews the lease.
    let client = BlockingClient::new(Client::connect(nodes, Options::from_env())?)?;
    let resource = "nightly-report".parse()?;
    let wait = Duration::from_secs(120);
    let lock = client.block_on(client.hold(&resource).wait(wait))?;
    println!(
        "{resource} is held with token {}. Enter releases it.",
        lock.token()
    );
    io::stdin().read_line(&mut String::new())?;

    // Fails if the lock was lost in the meantime.
    lock.check()?;
    client.block_on(lock.release())?;
    Ok(())
}
