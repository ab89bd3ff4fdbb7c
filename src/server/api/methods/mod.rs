//! What each method does: converts a request to a command or a read, and the outcome to a response.
//!
//! A method is a type that implements [`Method`]. It knows neither how its call arrived, nor whether it was forwarded. The
//! folders follow the services of the protocol:
//!
//! | folder | for |
//! |---|---|
//! | [`issuer`], [`tickets`], [`watch`] | lock holders |
//! | [`guard`] | guards |
//! | [`cluster`] | operators |
//! | [`locks`], [`list_callers`] | people and dashboards |
//!
//! A node that believes that it leads may be deposed, and its state may be stale. So a response about a lock or a mark has
//! one of three sources:
//!
//! 1. The outcome of a committed command ([`propose`], and [`renewals`] for batches). Every change needs one.
//! 2. The state after a read barrier. Reads use it, and so do requests that would change nothing.
//! 3. The state of any node, if no later entry can change the response: a stale token stays stale.

pub(super) mod cluster;
mod counters;
pub(super) mod guard;
pub(super) mod issuer;
pub(super) mod list_callers;
pub(super) mod locks;
mod method;
mod propose;
mod renewals;
mod request_ids;
pub(super) mod tickets;
pub(super) mod watch;

use std::{
    sync::{Arc, Mutex, OnceLock},
    time::Instant,
};

use bytes::Bytes;
use fencepost_tls::NodeTls;

use super::{admission::Admission, base::NodeView};
use crate::{history::History, port::ConnectionLimit, store::SharedStore, waits::Waits};
use counters::MethodCounters;
use guard::TokenAheadAlarm;
use propose::Proposer;
use renewals::RenewalBatcher;
use request_ids::RequestIdGenerator;
use tickets::PendingResumes;

pub(super) use method::{Declared, Execution, Method};
#[cfg(feature = "simulation")]
pub use propose::acquire_in_term;

/// What the methods work with.
pub(super) struct Backend {
    node: Arc<NodeView>,
    admission: Arc<Admission>,
    history: Arc<History>,
    waits: Arc<Waits>,
    proposer: Proposer,
    renewals: RenewalBatcher,
    resumes: PendingResumes,
    request_ids: RequestIdGenerator,
    counters: MethodCounters,
    ahead_alarm: TokenAheadAlarm,
    /// For `Status`, like the following fields.
    connection_limit: ConnectionLimit,
    started: Instant,
    tls: OnceLock<NodeTls>,
    conditions: Mutex<cluster::Conditions>,
}

impl Backend {
    /// Starts the task that batches renewals.
    pub(super) fn new(
        node: Arc<NodeView>,
        admission: Arc<Admission>,
        store: &SharedStore,
        history: Arc<History>,
        waits: Arc<Waits>,
        connection_limit: ConnectionLimit,
        started: Instant,
    ) -> Self {
        let proposer = Proposer::new(node.raft().clone(), Arc::clone(node.metrics()));
        let instance = store.identity().instance.to_bytes();
        Backend {
            renewals: RenewalBatcher::start(proposer.clone()),
            resumes: PendingResumes::default(),
            request_ids: RequestIdGenerator::new(instance, store.boots()),
            counters: MethodCounters::new(node.metrics()),
            ahead_alarm: TokenAheadAlarm::new(node.metrics()),
            node,
            admission,
            history,
            waits,
            proposer,
            connection_limit,
            started,
            tls: OnceLock::new(),
            conditions: Mutex::default(),
        }
    }

    /// Returns an id that no other call gets, at any node.
    pub(super) fn new_request_id(&self) -> Bytes {
        self.request_ids.next()
    }
}
