//! The calls that wait at this node, by request.

use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use fencepost_core::{
    grant::{EndedHow, LeftHow, Ttl},
    limits::WAITING_CALLS_MAX,
    resource::{Holder, ResourceName},
    token::Token,
};
use fencepost_issuer::{LogId, RequestKey};
use tokio::sync::oneshot;

use crate::raft::OpenCall;

use super::{
    clients::{ClientCounts, WaitingClient},
    recalls::{Recallable, Recalls},
};

/// How the wait of a call ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitOutcome {
    /// The entry at `at` granted the resource.
    Granted {
        /// The log position of that entry, or the last entry of the snapshot that shows the grant.
        at: LogId,
        /// The token of the grant.
        token: Token,
        /// The initial lease of the grant.
        lease: Ttl,
        /// Whether the grant came from the queue.
        after_wait: bool,
    },
    /// An entry that is not committed yet grants the resource. The request may still be in the queue.
    Uncommitted {
        /// The token of the grant.
        token: Token,
        /// The initial lease of the grant.
        lease: Ttl,
        /// The leader's wall clock in the entry.
        granted_at_ms: u64,
    },
    /// The grant was made and has already ended. Only a snapshot shows this.
    Ended {
        /// The snapshot's last entry.
        at: LogId,
        /// The token of the grant.
        token: Token,
        /// How the grant ended.
        how: EndedHow,
    },
    /// The request left the queue without a grant.
    Left {
        /// The log position of that entry, or the last entry of the snapshot that shows it.
        at: LogId,
        /// Why it left the queue.
        how: LeftHow,
    },
    /// The leader has not acknowledged the open call for too long, and may remove it from the queue.
    Unacknowledged,
    /// This node is stopping.
    Stopping,
}

/// Why a call cannot wait at this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WaitError {
    /// The limit of the node is reached.
    #[error(
        "{max} calls wait at this node, its limit: let fewer callers wait at once, or retry later"
    )]
    TooMany {
        /// The limit.
        max: usize,
    },
    /// The limit of the client is reached.
    #[error("{max} calls from {address} wait at this node{}, the limit for one client address: let fewer \
        callers wait at once, for example behind a semaphore in the process, or run them on more machines",
        if *.of_resource { " for the resource" } else { "" })]
    TooManyFromClient {
        /// The address of the client.
        address: IpAddr,
        /// The limit.
        max: usize,
        /// Whether the limit applies to a single resource.
        of_resource: bool,
    },
    /// This node is stopping.
    #[error("this node is stopping")]
    Stopping,
}

/// All calls that wait at this node. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct WaitingCalls(Arc<Mutex<CallTable>>);

#[derive(Debug, Default)]
struct CallTable {
    by_key: HashMap<RequestKey, Vec<WaitingCall>>,
    count: usize,
    clients: ClientCounts,
    next_number: u64,
    stopping: bool,
    /// Calls whose callers disconnected since the last report. They are reported once more, so that the
    /// caller has the full time to retry.
    disconnected: Vec<OpenCall>,
    recalls: Recalls,
    /// The requests that have an [`EarlyAnswer`].
    answered_early: HashSet<RequestKey>,
}

#[derive(Debug)]
struct WaitingCall {
    number: u64,
    attempt: u32,
    registered_at: Instant,
    /// From when the call accepts [`WaitOutcome::Uncommitted`].
    early_grant_from: Option<Instant>,
    /// A recall drops it unused.
    outcome: oneshot::Sender<WaitOutcome>,
}

impl WaitingCall {
    fn accepts_early_grant(&self, now: Instant) -> bool {
        self.early_grant_from.is_some_and(|from| from <= now)
    }
}

/// While it lives, the waiter that got an early grant does not count as one that waits at another node.
#[derive(Debug)]
pub(crate) struct EarlyAnswer {
    calls: WaitingCalls,
    request: RequestKey,
}

impl Drop for EarlyAnswer {
    fn drop(&mut self) {
        self.calls.lock().answered_early.remove(&self.request);
    }
}

/// A waiting call. Dropping it removes the call from the reports to the leader, but does not remove it
/// from the queue.
#[derive(Debug)]
pub struct WaitHandle {
    calls: WaitingCalls,
    request: RequestKey,
    client: Option<WaitingClient>,
    number: u64,
    outcome: oneshot::Receiver<WaitOutcome>,
    received: Option<WaitOutcome>,
    recallable: Option<Recallable>,
    early_grant_from: Option<Instant>,
}

