//! The state that all clones of a client share.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Semaphore, watch};

use super::attempts::Attempts;
use crate::base::address::Address;
use crate::base::clock::{BootInstant, Clock};
use crate::base::closing::Closing;
use crate::base::error::{Cause, Error, ErrorKind};
use crate::base::events::EventQueue;
use crate::base::log::Log;
use crate::base::rng::Rng;
use crate::base::settings::Options;
use crate::leases::cleanup::Cleanup;
use crate::leases::slot_callers::SlotCallers;
use crate::routing::acceptance::Unaccepted;
use crate::routing::known_cluster::{ClusterConflict, KnownCluster};
use crate::routing::last_failure::LastFailure;
use crate::routing::member_lists::MemberLists;
use crate::routing::router::Router;
use crate::routing::slow_nodes::SlowNodes;
use crate::routing::window::{Lane, Window};
use crate::transport::connections::Connections;
use crate::transport::method::{Method, Renew};

/// How many watches of semaphores and shared locks one client keeps. By default, a node allows 1,000 watches for all
/// clients together.
const SLOT_WATCHES_MAX: usize = 64;

pub(crate) struct ClientState {
    pub(crate) options: Options,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Rng,
    pub(crate) connections: Connections,
    pub(crate) resends: AtomicU64,
    pub(crate) closing: Closing,
    /// All endpoints that answered belong to one cluster.
    pub(crate) verified: AtomicBool,
    /// One task verifies the endpoints while the others wait.
    pub(crate) verifying: tokio::sync::Mutex<()>,
    /// Locked while a client with a configured cluster records the other endpoints in the background.
    pub(crate) grace: Arc<tokio::sync::Mutex<()>>,
    /// Locked while such a client checks whether a conflict has ended.
    pub(crate) rechecking: Arc<tokio::sync::Mutex<()>>,
    pub(crate) member_reads: MemberReads,
    pub(crate) cleanup: Cleanup,
    pub(crate) slot_callers: SlotCallers,
    pub(crate) shared_lock_warnings: SharedLockWarnings,
    /// Has a permit for each further watch of a semaphore or a shared lock.
    pub(crate) slot_watches: Semaphore,
    pub(crate) log: Log,
    /// `None` without a listener.
    pub(crate) events: Option<Arc<EventQueue>>,
    /// Grants with lower tokens are lost, because their cluster was replaced.
    pub(crate) lowest_token: watch::Sender<u64>,
    view: Mutex<ClusterView>,
}

/// What the client has learned about the cluster from responses.
pub(crate) struct ClusterView {
    pub(crate) router: Router,
    pub(crate) cluster: Option<KnownCluster>,
    /// Set when the endpoints belong to different clusters.
    pub(crate) conflict: Option<ClusterConflict>,
    /// When the other cluster last answered. Set only with a configured cluster, whose conflicts can end.
    pub(crate) conflict_seen_at: Option<BootInstant>,
    /// The endpoints whose last response came from another cluster than the configured one.
    pub(crate) foreign: BTreeSet<Address>,
    pub(crate) member_lists: MemberLists,
    pub(crate) slow_nodes: SlowNodes,
    pub(crate) window: Window,
    pub(crate) unaccepted: Unaccepted,
    pub(crate) last_failure: LastFailure,
}

/// Makes all tasks of a client share their reads.
#[derive(Default)]
pub(crate) struct MemberReads {
    pub(super) reading: Arc<tokio::sync::Mutex<()>>,
    /// The waiting call that has this lock starts the reads.
    pub(super) polling: tokio::sync::Mutex<()>,
}

/// The warnings about shared locks that a client has given. It gives each once.
#[derive(Default)]
pub(crate) struct SharedLockWarnings {
    pub(crate) minimum_hold: AtomicBool,
    pub(crate) final_slash: AtomicBool,
}

impl ClientState {
    pub(crate) fn new(
        options: Options,
        clock: Arc<dyn Clock>,
        rng: Rng,
        connections: Connections,
        router: Router,
        events: Option<Arc<EventQueue>>,
    ) -> Self {
        let window = Window::new(options.connections);
        Self {
            cleanup: Cleanup::new(options.timeout),
            slot_callers: SlotCallers::default(),
            shared_lock_warnings: SharedLockWarnings::default(),
            slot_watches: Semaphore::new(SLOT_WATCHES_MAX),
            log: Log::default(),
            options,
            clock,
            rng,
            connections,
            events,
            resends: AtomicU64::new(0),
            closing: Closing::default(),
            verified: AtomicBool::new(false),
            verifying: tokio::sync::Mutex::new(()),
            grace: Arc::default(),
            rechecking: Arc::default(),
            member_reads: MemberReads::default(),
            lowest_token: watch::Sender::new(0),
            view: Mutex::new(ClusterView {
                router,
                cluster: None,
                conflict: None,
                conflict_seen_at: None,
                foreign: BTreeSet::new(),
                member_lists: MemberLists::default(),
                slow_nodes: SlowNodes::default(),
                window,
                unaccepted: Unaccepted::default(),
                last_failure: LastFailure::default(),
            }),
        }
    }

    pub(crate) fn view(&self) -> MutexGuard<'_, ClusterView> {
        // Each change under the lock is complete, so the state is valid even after a panic in another thread.
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a token that the cluster has issued.
    pub(crate) fn record_token(&self, token: u64) {
        if let Some(cluster) = &mut self.view().cluster {
            cluster.last_token = cluster.last_token.max(token);
        }
    }

    pub(crate) fn attempts_for<M: Method>(&self, timeout: Duration) -> Attempts {
        let lane = match M::IS_URGENT {
            true => Lane::Cleanup,
            false => Lane::New,
        };
        let needs_permit = M::NEEDS_LEADER && M::NAME != Renew::NAME;
        Attempts::new(M::NAME, M::RETRY_POLICY, self.clock.now(), timeout)
            .with_new_work(!M::IS_URGENT)
            .with_lane(needs_permit.then_some(lane))
    }

    /// The attempts of an inner call that shares the deadline and the urgency of `attempts`.
    pub(crate) fn attempts_within<M: Method>(&self, attempts: &Attempts) -> Attempts {
        let now = self.clock.now();
        Attempts::new(M::NAME, M::RETRY_POLICY, now, attempts.remaining(now))
            .with_new_work(attempts.is_new_work())
            .with_lane(attempts.lane())
    }

    pub(crate) fn error(&self, attempts: &Attempts, kind: ErrorKind) -> Error {
        let leader = self.view().router.leader().cloned();
        let error = attempts.error(kind, leader, self.clock.now());
        error.with_pin(self.options.cluster.is_some())
    }

    /// The error of a call whose response is not valid beyond its header.
    pub(crate) fn bad_answer(&self, attempts: &Attempts, detail: String) -> Error {
        let is_write = attempts.is_write();
        let cause = Cause::BadAnswer { detail };
        self.error(attempts, ErrorKind::BadAnswer)
            .with_effect(is_write)
            .with_cause(Some(cause), None)
    }

    pub(crate) fn timeout_error(&self, attempts: &Attempts) -> Error {
        let leader = self.view().router.leader().cloned();
        attempts.timeout_error(leader, self.clock.now())
    }
}
