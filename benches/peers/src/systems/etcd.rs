//! Three members of etcd. A lock is a key with the lease of its client, as in etcd's `concurrency` package.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine};
use etcd_client::{Channel, Client, Compare, CompareOp, LockOptions, PutOptions, Txn, TxnOp};
use serde_json::json;
use tonic::transport::Endpoint;

use super::json::JsonConnection;
use super::{Clients, LockClient, System};
use crate::common::etcd;
use crate::server::{self, Server};

/// Longer than a run, so that no lease needs a renewal.
const LEASE_SECONDS: i64 = 3_600;

pub struct Etcd {
    servers: Vec<Server>,
    endpoints: Vec<String>,
}

impl Etcd {
    pub fn start(parent: &Path, root: &Path) -> Result<Self> {
        let ports: [u16; 6] = server::free_ports()?;
        let address = |index: usize| format!("127.0.0.1:{}", ports[index]);
        let (clients, peers) = ([0, 1, 2].map(address), [3, 4, 5].map(address));
        let mut servers = Vec::new();
        for (index, client) in clients.iter().enumerate() {
            let directory = server::create_directory(parent, &format!("etcd-{}", index + 1))?;
            let arguments = etcd::arguments(index, client, &peers);
            servers.push(Server::start(&directory, etcd::program(root), &arguments)?);
        }
        let endpoints = clients.map(|client| format!("http://{client}")).to_vec();
        Ok(Self { servers, endpoints })
    }

    /// Connects without the client's load balancer, which costs time and has nothing to balance here.
    async fn client(&self, server: usize) -> Result<Client> {
        let endpoint = Endpoint::from_shared(self.endpoints[server].clone())?;
        let channel = Channel::Tonic(endpoint.connect().await?);
        Ok(Client::from_channel(channel, None).await?)
    }
}

#[async_trait]
impl System for Etcd {
    fn servers(&self) -> &[Server] {
        &self.servers
    }

    async fn version(&self) -> Result<String> {
        let status = self.client(0).await?.status().await?;
        Ok(status.version().to_owned())
    }

    async fn leader(&self) -> Result<usize> {
        for server in 0..self.servers.len() {
            let status = self.client(server).await?.status().await?;
            if status.header().context("no header")?.member_id() == status.leader() {
                return Ok(server);
            }
        }
        anyhow::bail!("etcd has no leader")
    }

    async fn connect(&self, server: usize, resources: &[String]) -> Result<Clients> {
        let mut client = self.client(server).await?;
        let lease = client.lease_grant(LEASE_SECONDS, None).await?.id();
        let key = |resource: &String| -> Box<dyn LockClient> {
            Box::new(Key {
                client: client.clone(),
                key: resource.clone(),
                lease,
            })
        };
        Ok(resources.iter().map(key).collect())
    }

    async fn connect_waiter(&self, server: usize, resource: &str) -> Result<Box<dyn LockClient>> {
        let mut client = self.client(server).await?;
        let lease = client.lease_grant(LEASE_SECONDS, None).await?.id();
        Ok(Box::new(Waiter {
            client,
            name: resource.to_owned(),
            lease,
            key: Vec::new(),
        }))
    }
}

/// Takes a free lock by one transaction.
struct Key {
    client: Client,
    key: String,
    lease: i64,
}

#[async_trait]
impl LockClient for Key {
    async fn acquire(&mut self) -> Result<()> {
        let key = self.key.as_str();
        let is_free = Compare::create_revision(key, CompareOp::Equal, 0);
        let put = TxnOp::put(key, "", Some(PutOptions::new().with_lease(self.lease)));
        let acquire = Txn::new().when([is_free]).and_then([put]);
        // The revision in the response's header is the fencing token.
        let response = self.client.txn(acquire).await?;
        ensure!(response.succeeded(), "{key} is held");
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        let response = self.client.delete(self.key.as_str(), None).await?;
        ensure!(response.deleted() == 1, "{} was not held", self.key);
        Ok(())
    }
}

/// Waits in the queue of etcd's Lock service.
struct Waiter {
    client: Client,
    name: String,
    lease: i64,
    key: Vec<u8>,
}

#[async_trait]
impl LockClient for Waiter {
    async fn acquire(&mut self) -> Result<()> {
        let options = LockOptions::new().with_lease(self.lease);
        let response = self.client.lock(self.name.as_str(), Some(options)).await?;
        self.key = response.key().to_vec();
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        self.client.unlock(self.key.as_slice()).await?;
        Ok(())
    }
}

/// The same members, called through their JSON gateway.
pub struct EtcdGateway(pub Arc<Etcd>);

#[async_trait]
impl System for EtcdGateway {
    fn servers(&self) -> &[Server] {
        self.0.servers()
    }

    async fn version(&self) -> Result<String> {
        self.0.version().await
    }

    async fn leader(&self) -> Result<usize> {
        self.0.leader().await
    }

    async fn connect(&self, server: usize, resources: &[String]) -> Result<Clients> {
        let address = self.0.endpoints[server].trim_start_matches("http://");
        let mut clients = Clients::new();
        for resource in resources {
            let mut connection = JsonConnection::open(address).await?;
            let grant = json!({ "TTL": LEASE_SECONDS });
            let lease = connection.post("/v3/lease/grant", &grant).await?;
            clients.push(Box::new(JsonKey {
                connection,
                key: BASE64_STANDARD.encode(resource),
                lease: lease["ID"].as_str().context("no lease")?.to_owned(),
            }));
        }
        Ok(clients)
    }
}

/// Makes the calls of [`Key`] in JSON, where keys are in Base64 and 64-bit numbers are strings.
struct JsonKey {
    connection: JsonConnection,
    key: String,
    lease: String,
}

#[async_trait]
impl LockClient for JsonKey {
    async fn acquire(&mut self) -> Result<()> {
        let acquire = json!({
            "compare": [{ "key": self.key, "target": "CREATE", "result": "EQUAL", "create_revision": "0" }],
            "success": [{ "request_put": { "key": self.key, "lease": self.lease } }],
        });
        let response = self.connection.post("/v3/kv/txn", &acquire).await?;
        ensure!(response["succeeded"] == true, "held: {response}");
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        let delete = json!({ "key": self.key });
        let response = self.connection.post("/v3/kv/deleterange", &delete).await?;
        ensure!(response["deleted"] == "1", "not held: {response}");
        Ok(())
    }
}
