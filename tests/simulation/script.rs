//! The course of a run: clients work during faults, then a majority must grant again, then all must catch up.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use fencepost_proto::v1::{ResponseHeader, StatusResponse};
use fencepost_testing::{
    checks::{RunHistory, RunInfo},
    history::{audit::NodeAudit, recorder::Recorder},
    rng::Rng,
    workload::client::{self, RunState},
};
use futures_util::future::join_all;
use tokio::{
    runtime::Handle,
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    clients::{Clients, node_clients},
    control::{Control, Host},
    faults::Nemesis,
    log,
    members::MemberChange,
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// For everything that has no promised bound. A replacement may wait 30 s for each of two members.
const PATIENCE: Duration = Duration::from_secs(180);

pub(crate) struct Script {
    control: Arc<Control>,
    clients: Clients,
    nemesis: Nemesis,
    rng: Rng,
}

impl Script {
    pub(crate) fn new(control: Arc<Control>, rng: &Rng) -> Self {
        let mut clients = Clients {
            control: Arc::clone(&control),
            recorder: Recorder::new(),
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
            rng: rng.fork(3),
        }
    }

    pub(crate) async fn run(&mut self, holders: &[Handle]) -> RunHistory {
        let scenario = self.control.scenario.clone();
        let tasks = self.clients.start(holders);
        if scenario.has_early_faults {
            let _ = timeout(self.rng.millis(500, 3_000), self.new_nemesis().run()).await;
        }
        let formed = expect("the cluster forms", self.wait_for_cluster()).await;
        let watcher = self.clients.watch(formed);
        let (nemesis, delay) = (self.new_nemesis(), self.rng.millis(0, 3_000));
        let member_change = tokio::spawn(async move {
            if let Some(change) = scenario.member_change {
                sleep(delay).await;
                nemesis.change_members(change).await;
            }
        });
        let _ = timeout(scenario.fault_time, self.new_nemesis().run()).await;
        // The other changes leave a healthy majority.
        while scenario.member_change == Some(MemberChange::UnmountedDisks)
            && !member_change.is_finished()
        {
            sleep(POLL_INTERVAL).await;
        }
        let info = self.recover(tasks).await;
        expect("the change of the members ends", member_change)
            .await
            .unwrap();
        expect("all nodes catch up", self.wait_until_caught_up()).await;
        let state = &self.clients.state;
        let operations = self.clients.recorder.history();
        let last_grant = operations
            .iter()
            .filter_map(|op| Some(op.grant()?.index))
            .max();
        state
            .last_index
            .store(last_grant.unwrap_or(1), Ordering::Relaxed);
        let watch = expect("the watcher gets the last grant", watcher)
            .await
            .unwrap();
        let audits = self.audits();
        let mut history = RunHistory::new(operations, audits, info);
        history.watches.push(watch);
        state
            .contradictions
            .lock()
            .unwrap()
            .drain(..)
            .for_each(log::fail);
        log::count("responses replayed", state.replays.load(Ordering::Relaxed));
        log::count(
            "waits resumed at another node",
            state.resumed_waits.load(Ordering::Relaxed),
        );
        log::count(
            "leases that the library lost",
            state.lost_leases.load(Ordering::Relaxed),
        );
        history
    }

    /// Returns the operations of both clusters. Their logs have nothing in common.
    pub(crate) async fn lose_all_disks(&mut self) -> RunHistory {
        log::count("members: all disks lost", 1);
        self.nemesis
            .exchange_disks(&self.control.node_hosts(), Vec::new())
            .await;
        self.probe().await;
        RunHistory::new(
            self.clients.recorder.history(),
            Vec::new(),
            RunInfo::default(),
        )
    }

    fn new_nemesis(&mut self) -> Nemesis {
        Nemesis {
            rng: Rng::new(self.rng.next()),
            ..self.nemesis.clone()
        }
    }

    /// Stops the clients and acquires every resource, while a minority may still be broken.
    async fn recover(&mut self, tasks: JoinSet<()>) -> RunInfo {
        let is_stable = self.control.scenario.member_change.is_none();
        let lasting = is_stable
            .then(|| self.nemesis.lasting_faults())
            .unwrap_or_default();
        log::count(
            "recoveries with a broken minority",
            u64::from(!lasting.is_empty()),
        );
        let lasting = self.control.impose(lasting);
        let healed_at = self.clients.recorder.now();
        log::note("a majority is healthy");
        self.clients.state.stop.store(true, Ordering::Relaxed);
        self.probe().await;
        drop(lasting);
        expect("the clients stop", tasks.join_all()).await;
        RunInfo {
            healed_at: Some(healed_at),
            resources: self.control.scenario.load.resource_names(),
            recovery_bound: self.control.scenario.recovery_bound(),
            ..RunInfo::default()
        }
    }

    async fn probe(&mut self) {
        let deadline = Instant::now() + 2 * self.control.scenario.recovery_bound();
        let resources = self.control.scenario.load.resource_names();
        let probes = (400..).zip(resources).map(|(id, resource)| {
            let mut client = self.clients.test_client(id);
            async move { client::probe(&mut client, &resource, deadline).await }
        });
        join_all(probes).await;
    }

    /// Waits until all initial members have applied an entry.
    async fn wait_for_cluster(&self) -> ResponseHeader {
        let hosts: Vec<Host> = (1..=self.control.scenario.nodes).collect();
        let has_applied =
            |all: &[StatusResponse]| all.iter().all(|status| status.applied_index > 0);
        let status = self.wait_for(&hosts, has_applied).await;
        status.header.unwrap()
    }

    async fn wait_until_caught_up(&self) {
        let mut hosts = self.control.node_hosts();
        hosts.retain(|host| self.control.leaving.get() != Some(host));
        let are_equal = |all: &[StatusResponse]| {
            let last = all[0].last_log_index;
            all.iter()
                .all(|status| status.applied_index == last && status.last_log_index == last)
        };
        self.wait_for(&hosts, are_equal).await;
    }

    /// Returns the status of the first host.
    async fn wait_for(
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

    fn audits(&self) -> Vec<NodeAudit> {
        let machines = self.control.machines();
        let audits = machines.iter().map(|(host, machine)| {
            let text = machine.audit_log.lock().unwrap();
            NodeAudit {
                was_removed: self.control.leaving.get() == Some(host),
                ..NodeAudit::parse((*host).into(), str::from_utf8(&text).unwrap())
            }
        });
        audits.collect()
    }
}

/// A failure ends the run.
async fn expect<T>(what: &str, future: impl Future<Output = T>) -> T {
    let Ok(value) = timeout(PATIENCE, future).await else {
        log::fail(format!(
            "PROGRESS: expected within {PATIENCE:?} that {what}"
        ));
        return std::future::pending().await;
    };
    value
}
