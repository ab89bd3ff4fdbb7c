//! The task that serves one pipeline stream.

use std::{
    collections::HashSet,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use fencepost_proto::{
    failure::{Failure, Reason},
    v1::PipelineRequest,
};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::mpsc::UnboundedSender;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::{Status, Streaming};

use crate::api::{
    base::node_stopping,
    transport::{Api, malformed::malformed_request},
};
use crate::limit::RETRY_AFTER;

use super::{Batch, OperationCost, OutgoingResponse, PipelineUsage, operation};

/// The maximum number of requests that the task reads before it yields to other tasks.
const READS_PER_POLL: usize = 64;

pub(super) struct PipelineTask<'a, Start, Running> {
    api: &'a Api,
    requests: Streaming<PipelineRequest>,
    usage: &'a Arc<PipelineUsage>,
    sender: UnboundedSender<Batch>,
    start: Start,
    running: FuturesUnordered<Running>,
    in_flight: HashSet<u64>,
    responses: Batch,
    /// Completes when the connection closes. The task then reads no more requests.
    stopping: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Set once the task reads no more requests. The stream ends with this result after all requests have a
    /// response.
    result: Option<Result<(), Status>>,
}

impl<'a, Start, Running> PipelineTask<'a, Start, Running>
where
    Start: Fn(PipelineRequest, OperationCost, usize) -> Running,
    Running: Future<Output = OutgoingResponse>,
{
    pub(super) fn new(
        api: &'a Api,
        requests: Streaming<PipelineRequest>,
        usage: &'a Arc<PipelineUsage>,
        sender: UnboundedSender<Batch>,
        start: Start,
        closing: &CancellationToken,
    ) -> Self {
        PipelineTask {
            api,
            requests,
            usage,
            sender,
            start,
            running: FuturesUnordered::new(),
            in_flight: HashSet::new(),
            responses: Batch::new(),
            stopping: Box::pin(closing.clone().cancelled_owned()),
            result: None,
        }
    }

    fn collect_responses(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(mut done)) = self.running.poll_next_unpin(context) {
            self.in_flight.remove(&done.response.id);
            let bytes = operation::response_bytes(&done.response);
            self.usage.resize(&mut done.bytes, bytes);
            self.responses.push(done);
        }
    }

    /// Reads and starts requests. Returns their number. If it is below [`READS_PER_POLL`], no more can be
    /// read for now.
    fn read_requests(&mut self, context: &mut Context<'_>) -> usize {
        if self.result.is_none() && self.stopping.as_mut().poll(context).is_ready() {
            self.result = Some(Err(node_stopping().into_status()));
        }
        let mut count = 0;
        while count < READS_PER_POLL && self.result.is_none() && self.usage.can_read(context) {
            match self.requests.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(request))) => self.start_or_reject(request),
                Poll::Ready(Some(Err(status))) => {
                    self.result = Some(Err(self.decode_error(status)))
                }
                Poll::Ready(None) => self.result = Some(Ok(())),
                Poll::Pending => break,
            }
            count += 1;
        }
        count
    }

    fn start_or_reject(&mut self, request: PipelineRequest) {
        let id = request.id;
        let cost = operation::cost(request.operation.as_ref());
        let bytes = operation::bytes(&request);
        let rejection = if self.in_flight.contains(&id) {
            let limit = "a number that no other request in flight on this stream has";
            Failure::invalid("id", limit)
        } else if !self
            .usage
            .has_memory(bytes, operation::priority(request.operation.as_ref()))
        {
            let message = "this node's memory for callers is used up: retry later, or use another \
                           node";
            Failure::new(Reason::Overloaded, message).retry_after(RETRY_AFTER)
        } else if let Err(max) = self.usage.reserve(cost, bytes) {
            let message = format!(
                "{max} acquires wait on this stream, its limit: use another stream, or withdraw \
                 some"
            );
            Failure::new(Reason::Limit, message)
        } else {
            self.in_flight.insert(id);
            self.running.push((self.start)(request, cost, bytes));
            return;
        };
        let rejection = operation::rejection(id, &self.api.node.failure_status(rejection));
        // Accepts every request that was read.
        let _ = self.usage.reserve(rejection.cost, rejection.bytes);
        self.responses.push(rejection);
    }

    /// Returns the status with which the stream ends after a read error. After a malformed message, the start
    /// of the next one is unknown, so the task stops reading, but still responds to operations in progress.
    /// Any other error means that the caller has disconnected.
    fn decode_error(&self, status: Status) -> Status {
        match malformed_request(&status) {
            Some(failure) => self.api.node.failure_status(failure),
            None => status,
        }
    }
}

impl<Start, Running> Future for PipelineTask<'_, Start, Running>
where
    Start: Fn(PipelineRequest, OperationCost, usize) -> Running + Unpin,
    Running: Future<Output = OutgoingResponse>,
{
    type Output = Result<(), Status>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let task = self.get_mut();
        task.collect_responses(context);
        let read = task.read_requests(context);
        if read > 0 {
            // Poll new operations immediately. Most of them already submit their proposal in the first poll.
            task.collect_responses(context);
        }
        if !task.responses.is_empty()
            && task
                .sender
                .send(std::mem::take(&mut task.responses))
                .is_err()
        {
            return Poll::Ready(Ok(()));
        }
        if task.running.is_empty()
            && let Some(result) = task.result.take()
        {
            return Poll::Ready(result);
        }
        if read == READS_PER_POLL {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }
}
