//! The right to one attempt: waiting for room in the [congestion window](crate::routing::window), and giving it back.
//!
//! Two kinds of requests may get no response for long: waiters, and those whose callers have left. If they gave their
//! room back at once, callers with a wait or a short deadline would have no limit. So they keep it until the node has
//! *accepted* them. No node acknowledges that, but a node starts new work in order. It has accepted a request once it
//! completes new work that was sent later, or answers a later `Status` without a queueing delay.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::attempts::Attempts;
use super::state::ClientState;
use crate::base::address::Address;
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, Error};
use crate::routing::window::{Admission, Lane, Position, Signal};

/// How often a request looks whether it has been accepted. Most responses come sooner.
const ACCEPTANCE_INTERVAL: Duration = Duration::from_millis(40);

/// A request without a response keeps its room for at most this long.
const ACCEPTANCE_TIME_MAX: Duration = Duration::from_secs(2);

/// How often such requests ask a congested node for its status.
const CONGESTED_STATUS_INTERVAL: Duration = Duration::from_millis(500);

/// Dropping it gives the room back: at once, or in the background if its request is at a node.
pub(super) struct Permit<'a> {
    state: &'a Arc<ClientState>,
    /// `None` once the room has been given back.
    admission: Option<Admission>,
    /// Where and when the request was sent.
    sent: Option<(Address, BootInstant)>,
}

impl Permit<'_> {
    /// `None` once the room has been given back.
    pub(super) fn admission(&self) -> Option<&Admission> {
        self.admission.as_ref()
    }

    pub(super) fn record_send(&mut self, address: &Address, now: BootInstant) {
        self.sent = Some((address.clone(), now));
    }

    /// Gives the room back, with the signal that `judge` returns. Further calls do nothing.
    pub(super) fn leave(&mut self, judge: impl FnOnce() -> Signal) {
        if let Some(admission) = self.admission.take() {
            let (signal, now) = (judge(), self.state.clock.now());
            self.state.view().window.leave(admission, signal, now);
        }
    }

    /// Gives the room back once the node has accepted the request.
    pub(super) async fn leave_when_accepted(&mut self) {
        if let Some((address, sent)) = &self.sent {
            let signal = self.state.wait_for_acceptance(address, *sent).await;
            self.leave(|| signal);
        }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        if self.admission.is_some()
            && let Some((address, sent)) = self.sent.take()
            && let Ok(runtime) = Handle::try_current()
        {
            let mut abandoned = AbandonedRequest {
                state: Arc::clone(self.state),
                admission: self.admission.take(),
                signal: Signal::Neutral,
            };
            runtime.spawn(async move {
                abandoned.signal = abandoned.state.wait_for_acceptance(&address, sent).await;
                drop(abandoned);
            });
        }
        self.leave(|| Signal::Neutral);
    }
}

/// The room of a request whose caller has left. It is given back even if the runtime shuts down.
struct AbandonedRequest {
    state: Arc<ClientState>,
    admission: Option<Admission>,
    signal: Signal,
}

impl Drop for AbandonedRequest {
    fn drop(&mut self) {
        if let Some(admission) = self.admission.take() {
            let (signal, now) = (self.signal.clone(), self.state.clock.now());
            self.state.view().window.leave(admission, signal, now);
        }
    }
}

/// An attempt in the queue of the window. Dropping it leaves the queue.
struct QueuedAttempt<'a> {
    state: &'a ClientState,
    position: Position,
    admitted: oneshot::Receiver<Admission>,
}

impl Drop for QueuedAttempt<'_> {
    fn drop(&mut self) {
        let now = self.state.clock.now();
        let window = &mut self.state.view().window;
        window.cancel(self.position);
        if let Ok(unused) = self.admitted.try_recv() {
            window.leave(unused, Signal::Neutral, now);
        }
    }
}

