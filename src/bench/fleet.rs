//! Many clients with separate connections, like separate processes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use fencepost::{AcquireOutcome, Client, Error, NodeStatus, Renewal};
use fencepost_core::grant::Ttl;
use fencepost_core::resource::{Holder, ResourceName};
use tokio::task::JoinSet;

use super::super::caller::{Caller, NextStep};
use super::super::connection;
use super::super::exit::{Failure, REFUSED};
use super::load::invalid_prefix;
use super::progress::{print, with_progress};

/// How many setup calls run at a time, over all clients.
const SETUP_CALLS_MAX: u32 = 256;

pub(super) struct Fleet {
    /// A separate client for status calls and background loads.
    pub(super) caller: Caller,
    pub(super) clients: Vec<Client>,
    pub(super) status: NodeStatus,
}

/// The reason why the setup of a load failed.
pub(super) enum SetupError {
    Call(Error),
    /// A call had an unexpected outcome.
    Outcome(Failure),
}

impl From<Error> for SetupError {
    fn from(error: Error) -> Self {
        Self::Call(error)
    }
}

impl From<Failure> for SetupError {
    fn from(failure: Failure) -> Self {
        Self::Outcome(failure)
    }
}

#[derive(Debug, Clone)]
pub(super) struct LeaseNames {
    pub(super) resource: ResourceName,
    pub(super) holder: Holder,
}

impl LeaseNames {
    pub(super) fn new(prefix: &str, n: u32) -> Result<Self, Failure> {
        Ok(Self {
            resource: ResourceName::new(format!("{prefix}/{n:06}")).map_err(invalid_prefix)?,
            holder: Holder::new(format!("{prefix}-{n}")).map_err(invalid_prefix)?,
        })
    }

    /// Acquires the lease. If it is held, another run uses the same prefix.
    pub(super) async fn acquire(self, client: &Client, ttl: Ttl) -> Result<Renewal, SetupError> {
        match client.acquire(&self.resource, &self.holder, ttl).await? {
            AcquireOutcome::Granted(grant) => Ok(grant.renewal()),
            AcquireOutcome::HeldByOther(by) => Err(acquire_failed(&self.resource, by).into()),
            AcquireOutcome::Ended(ended) => Err(acquire_failed(&self.resource, ended.how).into()),
            AcquireOutcome::LeftQueue(how) => Err(acquire_failed(&self.resource, how).into()),
        }
    }
}

/// The error for an unexpected outcome of an acquire.
pub(super) fn acquire_failed(resource: &ResourceName, reason: impl std::fmt::Display) -> Failure {
    Failure::new(REFUSED, format_args!("cannot acquire {resource}: {reason}"))
        .hint("Check whether another load uses the same --prefix.")
}

impl Fleet {
    pub(super) async fn open(options: &connection::Options, count: u32) -> Result<Self, Failure> {
        let caller = Caller::open(options, 1)?;
        let clients = (0..count).map(|_| Ok(Caller::open(options, 1)?.client));
        let clients = clients.collect::<Result<_, Failure>>()?;
        let status = caller.client.status().await;
        let status = status.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
        Ok(Self {
            caller,
            clients,
            status,
        })
    }

    /// Calls `work` for each number below `count`, spread over the clients, and prints the progress. Returns
    /// the results per client.
    pub(super) async fn run_numbered<T, F>(
        &self,
        what: &str,
        count: u32,
        work: impl Fn(Client, u32) -> F + Clone + Send + 'static,
    ) -> Result<Vec<Vec<T>>, Failure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, SetupError>> + Send,
    {
        let done = Arc::new(AtomicU32::new(0));
        let clients = u32::try_from(self.clients.len()).unwrap_or(u32::MAX);
        // Each client gets the same number of tasks.
        let tasks = (SETUP_CALLS_MAX / clients).max(1) * clients;
        let mut running = JoinSet::new();
        for (task, (client_index, client)) in
            (0..tasks).zip(self.clients.iter().enumerate().cycle())
        {
            let (client, work, done) = (client.clone(), work.clone(), Arc::clone(&done));
            running.spawn(async move {
                let mut results = Vec::new();
                for number in (task..count).step_by(usize::try_from(tasks).unwrap_or(usize::MAX)) {
                    results.push(work(client.clone(), number).await?);
                    done.fetch_add(1, Ordering::Relaxed);
                }
                Ok::<_, SetupError>((client_index, results))
            });
        }
        let all = async {
            let mut per_client: Vec<Vec<T>> = self.clients.iter().map(|_| Vec::new()).collect();
            while let Some(joined) = running.join_next().await {
                let (client_index, results) =
                    joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))?;
                per_client[client_index].extend(results);
            }
            Ok::<_, SetupError>(per_client)
        };
        let progress = || {
            print(format_args!(
                "{what}: {} of {count}",
                done.load(Ordering::Relaxed)
            ))
        };
        match with_progress(Duration::from_secs(1), all, progress).await? {
            Some(Ok(per_client)) => Ok(per_client),
            Some(Err(error)) => Err(self.setup_failure(error)),
            None => Err(interrupted()),
        }
    }

    /// Turns a setup error into the failure of the command.
    pub(super) fn setup_failure(&self, error: SetupError) -> Failure {
        match error {
            SetupError::Call(error) => self.caller.report_error(&error, &NextStep::none()),
            SetupError::Outcome(failure) => failure,
        }
    }

    /// Acquires `count` leases with names below `prefix`.
    pub(super) async fn acquire_leases(
        &self,
        prefix: &str,
        count: u32,
        ttl: Ttl,
    ) -> Result<Vec<Vec<Renewal>>, Failure> {
        let prefix = prefix.to_owned();
        self.run_numbered("acquiring leases", count, move |client, number| {
            let lease = LeaseNames::new(&prefix, number);
            async move { lease?.acquire(&client, ttl).await }
        })
        .await
    }
}

/// The error for Ctrl-C during the setup.
pub(super) fn interrupted() -> Failure {
    Failure::new(
        super::super::exit::UNEXPECTED,
        "interrupted before the measurement",
    )
}
