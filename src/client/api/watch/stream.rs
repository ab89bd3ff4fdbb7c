//! Reads one watch over successive streams: opens them, and replaces those that fail.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use fencepost_proto::failure::Reason;
use fencepost_proto::v1::{self, WatchResponse, issuer_client::IssuerClient, watch_request};
use tokio::time::timeout;
use tonic::Streaming;

use super::convert;
use super::event::{EventBatch, WatchOptions, WatchTarget};
use crate::base::address::Address;
use crate::base::backoff::{self, BackoffReason};
use crate::base::clock::BootInstant;
use crate::base::cursor::Cursor;
use crate::base::error::{Cause, Error, ErrorKind, NextStep};
use crate::call::attempts::{AttemptError, Attempts};
use crate::call::members::{MEMBERS_INTERVAL, MEMBERS_INTERVAL_MIN};
use crate::call::state::ClientState;
use crate::transport::method::RetryPolicy;

/// How often a node reports progress while there are no events.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The watch leaves a node that sends nothing for this time, in which two progress reports are due. A half-open
/// connection may never report an error.
pub(crate) const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The watch backs off after a stream that ends within this time.
const SHORT_LIVED: Duration = Duration::from_secs(1);

pub(super) struct Watcher {
    state: Arc<ClientState>,
    target: WatchTarget,
    renewals: bool,
    pending_revocations: bool,
    /// The position up to which all events were returned. `None` starts the watch now.
    cursor: Option<Cursor>,
    has_started: bool,
    open: Option<OpenStream>,
    /// The number of short-lived streams in a row.
    short_lived: u32,
    /// The number of failed rounds, short-lived streams and returned errors since a stream has lasted.
    failures: u32,
    /// The number of rounds in which a limit has refused the watch, since a stream has lasted.
    refused_rounds: u32,
    /// The delay before the next round, if a limit has refused the watch in this one.
    limit_delay: Option<Duration>,
    /// The last call has returned an error.
    has_failed: bool,
    /// The attempts to open the next stream. They start over with each message.
    attempts: Attempts,
}

struct OpenStream {
    address: Address,
    /// When the request was sent, and when the node accepted it.
    sent: BootInstant,
    since: BootInstant,
    stream: Streaming<WatchResponse>,
}

impl Watcher {
    pub(super) fn new(state: Arc<ClientState>, options: WatchOptions) -> Self {
        let attempts = new_attempts(&state);
        Self {
            state,
            target: options.target,
            renewals: options.renewals,
            pending_revocations: options.pending_revocations,
            cursor: options.after,
            has_started: false,
            open: None,
            short_lived: 0,
            failures: 0,
            refused_rounds: 0,
            limit_delay: None,
            has_failed: false,
            attempts,
        }
    }

    /// Returns the next batch. Progress reports without a new cursor are skipped, except for the first.
    pub(super) async fn next(&mut self) -> Result<EventBatch, Error> {
        if self.has_failed {
            // Some errors come at once.
            let delay = self.count_failure() + self.limit_delay.take().unwrap_or_default();
            tokio::time::sleep(backoff::RETRY_DELAY + delay).await;
            self.attempts = new_attempts(&self.state);
        }
        let state = Arc::clone(&self.state);
        let result = state.closing.unless_begun(pin!(self.next_batch())).await;
        let result = result.unwrap_or_else(|| Err(Error::new("watch", ErrorKind::Closed)));
        self.has_failed = result.is_err();
        result.map_err(|error| self.end_if_refused(error))
    }

    /// Makes an error final if most nodes still refuse TLS connections at the end of the timeout.
    fn end_if_refused(&self, error: Error) -> Error {
        let refusal = {
            let router = &self.state.view().router;
            self.attempts
                .tls_refusal(router.configured(), router.members())
        };
        match refusal {
            Some(cause) if *error.kind() == ErrorKind::Unavailable => {
                let error = self.state.error(&self.attempts, ErrorKind::Misconfigured);
                error.with_cause(Some(cause), None)
            }
            _ => error,
        }
    }

    /// Counts a failure, and returns the delay that it adds to the usual one.
    fn count_failure(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        backoff::outage_delay(self.failures, self.state.rng.fraction())
    }

    async fn next_batch(&mut self) -> Result<EventBatch, Error> {
        loop {
            let (open, limit) = match self.open.take() {
                Some(open) => (open, SILENCE_TIMEOUT),
                None => {
                    let open = self.open_stream().await?;
                    (
                        open,
                        self.state.options.attempt_timeout.min(SILENCE_TIMEOUT),
                    )
                }
            };
            if let Some(batch) = self.read(open, limit).await? {
                return Ok(batch);
            }
        }
    }

    /// Reads one message. Returns `None` if there is nothing to report, or if the stream has ended.
    async fn read(
        &mut self,
        mut open: OpenStream,
        limit: Duration,
    ) -> Result<Option<EventBatch>, Error> {
        let message = timeout(limit, open.stream.message()).await;
        let now = self.state.clock.now();
        let error = match message {
            Ok(Ok(Some(message))) => {
                let header = message.header.as_ref();
                match self
                    .state
                    .check_header(header, &open.address, open.since, now)
                {
                    Ok(()) => {
                        self.state.refresh_members(MEMBERS_INTERVAL, now);
                        let batch = self.accept(message)?;
                        self.open = Some(open);
                        return Ok(batch);
                    }
                    Err(error) => error,
                }
            }
            Ok(Ok(None)) => stream_ended(&open.address),
            Ok(Err(status)) => {
                self.state
                    .status_error(&status, &open.address, open.sent, now)
                    .await
            }
            Err(_) => self.state.timed_out(&open.address, limit, open.since, now),
        };
        self.delay_after_short_stream(open.since, now).await;
        self.record_failure(open.address, error)?;
        Ok(None)
    }

