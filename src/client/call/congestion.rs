//! Congestion control during one attempt: its timer, and the signal that its result gives to the
//! [window](crate::routing::window). This also measures the [queueing delay](crate::routing::queueing_delay) of a node.

use std::sync::Arc;
use std::time::Duration;

use fencepost_proto::v1::{StatusRequest, StatusResponse};
use tokio::time::sleep;

use super::attempts::{AttemptError, Attempts};
use super::state::ClientState;
use crate::base::address::Address;
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, NextStep};
use crate::routing::progress::Timer;
use crate::routing::queueing_delay::SAMPLE_VALID_FOR;
use crate::routing::window::{Admission, Signal};
use crate::transport::method::{Method, ShowStatus};

/// A call that takes no longer than this has met no queue that matters.
const PROMPT_CALL: Duration = Duration::from_millis(250);

/// A longer queue would leave too little time for a claim, and for the probes of a waiter.
const LATE_CALL: Duration = Duration::from_millis(500);

/// A shorter silence does not collapse the window, because slow disks suffice to cause it.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// At this age of the last sample, a slow call measures the delay again.
const SAMPLE_REFRESH: Duration = Duration::from_secs(2);

/// The most time for a probe of a congested leader. If it is dead, its successor must be elected first, and then keeps
/// the positions of all waiters for longer. At any other node, a waiter has no time to spare.
const LEADER_PROBE_MAX: Duration = Duration::from_secs(2);

const FAILED_MEASUREMENT_PAUSE: Duration = Duration::from_millis(500);

impl ClientState {
    /// The timer of the next attempt at `address`, and its *limit*: the time after which it ends even if the node
    /// completes calls. The node gets the limit as its deadline. Without an `admission`, nothing extends the timeout.
    pub(super) fn plan_attempt(
        &self,
        attempts: &Attempts,
        address: &Address,
        admission: Option<&Admission>,
        now: BootInstant,
    ) -> (Timer, Duration) {
        let nodes = &self.view().slow_nodes;
        let is_urgent = !attempts.is_new_work();
        let minimum = admission.map_or(Duration::ZERO, |_| {
            nodes.timeout_min(address, is_urgent, now)
        });
        let timer = Timer {
            sent: now,
            timeout: attempts.next_timeout_above(minimum, self.options.attempt_timeout, now),
            silence_max: nodes.silence_max(is_urgent),
            is_urgent,
        };
        let Some(admission) = admission.filter(|_| attempts.remaining_wait(now).is_zero()) else {
            return (timer, timer.timeout);
        };
        let (progress, remaining) = (&nodes.node(address).progress, attempts.remaining(now));
        let mut limit = progress.expiry(timer, now).since(now);
        // A node without a leader keeps a call until shortly before its deadline, and then reports that it had no
        // effect. The client hears that only if its timer has not expired first. So the limit is longer only if
        // completions are likely.
        if !admission.is_in_outage && (!admission.is_alone || progress.is_completing(now)) {
            limit = limit.max(nodes.timeout_max().min(remaining / 2));
        }
        (timer, limit.min(remaining))
    }

    /// Returns when `timer` has expired, at the latest after `limit`. Adds the time to `waited` as it passes.
    pub(super) async fn run_timer(
        &self,
        address: &Address,
        timer: Timer,
        limit: Duration,
        waited: &mut Duration,
    ) {
        let mut pause = timer.timeout;
        while !pause.is_zero() {
            sleep(pause).await;
            *waited = waited.saturating_add(pause);
            let now = self.clock.now().max(timer.sent.plus(*waited));
            let nodes = &self.view().slow_nodes;
            let expiry = nodes.node(address).progress.expiry(timer, now);
            // The attempt may become stuck before the expiry.
            pause = expiry.min(timer.sent.plus(limit)).since(now);
            pause = pause.min(timer.timeout / 2);
        }
    }

