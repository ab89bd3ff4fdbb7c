//! A connection to a node, with the `Pipeline` streams over it. It opens streams when they are needed, and decides
//! whether an operation uses one.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fencepost_dial::SilenceLimit;
use fencepost_proto::failure::Failure;
use fencepost_proto::v1::pipeline_request::Operation;
use fencepost_proto::v1::pipeline_response::Answer;
use tokio::time::sleep;

use super::completion::LastCompletion;
use super::probe_timeout::ProbeTimeout;
use super::single_calls::{SingleCalls, Slot};
use super::stream::{PendingOperation, Phase, PipelineStream};
use super::{Expiry, OperationClass, OperationError};
use crate::base::clock::{BootInstant, Clock};
use crate::transport::credentials::access_token::AuthorizedChannel;

/// The pause after a stream that did not work, from when it was opened. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// A wait stays where it was sent, and thousands of them may move to a node at once. So they give a new stream this
/// much time to answer its probe. A waiter keeps its position for 2 s, of which the pings may have taken 1.5 s.
const WAIT_PATIENCE: Duration = Duration::from_millis(250);

/// Waits keep a retired stream open. Beyond this number of streams, those of the oldest one must retry.
const RETIRED_MAX: usize = 8;

pub(crate) struct Connection {
    channel: AuthorizedChannel,
    clock: Arc<dyn Clock>,
    silence_limit: SilenceLimit,
    probe_timeout: Arc<ProbeTimeout>,
    uses_streams: bool,
    streams: Mutex<Streams>,
    single_calls: SingleCalls,
}

#[derive(Default)]
struct Streams {
    /// The oldest comes first. Several are ready only if one is old, or had no room for another wait.
    open: Vec<Arc<PipelineStream>>,
    /// The length and the end of the last pause, if the last stream did not work.
    pause: Option<(Duration, BootInstant)>,
    /// When the newest stream was opened.
    opened_at: Option<BootInstant>,
}

/// How to send an operation.
enum Route {
    Stream(Arc<PipelineStream>),
    /// On this stream if it becomes ready within the duration, or before a single call has room.
    NewStream(Arc<PipelineStream>, Duration),
    SingleCall,
}

enum Submitted<'a> {
    Stream(PendingOperation),
    SingleCall(Slot<'a>, Operation),
}

impl Connection {
    /// `connect` creates a channel to the node.
    pub(crate) fn new(
        connect: impl Fn() -> AuthorizedChannel + Send + Sync + 'static,
        clock: Arc<dyn Clock>,
        silence_limit: SilenceLimit,
        uses_streams: bool,
    ) -> Self {
        let (channel, probe_timeout) = (connect(), ProbeTimeout::new(&clock));
        Self {
            single_calls: SingleCalls::new(
                channel.clone(),
                Box::new(connect),
                LastCompletion::new(&clock),
                Arc::clone(&probe_timeout),
            ),
            channel,
            clock,
            silence_limit,
            probe_timeout,
            uses_streams,
            streams: Mutex::default(),
        }
    }

    /// The channel, for calls that are not operations of a pipeline.
    pub(crate) fn channel(&self) -> AuthorizedChannel {
        self.channel.clone()
    }

    /// Waits until the [`channel`](Self::channel) has room for another request. The room is taken until the result is dropped.
    pub(crate) async fn request_slot(&self) -> impl Send {
        self.single_calls.slot(OperationClass::Request).await
    }

