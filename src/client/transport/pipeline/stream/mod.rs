//! One `Pipeline` stream: its queued requests, its operations in flight, and their limits.

mod phases;

pub(super) use phases::Phase;

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fencepost_proto::failure::Failure;
use fencepost_proto::v1::pipeline_request::Operation;
use fencepost_proto::v1::pipeline_response::Answer;
use fencepost_proto::v1::{PipelineRequest, PipelineResponse};
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::task::AbortHandle;
use tokio_stream::Stream;
use tonic::{Code, Status};

use super::completion::LastCompletion;
use super::probe_timeout::ProbeTimeout;
use super::{OperationClass, OperationError};
use crate::base::error::is_recall;

/// The maximum number of operations of each class in flight on one stream. A node accepts twice as many, so
/// it never has to stop reading.
const REQUESTS_MAX: usize = 512;
const RENEWALS_MAX: usize = 256;
const MAINTENANCE_MAX: usize = 256;
const WAITS_MAX: usize = 512;

type Reply = Result<Answer, OperationError>;

/// One stream, shared by its callers, the connection that sends its requests, and its task.
pub(super) struct PipelineStream {
    state: Mutex<StreamState>,
    request_slots: Semaphore,
    renewal_slots: Semaphore,
    maintenance_slots: Semaphore,
    /// Is notified when a new stream enters another phase.
    phase_changed: Notify,
    is_old: AtomicBool,
    last_completion: LastCompletion,
    probe_timeout: Arc<ProbeTimeout>,
    task: OnceLock<AbortHandle>,
}

#[derive(Default)]
struct StreamState {
    last_id: u64,
    /// Requests that the connection has not taken yet, ordered by id.
    queue: VecDeque<PipelineRequest>,
    /// The operations without a response, by id.
    in_flight: BTreeMap<u64, InFlight>,
    waits: usize,
    /// Wakes the connection when there are new requests.
    waker: Option<Waker>,
    /// A caller has left since the last response. Callers that always leave before their timeout retire no stream.
    has_lost_caller: bool,
    has_responded: bool,
    phase: Phase,
    /// Why a new stream found no connection.
    connect_error: Option<Status>,
}

impl StreamState {
    fn accepts(&self, class: OperationClass) -> bool {
        self.phase == Phase::Ready && (class != OperationClass::Wait || self.waits < WAITS_MAX)
    }

    fn has_callers(&self) -> bool {
        let mut operations = self.in_flight.values();
        operations.any(|operation| operation.reply.is_some())
    }

    /// Queues a request, and returns its id.
    fn push(&mut self, operation: Option<Operation>, limit: Duration) -> u64 {
        self.last_id += 1;
        self.queue.push_back(PipelineRequest {
            id: self.last_id,
            timeout_ms: u64::try_from(limit.as_millis()).unwrap_or(u64::MAX).max(1),
            operation,
        });
        self.last_id
    }
}

