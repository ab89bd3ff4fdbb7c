//! Three fencepost nodes, called through the client library, by single gRPC calls or through the JSON API.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use async_trait::async_trait;
use fencepost::grant::Ttl;
use fencepost::resource::{Holder, ResourceName};
use fencepost::token::TokenValue;
use fencepost::{AcquireOutcome, Client, HeldLock, Options, ReleaseOutcome};
use fencepost_proto::v1::issuer_client::IssuerClient;
use fencepost_proto::v1::{AcquireRequest, ReleaseRequest, acquire_response, release_response};
use serde_json::{Value, json};
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

use super::json::JsonConnection;
use super::{Clients, LockClient, System};
use crate::server::{self, Server};

const TTL_MS: u64 = 30_000;

/// The deadline of a single call, and how long a client waits in the queue.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Whether a cluster has TLS and access control.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Security {
    None,
    Tls,
}

/// Who may use a secured cluster: a client with the certificate that [`create_certificates`] made.
const ACCESS_FILE: &str = "[bench]\ncertificates = [\"bench\"]\nhold = [\"*\"]\n";

pub struct Cluster {
    servers: Vec<Server>,
    endpoints: Vec<String>,
    client_options: Options,
}

impl Cluster {
    pub fn start(parent: &Path, program: &Path, security: Security) -> Result<Arc<Self>> {
        let program = program
            .to_str()
            .context("the path of fencepost is not UTF-8")?;
        let ports: [u16; 9] = server::free_ports()?;
        let address = |port: usize| format!("127.0.0.1:{}", ports[port]);
        let peers = format!("1={},2={},3={}", address(3), address(4), address(5));
        let (name, settings, client_options) = match security {
            Security::None => ("fencepost", Vec::new(), Options::default()),
            Security::Tls => {
                let directory = server::create_directory(parent, "fencepost-certificates")?;
                create_certificates(&directory, program)?;
                let path = |name| directory.join(name).display().to_string();
                let settings = vec![
                    format!("--tls-cert={}", path("node.pem")),
                    format!("--tls-key={}", path("node-key.pem")),
                    format!("--tls-ca={}", path("ca.pem")),
                    format!("--access-file={}", path("access.toml")),
                ];
                let options = Options::default()
                    .ca(path("ca.pem"))
                    .certificate(path("bench.pem"), path("bench-key.pem"));
                ("fencepost-secured", settings, options)
            }
        };
        let mut servers = Vec::new();
        for id in 1..=3 {
            let directory = server::create_directory(parent, &format!("{name}-{id}"))?;
            let node_id = id.to_string();
            let (client, peer, http) = (address(id - 1), address(id + 2), address(id + 5));
            fs::write(directory.join("node.toml"), "join = false\n")?;
            let mut arguments = vec![
                "serve",
                "--config=node.toml",
                "--node-id",
                &node_id,
                "--data-dir=data",
                "--issuer=bench",
                "--listen",
                &client,
                "--peer-listen",
                &peer,
                "--http-listen",
                &http,
                "--peers",
                &peers,
            ];
            arguments.extend(settings.iter().map(String::as_str));
            servers.push(Server::start(&directory, program, &arguments)?);
        }
        let endpoints = (0..3).map(address).collect();
        Ok(Arc::new(Self {
            servers,
            endpoints,
            client_options,
        }))
    }
}

/// Creates the files of a secured cluster and of its client.
fn create_certificates(directory: &Path, program: &str) -> Result<()> {
    let cert =
        |arguments: &[&str]| server::prepare(directory, program, &[&["cert"], arguments].concat());
    cert(&["ca"])?;
    cert(&["node", "127.0.0.1", "--out", "node"])?;
    cert(&["client", "bench"])?;
    Ok(fs::write(directory.join("access.toml"), ACCESS_FILE)?)
}

/// How clients call the cluster.
#[derive(Clone, Copy)]
pub enum Api {
    Library,
    SingleCalls,
    Json,
}

pub struct Fencepost {
    pub cluster: Arc<Cluster>,
    pub api: Api,
}

impl Fencepost {
    fn client(&self, server: usize) -> Result<Client> {
        let endpoint = &self.cluster.endpoints[server];
        Ok(Client::connect(
            [endpoint],
            self.cluster.client_options.clone(),
        )?)
    }
}

#[async_trait]
impl System for Fencepost {
    fn servers(&self) -> &[Server] {
        &self.cluster.servers
    }

    async fn leader(&self) -> Result<usize> {
        let client = self.client(0)?;
        client.status().await?;
        let leader = client
            .leader()
            .context("fencepost has no leader")?
            .to_string();
        let mut endpoints = self.cluster.endpoints.iter();
        endpoints
            .position(|endpoint| *endpoint == leader)
            .context("unknown leader")
    }

    async fn connect(&self, server: usize, resources: &[String]) -> Result<Clients> {
        let endpoint = &self.cluster.endpoints[server];
        let client = match self.api {
            Api::Library => self.client(server)?,
            Api::SingleCalls => return SingleCalls::connect(endpoint, resources).await,
            Api::Json => return JsonCalls::connect(endpoint, resources).await,
        };
        let mut clients = Clients::new();
        for resource in resources {
            let client = LibraryClient::new(&client, resource)?;
            clients.push(Box::new(client));
        }
        Ok(clients)
    }

