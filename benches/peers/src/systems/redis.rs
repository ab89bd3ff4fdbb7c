//! A single Redis server that syncs its log at every write.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use redis::{AsyncConnectionConfig, Client, InfoDict, Script, aio::MultiplexedConnection};

use super::{Clients, LockClient, System};
use crate::server::{self, Server};

const LEASE_MS: u64 = 30_000;

/// With the library's default of 500 ms, one slow sync would end the whole benchmark.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Takes the lock if it is free, and returns a new token.
const ACQUIRE: &str = "
    if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then
        return redis.call('INCR', KEYS[2])
    end
    return 0";

/// Releases the lock if this client still has it.
const RELEASE: &str = "
    if redis.call('GET', KEYS[1]) == ARGV[1] then
        return redis.call('DEL', KEYS[1])
    end
    return 0";

pub struct Redis {
    server: [Server; 1],
    url: String,
}

impl Redis {
    pub fn start(parent: &Path) -> Result<Self> {
        let [port] = server::free_ports()?;
        let directory = server::create_directory(parent, "redis")?;
        let port = port.to_string();
        let address = ["--bind", "127.0.0.1", "--port", &port];
        let durable = [
            "--appendonly",
            "yes",
            "--appendfsync",
            "always",
            "--save",
            "",
        ];
        let arguments = [&address[..], &durable].concat();
        Ok(Self {
            server: [Server::start(&directory, "redis-server", &arguments)?],
            url: format!("redis://127.0.0.1:{port}"),
        })
    }

    async fn connection(&self) -> Result<MultiplexedConnection> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(TIMEOUT))
            .set_response_timeout(Some(TIMEOUT));
        let client = Client::open(self.url.as_str())?;
        Ok(client
            .get_multiplexed_async_connection_with_config(&config)
            .await?)
    }
}

#[async_trait]
impl System for Redis {
    fn servers(&self) -> &[Server] {
        &self.server
    }

    async fn version(&self) -> Result<String> {
        let mut connection = self.connection().await?;
        let info: InfoDict = redis::cmd("INFO").query_async(&mut connection).await?;
        info.get("redis_version")
            .context("Redis reports no version")
    }

    async fn connect(&self, _: usize, resources: &[String]) -> Result<Clients> {
        let connection = self.connection().await?;
        let key = |resource: &String| -> Box<dyn LockClient> {
            Box::new(Key {
                connection: connection.clone(),
                key: resource.clone(),
                acquire: Script::new(ACQUIRE),
                release: Script::new(RELEASE),
            })
        };
        Ok(resources.iter().map(key).collect())
    }
}

struct Key {
    connection: MultiplexedConnection,
    key: String,
    acquire: Script,
    release: Script,
}

#[async_trait]
impl LockClient for Key {
    async fn acquire(&mut self) -> Result<()> {
        let mut script = self.acquire.key(&self.key);
        let script = script.key("last-token").arg("holder").arg(LEASE_MS);
        let token: u64 = script.invoke_async(&mut self.connection).await?;
        ensure!(token > 0, "{} is held", self.key);
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        let mut script = self.release.key(&self.key);
        let released: u64 = script
            .arg("holder")
            .invoke_async(&mut self.connection)
            .await?;
        ensure!(released == 1, "{} was not held", self.key);
        Ok(())
    }
}
