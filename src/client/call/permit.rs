//! The permit of one attempt: waiting for room in the [congestion window](crate::routing::window), and giving it back.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::attempts::Attempts;
use super::state::{ClientState, ClusterView};
use crate::base::address::Address;
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, Error, ErrorKind};
use crate::routing::acceptance::RequestKey;
use crate::routing::window::{Lane, PERSIST_INTERVAL, Permit, Position};

/// How long a failed attempt keeps its room, so that quick failures cause few retries.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// Dropping it frees the permit: at once, or when the node has [accepted](crate::routing::acceptance) its request.
pub(super) struct PermitGuard {
    state: Arc<ClientState>,
    /// `None` once the permit has ended, and while it is among those of the unaccepted requests.
    permit: Option<Permit>,
    unaccepted: Option<RequestKey>,
    /// Where and when the request was sent, until it has a result.
    sent: Option<(Address, BootInstant)>,
}

impl PermitGuard {
    pub(super) fn record_send(&mut self, address: &Address, may_wait: bool, now: BootInstant) {
        self.sent = Some((address.clone(), now));
        if may_wait {
            self.await_acceptance();
        }
    }

    fn await_acceptance(&mut self) {
        if let Some((address, sent)) = self.sent.take()
            && let Some(permit) = self.permit.take()
        {
            let mut view = self.state.view();
            self.unaccepted = Some(view.unaccepted.insert(address, permit, sent));
            self.state.begin_acceptance_checks(view, sent);
        }
    }

    /// The request has a result. Returns its permit, unless the node has accepted it earlier.
    fn take(&mut self) -> Option<Permit> {
        self.sent = None;
        match self.unaccepted.take() {
            Some(key) => self.state.view().unaccepted.remove(key),
            None => self.permit.take(),
        }
    }

    pub(super) fn complete(mut self, took: Duration, is_congested: bool, now: BootInstant) {
        if let Some(permit) = self.take() {
            self.state
                .view()
                .window
                .complete(permit, took, is_congested, now);
        }
    }

    /// Ends an attempt that was refused because of overload, or has failed at a node that completes no other calls.
    pub(super) fn fail(mut self, was_silent: bool, now: BootInstant) {
        if let Some(permit) = self.take() {
            self.state.view().window.fail(&permit, was_silent, now);
            self.permit = Some(permit);
            tokio::spawn(async move {
                sleep(FAILURE_PAUSE).await;
                drop(self);
            });
        }
    }

    /// Ends an attempt that says nothing about the cluster.
    pub(super) fn free(mut self) {
        self.permit = self.take();
    }
}

impl Drop for PermitGuard {
    fn drop(&mut self) {
        if self.sent.is_some() && Handle::try_current().is_ok() {
            self.await_acceptance();
        } else if let Some(permit) = self.permit.take() {
            self.state
                .view()
                .window
                .free(permit, self.state.clock.now());
        }
    }
}

/// An attempt in the queue of the window. Dropping it leaves the queue.
struct QueuedAttempt<'a> {
    state: &'a ClientState,
    position: Position,
    admitted: oneshot::Receiver<Permit>,
}

impl Drop for QueuedAttempt<'_> {
    fn drop(&mut self) {
        let window = &mut self.state.view().window;
        window.cancel(self.position);
        if let Ok(unused) = self.admitted.try_recv() {
            window.free(unused, self.state.clock.now());
        }
    }
}

impl ClientState {
    /// Returns a permit if `lane` has room.
    pub(super) fn try_permit(self: &Arc<Self>, lane: Lane) -> Option<PermitGuard> {
        let (now, mut view) = (self.clock.now(), self.view());
        if lane != Lane::Immediate && view.window.is_stale(now) {
            view.window.open(now);
            view.last_failure.end(now);
        }
        let permit = view.window.try_enter(lane, now)?;
        Some(self.guard(permit))
    }

    fn guard(self: &Arc<Self>, permit: Permit) -> PermitGuard {
        PermitGuard {
            state: Arc::clone(self),
            permit: Some(permit),
            unaccepted: None,
            sent: None,
        }
    }

    /// Waits for room in `lane`. This postpones the deadline of the call for as long as the attempts ahead of it
    /// complete. So a batch of any size completes, and an outage still fails each call in time.
    pub(super) async fn wait_for_permit(
        self: &Arc<Self>,
        lane: Lane,
        attempts: &mut Attempts,
    ) -> Result<PermitGuard, Error> {
        let queued_at = self.clock.now();
        let (position, admitted) = self.view().window.enqueue(lane, queued_at);
        let mut queued = QueuedAttempt {
            state: self,
            position,
            admitted,
        };
        let (mut now, mut counted_until) = (queued_at, queued_at);
        while !attempts.time_to_start(now).is_zero() {
            let pause = PERSIST_INTERVAL.min(attempts.time_to_start(now));
            let admitted = timeout(pause, &mut queued.admitted).await;
            let completed_at = self.view().window.completed_at();
            attempts.postpone(completed_at.since(counted_until));
            (now, counted_until) = (self.clock.now(), completed_at.max(counted_until));
            if let Ok(permit) = admitted {
                attempts.postpone_wait(now.since(queued_at));
                if counted_until > queued_at {
                    // Other calls have found a node that works.
                    attempts.round.forget_tried();
                }
                let permit = permit.expect("the window keeps a sender until it is cancelled");
                return Ok(self.guard(permit));
            }
            self.persist(attempts, now);
        }
        let has_progress = counted_until > queued_at;
        Err(self.unadmitted_error(attempts, now.since(queued_at), has_progress))
    }

    /// Keeps a blocked window moving. A call with a long wait may spend an outage in the queue, and must still report it.
    fn persist(self: &Arc<Self>, attempts: &mut Attempts, now: BootInstant) {
        let mut view = self.view();
        view.window.persist(now);
        let failure = view.last_failure.current().cloned();
        self.begin_acceptance_checks(view, now);
        if let Some(cause) = failure {
            attempts.record_cause(cause);
            self.warn_if_due(attempts, now);
        }
    }

    /// The error of a call that has `waited` in vain. It says why the attempts ahead of it have taken so long.
    fn unadmitted_error(
        &self,
        attempts: &mut Attempts,
        waited: Duration,
        has_progress: bool,
    ) -> Error {
        let now = self.clock.now();
        let (failure, next_node) = {
            let ClusterView {
                last_failure,
                router,
                ..
            } = &*self.view();
            (last_failure.current().cloned(), router.next(&[], now))
        };
        match (failure, next_node) {
            (Some(cause), _) => attempts.record_cause(cause),
            _ if has_progress && attempts.is_too_late(now) => return self.too_late_error(attempts),
            (None, Some(address)) if !attempts.has_cause() => {
                attempts.record_cause(Cause::NoAnswer { address, waited });
            }
            _ => {}
        }
        self.timeout_error(attempts)
    }

    /// The error of a scheduled job that may start no further attempt.
    pub(super) fn too_late_error(&self, attempts: &Attempts) -> Error {
        if attempts.count > 0 {
            return self.timeout_error(attempts);
        }
        let error = self.error(attempts, ErrorKind::Exhausted);
        error.with_cause(Some(Cause::TooLate), None)
    }
}
