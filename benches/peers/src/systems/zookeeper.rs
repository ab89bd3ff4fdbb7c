//! Three ZooKeeper servers. A lock is an ephemeral node.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use async_trait::async_trait;
use zookeeper_client::{Acls, Client, CreateMode, Error, LockPrefix};

use super::{Clients, LockClient, System};
use crate::common::zookeeper::{SETTINGS, is_leader, java_arguments, version};
use crate::server::{self, Server};

pub struct ZooKeeper {
    servers: Vec<Server>,
    endpoints: Vec<String>,
}

impl ZooKeeper {
    pub fn start(parent: &Path, root: &Path) -> Result<Self> {
        let ports: [u16; 9] = server::free_ports()?;
        let mut settings = SETTINGS.to_owned();
        for id in 1..=3 {
            let (peer, election) = (ports[id + 2], ports[id + 5]);
            writeln!(settings, "server.{id}=127.0.0.1:{peer}:{election}")?;
        }
        let mut servers = Vec::new();
        for id in 1..=3 {
            let directory = server::create_directory(parent, &format!("zookeeper-{id}"))?;
            let data = server::create_directory(&directory, "data")?;
            fs::write(data.join("myid"), id.to_string())?;
            let port = ports[id - 1];
            let settings = format!("{settings}clientPort={port}\nclientPortAddress=127.0.0.1\n");
            fs::write(directory.join("zoo.cfg"), settings)?;
            servers.push(Server::start(&directory, "java", &java_arguments(root))?);
        }
        let endpoint = |port| format!("127.0.0.1:{port}");
        let endpoints = ports[..3].iter().map(endpoint).collect();
        Ok(Self { servers, endpoints })
    }
}

#[async_trait]
impl System for ZooKeeper {
    fn servers(&self) -> &[Server] {
        &self.servers
    }

    async fn version(&self) -> Result<String> {
        Ok(version(&self.endpoints[0]).await?)
    }

    async fn leader(&self) -> Result<usize> {
        for (index, endpoint) in self.endpoints.iter().enumerate() {
            if is_leader(endpoint).await? {
                return Ok(index);
            }
        }
        anyhow::bail!("ZooKeeper has no leader")
    }

    async fn connect(&self, server: usize, resources: &[String]) -> Result<Clients> {
        let client = Client::connect(&self.endpoints[server]).await?;
        let node = |resource: &String| -> Box<dyn LockClient> {
            Box::new(Node {
                client: client.clone(),
                path: format!("/{resource}"),
            })
        };
        Ok(resources.iter().map(node).collect())
    }

    async fn connect_waiter(&self, server: usize, resource: &str) -> Result<Box<dyn LockClient>> {
        let client = Client::connect(&self.endpoints[server]).await?;
        let directory = format!("/{resource}");
        let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
        match client.create(&directory, b"", &options).await {
            Ok(_) | Err(Error::NodeExists) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(Box::new(Waiter {
            client,
            directory,
            path: None,
        }))
    }
}

/// Takes a free lock by creating its node.
struct Node {
    client: Client,
    path: String,
}

#[async_trait]
impl LockClient for Node {
    async fn acquire(&mut self) -> Result<()> {
        let options = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
        // The node's czxid is the fencing token.
        self.client.create(&self.path, b"", &options).await?;
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        Ok(self.client.delete(&self.path, None).await?)
    }
}

/// Waits in a queue by ZooKeeper's recipe for locks.
struct Waiter {
    client: Client,
    directory: String,
    path: Option<String>,
}

#[async_trait]
impl LockClient for Waiter {
    async fn acquire(&mut self) -> Result<()> {
        let prefix = LockPrefix::new_curator(&self.directory, "lock-")?;
        let lock = self.client.lock(prefix, b"", Acls::anyone_all()).await?;
        self.path = Some(lock.lock_path().to_owned());
        // Dropping it would delete the node without waiting for the response.
        std::mem::forget(lock);
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        let path = self.path.take().context("the lock is not held")?;
        Ok(self.client.delete(&path, None).await?)
    }
}