impl WaitHandle {
    /// Waits until the call is granted, or its wait ends otherwise. Cancel safe, and may be called again.
    pub async fn outcome(&mut self) -> WaitOutcome {
        if let Some(outcome) = self.received {
            return outcome;
        }
        // Only `wait_in_queue` can see a recall.
        let outcome = (&mut self.outcome).await.unwrap_or(WaitOutcome::Stopping);
        *self.received.insert(outcome)
    }

    /// Lets the node [recall](super::recalls) this call once it is in the queue.
    pub(crate) fn allow_recall(&mut self, call: Recallable) {
        self.recallable = Some(call);
    }

    /// Lets this call end with [`WaitOutcome::Uncommitted`], once it is in the queue and the time `from` has come.
    pub(crate) fn allow_early_grant(&mut self, from: Instant) {
        self.early_grant_from = Some(from);
    }

    /// Like [`Self::outcome`], once the leader has queued the request. Returns `None` if the call is recalled.
    pub(crate) async fn wait_in_queue(mut self, now: Instant) -> Option<WaitOutcome> {
        if self.received.is_some() {
            return self.received;
        }
        self.enter_queue(now);
        (&mut self.outcome).await.ok()
    }

    fn enter_queue(&self, now: Instant) {
        let mut table = self.calls.lock();
        if let Some(call) = &self.recallable {
            table.recalls.add(call, self.request, self.number, now);
        }
        let mut calls = table.by_key.get_mut(&self.request).into_iter().flatten();
        if let Some(call) = calls.find(|call| call.number == self.number) {
            call.early_grant_from = self.early_grant_from;
        }
    }
}

impl Drop for WaitHandle {
    fn drop(&mut self) {
        self.calls.remove(self);
    }
}

impl WaitingCalls {
    fn lock(&self) -> MutexGuard<'_, CallTable> {
        // No code here panics halfway through a change.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a waiting call. `client` is `None` if the address is unknown. This has to happen before
    /// the Acquire is proposed, so that the outcome is not missed.
    ///
    /// # Errors
    ///
    /// The call cannot wait here. Nothing has happened.
    pub fn register(
        &self,
        request: RequestKey,
        attempt: u32,
        client: Option<WaitingClient>,
        now: Instant,
    ) -> Result<WaitHandle, WaitError> {
        let mut table = self.lock();
        if table.stopping {
            return Err(WaitError::Stopping);
        }
        if table.count >= WAITING_CALLS_MAX {
            let max = WAITING_CALLS_MAX;
            return Err(WaitError::TooMany { max });
        }
        if let Some(client) = &client {
            table.clients.add(client)?;
        }
        let (sender, outcome) = oneshot::channel();
        let number = table.next_number;
        table.next_number += 1;
        table.count += 1;
        table.by_key.entry(request).or_default().push(WaitingCall {
            number,
            attempt,
            registered_at: now,
            early_grant_from: None,
            outcome: sender,
        });
        Ok(WaitHandle {
            calls: self.clone(),
            request,
            client,
            number,
            outcome,
            received: None,
            recallable: None,
            early_grant_from: None,
        })
    }

    /// The number of waiting calls.
    #[must_use]
    pub fn count(&self) -> usize {
        self.lock().count
    }

    /// Ends all waits and rejects new ones.
    pub fn stop(&self) {
        let mut table = self.lock();
        table.stopping = true;
        table.end(|_| Some(WaitOutcome::Stopping));
    }

    /// Whether [`Self::answer_early`] would answer the request.
    pub(crate) fn accepts_early_grant(&self, request: &RequestKey, now: Instant) -> bool {
        self.lock().accepts_early_grant(request, now)
    }

    /// Ends the calls of a request with a grant that is not committed yet, if they all accept that.
    pub(crate) fn answer_early(
        &self,
        request: RequestKey,
        outcome: WaitOutcome,
        now: Instant,
    ) -> Option<EarlyAnswer> {
        let mut table = self.lock();
        table.accepts_early_grant(&request, now).then(|| {
            table.complete(&request, outcome);
            table.answered_early.insert(request);
            let calls = self.clone();
            EarlyAnswer { calls, request }
        })
    }

    /// Returns the index of the last grant to a waiter that has no call here.
    pub(super) fn complete(
        &self,
        outcomes: impl IntoIterator<Item = (RequestKey, WaitOutcome)>,
    ) -> Option<u64> {
        let (mut table, mut remote_grant) = (self.lock(), None);
        for (request, outcome) in outcomes {
            if let WaitOutcome::Granted {
                at,
                after_wait: true,
                ..
            } = outcome
                && !table.by_key.contains_key(&request)
                && !table.answered_early.contains(&request)
            {
                remote_grant = Some(at.index);
            }
            table.complete(&request, outcome);
        }
        remote_grant
    }

