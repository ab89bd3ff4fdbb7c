//! The environment of the demo: a temporary directory, the nodes, a client and a guarded file.

use std::{path::PathBuf, time::Duration};

use fencepost::{AcquireOutcome, AcquiredGrant, Client, HeldBy, Leader, LiveGrant, Options};
use fencepost_core::{
    grant::Ttl,
    resource::{Holder, IssuerName, NameError, ResourceName},
};
use fencepost_guards::Mark;

use super::holder::{self, Files};
use super::holder_process::HolderProcess;
use super::nodes::NodeProcesses;
use crate::output::exit::{Failure, UNEXPECTED};

/// The issuer name of the demo cluster, which the guard checks.
const ISSUER: &str = "demo";

const FILES: &str = "reports";

/// How long a call may take, including the start of the cluster.
const TIMEOUT: Duration = Duration::from_secs(20);

const POLL_INTERVAL: Duration = Duration::from_millis(25);

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Everything that must be cleaned up at the end.
pub(super) struct Environment {
    pub(super) nodes: NodeProcesses,
    pub(super) client: Client,
    files: Files,
    pub(super) holder_process: Option<HolderProcess>,
    issuer: IssuerName,
    directory: tempfile::TempDir,
}

impl Environment {
    /// Creates the directory and the file. Does not start any process.
    pub(super) async fn create() -> Result<Self, Failure> {
        let directory = tempfile::Builder::new()
            .prefix("fencepost-demo-")
            .tempdir()?;
        let issuer = IssuerName::new(ISSUER).map_err(invalid_name)?;
        let nodes = NodeProcesses::plan(directory.path(), ISSUER)?;
        let client = Client::connect(nodes.endpoints(), Options::default().timeout(TIMEOUT))
            .map_err(|error| Failure::new(UNEXPECTED, error))?;
        let files = holder::open_files(&directory.path().join(FILES), issuer.clone())
            .map_err(|error| Failure::new(UNEXPECTED, error))?;
        Ok(Self {
            nodes,
            client,
            files,
            holder_process: None,
            issuer,
            directory,
        })
    }

    /// Waits until all running nodes report the same leader. If `not` is given, the leader must be another
    /// node.
    pub(super) async fn leader(&mut self, not: Option<u64>) -> Result<Leader, Failure> {
        let found = async {
            loop {
                self.nodes.check_running()?;
                if let Some(leader) = self
                    .common_leader()
                    .await
                    .filter(|leader| Some(leader.node_id) != not)
                {
                    return Ok(leader);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(TIMEOUT, found)
            .await
            .unwrap_or_else(|_| {
                let waited = TIMEOUT.as_secs();
                let message = format!("the nodes did not agree on a leader within {waited} s");
                Err(Failure::new(UNEXPECTED, message))
            })
    }

    /// Returns the leader if all running nodes report the same one.
    async fn common_leader(&self) -> Option<Leader> {
        let mut common_leader: Option<Leader> = None;
        for id in self.nodes.ids().filter(|id| self.nodes.pid(*id).is_some()) {
            let address = self.nodes.endpoint(id)?.to_string().parse().ok()?;
            let reported = self.client.status_of(&address).await.ok()?.leader?;
            let other = common_leader.get_or_insert_with(|| reported.clone());
            if (other.node_id, other.term) != (reported.node_id, reported.term) {
                return None;
            }
        }
        common_leader
    }

    pub(super) fn start_holder(
        &mut self,
        name: &str,
        resource: &str,
        ttl: Ttl,
    ) -> Result<(), Failure> {
        let args = holder::Args {
            name: Holder::new(name).map_err(invalid_name)?,
            resource: resource_name(resource)?,
            ttl_ms: ttl.as_ms(),
            directory: self.directory.path().join(FILES),
            issuer: self.issuer.clone(),
            nodes: self.nodes.endpoints(),
        };
        self.holder_process = Some(HolderProcess::start(&args, self.directory.path())?);
        Ok(())
    }

    /// The process of holder A, which must have been started.
    pub(super) fn holder_process(&mut self) -> Result<&mut HolderProcess, Failure> {
        self.holder_process
            .as_mut()
            .ok_or_else(|| Failure::new(UNEXPECTED, "the holder has not been started"))
    }

    pub(super) async fn acquire(
        &mut self,
        holder: &str,
        resource: &str,
        ttl: Ttl,
    ) -> Result<Result<AcquiredGrant, HeldBy>, Failure> {
        let holder = Holder::new(holder).map_err(invalid_name)?;
        let resource = resource_name(resource)?;
        let outcome = self.client.acquire(&resource, &holder, ttl).await;
        // If a node has stopped, its log explains more than the failed call.
        self.nodes.check_running()?;
        match outcome.map_err(|error| Failure::new(UNEXPECTED, error))? {
            AcquireOutcome::Granted(grant) => Ok(Ok(grant)),
            AcquireOutcome::HeldByOther(held) => Ok(Err(held)),
            AcquireOutcome::Ended(ended) => {
                let message = format!("the grant has already ended: {}", ended.how);
                Err(Failure::new(UNEXPECTED, message))
            }
            AcquireOutcome::LeftQueue(how) => {
                let message = format!("the request left the queue unexpectedly: {how}");
                Err(Failure::new(UNEXPECTED, message))
            }
        }
    }

    pub(super) async fn acquire_with_retries(
        &mut self,
        holder: &str,
        resource: &str,
        ttl: Ttl,
    ) -> Result<AcquiredGrant, Failure> {
        let granted = async {
            loop {
                if let Ok(grant) = self.acquire(holder, resource, ttl).await? {
                    return Ok(grant);
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        tokio::time::timeout(TIMEOUT, granted)
            .await
            .unwrap_or_else(|_| {
                let waited = TIMEOUT.as_secs();
                let message = format!("{holder} was not granted {resource} within {waited} s");
                Err(Failure::new(UNEXPECTED, message))
            })
    }

    pub(super) async fn current_grant(
        &mut self,
        resource: &str,
    ) -> Result<Option<LiveGrant>, Failure> {
        let found = self.client.inspect(&resource_name(resource)?).await;
        self.nodes.check_running()?;
        found
            .map(|found| found.grant)
            .map_err(|error| Failure::new(UNEXPECTED, error))
    }

    pub(super) async fn write(&self, grant: &AcquiredGrant, text: &str) -> Result<(), Failure> {
        let sequencer = &grant.sequencer;
        self.files
            .apply(&sequencer.resource, text.as_bytes(), sequencer)
            .await
            .map_err(|error| Failure::new(UNEXPECTED, error))
    }

    pub(super) async fn read(&self, resource: &str) -> Result<Option<(Vec<u8>, Mark)>, Failure> {
        self.files
            .store()
            .read(&resource_name(resource)?)
            .await
            .map_err(|error| Failure::new(UNEXPECTED, error))
    }

    /// Stops all processes and deletes the directory unless `keep` is set.
    pub(super) async fn clean_up(mut self, keep: bool) -> Result<Option<PathBuf>, Failure> {
        if let Some(holder_process) = self.holder_process.take() {
            holder_process.kill().await?;
        }
        self.nodes.sigkill_all().await?;
        if keep {
            return Ok(Some(self.directory.keep()));
        }
        self.directory.close()?;
        Ok(None)
    }
}

fn resource_name(name: &str) -> Result<ResourceName, Failure> {
    ResourceName::new(name).map_err(invalid_name)
}

fn invalid_name(error: NameError) -> Failure {
    Failure::new(UNEXPECTED, error)
}
