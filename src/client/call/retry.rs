//! One call: sends the request, and retries where that is safe, until a response arrives or the timeout expires.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tracing::warn;

use super::attempts::{AttemptError, Attempts};
use super::members::{MEMBERS_INTERVAL, MEMBERS_INTERVAL_MIN};
use super::permit::PermitGuard;
use super::response;
use super::state::ClientState;
use crate::base::address::Address;
use crate::base::backoff;
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, Error, ErrorKind, NextStep};
use crate::routing::progress::Timer;
use crate::routing::router::Router;
use crate::transport::method::Method;
use crate::transport::pipeline::OperationError;

/// Two timers with the same duration that start together may fire this far apart.
const TIMER_SLACK: Duration = Duration::from_millis(2);

/// A response, and when the client sent the attempt that it belongs to.
pub(crate) struct Answer<R> {
    pub(crate) response: R,
    pub(crate) sent: BootInstant,
}

impl ClientState {
    /// Calls `M`. `prepare` makes the request of each attempt; its argument is the time at which the attempt is
    /// sent.
    ///
    /// # Errors
    ///
    /// After the timeout of the call, or immediately when a failure is final.
    pub(crate) async fn call<M: Method>(
        self: &Arc<Self>,
        attempts: &mut Attempts,
        mut prepare: impl FnMut(BootInstant) -> M::Request + Send,
    ) -> Result<Answer<M::Response>, Error> {
        let mut permit = None;
        loop {
            if attempts.is_new_work() && self.closing.has_begun() {
                return Err(self.error(attempts, ErrorKind::Closed));
            }
            // The permit comes first, so that a large first batch awaits the first contact in the window.
            if let (None, Some(lane)) = (&permit, attempts.lane()) {
                permit = Some(match self.try_permit(lane) {
                    Some(permit) => permit,
                    // This is rare, and should not enlarge the future of each call.
                    None => Box::pin(self.wait_for_permit(lane, attempts)).await?,
                });
            }
            self.verify(attempts).await?;
            let sent = self.clock.now();
            if attempts.is_too_late(sent) {
                return Err(self.too_late_error(attempts));
            }
            if attempts.remaining(sent).is_zero() || !attempts.has_time_for_attempt(sent) {
                return Err(self.timeout_error(attempts));
            }
            let Some(address) = self.next_node(attempts, sent) else {
                permit = None;
                self.back_off(attempts).await?;
                continue;
            };
            if self.must_confirm(&address, attempts) {
                Box::pin(self.confirm_cluster(address, attempts)).await?;
                continue;
            }
            let attempt = self.attempt::<M>(attempts, &address, prepare(sent), permit.take(), sent);
            let error = match attempt.await {
                Ok(response) => return Ok(Answer { response, sent }),
                Err(error) => error,
            };
            if let Some(kind) = attempts.record_failure(address, error) {
                return Err(self.error(attempts, kind));
            }
            if attempts.round.must_back_off() {
                self.back_off(attempts).await?;
            }
        }
    }

    /// Sends `request` to `address` once, and records what the result says about the node and the cluster.
    async fn attempt<M: Method>(
        self: &Arc<Self>,
        attempts: &mut Attempts,
        address: &Address,
        request: M::Request,
        mut permit: Option<PermitGuard>,
        sent: BootInstant,
    ) -> Result<M::Response, AttemptError> {
        let (timer, limit) = self.plan_attempt(attempts, address, sent);
        attempts.count += 1;
        if attempts.count > 1 {
            self.resends.fetch_add(1, Ordering::Relaxed);
        }
        let may_wait = !attempts.remaining_wait(sent).is_zero();
        if let Some(permit) = &mut permit {
            permit.record_send(address, may_wait, sent);
        }
        attempts.is_in_flight = true;
        let response = tokio::select! {
            biased;
            response = self.send_timed::<M>(address, request, timer, limit) => response,
            never = self.follow_members_closely(), if may_wait => never,
        };
        attempts.is_in_flight = false;
        match &response {
            Ok(response) => self.record_response::<M>(address, response, permit, sent, may_wait),
            Err(error) => {
                let now = self.clock.now();
                let took = match error.cause {
                    Cause::NoAnswer { waited, .. } => waited,
                    _ => now.since(sent),
                };
                attempts.record_timing(error, timer.timeout, sent, now);
                self.refresh_members_after(error, now);
                if M::NEEDS_LEADER {
                    self.record_failed_attempt(permit, error, took);
                    self.ask_whether_slow(address, error, took, !may_wait);
                }
            }
        }
        response
    }

