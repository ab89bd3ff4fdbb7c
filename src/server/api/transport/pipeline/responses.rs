//! The response half of a pipeline stream.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    vec,
};

use fencepost_proto::v1::PipelineResponse;
use tokio::{
    sync::mpsc::UnboundedReceiver,
    task::{JoinError, JoinHandle},
};
use tokio_stream::Stream;
use tonic::Status;

use super::{Batch, OutgoingResponse, PipelineUsage};

/// The responses of one stream. Dropping them ends its task.
#[derive(Debug)]
pub struct PipelineResponses {
    batches: UnboundedReceiver<Batch>,
    outgoing: vec::IntoIter<OutgoingResponse>,
    usage: Arc<PipelineUsage>,
    task: JoinHandle<Result<(), Status>>,
    has_ended: bool,
}

impl PipelineResponses {
    /// The channel is unbounded, but [`PipelineUsage`] limits its content.
    pub(super) fn new(
        batches: UnboundedReceiver<Batch>,
        usage: Arc<PipelineUsage>,
        task: JoinHandle<Result<(), Status>>,
    ) -> Self {
        PipelineResponses {
            batches,
            outgoing: Vec::new().into_iter(),
            usage,
            task,
            has_ended: false,
        }
    }
}

impl Drop for PipelineResponses {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Stream for PipelineResponses {
    type Item = Result<PipelineResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(outgoing) = self.outgoing.next() {
                let OutgoingResponse {
                    response,
                    cost,
                    bytes,
                } = outgoing;
                self.usage.release(cost, bytes);
                return Poll::Ready(Some(Ok(response)));
            }
            if self.has_ended {
                return Poll::Ready(None);
            }
            match ready!(self.batches.poll_recv(context)) {
                Some(batch) => self.outgoing = batch.into_iter(),
                None => {
                    let ended = ready!(Pin::new(&mut self.task).poll(context));
                    self.has_ended = true;
                    return Poll::Ready(final_status(ended).map(Err));
                }
            }
        }
    }
}

/// Returns the status that ends the stream, or `None` if it ends normally.
fn final_status(ended: Result<Result<(), Status>, JoinError>) -> Option<Status> {
    match ended {
        Ok(ended) => ended.err(),
        Err(error) => {
            tracing::error!(error = %error, "the task of a pipeline stream failed");
            Some(Status::internal(
                "internal error: the task of this stream failed",
            ))
        }
    }
}