    /// Sends `operation` and returns its response, unless `expiry` returns first. The node gets `limit` as its
    /// deadline.
    ///
    /// If the future is dropped, an operation that was not sent yet is cancelled. A wait that was sent on a stream keeps
    /// its slot until the node answers it.
    pub(crate) async fn call(
        &self,
        class: OperationClass,
        operation: Operation,
        limit: Duration,
        mut expiry: Expiry<'_>,
    ) -> Result<Answer, OperationError> {
        if class != OperationClass::Request && self.probe_timeout.extended().is_none() {
            // A lease or a position in a queue may depend on replacing a half-open connection in time. But a congested
            // node is only slow, and new connections would make it slower.
            self.silence_limit.reset();
        }
        let submitted = tokio::select! {
            biased;
            submitted = self.submit(class, operation, limit) => submitted?,
            () = &mut expiry => return Err(OperationError::TimedOut { sent: false }),
        };
        // The future of a single call is large, and an operation on a stream should not have to move it.
        let call = match submitted {
            Submitted::SingleCall(slot, operation) => Box::pin(slot.call(operation, limit)),
            Submitted::Stream(mut pending) => {
                return tokio::select! {
                    biased;
                    answer = pending.answer() => answer,
                    () = &mut expiry => Err(OperationError::TimedOut { sent: pending.cancel_after_timeout(limit) }),
                };
            }
        };
        let error = tokio::select! {
            biased;
            answer = call => match answer {
                Err(status) if Failure::from_status(&status).is_none() => OperationError::failed(status),
                answer => return answer.map_err(OperationError::failed),
            },
            () = &mut expiry => OperationError::TimedOut { sent: true },
        };
        // The node is slow or down, which also explains why the last stream did not work.
        let mut streams = self.streams();
        streams.remove_closed(self.clock.now());
        streams.pause = None;
        Err(error)
    }

    /// Gives probes at least `timeout`, until the given time.
    pub(crate) fn extend_probes(&self, timeout: Duration, until: BootInstant) {
        self.probe_timeout.extend(timeout, until);
    }

    /// Retires the streams, because a response is overdue after `waited`, except those that complete calls.
    pub(crate) fn retire_stuck_streams(&self, waited: Duration) {
        for stream in &self.streams().open {
            stream.retire_if_stuck(waited);
        }
    }