    async fn connect_waiter(&self, server: usize, resource: &str) -> Result<Box<dyn LockClient>> {
        Ok(Box::new(Waiter {
            client: self.client(server)?,
            resource: resource.parse()?,
            lock: None,
        }))
    }
}

struct LibraryClient {
    client: Client,
    resource: ResourceName,
    holder: Holder,
    token: Option<TokenValue>,
}

impl LibraryClient {
    fn new(client: &Client, resource: &str) -> Result<Self> {
        Ok(Self {
            client: client.clone(),
            resource: resource.parse()?,
            holder: client.unique_holder(None),
            token: None,
        })
    }
}

#[async_trait]
impl LockClient for LibraryClient {
    async fn acquire(&mut self) -> Result<()> {
        let (resource, holder) = (self.resource.clone(), self.holder.clone());
        let mut request = self
            .client
            .acquire_request(resource, holder, Ttl::from_ms(TTL_MS)?);
        match self.client.acquire_with(&mut request).await? {
            AcquireOutcome::Granted(grant) => self.token = Some(grant.token.value()),
            other => bail!("{} was not granted: {other:?}", self.resource),
        }
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        let token = self.token.take().context("the lock is not held")?;
        let released = self
            .client
            .release(&self.resource, &self.holder, token)
            .await?;
        ensure!(released == ReleaseOutcome::Released, "{released:?}");
        Ok(())
    }
}

/// Waits in the queue with [`Client::hold`], which claims the grant before it returns, as every holder must.
struct Waiter {
    client: Client,
    resource: ResourceName,
    lock: Option<HeldLock>,
}

#[async_trait]
impl LockClient for Waiter {
    async fn acquire(&mut self) -> Result<()> {
        let hold = self.client.hold(&self.resource).ttl(Ttl::from_ms(TTL_MS)?);
        self.lock = Some(hold.wait(TIMEOUT).await?);
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        let lock = self.lock.take().context("the lock is not held")?;
        let released = lock.release().await?;
        ensure!(released == ReleaseOutcome::Released, "{released:?}");
        Ok(())
    }
}

/// A program without the client library, with the calls that it would make in any language.
pub(super) struct SingleCalls {
    issuer: IssuerClient<Channel>,
    resource: String,
    token: u64,
}

impl SingleCalls {
    /// Creates a client for each resource. They share a connection.
    pub(super) async fn connect(endpoint: &str, resources: &[String]) -> Result<Clients> {
        let endpoint = Endpoint::from_shared(format!("http://{endpoint}"))?;
        let issuer = IssuerClient::new(endpoint.connect().await?);
        let client = |resource: &String| -> Box<dyn LockClient> {
            Box::new(Self {
                issuer: issuer.clone(),
                resource: resource.clone(),
                token: 0,
            })
        };
        Ok(resources.iter().map(client).collect())
    }

    fn request<T>(message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(TIMEOUT);
        request
    }
}

#[async_trait]
impl LockClient for SingleCalls {
    async fn acquire(&mut self) -> Result<()> {
        let message = AcquireRequest {
            resource: self.resource.clone(),
            holder: self.resource.clone(),
            ttl_ms: TTL_MS,
            request_id: rand::random::<[u8; 16]>().to_vec().into(),
            ..AcquireRequest::default()
        };
        let response = self.issuer.acquire(Self::request(message)).await?;
        let outcome = response.into_inner().outcome;
        let Some(acquire_response::Outcome::Granted(granted)) = outcome else {
            bail!("{} was not granted: {outcome:?}", self.resource);
        };
        self.token = granted.token.context("the grant has no token")?.value;
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        let message = ReleaseRequest {
            resource: self.resource.clone(),
            holder: self.resource.clone(),
            token: self.token,
        };
        let response = self.issuer.release(Self::request(message)).await?;
        let outcome = response.into_inner().outcome;
        let released = matches!(outcome, Some(release_response::Outcome::Released(_)));
        ensure!(released, "{} was not released: {outcome:?}", self.resource);
        Ok(())
    }
}

/// A program that uses the JSON API.
struct JsonCalls {
    connection: JsonConnection,
    resource: String,
    lease: Value,
}

impl JsonCalls {
    async fn connect(endpoint: &str, resources: &[String]) -> Result<Clients> {
        let mut clients = Clients::new();
        for resource in resources {
            clients.push(Box::new(Self {
                connection: JsonConnection::open(endpoint).await?,
                resource: resource.clone(),
                lease: Value::Null,
            }));
        }
        Ok(clients)
    }
}

#[async_trait]
impl LockClient for JsonCalls {
    async fn acquire(&mut self) -> Result<()> {
        let id = format!("{:032x}", rand::random::<u128>());
        let request = json!({ "resource": self.resource, "ttl_ms": TTL_MS, "request_id": id });
        let lease = self.connection.post("/v1/acquire", &request).await?;
        let granted = lease["resource"] == self.resource && lease["token"].is_string();
        ensure!(granted, "{} was not granted: {lease}", self.resource);
        self.lease = lease;
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        let response = self.connection.post("/v1/release", &self.lease).await?;
        let released = response["outcome"] == "released";
        ensure!(released, "{} was not released: {response}", self.resource);
        Ok(())
    }
}