    /// Backs off if the stream was short-lived, so that nodes which end each watch immediately are not flooded with
    /// requests.
    async fn delay_after_short_stream(&mut self, since: BootInstant, now: BootInstant) {
        if now.since(since) >= SHORT_LIVED {
            (self.short_lived, self.failures, self.refused_rounds) = (0, 0, 0);
            return;
        }
        let fraction = self.state.rng.fraction();
        let delay = backoff::delay(BackoffReason::NoLeader, self.short_lived, fraction);
        self.short_lived += 1;
        tokio::time::sleep(delay + self.count_failure()).await;
    }

    /// Checks a message and moves the cursor. A node that goes back or repeats an event violates the protocol.
    fn accept(&mut self, message: WatchResponse) -> Result<Option<EventBatch>, Error> {
        let batch = match convert::event_batch(message) {
            Ok(batch) => batch,
            Err(error) => return Err(self.state.bad_answer(&self.attempts, error.0)),
        };
        let before = self.cursor;
        if let Some(before) = before {
            let is_repeated = match batch.events.is_empty() {
                true => batch.cursor.index < before.index,
                false => batch.cursor.index <= before.index,
            };
            if is_repeated || batch.cursor.cluster != before.cluster {
                let received = batch.cursor;
                let detail = format!("the watch was at {before}, but the node sent {received}");
                return Err(self.state.bad_answer(&self.attempts, detail));
            }
        }
        (self.attempts, self.limit_delay) = (new_attempts(&self.state), None);
        self.cursor = Some(batch.cursor);
        let is_new = !self.has_started || !batch.events.is_empty() || before != self.cursor;
        self.has_started = true;
        Ok(is_new.then_some(batch))
    }

    fn record_failure(&mut self, address: Address, error: AttemptError) -> Result<(), Error> {
        let is_limit = matches!(error.cause, Cause::NodeError { reason, .. } if reason == Reason::Limit.name());
        if is_limit && self.limit_delay.is_none() {
            let fraction = self.state.rng.fraction();
            self.limit_delay = Some(backoff::watch_limit_delay(self.refused_rounds, fraction));
            self.refused_rounds = self.refused_rounds.saturating_add(1);
        }
        match self.attempts.record_failure(address, error) {
            Some(kind) => Err(self.state.error(&self.attempts, kind)),
            None => {
                let now = self.state.clock.now();
                self.state.refresh_members(MEMBERS_INTERVAL_MIN, now);
                Ok(())
            }
        }
    }

    /// Opens a stream at a node that can continue from the cursor.
    async fn open_stream(&mut self) -> Result<OpenStream, Error> {
        self.state.verify(&mut self.attempts).await?;
        loop {
            let now = self.state.clock.now();
            let limit = self
                .attempts
                .next_timeout(self.state.options.attempt_timeout, now);
            if limit.is_zero() {
                return Err(self.state.timeout_error(&self.attempts));
            }
            // All nodes send the same events, so the watch avoids the leader.
            let tried = self.attempts.round.tried();
            let next = self.state.view().router.next_any(tried, now);
            let Some(address) = next else {
                let remaining = self.attempts.remaining(now);
                if self.limit_delay.is_some_and(|delay| delay >= remaining) {
                    // The caller should know that it gets no events. Its next call waits.
                    return Err(self.state.timeout_error(&self.attempts));
                }
                let delay = self.count_failure() + self.limit_delay.take().unwrap_or_default();
                tokio::time::sleep(delay.min(remaining)).await;
                self.state.back_off(&mut self.attempts).await?;
                continue;
            };
            self.attempts.count += 1;
            match self.open_at(&address, limit).await {
                Ok(stream) => {
                    let since = self.state.clock.now();
                    return Ok(OpenStream {
                        address,
                        sent: now,
                        since,
                        stream,
                    });
                }
                Err(error) => self.record_failure(address, error)?,
            }
        }
    }

    /// Opens a stream at one node. The request has no deadline, which would end the watch.
    async fn open_at(
        &self,
        address: &Address,
        limit: Duration,
    ) -> Result<Streaming<WatchResponse>, AttemptError> {
        let channel = self.state.connections.watch_channel(address);
        let mut client = IssuerClient::new(channel);
        let sent = self.state.clock.now();
        let answer = timeout(limit, client.watch(self.request())).await;
        let now = self.state.clock.now();
        match answer {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.state.status_error(&status, address, sent, now).await),
            Err(_) => Err(self.state.timed_out(address, limit, sent, now)),
        }
    }

    fn request(&self) -> v1::WatchRequest {
        v1::WatchRequest {
            what: Some(match &self.target {
                WatchTarget::Resource(name) => watch_request::What::Resource(name.to_string()),
                WatchTarget::Prefix(prefix) => watch_request::What::Prefix(prefix.clone()),
            }),
            after: self.cursor.map(|cursor| v1::Cursor {
                cluster_id: cursor.cluster.to_string(),
                index: cursor.index,
            }),
            renewals: self.renewals,
            pending_revocations: self.pending_revocations,
            progress_ms: u32::try_from(PROGRESS_INTERVAL.as_millis()).unwrap_or(0),
        }
    }
}

fn new_attempts(state: &ClientState) -> Attempts {
    let (now, timeout) = (state.clock.now(), state.options.timeout);
    Attempts::new("watch", RetryPolicy::ReadOnly, now, timeout)
}

/// A node always ends a watch with a status, so something between client and node ended this one.
fn stream_ended(address: &Address) -> AttemptError {
    AttemptError {
        cause: Cause::ConnectionBroken {
            address: address.clone(),
            detail: "the watch ended without a status".to_owned(),
        },
        outcome_unknown: false,
        next: NextStep::TryNextNode,
    }
}