impl ClientState {
    /// Returns a permit if `lane` has room.
    pub(super) fn try_permit(self: &Arc<Self>, lane: Lane) -> Option<Permit<'_>> {
        let now = self.clock.now();
        let admission = self.view().window.try_enter(lane, now)?;
        Some(self.permit(admission))
    }

    fn permit(self: &Arc<Self>, admission: Admission) -> Permit<'_> {
        Permit {
            state: self,
            admission: Some(admission),
            sent: None,
        }
    }

    /// Waits for room in `lane`. This postpones the deadline of the call for as long as the attempts ahead of it
    /// complete. So a batch of any size completes, and an outage still fails each call in time.
    pub(super) async fn wait_for_permit<'a>(
        self: &'a Arc<Self>,
        lane: Lane,
        attempts: &mut Attempts,
    ) -> Result<Permit<'a>, Error> {
        let (queued_at, interval) = (self.clock.now(), self.options.attempt_timeout);
        let (position, admitted) = self.view().window.enqueue(lane, queued_at);
        let mut queued = QueuedAttempt {
            state: self,
            position,
            admitted,
        };
        let (mut now, mut postponed_until) = (queued_at, queued_at);
        while !attempts.remaining(now).is_zero() {
            let pause = interval.min(attempts.remaining(now));
            let admitted = timeout(pause, &mut queued.admitted).await;
            self.postpone_while_completing(attempts, &mut postponed_until);
            now = self.clock.now();
            if let Ok(admission) = admitted {
                attempts.postpone_wait(now.since(queued_at));
                let admission = admission.expect("the window keeps a sender until it is cancelled");
                return Ok(self.permit(admission));
            }
            self.view().window.persist(interval, now);
            self.warn_if_failing(attempts, now);
        }
        self.record_cause_ahead(attempts, now.since(queued_at));
        Err(self.timeout_error(attempts))
    }

    /// Postpones the deadline by the time from `counted_until` to the last completion, and moves `counted_until` there.
    pub(super) fn postpone_while_completing(
        &self,
        attempts: &mut Attempts,
        counted_until: &mut BootInstant,
    ) {
        let completed_at = self.view().window.completed_at();
        attempts.postpone(completed_at.since(*counted_until));
        *counted_until = completed_at.max(*counted_until);
    }

    /// A call with a long wait may spend an outage in the queue, and must still report it.
    fn warn_if_failing(&self, attempts: &mut Attempts, now: BootInstant) {
        let failure = self.view().window.last_failure().cloned();
        if let Some(cause) = failure {
            attempts.record_cause(cause);
            self.warn_if_due(attempts, now);
        }
    }

    /// Gives a call that has `waited` in vain the cause for which the attempts ahead of it have not completed.
    fn record_cause_ahead(&self, attempts: &mut Attempts, waited: Duration) {
        let view = self.view();
        if let Some(cause) = view.window.last_failure() {
            attempts.record_cause(cause.clone());
        } else if !attempts.has_cause()
            && let Some(address) = view.router.next(&[], self.clock.now())
        {
            attempts.record_cause(Cause::NoAnswer { address, waited });
        }
    }

    /// Returns when the node at `address` has accepted a request that was `sent` there, or when that takes too long.
    async fn wait_for_acceptance(self: &Arc<Self>, address: &Address, sent: BootInstant) -> Signal {
        let mut age = self.clock.now().since(sent);
        while age < ACCEPTANCE_TIME_MAX {
            sleep(ACCEPTANCE_INTERVAL).await;
            let now = self.clock.now();
            age = now.since(sent).max(age + ACCEPTANCE_INTERVAL);
            if self.check_acceptance(address, sent, now) {
                return self.signal_of_completion(address, sent);
            }
        }
        // If the node answers, the calls in the queue of the window keep their time.
        let sample = self
            .view()
            .slow_nodes
            .node(address)
            .delay
            .sample(self.clock.now());
        match sample.is_some_and(|sample| sample.sent > sent) {
            true => Signal::Delayed,
            false => Signal::Neutral,
        }
    }

    /// Returns whether the node has accepted the request. Otherwise, asks for its status if other calls wait for the
    /// room.
    fn check_acceptance(
        self: &Arc<Self>,
        address: &Address,
        sent: BootInstant,
        now: BootInstant,
    ) -> bool {
        let view = self.view();
        let node = view.slow_nodes.node(address);
        let sample = node.delay.sample(now);
        if node.progress.has_completed_work_after(sent)
            || sample.is_some_and(|it| !it.is_congested && it.sent > sent)
        {
            return true;
        }
        let must_pause = sample.is_some_and(|it| {
            it.is_congested && now.since(it.received) < CONGESTED_STATUS_INTERVAL
        });
        let is_due = view.window.has_queue() && !must_pause;
        drop(view);
        if is_due {
            self.measure_delay(address);
        }
        false
    }
}
