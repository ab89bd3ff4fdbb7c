//! One `Pipeline` stream: queued requests, operations in flight, and the task that reads the responses.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fencepost_proto::v1::issuer_client::IssuerClient;
use fencepost_proto::v1::pipeline_request::Operation;
use fencepost_proto::v1::pipeline_response::Answer;
use fencepost_proto::v1::{PipelineRequest, PipelineResponse};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_stream::Stream;
use tonic::{Code, Status, Streaming};

use crate::access_token::AuthorizedChannel;
use crate::clock::{BootInstant, Clock};

use super::{OperationClass, OperationError};

/// The maximum number of operations of each class in flight on one stream. A node accepts twice as many, so
/// it never has to stop reading.
const REQUESTS_MAX: usize = 512;
const RENEWALS_MAX: usize = 256;
const MAINTENANCE_MAX: usize = 256;
const WAITS_MAX: usize = 512;

/// A stream without operations in flight is closed after this time. An idle client has no open stream, and so
/// sends no pings that a proxy could object to.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// A stream is aborted if it has unanswered operations and receives nothing for this time, even if the node
/// answers pings. This is longer than a commit takes in a cluster with slow disks.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);

type Reply = Result<Answer, OperationError>;

/// One stream, shared by its callers, the connection that sends its requests, and its task.
pub(super) struct PipelineStream {
    state: Mutex<StreamState>,
    request_slots: Semaphore,
    renewal_slots: Semaphore,
    maintenance_slots: Semaphore,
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
    /// When the first operation other than a wait was submitted since the last response.
    silent_since: Option<BootInstant>,
    is_closed: bool,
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
    /// Opens a stream over `channel`. If that fails, the first operation reports it.
    pub(super) fn open(channel: AuthorizedChannel) -> Arc<Self> {
        let stream = Arc::new(Self {
            state: Mutex::default(),
            request_slots: Semaphore::new(REQUESTS_MAX),
            renewal_slots: Semaphore::new(RENEWALS_MAX),
            maintenance_slots: Semaphore::new(MAINTENANCE_MAX),
            task: OnceLock::new(),
        });
        let task = tokio::spawn(run(channel, Arc::clone(&stream)));
        // This is the only place that sets the cell.
        let _ = stream.task.set(task.abort_handle());
        stream
    }

    pub(super) fn is_open(&self) -> bool {
        !self.state().is_closed
    }

    /// Reserves a slot for one more wait. Returns false if there is none.
    pub(super) fn try_reserve_wait(&self) -> bool {
        let mut state = self.state();
        let has_slot = state.waits < WAITS_MAX;
        state.waits += usize::from(has_slot);
        has_slot
    }

    /// Queues `operation` once its class has a free slot. Returns the operation if the stream is closed.
    pub(super) async fn submit(
        self: &Arc<Self>,
        class: OperationClass,
        operation: Operation,
        limit: Duration,
        clock: &dyn Clock,
    ) -> Result<PendingOperation, Operation> {
        if let Some(slots) = self.slots(class) {
            match slots.acquire().await {
                // `release_slot` returns the permit when the operation ends.
                Ok(permit) => permit.forget(),
                Err(_closed) => return Err(operation),
            }
        }
        let mut state = self.state();
        if state.is_closed {
            return Err(operation);
        }
        state.last_id += 1;
        let id = state.last_id;
        let (reply, answer) = oneshot::channel();
        let reply = Some(reply);
        state.in_flight.insert(id, InFlight { class, reply });
        state.queue.push_back(PipelineRequest {
            id,
            timeout_ms: u64::try_from(limit.as_millis()).unwrap_or(u64::MAX).max(1),
            operation: Some(operation),
        });
        if class != OperationClass::Wait && state.silent_since.is_none() {
            state.silent_since = Some(clock.now());
        }
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        let stream = Arc::clone(self);
        Ok(PendingOperation { stream, id, answer })
    }

    /// Moves all queued requests to `taken`, or registers the waker. Returns false if no further request can
    /// come.
    fn take_queued(&self, taken: &mut VecDeque<PipelineRequest>, context: &Context<'_>) -> bool {
        let mut state = self.state();
        if state.queue.is_empty() {
            state.waker = Some(context.waker().clone());
            return !state.is_closed;
        }
        std::mem::swap(taken, &mut state.queue);
        true
    }

    fn deliver(&self, response: PipelineResponse) {
        let mut state = self.state();
        state.silent_since = None;
        let Some(operation) = state.in_flight.remove(&response.id) else {
            return;
        };
        self.release_slot(&mut state, operation.class);
        drop(state);
        let reply = match response.answer {
            Some(Answer::Failure(failure)) => Err(failure.into()),
            Some(answer) => Ok(answer),
            None => Err(OperationError::failed(Status::internal(
                "the response contains no answer",
            ))),
        };
        operation.complete(reply);
    }

    /// Closes the stream because of `status`. All operations in flight fail.
    fn close(&self, status: &Status) {
        let mut state = self.state();
        state.is_closed = true;
        let first_unsent = state.queue.front().map_or(u64::MAX, |request| request.id);
        state.queue.clear();
        let in_flight = std::mem::take(&mut state.in_flight);
        let waker = state.waker.take();
        drop(state);
        // Callers that wait for a slot continue on another stream.
        self.request_slots.close();
        self.renewal_slots.close();
        self.maintenance_slots.close();
        if let Some(waker) = waker {
            waker.wake();
        }
        for (id, operation) in in_flight {
            let status = status.clone();
            let sent = id < first_unsent;
            operation.complete(Err(OperationError::Failed { status, sent }));
        }
    }

