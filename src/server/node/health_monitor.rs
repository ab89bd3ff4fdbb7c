//! Monitors the health of a node and reports it to HTTP health checks, metrics and the gRPC health
//! service.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use fencepost_issuer::Replica;
use fencepost_tls::NodeTls;
use tonic_health::{ServingStatus, server::HealthReporter};

use super::lock_ages::LockAges;
use crate::{
    access::AccessControl,
    api::{Api, SERVICE_NAMES},
    clock,
    port::ConnectionLimit,
    raft::{RaftNode, Role},
    store::SharedStore,
    telemetry::{self, Metrics, ProbeHandler, Sample, SampleValue, sampled},
};

/// Interval between checks of the readiness.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of due leases to count.
const DUE_COUNTED_MAX: usize = 100_000;

/// Answers health checks and collects metrics.
pub(super) struct HealthMonitor {
    pub(super) raft: RaftNode,
    pub(super) store: SharedStore,
    pub(super) metrics: Arc<Metrics>,
    pub(super) api: Api,
    pub(super) lock_ages: LockAges,
    pub(super) client_connections: ConnectionLimit,
    pub(super) http_connections: ConnectionLimit,
    pub(super) tls: Option<NodeTls>,
    pub(super) access: Option<AccessControl>,
    /// How often the log has warned of a slow disk.
    pub(super) slow_disk_warnings: telemetry::Counter,
    pub(super) started: Instant,
    pub(super) stopping: AtomicBool,
}

impl HealthMonitor {
    /// Reports the node as not ready from now on.
    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    /// Updates the gRPC health service and logs changes, until the node shuts down.
    pub(super) async fn run(self: Arc<Self>, health: HealthReporter) {
        let mut leadership = self.raft.leadership();
        let mut leader = leadership
            .borrow()
            .leader
            .as_ref()
            .map(|leader| leader.node_id);
        let mut served = None;
        loop {
            let ready = self.check_ready();
            if served != Some(ready.is_ok()) {
                served = Some(ready.is_ok());
                set_health(&health, ready.as_ref().err()).await;
            }
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
            self.api.log_tokens_ahead(clock::now());
            let now = leadership.borrow_and_update().clone();
            let leads = now.leader.as_ref().map(|leader| leader.node_id);
            if leads.is_some() && leads != leader {
                leader = leads;
                self.metrics.leader_changes.inc();
            }
        }
    }

    fn samples(&self) -> Vec<Sample> {
        let now = clock::now();
        let (status, raft) = (self.api.status(), self.raft.status());
        let count = |replica: &Replica| {
            let machine = replica.machine();
            let due = replica.due(now, DUE_COUNTED_MAX).len();
            (due, machine.marks_len(), machine.marks_bytes())
        };
        let (due, marks, marks_bytes) = self.raft.state().read(count).unwrap_or_default();
        let voters = status.members.iter().filter(|member| member.voter).count();
        let leader = raft.leadership.leader.map_or(0, |leader| leader.node_id);
        // A new cluster sets its level before its first floor, and a node that has not applied that does not know it.
        let is_finalize_pending = status.floor > 0 && status.level < status.level_max;
        let mut samples = telemetry::process_samples();
        let mut read = |metric, label: &str, value: SampleValue| {
            samples.push(Sample {
                metric,
                label: label.to_owned(),
                value,
            });
        };
        for (metric, value) in [
            (sampled::TERM, status.term),
            (sampled::LEADER_ID, leader),
            (sampled::VOTERS, number(voters)),
            (sampled::LEARNERS, number(status.members.len() - voters)),
            (sampled::LAST_LOG_INDEX, status.last_log_index),
            (sampled::COMMITTED_INDEX, status.committed_index),
            (sampled::APPLIED_INDEX, status.applied_index),
            (sampled::SNAPSHOT_INDEX, status.snapshot_index),
            (sampled::PURGED_INDEX, status.purged_index),
            (sampled::ELECTIONS, raft.elections),
            (sampled::READY, u64::from(self.check_ready().is_ok())),
            (
                sampled::FOREIGN_ADDRESSES,
                number(self.raft.foreign_addresses()),
            ),
            (sampled::FINALIZE_PENDING, u64::from(is_finalize_pending)),
            (sampled::CLOCK_WRONG, u64::from(self.raft.is_clock_wrong())),
            (sampled::FLOOR_AHEAD, self.raft.floor_ahead().as_secs()),
            (sampled::LIVE_LEASES, status.live_leases),
            (sampled::LEASES_BYTES, status.leases_bytes),
            (sampled::DUE_LEASES, number(due)),
            (sampled::WAITERS, status.waiters),
            (sampled::WAITING_CALLS, status.waiting_calls),
            (sampled::REGISTER_MARKS, number(marks)),
            (sampled::REGISTER_BYTES, marks_bytes),
            (sampled::LAST_TOKEN, status.last_token),
            (sampled::WATCHERS, status.watchers),
            (sampled::HISTORY_BYTES, status.history_bytes),
            (sampled::HISTORY_OLDEST_INDEX, status.history_oldest_index),
            (sampled::CALLS_IN_FLIGHT, status.calls),
            (
                sampled::PROPOSALS_IN_FLIGHT,
                number(raft.proposals_in_flight),
            ),
        ] {
            read(metric, "", value.into());
        }
        for (metric, value) in self.local_values(now) {
            read(metric, "", value);
        }
        for member in &status.members {
            if let Some(matched) = member.matched_index {
                let lag = status.last_log_index.saturating_sub(matched);
                read(sampled::MEMBER_LAG, &member.node_id.to_string(), lag.into());
            }
        }
        self.read_labelled(raft.leadership.role, read);
        samples
    }

