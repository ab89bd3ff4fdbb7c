//! The calls that wait in a queue at this node, and, on the leader, which waiters still have an open call.
//!
//! The queue itself is replicated state. This module keeps what is *not* replicated. [`timing`] relates its times.
//!
//! # At every node
//!
//! A waiting call stays open at the node that received it. The node forwards the Acquire to the leader, and
//! learns the outcome from its own applied entries. A call is registered *before* its Acquire is proposed, so
//! that no entry is missed. Several calls may wait for one request, because a caller that lost its connection may
//! retry before the disconnect is noticed. All of them are answered.
//!
//! Every 400 ms, and after a retry, the node reports its open calls to the leader. If the leader does not acknowledge this
//! for a second, the node ends the calls, so that their callers can retry elsewhere before they lose their positions.
//!
//! # At the leader
//!
//! The leader records when each waiter was last reported. It proposes `Withdraw` for waiters that were not
//! reported for two seconds and for expired waits, and `Promote` for free resources with a queue. The log decides
//! the result. A new leader gives [`inherited`] waiters more time.
//!
//! # What is left out
//!
//! The transport detects that a *caller* has disconnected, and drops the call. With a half-open connection the caller
//! seems present until the transport notices, or until a grant that is not claimed leads to [`recalls`].

mod calls;
mod clients;
mod counters;
mod inherited;
mod liveness;
mod open_calls;
mod recalls;
mod sink;
mod timing;

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, watch};

use crate::{
    clock,
    raft::{OpenCall, OpenCallsHandler, RaftNode},
    telemetry::Metrics,
};
use counters::QueueCounters;

pub(crate) use calls::EarlyAnswer;
pub(crate) use inherited::InheritedWaiters;
pub(crate) use liveness::WaiterLiveness;
pub(crate) use recalls::Recallable;
pub(crate) use timing::UNACKNOWLEDGED_RESPONSE_TIMEOUT;

pub use calls::{WaitError, WaitHandle, WaitOutcome, WaitingCalls};
pub use clients::WaitingClient;
pub use open_calls::report_open_calls;

/// The waiting calls of this node, and on the leader the record of all waiters.
pub struct Waits {
    calls: WaitingCalls,
    /// Present while this node is the leader and has contact with a quorum.
    liveness: Mutex<Option<WaiterLiveness>>,
    /// Wakes the leader: a resource may be free and have a queue.
    pub(crate) resource_freed: Notify,
    /// Brings the next report forward: a caller has returned, and its request may be close to its removal.
    pub(crate) call_retried: Notify,
    /// The index of the last entry that has granted to a waiter without a call at this node.
    remote_grant: watch::Sender<u64>,
    pub(crate) counters: QueueCounters,
}

impl Waits {
    /// Creates the state without any calls.
    #[must_use]
    pub fn new(metrics: &Metrics) -> Self {
        Waits {
            calls: WaitingCalls::default(),
            liveness: Mutex::default(),
            resource_freed: Notify::new(),
            call_retried: Notify::new(),
            remote_grant: watch::Sender::default(),
            counters: QueueCounters::new(metrics),
        }
    }

    /// The calls that wait at this node.
    #[must_use]
    pub fn calls(&self) -> &WaitingCalls {
        &self.calls
    }

    /// Tells Raft of each grant for which a caller waits at a follower. Followers otherwise learn of commits in batches.
    pub(crate) async fn announce_remote_grants(&self, raft: &RaftNode) {
        let mut grants = self.remote_grant.subscribe();
        while grants.changed().await.is_ok() {
            raft.announce_commit(*grants.borrow_and_update());
        }
    }

    pub(crate) fn liveness(&self) -> MutexGuard<'_, Option<WaiterLiveness>> {
        // The next check repairs any state that a panic left incomplete.
        self.liveness.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenCallsHandler for Waits {
    fn record_open_calls(&self, calls: &[OpenCall]) -> bool {
        let now = clock::now();
        match self.liveness().as_mut() {
            Some(liveness) => {
                liveness.report(calls, now);
                true
            }
            None => false,
        }
    }
}