    /// Sends a renewal to one node, without retries, and waits until the deadline of `attempts`. If there is no answer
    /// after `patience`, this calls `on_silence`, and further renewals avoid the node.
    pub(crate) async fn call_once<M: Method>(
        self: &Arc<Self>,
        attempts: &mut Attempts,
        request: M::Request,
        patience: Duration,
        on_silence: impl FnOnce(Error) + Send,
    ) -> Result<Answer<M::Response>, Error> {
        self.verify(attempts).await?;
        let sent = self.clock.now();
        let Some(address) = self.next_node_for_renewal(sent) else {
            return Err(self.timeout_error(attempts));
        };
        attempts.count += 1;
        let timeout = attempts.remaining(sent);
        let mut answer = pin!(self.send_once::<M>(&address, request, timeout));
        let answer = match tokio::time::timeout(patience, &mut answer).await {
            Ok(answer) => answer,
            Err(_) => {
                let now = self.clock.now();
                self.connections.retire_stuck_streams(&address, patience);
                let silence = self.timed_out(&address, patience, sent, now);
                self.record_failed_renewal(&address, &silence, patience);
                attempts.record_failure(address.clone(), silence);
                on_silence(self.timeout_error(attempts));
                answer.await
            }
        };
        match answer {
            Ok(response) => {
                self.record_response::<M>(&address, &response, None, sent, false);
                Ok(Answer { response, sent })
            }
            Err(error) => {
                self.record_failed_renewal(&address, &error, self.clock.now().since(sent));
                Err(match attempts.record_failure(address.clone(), error) {
                    Some(kind) => self.error(attempts, kind),
                    None => self.timeout_error(attempts),
                })
            }
        }
    }

    fn record_response<M: Method>(
        self: &Arc<Self>,
        address: &Address,
        response: &M::Response,
        permit: Option<PermitGuard>,
        sent: BootInstant,
        may_wait: bool,
    ) {
        if M::NEEDS_LEADER
            && let Some(header) = M::header(response)
        {
            let (now, mut view) = (self.clock.now(), self.view());
            let progress = &mut view.slow_nodes.node_mut(address).progress;
            progress.record(sent, header.node_id, now);
            if may_wait {
                view.last_failure.end_with_waiter(sent, now);
            } else {
                view.last_failure.end(now);
                view.slow_nodes.record_latency(now.since(sent), now);
            }
            drop(view);
            if let Some(permit) = permit {
                permit.complete(now.since(sent), header.congested, now);
            }
            if header.congested {
                self.fit_probes(address, header, now);
            }
        }
        self.refresh_members(MEMBERS_INTERVAL, sent);
        if let Some(events) = &self.events {
            events.record_response(address, sent);
        }
    }

    /// Reads the members if another node may help.
    fn refresh_members_after(self: &Arc<Self>, error: &AttemptError, now: BootInstant) {
        if matches!(error.next, NextStep::TryNextNode | NextStep::TrySameNode) {
            self.refresh_members(MEMBERS_INTERVAL_MIN, now);
        }
    }

    fn record_failed_renewal(
        self: &Arc<Self>,
        address: &Address,
        error: &AttemptError,
        took: Duration,
    ) {
        let now = self.clock.now();
        self.refresh_members_after(error, now);
        self.ask_whether_slow(address, error, took, true);
        let slow_nodes = &mut self.view().slow_nodes;
        match error.next {
            NextStep::Excused => slow_nodes.record_late_renewal(address, now),
            NextStep::BackOff(_) if !slow_nodes.is_completing(address, now) => {
                slow_nodes.record_late_renewal(address, now)
            }
            _ => slow_nodes.record_failed_renewal(address, now),
        }
    }