/// Unlocks the state, and wakes the connection.
fn wake(mut state: MutexGuard<'_, StreamState>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

struct InFlight {
    class: OperationClass,
    /// `None` if the caller of this wait has stopped waiting, and the node has yet to answer it.
    reply: Option<oneshot::Sender<Reply>>,
}

impl InFlight {
    fn complete(self, reply: Reply) {
        if let Some(sender) = self.reply {
            let _ = sender.send(reply);
        }
    }
}

impl PipelineStream {
    fn new(
        phase: Phase,
        last_completion: LastCompletion,
        probe_timeout: Arc<ProbeTimeout>,
    ) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(StreamState {
                phase,
                ..StreamState::default()
            }),
            request_slots: Semaphore::new(REQUESTS_MAX),
            renewal_slots: Semaphore::new(RENEWALS_MAX),
            maintenance_slots: Semaphore::new(MAINTENANCE_MAX),
            phase_changed: Notify::new(),
            is_old: AtomicBool::new(false),
            last_completion,
            probe_timeout,
            task: OnceLock::new(),
        })
    }

    pub(super) fn has_waits(&self) -> bool {
        self.state().waits > 0
    }

    /// Returns whether the stream is ready and, for a wait, has a free slot.
    pub(super) fn accepts(&self, class: OperationClass) -> bool {
        self.state().accepts(class)
    }

    /// Queues `operation` once its class has a free slot. Returns the operation if the stream does not accept it.
    #[expect(clippy::result_large_err, reason = "the error gives the argument back")]
    pub(super) async fn submit(
        self: &Arc<Self>,
        class: OperationClass,
        operation: Operation,
        limit: Duration,
    ) -> Result<PendingOperation, Operation> {
        if let Some(slots) = self.slots(class) {
            match slots.acquire().await {
                // `release_slot` returns the permit when the operation ends.
                Ok(permit) => permit.forget(),
                Err(_closed) => return Err(operation),
            }
        }
        let mut state = self.state();
        if !state.accepts(class) {
            return Err(operation);
        }
        state.waits += usize::from(class == OperationClass::Wait);
        let id = state.push(Some(operation), limit);
        let (reply, answer) = oneshot::channel();
        let reply = Some(reply);
        state.in_flight.insert(id, InFlight { class, reply });
        wake(state);
        let stream = Arc::clone(self);
        Ok(PendingOperation { stream, id, answer })
    }

    /// Moves all queued requests to `taken`, or registers the waker. Returns false if no further request can
    /// come.
    fn take_queued(&self, taken: &mut VecDeque<PipelineRequest>, context: &Context<'_>) -> bool {
        let mut state = self.state();
        if state.queue.is_empty() {
            state.waker = Some(context.waker().clone());
            return !state.phase.is_closed();
        }
        std::mem::swap(taken, &mut state.queue);
        if state.phase == Phase::Connecting {
            state.phase = Phase::Probing;
            self.phase_changed.notify_waiters();
        }
        true
    }

    fn deliver(&self, response: PipelineResponse) {
        let mut state = self.state();
        state.has_lost_caller = false;
        state.has_responded = true;
        if state.phase.is_new() {
            state.phase = Phase::Ready;
            self.phase_changed.notify_waiters();
        }
        let operation = state.in_flight.remove(&response.id);
        if let Some(operation) = &operation {
            self.release_slot(&mut state, operation.class);
        }
        let is_retired = state.phase == Phase::Retired;
        drop(state);
        let reply = match response.answer {
            Some(Answer::Failure(failure)) => {
                let code = Code::from_i32(failure.code);
                let status = Status::with_details(code, failure.message, failure.details);
                // Before the caller learns of it, so that its retry takes another way.
                match code {
                    Code::Unavailable
                        if !Failure::from_status(&status)
                            .as_ref()
                            .is_some_and(is_recall) =>
                    {
                        self.retire()
                    }
                    Code::DeadlineExceeded => self.retire_if_stuck(Duration::MAX),
                    _ => {}
                }
                Err(OperationError::failed(status))
            }
            Some(answer) => {
                self.last_completion.record();
                Ok(answer)
            }
            None => Err(OperationError::failed(Status::internal(
                "the response contains no answer",
            ))),
        };
        if let Some(operation) = operation {
            operation.complete(reply);
        }
        if is_retired {
            self.close_if_idle();
        }
    }

    /// Callers that wait for a slot continue elsewhere.
    fn close_slots(&self) {
        self.request_slots.close();
        self.renewal_slots.close();
        self.maintenance_slots.close();
    }

    /// Cancels operation `id`, because its caller has stopped waiting. Returns whether the request may have
    /// been sent.
    fn cancel(&self, id: u64) -> bool {
        let mut state = self.state();
        let first_unsent = state.queue.front().map_or(u64::MAX, |request| request.id);
        let sent = id < first_unsent;
        if !sent && let Ok(index) = state.queue.binary_search_by_key(&id, |request| request.id) {
            state.queue.remove(index);
        }
        match state.in_flight.get_mut(&id) {
            Some(wait) if sent && wait.class == OperationClass::Wait => wait.reply = None,
            Some(operation) => {
                let class = operation.class;
                state.in_flight.remove(&id);
                self.release_slot(&mut state, class);
            }
            None => {}
        }
        state.has_lost_caller = true;
        let is_retired = state.phase == Phase::Retired;
        drop(state);
        if is_retired {
            self.close_if_idle();
        }
        sent
    }

    fn release_slot(&self, state: &mut StreamState, class: OperationClass) {
        match self.slots(class) {
            Some(slots) => slots.add_permits(1),
            None => state.waits = state.waits.saturating_sub(1),
        }
    }

    fn slots(&self, class: OperationClass) -> Option<&Semaphore> {
        match class {
            OperationClass::Request => Some(&self.request_slots),
            OperationClass::Renewal => Some(&self.renewal_slots),
            OperationClass::Maintenance => Some(&self.maintenance_slots),
            OperationClass::Wait => None,
        }
    }

    fn state(&self) -> MutexGuard<'_, StreamState> {
        // Each change under the lock is complete, so the state is valid even after a panic in another thread.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A submitted operation. Dropping it cancels the operation.
pub(super) struct PendingOperation {
    stream: Arc<PipelineStream>,
    id: u64,
    answer: oneshot::Receiver<Reply>,
}

impl PendingOperation {
    pub(super) async fn answer(&mut self) -> Reply {
        let reply = (&mut self.answer).await;
        self.id = 0;
        // The sender is dropped without a reply only if the runtime shuts down.
        let lost = || OperationError::failed(Status::cancelled("the runtime has shut down"));
        reply.map_err(|_| lost()).flatten()
    }

    /// Cancels the operation because its timeout `limit` expired, and retires a stuck stream. Returns whether the request
    /// may have been sent.
    pub(super) fn cancel_after_timeout(&mut self, limit: Duration) -> bool {
        let sent = self.stream.cancel(self.id);
        self.id = 0;
        self.stream.retire_if_stuck(limit);
        sent
    }
}

impl Drop for PendingOperation {
    fn drop(&mut self) {
        // Ids start at 1; 0 marks an operation that has ended.
        if self.id != 0 {
            self.stream.cancel(self.id);
        }
    }
}

