//! What the script of a run can do. It runs on the host of the clients.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use fencepost::resource::{Holder, ResourceName};
use fencepost_dial::simulation::TcpStream;
use fencepost_proto::v1::{ResponseHeader, StatusResponse};
use fencepost_testing::{
    checks::{RunHistory, RunInfo},
    history::{audit::NodeAudit, recorder::Recorder},
    rng::Rng,
    workload::client::{self, RunState},
};
use futures_util::future::{join, join_all};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    runtime::Handle,
    time::{sleep, timeout},
};

use crate::{
    clients::{Clients, node_clients},
    control::{Control, HTTP_PORT, Host, address},
    faults::Nemesis,
    log, observer,
};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// For everything that has no promised bound. A replacement may wait 30 s for each of two members.
const PATIENCE: Duration = Duration::from_secs(180);

pub(crate) struct Script {
    pub(crate) control: Arc<Control>,
    pub(crate) clients: Clients,
    pub(crate) nemesis: Nemesis,
    /// The processes for holders, which can be paused.
    pub(crate) holders: Vec<Handle>,
    pub(crate) rng: Rng,
}

impl Script {
    pub(crate) fn new(
        control: Arc<Control>,
        recorder: Recorder,
        holders: Vec<Handle>,
        rng: &Rng,
    ) -> Self {
        let mut clients = Clients {
            control: Arc::clone(&control),
            recorder,
            state: RunState {
                load: control.scenario.load,
                ..RunState::default()
            },
            rng: rng.fork(1),
        };
        let nemesis = Nemesis {
            control: Arc::clone(&control),
            operator: clients.library(),
            rng: rng.fork(2),
        };
        Self {
            control,
            clients,
            nemesis,
            holders,
            rng: rng.fork(3),
        }
    }

    /// Waits until all initial members have applied an entry.
    pub(crate) async fn wait_for_cluster(&self) -> ResponseHeader {
        let hosts: Vec<Host> = (1..=self.control.scenario.nodes).collect();
        let has_applied =
            |all: &[StatusResponse]| all.iter().all(|status| status.applied_index > 0);
        let status = expect("the cluster forms", self.wait_for(&hosts, has_applied)).await;
        status.header.unwrap()
    }

    /// Acquires every resource of the workload, for the RECOVERY check. A majority must be healthy from now on.
    pub(crate) async fn probe(&mut self) -> RunInfo {
        log::note("a majority is healthy");
        let scenario = &self.control.scenario;
        let info = RunInfo {
            healed_at: Some(self.clients.recorder.now()),
            resources: scenario.load.resource_names(),
            recovery_bound: scenario.recovery_bound(),
            ..RunInfo::default()
        };
        let deadline = Instant::now() + 2 * info.recovery_bound;
        let probes = (400..).zip(&info.resources).map(|(id, resource)| {
            let mut client = self.clients.test_client(id);
            async move { client::probe(&mut client, resource, deadline).await }
        });
        let probes = join_all(probes);
        let library = timeout(info.recovery_bound, self.acquire_with_library());
        if join(probes, library).await.1.is_err() {
            log::fail(format!(
                "RECOVERY: the library got no grant within {:?}",
                info.recovery_bound
            ));
        }
        info
    }

    /// This client has been there from the start, so it may know an old leader, and have dead connections.
    async fn acquire_with_library(&self) {
        let (resource, holder) = (
            ResourceName::new("probed").unwrap(),
            Holder::new("probe").unwrap(),
        );
        loop {
            match self
                .nemesis
                .operator
                .hold(&resource)
                .take_over(&holder)
                .await
            {
                // It would otherwise add entries to the log while the nodes catch up.
                Ok(held) => return drop(held.release().await),
                Err(error) => log::note(format_args!("the library's probe: {error}")),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) async fn wait_until_caught_up(&self) {
        let mut hosts = self.control.node_hosts();
        hosts.retain(|host| self.control.leaving.get() != Some(host));
        let are_equal = |all: &[StatusResponse]| {
            let last = all[0].last_log_index;
            all.iter()
                .all(|status| status.applied_index == last && status.last_log_index == last)
        };
        expect(
            "all nodes are ready",
            join_all(hosts.iter().copied().map(wait_until_ready)),
        )
        .await;
        expect("all nodes catch up", self.wait_for(&hosts, are_equal)).await;
    }

    /// Returns the status of the first host.
    pub(crate) async fn wait_for(
        &self,
        hosts: &[Host],
        is_done: impl Fn(&[StatusResponse]) -> bool,
    ) -> StatusResponse {
        let nodes = node_clients(&self.control);
        loop {
            let calls = hosts
                .iter()
                .map(|host| nodes[usize::from(*host) - 1].status());
            let all: Result<Vec<_>, _> = join_all(calls).await.into_iter().collect();
            match all {
                Ok(mut all) if is_done(&all) => return all.swap_remove(0),
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }

    pub(crate) fn history(&self, info: RunInfo) -> RunHistory {
        let machines = self.control.machines();
        let audits = machines.iter().map(|(host, machine)| {
            let text = machine.audit_log.lock().unwrap();
            NodeAudit {
                was_removed: self.control.leaving.get() == Some(host),
                ..observer::audit(*host, &text)
            }
        });
        RunHistory::new(self.clients.recorder.history(), audits.collect(), info)
    }
}

/// Asks `/readyz`. An error has the response, or says why there is none.
pub(crate) async fn check_ready(host: Host) -> Result<(), String> {
    let exchange = async {
        let mut stream = TcpStream::connect(address(host, HTTP_PORT)).await?;
        stream
            .write_all(b"GET /readyz HTTP/1.1\r\nhost: node\r\n\r\n")
            .await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        io::Result::Ok(response)
    };
    match timeout(Duration::from_secs(2), exchange).await {
        Ok(Ok(response)) if response.starts_with("HTTP/1.1 200") => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

async fn wait_until_ready(host: Host) {
    while check_ready(host).await.is_err() {
        sleep(POLL_INTERVAL).await;
    }
}

/// A failure ends the run.
pub(crate) async fn expect<T>(what: &str, future: impl Future<Output = T>) -> T {
    let Ok(value) = timeout(PATIENCE, future).await else {
        log::fail(format!(
            "PROGRESS: expected within {PATIENCE:?} that {what}"
        ));
        return std::future::pending().await;
    };
    value
}