    /// Queues `operation` on a stream, or finds room for a single call.
    async fn submit(
        &self,
        class: OperationClass,
        mut operation: Operation,
        limit: Duration,
    ) -> Result<Submitted<'_>, OperationError> {
        let slot = loop {
            match self.route(class) {
                Route::Stream(stream) => match stream.submit(class, operation, limit).await {
                    Ok(pending) => return Ok(Submitted::Stream(pending)),
                    // The stream was closed, retired or filled in the meantime.
                    Err(unsent) => operation = unsent,
                },
                Route::NewStream(stream, patience) => {
                    let slot = self.slot_unless_probed(&stream, class, patience.min(limit / 4));
                    if let Some(slot) = Box::pin(slot).await? {
                        break slot;
                    }
                }
                Route::SingleCall => break self.single_calls.slot(class).await,
            }
        };
        Ok(Submitted::SingleCall(slot, operation))
    }

    /// Returns the room for a single call, or `None` if the probe of `stream` has a result first.
    async fn slot_unless_probed(
        &self,
        stream: &PipelineStream,
        class: OperationClass,
        patience: Duration,
    ) -> Result<Option<Slot<'_>>, OperationError> {
        let slot = async {
            if !patience.is_zero() {
                sleep(patience).await;
            }
            // If the node cannot be reached, all operations then fail together, and certainly have had no effect.
            stream.connected().await;
            self.single_calls.slot(class).await
        };
        tokio::select! {
            biased;
            probed = stream.probed() => match probed {
                Ok(()) => Ok(None),
                Err(status) => Err(OperationError::Failed { status, sent: false }),
            },
            slot = slot => Ok(Some(slot)),
        }
    }

    fn route(&self, class: OperationClass) -> Route {
        if !self.uses_streams {
            return Route::SingleCall;
        }
        let mut streams = self.streams();
        let first = streams.accepting(class).next().cloned();
        if let Some(stream) = first {
            return Route::Stream(match stream.is_old() {
                true => self.replace(&mut streams, stream, class),
                false => stream,
            });
        }
        let now = self.clock.now();
        streams.remove_closed(now);
        // A new stream may have become ready in the meantime.
        let is_usable =
            |stream: &&Arc<PipelineStream>| stream.phase().is_new() || stream.accepts(class);
        let stream = match streams.open.iter().find(is_usable) {
            Some(stream) => Arc::clone(stream),
            None if streams.is_paused(now) => {
                return Route::SingleCall;
            }
            None => {
                let is_known_to_work =
                    streams.pause.is_none() && streams.in_phase(Phase::Ready).next().is_some();
                streams.add(self, now, is_known_to_work)
            }
        };
        let age = now.since(streams.opened_at.unwrap_or(now));
        let patience = match class == OperationClass::Wait && streams.pause.is_none() {
            true => WAIT_PATIENCE.saturating_sub(age),
            false => Duration::ZERO,
        };
        Route::NewStream(stream, patience)
    }

    /// Returns the successor of an old stream. Until one works, the old one stays in use: a proxy may have no room for more.
    fn replace(
        &self,
        streams: &mut Streams,
        old: Arc<PipelineStream>,
        class: OperationClass,
    ) -> Arc<PipelineStream> {
        // Age alone must not make waits retry.
        if old.has_waits() && streams.in_phase(Phase::Retired).count() >= RETIRED_MAX / 2 {
            return old;
        }
        let is_opening = streams.open.iter().any(|stream| stream.phase().is_new());
        if let Some(successor) = streams
            .accepting(class)
            .find(|other| !Arc::ptr_eq(other, &old))
        {
            old.retire();
            return Arc::clone(successor);
        }
        let now = self.clock.now();
        streams.remove_closed(now);
        if !is_opening && !streams.is_paused(now) {
            streams.add(self, now, false);
        }
        old
    }

    fn streams(&self) -> MutexGuard<'_, Streams> {
        // Each change under the lock is complete, so the state is valid even after a panic in another thread.
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Streams {
    fn accepting(&self, class: OperationClass) -> impl Iterator<Item = &Arc<PipelineStream>> {
        self.open.iter().filter(move |open| open.accepts(class))
    }

    fn is_paused(&self, now: BootInstant) -> bool {
        self.pause.is_some_and(|(_, until)| now < until)
    }

    fn in_phase(&self, phase: Phase) -> impl DoubleEndedIterator<Item = &Arc<PipelineStream>> {
        self.open.iter().filter(move |open| open.phase() == phase)
    }

    /// Forgets the streams that have ended, and starts a pause if one of them never worked, or was cut soon.
    fn remove_closed(&mut self, now: BootInstant) {
        let opened_at = self.opened_at.unwrap_or(now);
        self.open.retain(|stream| {
            match stream.phase() {
                Phase::Refused => {
                    let pause = self.pause.map_or(PAUSE_MIN, |(last, _)| last * 2);
                    let pause = pause.min(PAUSE_MAX);
                    self.pause = Some((pause, opened_at.plus(pause)));
                }
                Phase::Cut => {
                    let until = opened_at.plus(PAUSE_MIN);
                    self.pause = (now < until).then_some((PAUSE_MIN, until));
                }
                Phase::Closed => self.pause = None,
                _ => return true,
            }
            false
        });
    }

    fn add(
        &mut self,
        connection: &Connection,
        now: BootInstant,
        is_known_to_work: bool,
    ) -> Arc<PipelineStream> {
        if let Some(oldest) = self.in_phase(Phase::Retired).rev().nth(RETIRED_MAX) {
            oldest.abort("the node has failed too often");
        }
        let stream = PipelineStream::open(
            connection.channel(),
            LastCompletion::new(&connection.clock),
            Arc::clone(&connection.probe_timeout),
            is_known_to_work,
        );
        self.open.push(Arc::clone(&stream));
        self.opened_at = Some(now);
        stream
    }
}

impl Drop for Connection {
    /// No caller waits for a response now, because each call borrows the connection.
    fn drop(&mut self) {
        for stream in &self.streams().open {
            stream.abort("the client was dropped");
        }
    }
}