/// The requests of one stream, as the connection reads them.
///
/// When the connection has room, it takes all queued requests at once, so that they need few frames and writes.
/// Requests beyond the limits stay with their callers, who wait for a slot.
struct RequestStream {
    stream: Arc<PipelineStream>,
    taken: VecDeque<PipelineRequest>,
}

impl RequestStream {
    fn new(stream: Arc<PipelineStream>) -> Self {
        Self {
            stream,
            taken: VecDeque::new(),
        }
    }
}

impl Stream for RequestStream {
    type Item = PipelineRequest;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.taken.is_empty() && !this.stream.take_queued(&mut this.taken, context) {
            return Poll::Ready(None);
        }
        match this.taken.pop_front() {
            Some(request) => Poll::Ready(Some(request)),
            None => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::phases::IDLE_TIMEOUT;
    use super::*;
    use crate::base::clock::{BootClock, Clock};
    use crate::transport::pipeline::SILENT;
    use fencepost_proto::v1::{InspectRequest, InspectResponse};
    use tokio::time::timeout;

    /// A stream without a connection.
    fn stream() -> Arc<PipelineStream> {
        let clock: Arc<dyn Clock> = Arc::new(BootClock);
        PipelineStream::new(
            Phase::Ready,
            LastCompletion::new(&clock),
            ProbeTimeout::new(&clock),
        )
    }

    async fn submit(stream: &Arc<PipelineStream>, class: OperationClass) -> PendingOperation {
        let operation = Operation::Inspect(InspectRequest::default());
        let pending = stream.submit(class, operation, Duration::from_secs(1));
        match pending.await {
            Ok(pending) => pending,
            Err(_) => panic!("the stream is open"),
        }
    }

    /// The ids of the operations that the connection takes now.
    fn taken(stream: &PipelineStream) -> Vec<u64> {
        let mut taken = VecDeque::new();
        stream.take_queued(&mut taken, &Context::from_waker(Waker::noop()));
        taken.retain(|request| request.operation.is_some());
        taken.iter().map(|request| request.id).collect()
    }

    fn respond(stream: &PipelineStream, id: u64) {
        let answer = Some(Answer::Inspect(InspectResponse::default()));
        stream.deliver(PipelineResponse { id, answer });
    }

    fn was_sent(reply: Reply) -> bool {
        match reply {
            Err(OperationError::Failed { sent, .. }) => sent,
            other => panic!("expected a broken stream, got {other:?}"),
        }
    }

    #[tokio::test]
    async fn a_request_still_in_the_queue_was_certainly_not_sent() {
        let stream = stream();
        let mut first = submit(&stream, OperationClass::Request).await;
        assert_eq!(taken(&stream), [1]);
        let mut second = submit(&stream, OperationClass::Maintenance).await;
        respond(&stream, 9);
        stream.abort("gone");
        assert!(was_sent(first.answer().await));
        assert!(!was_sent(second.answer().await));
        assert_eq!(stream.phase(), Phase::Closed);
    }

    #[tokio::test]
    async fn a_cancelled_request_is_removed_from_the_queue() {
        let stream = stream();
        let (first, second, third) = (
            submit(&stream, OperationClass::Request).await,
            submit(&stream, OperationClass::Request).await,
            submit(&stream, OperationClass::Request).await,
        );
        drop(second);
        assert_eq!(taken(&stream), [1, 3]);
        drop((first, third));
        assert!(stream.state().in_flight.is_empty());
        assert_eq!(stream.request_slots.available_permits(), REQUESTS_MAX);
    }

    #[tokio::test]
    async fn a_cancelled_wait_keeps_its_slot_until_the_node_answers() {
        let stream = stream();
        drop(submit(&stream, OperationClass::Wait).await);
        assert_eq!(stream.state().waits, 0, "the wait was never sent");

        let wait = submit(&stream, OperationClass::Wait).await;
        let id = wait.id;
        assert_eq!(taken(&stream), [id]);
        drop(wait);
        assert_eq!(stream.state().waits, 1);
        respond(&stream, id);
        assert_eq!(stream.state().waits, 0);
        assert!(stream.close_if_idle());
    }

    #[tokio::test]
    async fn a_timeout_retires_the_stream_and_its_last_caller_closes_it() {
        let stream = stream();
        let mut wait = submit(&stream, OperationClass::Wait).await;
        let mut request = submit(&stream, OperationClass::Request).await;
        assert_eq!(taken(&stream), [1, 2]);
        assert!(request.cancel_after_timeout(Duration::from_secs(1)));
        assert_eq!(stream.phase(), Phase::Retired);
        respond(&stream, 1);
        assert!(wait.answer().await.is_ok());
        assert_eq!(stream.phase(), Phase::Closed);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_stream_ends_early_only_if_no_timeout_watches_it() {
        let stream = stream();
        let watch = || timeout(IDLE_TIMEOUT * 2, stream.watch_silence());
        let request = submit(&stream, OperationClass::Request).await;
        assert!(watch().await.is_err(), "its disks may be slow");
        drop(request);
        assert_eq!(watch().await, Ok(SILENT));
        respond(&stream, 2);
        let _wait = submit(&stream, OperationClass::Wait).await;
        assert_eq!(watch().await, Ok(SILENT));
    }
}