    /// The node for the next attempt. After a follower has reported overload, another node comes first. After the
    /// leader has, a follower could only forward the call to it. But an urgent call leaves a leader that completes
    /// nothing.
    fn next_node(&self, attempts: &mut Attempts, now: BootInstant) -> Option<Address> {
        let recalled_by = attempts.round.take_recall();
        let view = self.view();
        let must_leave = |node: &&Address| {
            view.router.leader() != Some(node)
                || !(attempts.is_new_work() || view.slow_nodes.is_completing(node, now))
        };
        let avoided = attempts.round.overloaded_node().filter(must_leave);
        recalled_by.or_else(|| next_avoiding(&view.router, attempts.round.tried(), avoided, now))
    }

    fn next_node_for_renewal(&self, now: BootInstant) -> Option<Address> {
        let view = self.view();
        next_avoiding(
            &view.router,
            &[],
            view.slow_nodes.avoided_by_renewals(now),
            now,
        )
    }

    /// Sends `request` with a fixed timeout.
    pub(crate) async fn send_once<M: Method>(
        &self,
        address: &Address,
        request: M::Request,
        timeout: Duration,
    ) -> Result<M::Response, AttemptError> {
        let timer = Timer {
            sent: self.clock.now(),
            timeout,
            is_urgent: M::IS_URGENT,
        };
        self.send_timed::<M>(address, request, timer, timeout).await
    }

    /// Sends `request`, and waits for its response until `timer` expires, but at most for `limit`.
    async fn send_timed<M: Method>(
        &self,
        address: &Address,
        request: M::Request,
        timer: Timer,
        limit: Duration,
    ) -> Result<M::Response, AttemptError> {
        let (sent_at, mut waited) = (timer.sent, Duration::ZERO);
        let answer = {
            let expiry = pin!(self.run_timer(address, timer, limit, &mut waited));
            M::send_until(&self.connections, address, request, limit, expiry).await
        };
        let now = self.clock.now();
        let (mut error, sent) = match answer {
            Ok(response) => {
                self.check_header(M::header(&response), address, sent_at, now)?;
                return Ok(response);
            }
            // tonic and the node have their own timers, which may fire before this one.
            Err(OperationError::Failed { status, sent })
                if response::is_timeout(&status) && now.since(sent_at) + TIMER_SLACK >= limit =>
            {
                (self.timed_out(address, limit, sent_at, now), sent)
            }
            Err(OperationError::Failed { status, sent }) => (
                self.status_error(&status, address, sent_at, now).await,
                sent,
            ),
            Err(OperationError::StreamCut { detail, sent }) => {
                (response::stream_cut(detail, address), sent)
            }
            Err(OperationError::TimedOut { sent }) => {
                (self.timed_out(address, waited, sent_at, now), sent)
            }
        };
        // A request that was never sent had no effect.
        error.outcome_unknown &= sent;
        Err(error)
    }

    /// Waits between two rounds, within the timeout of the call.
    pub(crate) async fn back_off(&self, attempts: &mut Attempts) -> Result<(), Error> {
        let (reason, round) = attempts.new_round();
        let delay = backoff::delay(reason, round, self.rng.fraction());
        let now = self.clock.now();
        self.warn_if_due(attempts, now);
        if attempts.remaining(now) <= delay || !attempts.has_time_for_attempt(now.plus(delay)) {
            // The delay would use up the rest of the time, so the call fails now.
            return Err(self.timeout_error(attempts));
        }
        tokio::time::sleep(delay).await;
        Ok(())
    }

    pub(super) fn warn_if_due(&self, attempts: &mut Attempts, now: BootInstant) {
        if attempts.is_warning_due(now, self.options.timeout) {
            let error = self.timeout_error(attempts);
            let line = move |call: &str| {
                warn!(%call, %error, "no node can process a call; retrying until its wait ends");
            };
            self.log
                .write_combined("a wait is retried", attempts.operation, line);
        }
    }
}

/// The next node in a round that has already tried `tried`. It is `avoided` only if there is no other.
fn next_avoiding(
    router: &Router,
    tried: &[Address],
    avoided: Option<&Address>,
    now: BootInstant,
) -> Option<Address> {
    let other = avoided
        .and_then(|avoided| router.next(&[tried, std::slice::from_ref(avoided)].concat(), now));
    other.or_else(|| router.next(tried, now))
}