    /// The metrics of this process and its files.
    fn local_values(&self, now: Instant) -> Vec<(&'static str, SampleValue)> {
        let uptime = now.saturating_duration_since(self.started);
        let tls = self.tls.as_ref();
        vec![
            (sampled::PROCESS_UPTIME_SECONDS, uptime.into()),
            (
                sampled::LATE_SECONDS,
                self.raft.overload().total_delay().into(),
            ),
            (
                sampled::LOG_LINES_DROPPED,
                telemetry::log_queue::dropped_log_lines().into(),
            ),
            (
                sampled::STORAGE_SYNC_AGE_SECONDS,
                self.raft.write_age().into(),
            ),
            (
                sampled::TLS_EXPIRES_AT,
                tls.map_or(0, NodeTls::expires_at).into(),
            ),
            (
                sampled::TLS_CA_EXPIRES_AT,
                tls.map_or(0, NodeTls::ca_expires_at).into(),
            ),
            (
                sampled::TLS_RELOAD_FAILED,
                u64::from(tls.is_some_and(NodeTls::has_failed)).into(),
            ),
        ]
    }

    /// Collects the metrics with a label for the role or the port.
    fn read_labelled(
        &self,
        role: Role,
        mut read: impl FnMut(&'static str, &'static str, SampleValue),
    ) {
        for known in Role::ALL {
            read(
                sampled::ROLE,
                known.as_str(),
                u64::from(known == role).into(),
            );
        }
        for (port, counts) in [
            ("client", self.client_connections.counts()),
            ("peer", self.raft.peer_connections()),
            ("http", self.http_connections.counts()),
        ] {
            read(sampled::CONNECTIONS, port, counts.open.into());
            read(sampled::CONNECTIONS_REFUSED, port, counts.refused.into());
            read(sampled::ACCEPT_FAILURES, port, counts.failures.into());
            read(
                sampled::TLS_HANDSHAKE_FAILURES,
                port,
                counts.handshake_failures.into(),
            );
        }
    }
}

fn number(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

/// Services in the gRPC health protocol. The empty name stands for the whole node.
fn health_names() -> impl Iterator<Item = &'static str> {
    SERVICE_NAMES.iter().copied().chain([""])
}

async fn set_health(health: &HealthReporter, why: Option<&String>) {
    let status = match why {
        None => {
            tracing::info!("ready");
            ServingStatus::Serving
        }
        Some(why) => {
            tracing::info!(%why, "not ready");
            ServingStatus::NotServing
        }
    };
    for name in health_names() {
        health.set_service_status(name, status).await;
    }
}

/// Reports the node as not serving, and ends the calls that watch its health. They would otherwise
/// stay open and delay the shutdown.
pub(super) async fn end_health_watches(health: &HealthReporter) {
    for name in health_names() {
        health
            .set_service_status(name, ServingStatus::NotServing)
            .await;
    }
    let mut health = health.clone();
    for name in SERVICE_NAMES {
        health.clear_service_status(name).await;
    }
}

impl ProbeHandler for HealthMonitor {
    fn metrics(&self) -> String {
        let mut samples = self.samples();
        samples.extend(self.api.caller_samples());
        samples.extend(self.lock_ages.samples(self.raft.state()));
        samples.extend(self.store.identity().binding().map(|binding| Sample {
            metric: sampled::CLUSTER_INFO,
            label: binding.cluster.to_string(),
            value: SampleValue::Whole(1),
        }));
        self.metrics.encode(samples)
    }

    fn check_health(&self) -> Result<(), String> {
        match self.store.failure().borrow().as_ref() {
            None => Ok(()),
            Some(failure) => Err(failure.to_string()),
        }
    }

    fn check_ready(&self) -> Result<(), String> {
        self.check_health()?;
        if self.stopping.load(Ordering::Relaxed) {
            return Err("this node is stopping".to_owned());
        }
        if let Some(why) = self.raft.why_stuck().or_else(|| self.raft.why_no_part()) {
            return Err(why);
        }
        self.raft.check_reaches_leader(clock::now())?;
        let caught_up = self.raft.check_caught_up(clock::now());
        caught_up.map_err(|behind| behind.to_string())?;
        if self.raft.awaits_promotion() {
            return Err("this node has no vote yet".to_owned());
        }
        Ok(())
    }
}
