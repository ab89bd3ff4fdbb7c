//! One `Pipeline` stream: queued requests, operations in flight, and the task that reads the responses.

use std::collections::{BTreeMap, VecDeque};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fencepost_proto::v1::issuer_client::IssuerClient;
use fencepost_proto::v1::pipeline_request::Operation;
use fencepost_proto::v1::pipeline_response::Answer;
use fencepost_proto::v1::{PipelineRequest, PipelineResponse};
use futures_util::FutureExt as _;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tokio_stream::Stream;
use tonic::{Code, Status, Streaming};

use crate::access_token::AuthorizedChannel;
use crate::response::{is_connect_error, is_end_of_call};

use super::{OperationClass, OperationError, PROBE_INTERVAL, PROBE_TIMEOUT, SILENT};

/// The maximum number of operations of each class in flight on one stream. A node accepts twice as many, so
/// it never has to stop reading.
const REQUESTS_MAX: usize = 512;
const RENEWALS_MAX: usize = 256;
const MAINTENANCE_MAX: usize = 256;
const WAITS_MAX: usize = 512;

/// A stream without operations in flight is closed after this time. An idle client has no open stream, and so
/// sends no pings that a proxy could object to.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time for the response to the first probe, including the connection. A node answers a probe without its disk or
/// its leader.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// After this time, a stream is old, and its connection replaces it.
const AGE_MAX: Duration = Duration::from_secs(10);

type Reply = Result<Answer, OperationError>;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// The connection has not taken the first probe yet.
    #[default]
    Connecting,
    /// The first probe has no response yet.
    Probing,
    Ready,
    /// It takes no more operations, and ends with its last caller.
    Retired,
    Closed,
    /// It has worked, until the node or a proxy ended it.
    Cut,
    /// It was closed without any response, and not for lack of a connection.
    Refused,
}

impl Phase {
    pub(super) fn is_new(self) -> bool {
        matches!(self, Self::Connecting | Self::Probing)
    }

    fn is_closed(self) -> bool {
        matches!(self, Self::Closed | Self::Cut | Self::Refused)
    }
}

