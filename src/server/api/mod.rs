//! The gRPC services: convert requests to commands, and outcomes to responses.
//!
//! [`validate`] checks a request, and [`method`] finds the leader. What the leader does is in `issuer/` for
//! lock holders, in `guard/` for guards, in `cluster/` for operators and in `locks/` for dashboards. [`services`] lists
//! all methods, and says how to add one. [`json`] offers some of them over plain HTTP.

mod access;
mod call_limit;
mod caller_limits;
mod callers;
mod cluster;
mod deadline;
mod forwarded;
mod guard;
mod issuer;
mod json;
mod locks;
mod malformed;
mod method;
mod pipeline;
mod propose;
mod renewals;
mod serve;
mod services;
mod turns;
mod validate;
mod watch;

use std::{
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use call_limit::CallLimit;
use caller_limits::LimitedCallers;
use fencepost_core::resource::IssuerName;
use fencepost_issuer::Replica;
use fencepost_proto::{
    failure::{Failure, Reason},
    v1,
};
use guard::TokenAheadAlarm;
use method::CallError;
use propose::{Proposer, read_error};
use renewals::RenewalBatcher;
use tokio::sync::watch::Receiver;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use validate::RequestIdGenerator;

use crate::{
    access::AccessControl,
    clock,
    history::History,
    port::ConnectionLimit,
    raft::{Leadership, RaftNode, Role},
    store::SharedStore,
    telemetry::{CallMetrics, Counter, Metrics},
    waits::Waits,
};

pub use forwarded::ForwardedCalls;
pub(crate) use json::JsonAdmission;
pub use pipeline::PipelineLimits;
#[cfg(test)]
pub(crate) use serve::HTTP2;
pub(crate) use serve::serve_on;
#[allow(deprecated, reason = "released")]
pub use serve::{HEALTH_NAMES, serve};
pub(crate) use services::SERVICE_NAMES;

/// The implementation of all gRPC services. Clones share it.
#[derive(Clone)]
pub struct Api(Arc<ApiInner>);

/// The shared state of an [`Api`].
pub struct ApiInner {
    node_id: u64,
    issuer: String,
    access: Option<AccessControl>,
    limited_callers: LimitedCallers,
    raft: RaftNode,
    store: SharedStore,
    history: Arc<History>,
    waits: Arc<Waits>,
    metrics: Arc<Metrics>,
    counters: ApiCounters,
    ahead_alarm: TokenAheadAlarm,
    request_ids: RequestIdGenerator,
    cluster_id: OnceLock<String>,
    leadership: Receiver<Leadership>,
    proposer: Proposer,
    renewals: RenewalBatcher,
    call_limit: CallLimit,
    connection_limit: ConnectionLimit,
    pipeline_limits: PipelineLimits,
    /// Cancelled when the node stops: ends streams, and calls that wait for more from their callers.
    draining: CancellationToken,
    started: Instant,
}

impl std::ops::Deref for Api {
    type Target = ApiInner;

    fn deref(&self) -> &ApiInner {
        &self.0
    }
}

/// What the services need from the rest of the node.
pub struct ApiDependencies {
    /// The issuer's name.
    pub issuer: IssuerName,
    /// Checks callers. `None` accepts everybody.
    pub access: Option<AccessControl>,
    /// This node's member of the Raft cluster.
    pub raft: RaftNode,
    /// The data directory.
    pub store: SharedStore,
    /// Recent events, for watches.
    pub history: Arc<History>,
    /// Calls that wait in a queue at this node.
    pub waits: Arc<Waits>,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// The limit on concurrent calls, not counting those that wait in a queue.
    pub calls_max: usize,
    /// The connections of the client port.
    pub connection_limit: ConnectionLimit,
    /// The limits of one `Pipeline`.
    pub pipeline_limits: PipelineLimits,
    /// Cancelled when the node stops: ends streams, and calls that wait for more from their callers.
    pub draining: CancellationToken,
    /// When the process started.
    pub started: Instant,
}

impl Api {
    /// Creates the services. They accept calls immediately, but the calls wait until a leader is known.
    pub fn new(dependencies: ApiDependencies) -> Self {
        let ApiDependencies { raft, metrics, .. } = dependencies;
        let identity = dependencies.store.identity();
        let proposer = Proposer::new(raft.clone(), Arc::clone(&metrics));
        let call_limit = CallLimit::new(dependencies.calls_max, raft.in_flight_max());
        Api(Arc::new(ApiInner {
            node_id: identity.node_id,
            issuer: dependencies.issuer.to_string(),
            access: dependencies.access,
            limited_callers: LimitedCallers::default(),
            counters: ApiCounters::new(&metrics),
            ahead_alarm: TokenAheadAlarm::new(&metrics),
            cluster_id: OnceLock::new(),
            leadership: raft.leadership(),
            request_ids: RequestIdGenerator::new(
                identity.instance.to_bytes(),
                dependencies.store.boots(),
            ),
            renewals: RenewalBatcher::start(proposer.clone()),
            proposer,
            raft,
            store: dependencies.store,
            history: dependencies.history,
            waits: dependencies.waits,
            metrics,
            call_limit,
            connection_limit: dependencies.connection_limit,
            pipeline_limits: dependencies.pipeline_limits,
            draining: dependencies.draining,
            started: dependencies.started,
        }))
    }
}

impl ApiInner {
    fn is_leader(&self) -> bool {
        self.leadership.borrow().role == Role::Leader
    }

    /// The response reflects the log up to `applied`.
    fn header(&self, applied: u64) -> v1::ResponseHeader {
        let leader = leader(&self.leadership.borrow());
        v1::ResponseHeader {
            cluster_id: self.cluster_id(),
            issuer: self.issuer.clone(),
            applied_index: applied,
            leader,
            node_id: self.node_id,
            why_no_part: self.raft.why_no_part().unwrap_or_default(),
        }
    }

    fn current_header(&self) -> v1::ResponseHeader {
        let applied = |replica: &Replica| replica.machine().applied().index;
        self.header(self.raft.state().read(applied).unwrap_or(0))
    }

    /// Hexadecimal. Empty until this node belongs to a cluster, and constant afterwards.
    fn cluster_id(&self) -> String {
        if let Some(known) = self.cluster_id.get() {
            return known.clone();
        }
        match self.store.identity().binding() {
            Some(ready) => self
                .cluster_id
                .get_or_init(|| ready.cluster.to_string())
                .clone(),
            None => String::new(),
        }
    }

    /// Afterwards this node's state contains everything that was acknowledged before the call.
    async fn read_barrier(&self, deadline: Instant) -> Result<(), CallError> {
        self.metrics.read_barriers.inc();
        self.raft.read_barrier(deadline).await.map_err(read_error)
    }

    /// Reads the state as of the call. The header has the index that `look` saw, so a watch from there misses nothing.
    async fn read_current<T: Default>(
        &self,
        deadline: Instant,
        look: impl FnOnce(&Replica, Instant) -> T,
    ) -> Result<(v1::ResponseHeader, T), CallError> {
        self.read_barrier(deadline).await?;
        let now = clock::now();
        let look = |replica: &Replica| (replica.machine().applied().index, look(replica, now));
        let (applied, found) = self.raft.state().read(look).unwrap_or_default();
        Ok((self.header(applied), found))
    }

    fn record_call(&self, method: &'static str, took: Duration) {
        match self.counters.calls.iter().find(|(name, _)| *name == method) {
            Some((_, call)) => call.observe(took),
            None => self.metrics.call(method).observe(took),
        }
    }

    /// Counts a failure and converts it to a status.
    fn failure_status(&self, failure: Failure) -> Status {
        failure_status(&self.metrics, failure)
    }

    /// Rejects new grants before the disk is full. Renewals and releases continue.
    fn check_space(&self) -> Result<(), Failure> {
        if !self.store.space_low() {
            return Ok(());
        }
        Err(Failure::new(
            Reason::DiskFull,
            "the leader's disk is nearly full: it makes no new grants until there is space; \
             renewals and releases continue",
        )
        .retry_after(Duration::from_secs(1)))
    }
}

fn failure_status(metrics: &Metrics, failure: Failure) -> Status {
    metrics.failures(failure.reason.name()).inc();
    failure.into_status()
}

fn leader(leadership: &Leadership) -> Option<v1::Leader> {
    leadership.leader.as_ref().map(|leader| v1::Leader {
        node_id: leader.node_id,
        address: leader.client_address.clone(),
        term: leadership.term,
    })
}

struct ApiCounters {
    calls: Vec<(&'static str, CallMetrics)>,
    held_refusals: Counter,
    ended_refusals: Counter,
    renewals: OutcomeCounters,
    releases: OutcomeCounters,
    admissions: AdmissionCounters,
}

struct AdmissionCounters {
    admitted: Counter,
    stale: Counter,
    foreign: Counter,
    ahead: Counter,
}

struct OutcomeCounters {
    succeeded: Counter,
    ended: Counter,
    unknown: Counter,
}

impl ApiCounters {
    fn new(metrics: &Metrics) -> Self {
        let outcome_counters =
            |succeeded, count: &dyn Fn(&'static str) -> Counter| OutcomeCounters {
                succeeded: count(succeeded),
                ended: count("ended"),
                unknown: count("unknown"),
            };
        // Create these counters at 0, so that the first failure shows as an increase.
        for reason in Reason::all() {
            metrics.failures(reason.name());
        }
        ApiCounters {
            calls: services::MEASURED
                .iter()
                .map(|name| (*name, metrics.call(name)))
                .collect(),
            held_refusals: metrics.refusals("held"),
            ended_refusals: metrics.refusals("ended"),
            renewals: outcome_counters("renewed", &|outcome| metrics.renewals(outcome)),
            releases: outcome_counters("released", &|outcome| metrics.releases(outcome)),
            admissions: AdmissionCounters {
                admitted: metrics.admissions("admitted"),
                stale: metrics.admissions("stale"),
                foreign: metrics.admissions("foreign"),
                ahead: metrics.admissions("ahead"),
            },
        }
    }
}
