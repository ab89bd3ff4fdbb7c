//! Leader election: campaign, write as the leader, notice the loss of leadership, resign, and watch who leads.
//!
//! Start a cluster with `fencepost dev`, then run `cargo run --example leader_election` in two or more
//! terminals. One process leads, and the others wait in the queue. If the leader exits (Ctrl-C, `kill -9`) or
//! is suspended (Ctrl-Z), the next one leads. A suspended leader that resumes notices that it lost the
//! leadership, and the guard rejects its late writes.

use std::error::Error;
use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::resource::ResourceName;
use fencepost::sequencer::Sequencer;
use fencepost::{Client, Options};
use fencepost_guards::Rules;
use fencepost_guards::fenced::FencedResource;
use fencepost_guards::file::FileStore;

type Store = FencedResource<FileStore>;
type Outcome = Result<(), Box<dyn Error>>;

#[tokio::main]
async fn main() -> Outcome {
    let nodes = ["127.0.0.1:7100", "127.0.0.1:7101", "127.0.0.1:7102"];
    let client = Client::connect(nodes, Options::from_env())?;
    let resource: ResourceName = "example/leader".parse()?;
    let files = FileStore::open("guarded-files")?;
    let store = Store::new(files, Rules::issued_by("dev".parse()?));

    tokio::select! {
        ended = campaign(&client, &resource, &store) => ended,
        ended = observe(&client, &resource) => ended,
    }
}

/// Leads whenever elected.
async fn campaign(client: &Client, resource: &ResourceName, store: &Store) -> Outcome {
    let ttl = Ttl::try_from(Duration::from_secs(5))?;
    loop {
        // The queue is first come, first served.
        let leadership = client.hold(resource).ttl(ttl).until_held().await?;
        let term = lead(store, leadership.sequencer());
        match leadership.while_held(term).await {
            // The term is over. Resigning lets the next candidate lead immediately.
            Ok(done) => {
                done?;
                leadership.release().await?;
            }
            Err(lost) => println!("not the leader any more: {lost}"),
        }
    }
}

/// One term: ten writes, each with the token of the leadership.
async fn lead(store: &Store, leadership: &Sequencer) -> Outcome {
    for write in 1..=10 {
        let text = format!("write {write} under token {}", leadership.token);
        let resource = &leadership.resource;
        // Fails if a newer leader has written. Nothing is changed then, and a retry does not help.
        store.apply(resource, text.as_bytes(), leadership).await?;
        println!("{text}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

/// Prints the current leader, and each change.
async fn observe(client: &Client, resource: &ResourceName) -> Outcome {
    let mut leaders = client.holders(resource);
    loop {
        match leaders.next().await? {
            Some(leader) => println!("{} leads, with token {}", leader.holder, leader.token),
            None => println!("there is no leader"),
        }
    }
}