    pub(super) fn abort_if_silent(&self, now: BootInstant) {
        let silent_since = self.state().silent_since;
        if silent_since.is_some_and(|since| now.since(since) >= SILENCE_TIMEOUT) {
            self.abort("the node sent nothing for too long");
        }
    }

    pub(super) fn abort(&self, reason: &'static str) {
        self.close(&Status::unavailable(reason));
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }

    /// Closes the stream if no caller waits for a response. Returns whether it did.
    fn close_if_idle(&self) -> bool {
        let mut state = self.state();
        let idle = state
            .in_flight
            .values()
            .all(|operation| operation.reply.is_none());
        state.is_closed |= idle;
        drop(state);
        if idle {
            self.close(&Status::unavailable("the stream was idle"));
        }
        idle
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

    /// Cancels the operation because its timeout expired. Returns whether the request may have been sent. If
    /// the stream has received nothing for too long, it is aborted.
    pub(super) fn cancel_after_timeout(&mut self, now: BootInstant) -> bool {
        let sent = self.stream.cancel(self.id);
        self.id = 0;
        self.stream.abort_if_silent(now);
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

/// Closes the stream even if its task is dropped, as when the runtime shuts down.
struct CloseOnDrop(Arc<PipelineStream>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close(&Status::cancelled(
            "the runtime of the stream has shut down",
        ));
    }
}

/// Opens the stream and delivers its responses until it ends.
async fn run(channel: AuthorizedChannel, stream: Arc<PipelineStream>) {
    let _close_on_drop = CloseOnDrop(Arc::clone(&stream));
    let requests = RequestStream::new(Arc::clone(&stream));
    let status = match IssuerClient::new(channel).pipeline(requests).await {
        Ok(answers) => read_responses(answers.into_inner(), &stream).await,
        Err(status) if status.code() == Code::Unimplemented => Status::unimplemented(
            "the node does not support Pipeline: its version is older than this client's",
        ),
        Err(status) => status,
    };
    stream.close(&status);
}

/// Delivers responses. Returns why the stream ended.
async fn read_responses(
    mut answers: Streaming<PipelineResponse>,
    stream: &PipelineStream,
) -> Status {
    loop {
        match timeout(IDLE_TIMEOUT, answers.message()).await {
            Ok(Ok(Some(response))) => stream.deliver(response),
            Ok(Ok(None)) => return Status::unavailable("the node closed the stream"),
            Ok(Err(status)) => return status,
            Err(_idle) if stream.close_if_idle() => return Status::unavailable("idle"),
            Err(_idle) => {}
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
    use super::*;
    use crate::clock::BootClock;
    use fencepost_proto::v1::{InspectRequest, InspectResponse};

    /// A stream without a connection.
    fn stream() -> Arc<PipelineStream> {
        Arc::new(PipelineStream {
            state: Mutex::default(),
            request_slots: Semaphore::new(REQUESTS_MAX),
            renewal_slots: Semaphore::new(RENEWALS_MAX),
            maintenance_slots: Semaphore::new(MAINTENANCE_MAX),
            task: OnceLock::new(),
        })
    }

    async fn submit(stream: &Arc<PipelineStream>, class: OperationClass) -> PendingOperation {
        let operation = Operation::Inspect(InspectRequest::default());
        let pending = stream.submit(class, operation, Duration::from_secs(1), &BootClock);
        match pending.await {
            Ok(pending) => pending,
            Err(_) => panic!("the stream is open"),
        }
    }

    /// The ids of the requests that the connection takes now.
    fn taken(stream: &PipelineStream) -> Vec<u64> {
        let mut taken = VecDeque::new();
        stream.take_queued(&mut taken, &Context::from_waker(Waker::noop()));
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
        stream.close(&Status::unavailable("gone"));
        assert!(was_sent(first.answer().await));
        assert!(!was_sent(second.answer().await));
        assert!(!stream.is_open());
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
        assert!(stream.try_reserve_wait());
        drop(submit(&stream, OperationClass::Wait).await);
        assert_eq!(stream.state().waits, 0, "the wait was never sent");

        assert!(stream.try_reserve_wait());
        let wait = submit(&stream, OperationClass::Wait).await;
        assert_eq!(taken(&stream), [2]);
        drop(wait);
        assert_eq!(stream.state().waits, 1);
        respond(&stream, 2);
        assert_eq!(stream.state().waits, 0);
        assert!(stream.close_if_idle());
    }

    #[tokio::test]
    async fn a_silent_stream_is_aborted_unless_only_waits_are_in_flight() {
        let stream = stream();
        let later = |after: Duration| BootClock.now().plus(after);
        let mut wait = submit(&stream, OperationClass::Wait).await;
        assert_eq!(taken(&stream), [1]);
        assert!(wait.cancel_after_timeout(later(SILENCE_TIMEOUT * 9)));
        assert!(stream.is_open());

        let mut request = submit(&stream, OperationClass::Request).await;
        assert_eq!(taken(&stream), [2]);
        assert!(request.cancel_after_timeout(later(SILENCE_TIMEOUT / 2)));
        assert!(
            stream.is_open(),
            "a cluster with slow disks may take as long"
        );
        let (mut request, mut other) = (
            submit(&stream, OperationClass::Request).await,
            submit(&stream, OperationClass::Maintenance).await,
        );
        assert_eq!(taken(&stream), [3, 4]);
        assert!(request.cancel_after_timeout(later(SILENCE_TIMEOUT)));
        assert!(!stream.is_open());
        assert!(was_sent(other.answer().await));
    }
}
