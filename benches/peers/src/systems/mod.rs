//! The systems that are compared, each with its native client.

mod empty;
mod etcd;
mod fencepost;
mod json;
mod postgres;
mod redis;
mod zookeeper;

pub use empty::Empty;
pub use etcd::{Etcd, EtcdGateway};
pub use fencepost::{Api, Cluster, Fencepost, Security};
pub use postgres::Postgres;
pub use redis::Redis;
pub use zookeeper::ZooKeeper;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use async_trait::async_trait;
use tokio::time::{sleep, timeout};

use crate::results::Failure;
use crate::server::Server;

/// A client that takes one lock again and again.
#[async_trait]
pub trait LockClient: Send {
    async fn acquire(&mut self) -> Result<()>;
    async fn release(&mut self) -> Result<()>;
}

pub type Clients = Vec<Box<dyn LockClient>>;

/// A running system. Its servers stop when it is dropped.
#[async_trait]
pub trait System: Sync {
    fn servers(&self) -> &[Server];

    /// The version that a running server reports. It is empty for the programs of this repository.
    async fn version(&self) -> Result<String> {
        Ok(String::new())
    }

    /// The index of the leader among the servers.
    async fn leader(&self) -> Result<usize> {
        Ok(0)
    }

    /// Creates a client for each resource. They share a connection to one server, except with HTTP/1.1. `acquire` fails
    /// if the lock is held.
    async fn connect(&self, server: usize, resources: &[String]) -> Result<Clients>;

    /// Creates a client whose `acquire` waits in a first-come queue.
    async fn connect_waiter(&self, _: usize, _: &str) -> Result<Box<dyn LockClient>> {
        bail!("this system has no queue")
    }
}

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// How long one attempt to take a lock may last while there may be no leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(100);

/// Waits until every server grants locks.
pub async fn wait_until_ready(system: &dyn System) -> Result<()> {
    for server in 0..system.servers().len() {
        let granted = timeout(START_TIMEOUT, wait_for_grant(system, server));
        granted
            .await
            .with_context(|| format!("server {server} did not start; see its log"))?;
    }
    Ok(())
}

/// Returns when `server` has granted a lock. Each attempt uses a new connection and a new lock.
async fn wait_for_grant(system: &dyn System, server: usize) {
    let attempt = async || {
        let resource = format!("new-{}", rand::random::<u64>());
        let mut clients = system.connect(server, &[resource]).await?;
        clients[0].acquire().await
    };
    while !matches!(timeout(ATTEMPT_TIMEOUT, attempt()).await, Ok(Ok(()))) {
        sleep(Duration::from_millis(5)).await;
    }
}

/// Makes the leader of a cluster of three fail, and returns the time until one of the others grants a lock.
pub async fn fail_over(system: &dyn System, failure: Failure) -> Result<Duration> {
    let leader = system.leader().await?;
    let start = Instant::now();
    match failure {
        Failure::Killed => system.servers()[leader].kill(),
        Failure::Paused => system.servers()[leader].pause()?,
    }
    tokio::select! {
        () = wait_for_grant(system, (leader + 1) % 3) => {}
        () = wait_for_grant(system, (leader + 2) % 3) => {}
        () = sleep(START_TIMEOUT) => bail!("no lock was granted after the end of the leader"),
    }
    let took = start.elapsed();
    system.servers()[leader].restart()?;
    wait_until_ready(system).await?;
    Ok(took)
}