    /// Completes the calls of all requests that have an outcome.
    pub(super) fn complete_from_state(
        &self,
        mut find_outcome: impl FnMut(&RequestKey) -> Option<WaitOutcome>,
    ) {
        let mut table = self.lock();
        let keys: Vec<_> = table.by_key.keys().copied().collect();
        for request in keys {
            if let Some(outcome) = find_outcome(&request) {
                table.complete(&request, outcome);
            }
        }
    }

    /// Recalls the calls that may be frozen, after a grant of `holder` has expired without a renewal. Returns their number.
    pub(super) fn recall(&self, resource: &ResourceName, holder: &Holder, now: Instant) -> usize {
        let mut table = self.lock();
        let before = table.count;
        for (request, number) in table.recalls.select(resource, holder, now) {
            if let Some(call) = table.take(request, number) {
                table.recalls.keep_reporting(call, now);
            }
        }
        before - table.count
    }

    /// When the next recalled call needs its last report.
    pub(super) fn last_report_due(&self) -> Option<Instant> {
        self.lock().recalls.last_report_due()
    }

    /// Includes the calls that ended since the last report, and those that were recalled recently.
    pub(super) fn open_calls(&self, now: Instant) -> Vec<OpenCall> {
        let mut table = self.lock();
        let mut reports = std::mem::take(&mut table.disconnected);
        reports.extend(table.by_key.iter().filter_map(|(request, calls)| {
            let attempt = calls.iter().map(|call| call.attempt).max()?;
            Some(OpenCall {
                request: *request,
                attempt,
            })
        }));
        table.recalls.report(&mut reports, now);
        reports.truncate(WAITING_CALLS_MAX);
        reports
    }

    /// Ends calls that the leader has not acknowledged for longer than `timeout`. `last_acknowledged` is
    /// when the last acknowledged report was sent. For a newer call the time counts from its start.
    pub(super) fn end_unacknowledged(
        &self,
        last_acknowledged: Option<Instant>,
        timeout: Duration,
        now: Instant,
    ) -> usize {
        if last_acknowledged.is_some_and(|at| now.saturating_duration_since(at) <= timeout) {
            return 0;
        }
        self.lock().end(|call| {
            let since =
                last_acknowledged.map_or(call.registered_at, |at| at.max(call.registered_at));
            (now.saturating_duration_since(since) > timeout).then_some(WaitOutcome::Unacknowledged)
        })
    }

    fn remove(&self, handle: &WaitHandle) {
        let mut table = self.lock();
        if let Some(client) = &handle.client {
            table.clients.remove(client);
        }
        if let Some(call) = &handle.recallable {
            table.recalls.remove(&call.resource, handle.number);
        }
        let Some(call) = table.take(handle.request, handle.number) else {
            return;
        };
        if table.disconnected.len() < WAITING_CALLS_MAX {
            table.disconnected.push(call);
        }
    }
}

impl CallTable {
    fn accepts_early_grant(&self, request: &RequestKey, now: Instant) -> bool {
        let calls = self.by_key.get(request);
        calls.is_some_and(|calls| calls.iter().all(|call| call.accepts_early_grant(now)))
    }

    /// Removes a call without an outcome. Returns `None` if it has ended already.
    fn take(&mut self, request: RequestKey, number: u64) -> Option<OpenCall> {
        let calls = self.by_key.get_mut(&request)?;
        let at = calls.iter().position(|call| call.number == number)?;
        let attempt = calls.swap_remove(at).attempt;
        if calls.is_empty() {
            self.by_key.remove(&request);
        }
        self.count -= 1;
        Some(OpenCall { request, attempt })
    }

    fn complete(&mut self, request: &RequestKey, outcome: WaitOutcome) {
        let calls = self.by_key.remove(request).unwrap_or_default();
        self.count -= calls.len();
        for call in calls {
            let _ = call.outcome.send(outcome);
        }
    }

    /// Returns the number of calls that ended.
    fn end(&mut self, find_outcome: impl Fn(&WaitingCall) -> Option<WaitOutcome>) -> usize {
        let before = self.count;
        let count = &mut self.count;
        self.by_key.retain(|_, calls| {
            for call in std::mem::take(calls) {
                match find_outcome(&call) {
                    Some(outcome) => {
                        *count -= 1;
                        let _ = call.outcome.send(outcome);
                    }
                    None => calls.push(call),
                }
            }
            !calls.is_empty()
        });
        before - self.count
    }
}
