//! Congestion control during one attempt: its timer, and what its result means for the
//! [window](crate::routing::window).

use std::time::Duration;

use fencepost_proto::failure::Reason;
use tokio::time::sleep;

use super::attempts::{AttemptError, Attempts};
use super::permit::PermitGuard;
use super::state::ClientState;
use crate::base::address::Address;
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, NextStep};
use crate::routing::progress::Timer;
use crate::routing::slow_nodes::SLOW_TIMEOUT_MAX;

/// A shorter silence does not collapse the window.
const SILENCE_MIN: Duration = Duration::from_secs(1);

impl ClientState {
    /// The timer of the next attempt at `address`, and its *limit*: the time after which it ends even if the node
    /// completes calls. The node gets the limit as its deadline. Nothing extends an attempt that bypasses the window.
    pub(super) fn plan_attempt(
        &self,
        attempts: &Attempts,
        address: &Address,
        now: BootInstant,
    ) -> (Timer, Duration) {
        let view = self.view();
        let (is_urgent, has_permit) = (!attempts.is_new_work(), attempts.lane().is_some());
        let minimum = match has_permit {
            true => view.slow_nodes.timeout_min(is_urgent, now),
            false => Duration::ZERO,
        };
        let timer = Timer {
            sent: now,
            timeout: attempts.next_timeout_above(minimum, self.options.attempt_timeout, now),
            is_urgent,
        };
        // A node without a leader keeps a call until shortly before its deadline, and then reports that it had no
        // effect. The client hears that only if its timer has not expired first. So the limit is longer only if
        // completions are likely.
        let expects_completions = !view.last_failure.is_in_outage()
            && (view.window.in_use() > 1 || view.slow_nodes.is_completing(address, now));
        if !has_permit || !expects_completions || !attempts.remaining_wait(now).is_zero() {
            return (timer, timer.timeout);
        }
        let limit = SLOW_TIMEOUT_MAX.min(attempts.remaining(now) / 2);
        (timer, limit.max(timer.timeout))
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

    /// Tells the window about an attempt that needs the leader, and has failed after the time `took`.
    pub(super) fn record_failed_attempt(
        &self,
        permit: Option<PermitGuard>,
        error: &AttemptError,
        took: Duration,
    ) {
        let reason = match error.cause {
            Cause::NodeError { reason, .. } => Some(reason),
            _ => None,
        };
        let is_overload = reason == Some(Reason::Overloaded.name());
        let has_failed = is_overload || matches!(error.next, NextStep::TryNextNode);
        if has_failed {
            self.view()
                .last_failure
                .record(error.cause.clone(), is_overload);
        }
        // A ping reports a silent node as a broken connection.
        let was_silent = took >= SILENCE_MIN && (reason.is_none() || error.outcome_unknown);
        match permit {
            Some(permit) if has_failed => permit.fail(was_silent && !is_overload, self.clock.now()),
            Some(permit) => permit.free(),
            None => {}
        }
    }
}
