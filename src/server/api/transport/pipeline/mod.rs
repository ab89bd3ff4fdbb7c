//! `Issuer.Pipeline`: many concurrent operations on one stream, each answered as soon as it completes.
//!
//! One task per stream reads the requests and runs every operation. So an operation needs neither its own task
//! nor its own HTTP/2 stream, and responses that are ready together are sent together.
//!
//! [`PipelineUsage`] limits what a stream can make the node hold. At the limit the stream is not read, and HTTP/2
//! flow control stops the caller. So a caller that does not read its responses blocks only itself, until the port
//! ends its stream. Waits in a queue last long and must not delay a renewal behind them: they have a
//! separate limit, and further ones are rejected.
//!
//! The operations do not run where the responses are sent. Otherwise a caller that does not read could stop an
//! operation halfway, with a waiter that blocks the queue.

mod operation;
mod responses;
mod task;
mod usage;

use std::{sync::Arc, time::Duration};

use fencepost_proto::v1::{PipelineRequest, PipelineResponse};
use task::PipelineTask;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status, Streaming};
use usage::{OperationCost, PipelineUsage};

use crate::{
    access::CallOrigin,
    api::base::node_stopping,
    port::{ConnectionBudget, ConnectionInfo},
};

use super::Api;

pub(super) use responses::PipelineResponses;
pub use usage::PipelineLimits;

/// How long operations may still take once the connection closes: a few commits.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct OutgoingResponse {
    response: PipelineResponse,
    cost: OperationCost,
    /// Bytes of the connection's memory budget.
    bytes: usize,
}

type Batch = Vec<OutgoingResponse>;

impl Api {
    /// Serves one stream. Dropping the result ends the stream and its operations.
    pub(super) fn serve_pipeline(
        &self,
        origin: CallOrigin,
        request: Request<Streaming<PipelineRequest>>,
    ) -> PipelineResponses {
        let connection = request.extensions().get::<ConnectionInfo>();
        // It is also cancelled when the node stops.
        let closing = connection.map_or(&self.draining, ConnectionInfo::closing);
        let closing = closing.clone();
        let (out, batches) = mpsc::unbounded_channel();
        // Programs that embed the services without `port` set no budget.
        let budget = request.extensions().get().cloned();
        let budget = budget.unwrap_or_else(ConnectionBudget::unlimited);
        let usage = Arc::new(PipelineUsage::new(budget, self.pipeline_limits));
        let requests = request.into_inner();
        let usage_of_task = Arc::clone(&usage);
        let serving = run(self.clone(), origin, requests, usage_of_task, out, closing);
        let task = tokio::spawn(serving);
        PipelineResponses::new(batches, usage, task)
    }
}

/// Returns the final status of the stream.
async fn run(
    api: Api,
    origin: CallOrigin,
    requests: Streaming<PipelineRequest>,
    usage: Arc<PipelineUsage>,
    out: mpsc::UnboundedSender<Batch>,
    closing: CancellationToken,
) -> Result<(), Status> {
    let start = |request, cost, bytes| operation::handle(&api.path, &origin, request, cost, bytes);
    // Tokio gives a task a budget of 128 steps, and delays what it polls beyond them until after everything
    // newer. Under load an operation could wait for seconds while thousands overtake it.
    let pipeline_task = tokio::task::unconstrained(PipelineTask::new(
        &api, requests, &usage, out, start, &closing,
    ));
    let timed_out = async {
        closing.cancelled().await;
        tokio::time::sleep(DRAIN_TIMEOUT).await;
    };
    tokio::select! {
        ended = pipeline_task => ended,
        // The outcome of unanswered operations is unknown to the caller, as after any lost connection.
        () = timed_out => Err(node_stopping().into_status()),
    }
}