    /// Judges an attempt that was `sent` to `address`, and that the node has completed or accepted just now.
    pub(super) fn signal_of_completion(
        self: &Arc<Self>,
        address: &Address,
        sent: BootInstant,
    ) -> Signal {
        let now = self.clock.now();
        let took = now.since(sent);
        if took <= PROMPT_CALL {
            return Signal::Prompt;
        }
        let view = self.view();
        if !view.window.is_in_use() {
            // Its size makes no difference, so no `Status` is needed.
            return Signal::Delayed;
        }
        let node = view.slow_nodes.node(address);
        // `Status` does not see the queue in which new work waits for its turn. Urgent calls pass that queue.
        let last_quarter = now.minus(took / 4);
        let was_passed = node.progress.has_completed_urgent_after(last_quarter);
        let sample = node.delay.sample(now);
        drop(view);
        if !was_passed && sample.is_none_or(|it| now.since(it.received) >= SAMPLE_REFRESH) {
            self.measure_delay(address);
        }
        match sample.map(|it| it.is_congested) {
            None if !was_passed => Signal::Delayed,
            Some(false) if !was_passed => Signal::Prompt,
            _ if took > LATE_CALL => Signal::Late,
            _ => Signal::Delayed,
        }
    }

    /// Judges an attempt that was `sent`, and has failed just now.
    pub(super) fn signal_of_failure(&self, error: &AttemptError, sent: BootInstant) -> Signal {
        let took = match error.cause {
            Cause::NoAnswer { waited, .. } => waited,
            _ => self.clock.now().since(sent),
        };
        let cause = error.cause.clone();
        match error.next {
            NextStep::BackOff(_) => Signal::Overloaded(cause),
            NextStep::TryNextNode if took >= SILENCE_MIN => Signal::Timeout(cause),
            NextStep::TryNextNode => Signal::Failure(cause),
            NextStep::Excused | NextStep::Recalled | NextStep::TrySameNode | NextStep::Fail(_) => {
                Signal::Neutral
            }
        }
    }

    /// Calls `Status` at `address` in the background, unless the client already does. A failure means nothing, because
    /// the other calls notice a dead node.
    pub(super) fn measure_delay(self: &Arc<Self>, address: &Address) {
        let mut view = self.view();
        let timeout = view.slow_nodes.timeout_max();
        let delay = &mut view.slow_nodes.node_mut(address).delay;
        if !delay.begin_measurement(timeout, self.clock.now()) {
            return;
        }
        drop(view);
        let (state, address) = (Arc::clone(self), address.clone());
        tokio::spawn(async move {
            let has_failed = state.timed_status(&address, timeout).await.is_none();
            let (now, mut view) = (state.clock.now(), state.view());
            let delay = &mut view.slow_nodes.node_mut(&address).delay;
            if has_failed {
                return delay.end_measurement(now.plus(FAILED_MEASUREMENT_PAUSE));
            }
            delay.end_measurement(now);
            if delay.sample(now).is_some_and(|sample| sample.is_congested) {
                // The node is only slow. If it is the leader, calls through its followers would make it slower.
                view.router.mark_reachable(&address);
            }
        });
    }

    /// Asks the node at `address` for its status, and records its queueing delay. Returns `None` unless a node of the
    /// known cluster answers.
    pub(super) async fn timed_status(
        &self,
        address: &Address,
        timeout: Duration,
    ) -> Option<StatusResponse> {
        let sent = self.clock.now();
        let status = ShowStatus::send(&self.connections, address, StatusRequest {}, timeout).await;
        let status = status.ok().filter(|it| self.is_from_known_cluster(it))?;
        let (now, mut view) = (self.clock.now(), self.view());
        let nodes = &mut view.slow_nodes;
        nodes.node_mut(address).delay.record_status(sent, now);
        let is_leader = status.header.as_ref().is_some_and(|header| {
            let leader_id = header.leader.as_ref().map(|leader| leader.node_id);
            leader_id == Some(header.node_id)
        });
        let minimum = match is_leader && !nodes.node(address).progress.is_balanced(now) {
            true => nodes.queueing_allowance(address, now).min(LEADER_PROBE_MAX),
            false => Duration::ZERO,
        };
        drop(view);
        self.connections
            .extend_probes(address, minimum, now.plus(SAMPLE_VALID_FOR));
        Some(status)
    }
}
