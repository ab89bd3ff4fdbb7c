//! One call: sends the request, and retries where that is safe, until a response arrives or the timeout expires.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tracing::warn;

use super::address::Address;
use super::attempts::{AttemptError, Attempts};
use super::backoff;
use super::clock::BootInstant;
use super::error::Error;
use super::members::{MEMBERS_INTERVAL, MEMBERS_INTERVAL_MIN};
use super::method::Method;
use super::pipeline::OperationError;
use super::response;
use super::shared::Shared;

/// Two timers with the same duration that start together may fire this far apart.
const TIMER_SLACK: Duration = Duration::from_millis(2);

/// A response, and when the client sent the attempt that it belongs to.
pub(crate) struct Answer<R> {
    pub(crate) response: R,
    pub(crate) sent: BootInstant,
}

impl Shared {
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
        loop {
            self.verify(attempts).await?;
            let sent = self.clock.now();
            let timeout = attempts.next_timeout(self.options.attempt_timeout, sent);
            if timeout.is_zero() || !attempts.has_time_for_attempt(sent) {
                return Err(self.timeout_error(attempts));
            }
            let Some(address) = self.next_node(attempts, sent) else {
                self.back_off(attempts).await?;
                continue;
            };
            attempts.count += 1;
            if attempts.count > 1 {
                self.resends.fetch_add(1, Ordering::Relaxed);
            }
            attempts.is_in_flight = true;
            let may_wait = !attempts.remaining_wait(sent).is_zero();
            let response = tokio::select! {
                biased;
                response = self.send_once::<M>(&address, prepare(sent), timeout) => response,
                never = self.follow_members_closely(), if may_wait => match never {},
            };
            attempts.is_in_flight = false;
            match response {
                Ok(response) => {
                    self.record_response(&address, sent);
                    return Ok(Answer { response, sent });
                }
                Err(error) => {
                    let now = self.clock.now();
                    attempts.record_duration(&error, now.since(sent), timeout);
                    attempts.record_wait(&error.cause, sent, now);
                    if let Some(kind) = attempts.record_failure(address, error) {
                        return Err(self.error(attempts, kind));
                    }
                    self.refresh_members(MEMBERS_INTERVAL_MIN, now);
                }
            }
            if attempts.must_back_off() {
                self.back_off(attempts).await?;
            }
        }
    }

    /// Sends `request` to one node, without retries, and waits until the deadline of `attempts`. If there is no answer
    /// after `patience`, this calls `on_silence`, and other calls avoid the node.
    pub(crate) async fn call_once<M: Method>(
        self: &Arc<Self>,
        attempts: &mut Attempts,
        request: M::Request,
        patience: Duration,
        on_silence: impl FnOnce(Error) + Send,
    ) -> Result<Answer<M::Response>, Error> {
        self.verify(attempts).await?;
        let sent = self.clock.now();
        let Some(address) = self.next_node(attempts, sent) else {
            return Err(self.timeout_error(attempts));
        };
        attempts.count += 1;
        let timeout = attempts.remaining(sent);
        let mut answer = pin!(self.send_once::<M>(&address, request, timeout));
        let answer = match tokio::time::timeout(patience, &mut answer).await {
            Ok(answer) => answer,
            Err(_) => {
                let now = self.clock.now();
                self.connections.retire_streams(&address);
                let silence = self.timed_out(&address, patience, sent, now);
                attempts.record_failure(address.clone(), silence);
                self.refresh_members(MEMBERS_INTERVAL_MIN, now);
                on_silence(self.timeout_error(attempts));
                answer.await
            }
        };
        match answer {
            Ok(response) => {
                self.record_response(&address, sent);
                Ok(Answer { response, sent })
            }
            Err(error) => Err(match attempts.record_failure(address.clone(), error) {
                Some(kind) => self.error(attempts, kind),
                None => {
                    self.refresh_members(MEMBERS_INTERVAL_MIN, self.clock.now());
                    self.timeout_error(attempts)
                }
            }),
        }
    }

    fn record_response(self: &Arc<Self>, address: &Address, sent: BootInstant) {
        self.refresh_members(MEMBERS_INTERVAL, sent);
        if let Some(events) = &self.events {
            events.record_response(address, sent);
        }
    }

    /// The node for the next attempt. After a delay because of overload, another node comes first if there is
    /// one.
    fn next_node(&self, attempts: &Attempts, now: BootInstant) -> Option<Address> {
        let view = self.view();
        let router = &view.router;
        let other_node = attempts.overloaded_node.as_ref().and_then(|overloaded| {
            let mut excluded = attempts.tried.clone();
            excluded.push(overloaded.clone());
            router.next(&excluded, now)
        });
        other_node.or_else(|| router.next(&attempts.tried, now))
    }

    pub(crate) async fn send_once<M: Method>(
        &self,
        address: &Address,
        request: M::Request,
        timeout: Duration,
    ) -> Result<M::Response, AttemptError> {
        let sent_at = self.clock.now();
        let answer = M::send(&self.connections, address, request, timeout).await;
        let now = self.clock.now();
        let (mut error, sent) = match answer {
            Ok(response) => {
                self.check_header(M::header(&response), address, sent_at, now)?;
                return Ok(response);
            }
            // tonic and the node have their own timers, which may fire before this one.
            Err(OperationError::Failed { status, sent })
                if response::is_timeout(&status) && now.since(sent_at) + TIMER_SLACK >= timeout =>
            {
                (self.timed_out(address, timeout, sent_at, now), sent)
            }
            Err(OperationError::Failed { status, sent })
                if M::IS_OPTIONAL && self.lacks_call(&status) =>
            {
                (response::unsupported(&status, address), sent)
            }
            Err(OperationError::Failed { status, sent }) => (
                self.status_error(&status, address, sent_at, now).await,
                sent,
            ),
            Err(OperationError::StreamCut { detail, sent }) => {
                (response::stream_cut(detail, address), sent)
            }
            Err(OperationError::TimedOut { sent }) => {
                (self.timed_out(address, timeout, sent_at, now), sent)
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
        if attempts.is_warning_due(now, self.options.timeout) {
            let error = self.timeout_error(attempts);
            self.log.write(move || {
                warn!(%error, "no node can process a call; retrying until its wait ends");
            });
        }
        if attempts.remaining(now) <= delay || !attempts.has_time_for_attempt(now.plus(delay)) {
            // The delay would use up the rest of the time, so the call fails now. The error needs the reason
            // for the delay.
            attempts.restore_backoff(reason);
            return Err(self.timeout_error(attempts));
        }
        tokio::time::sleep(delay).await;
        Ok(())
    }
}