/// One stream, shared by its callers, the connection that sends its requests, and its task.
pub(super) struct PipelineStream {
    state: Mutex<StreamState>,
    request_slots: Semaphore,
    renewal_slots: Semaphore,
    maintenance_slots: Semaphore,
    /// Is notified when a new stream enters another phase.
    phase_changed: Notify,
    is_old: AtomicBool,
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
    fn new(phase: Phase) -> Arc<Self> {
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
            task: OnceLock::new(),
        })
    }

    /// Opens a stream over `channel`. If streams are known to work there, it is ready before its probe has a response.
    pub(super) fn open(channel: AuthorizedChannel, is_known_to_work: bool) -> Arc<Self> {
        let stream = Self::new(match is_known_to_work {
            true => Phase::Ready,
            false => Phase::Connecting,
        });
        stream.state().push(None, OPEN_TIMEOUT);
        let task = tokio::spawn(run(channel, CloseOnDrop(Arc::clone(&stream))));
        // This is the only place that sets the cell.
        let _ = stream.task.set(task.abort_handle());
        stream
    }

    pub(super) fn phase(&self) -> Phase {
        self.state().phase
    }

    pub(super) fn has_waits(&self) -> bool {
        self.state().waits > 0
    }

    pub(super) fn is_old(&self) -> bool {
        self.is_old.load(Ordering::Relaxed)
    }

    /// Returns whether the stream is ready and, for a wait, has a free slot.
    pub(super) fn accepts(&self, class: OperationClass) -> bool {
        self.state().accepts(class)
    }

    /// Waits until the stream has a connection, or has ended.
    pub(super) async fn connected(&self) {
        self.wait_while(|phase| phase == Phase::Connecting).await;
    }

    /// Waits until the first probe has a response, or the stream has ended. Fails if there was no connection.
    pub(super) async fn probed(&self) -> Result<(), Status> {
        self.wait_while(Phase::is_new).await;
        self.state().connect_error.clone().map_or(Ok(()), Err)
    }

    async fn wait_while(&self, condition: impl Fn(Phase) -> bool) {
        loop {
            let changed = self.phase_changed.notified();
            if !condition(self.phase()) {
                return;
            }
            changed.await;
        }
    }

    /// Queues `operation` once its class has a free slot. Returns the operation if the stream does not accept it.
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

    /// Runs while no response arrives. Returns why the stream should end.
    async fn watch_silence(&self) -> &'static str {
        let mut idle = pin!(sleep(IDLE_TIMEOUT));
        loop {
            sleep(PROBE_INTERVAL).await;
            if self.probe_if_needed() {
                sleep(PROBE_TIMEOUT).await;
                return SILENT;
            }
            if idle.as_mut().now_or_never().is_some() && self.close_if_idle() {
                return "the stream was idle";
            }
        }
    }

    /// Sends a probe if no timeout would reveal soon that the stream is stuck. Returns whether it did.
    fn probe_if_needed(&self) -> bool {
        let mut state = self.state();
        let has_waiters = state.waits > 0 && state.has_callers();
        let is_needed = has_waiters || state.has_lost_caller;
        if is_needed {
            state.push(None, PROBE_TIMEOUT);
            wake(state);
        }
        is_needed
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
                // Before the caller learns of it, so that its retry takes another way.
                if matches!(code, Code::Unavailable | Code::DeadlineExceeded) {
                    self.retire();
                }
                Err(failure.into())
            }
            Some(answer) => Ok(answer),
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

    /// Lets a ready stream take no more operations.
    pub(super) fn retire(&self) {
        let mut state = self.state();
        if state.phase != Phase::Ready {
            return;
        }
        state.phase = Phase::Retired;
        drop(state);
        self.close_slots();
        self.close_if_idle();
    }

    /// Closes the stream because of `status`. All operations in flight fail. `is_cut` if the other side has ended it.
    fn close(&self, status: &Status, is_cut: bool) {
        let mut state = self.state();
        state.phase = match state.phase {
            Phase::Connecting if is_connect_error(status) => {
                state.connect_error = Some(status.clone());
                Phase::Closed
            }
            phase if phase.is_closed() => phase,
            _ if !state.has_responded => Phase::Refused,
            _ if is_cut => Phase::Cut,
            _ => Phase::Closed,
        };
        let first_unsent = state.queue.front().map_or(u64::MAX, |request| request.id);
        state.queue.clear();
        let in_flight = std::mem::take(&mut state.in_flight);
        wake(state);
        self.close_slots();
        self.phase_changed.notify_waiters();
        for (id, operation) in in_flight {
            // The code and the details are those of the stream. The node may have executed the operation.
            let (detail, sent) = (status.message().to_owned(), id < first_unsent);
            operation.complete(Err(match is_cut {
                true => OperationError::StreamCut { detail, sent },
                false => {
                    let status = Status::unavailable(detail);
                    OperationError::Failed { status, sent }
                }
            }));
        }
    }

    /// Callers that wait for a slot continue elsewhere.
    fn close_slots(&self) {
        self.request_slots.close();
        self.renewal_slots.close();
        self.maintenance_slots.close();
    }

    pub(super) fn abort(&self, reason: &'static str) {
        self.close(&Status::unavailable(reason), false);
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }

    /// Aborts the stream if no caller waits for a response. Returns whether it did.
    fn close_if_idle(&self) -> bool {
        let mut state = self.state();
        if state.has_callers() {
            return false;
        }
        // Under the same lock, so that no operation comes in between.
        if state.phase == Phase::Ready {
            state.phase = Phase::Closed;
        }
        drop(state);
        self.abort("the stream was idle");
        true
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

    /// Cancels the operation because its timeout expired, and retires the stream. Returns whether the request may have
    /// been sent.
    pub(super) fn cancel_after_timeout(&mut self) -> bool {
        let sent = self.stream.cancel(self.id);
        self.id = 0;
        self.stream.retire();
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
        self.0.abort("the runtime of the stream has shut down");
    }
}

/// Opens the stream and delivers its responses until it ends.
async fn run(channel: AuthorizedChannel, close_on_drop: CloseOnDrop) {
    let stream = &close_on_drop.0;
    let mut responses = pin!(read_responses(channel, stream));
    let ended = match timeout(AGE_MAX, &mut responses).await {
        Ok(ended) => ended,
        Err(_) => {
            stream.is_old.store(true, Ordering::Relaxed);
            responses.await
        }
    };
    match ended {
        Ok(reason) => stream.abort(reason),
        Err(status) => stream.close(&status, is_end_of_call(&status)),
    }
}

/// Returns why the client gives the stream up, or fails if it ends otherwise.
async fn read_responses(
    channel: AuthorizedChannel,
    stream: &Arc<PipelineStream>,
) -> Result<&'static str, Status> {
    let open = async {
        let requests = RequestStream::new(Arc::clone(stream));
        let answers = IssuerClient::new(channel).pipeline(requests).await?;
        let mut answers = answers.into_inner();
        receive(&mut answers, stream).await.map(|()| answers)
    };
    let Ok(opened) = timeout(OPEN_TIMEOUT, open).await else {
        return Ok(SILENT);
    };
    let mut answers = opened?;
    loop {
        tokio::select! {
            biased;
            received = receive(&mut answers, stream) => received?,
            reason = stream.watch_silence() => return Ok(reason),
        }
    }
}

/// Delivers the next response.
async fn receive(
    answers: &mut Streaming<PipelineResponse>,
    stream: &PipelineStream,
) -> Result<(), Status> {
    let response = answers.message().await?;
    stream.deliver(response.ok_or_else(|| Status::unavailable("the node closed the stream"))?);
    Ok(())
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
    use fencepost_proto::v1::{InspectRequest, InspectResponse};

    /// A stream without a connection.
    fn stream() -> Arc<PipelineStream> {
        PipelineStream::new(Phase::Ready)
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
        assert!(request.cancel_after_timeout());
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
