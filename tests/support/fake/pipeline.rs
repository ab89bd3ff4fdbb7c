//! `Pipeline` of the fake node: passes each operation to the method of the same name.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use fencepost_proto::failure::Failure;
use fencepost_proto::v1::issuer_server::Issuer;
use fencepost_proto::v1::pipeline_request::Operation;
use fencepost_proto::v1::pipeline_response::Answer;
use fencepost_proto::v1::*;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::{Stream, StreamExt};
use tonic::{Code, Request, Response, Status, Streaming};

use super::NodeService;

type Answers = mpsc::UnboundedSender<Result<PipelineResponse, Status>>;

/// The responses of one stream. Dropping it decrements the number of open streams.
pub(super) struct PipelineAnswers {
    node: NodeService,
    answers: mpsc::UnboundedReceiver<Result<PipelineResponse, Status>>,
}

impl Stream for PipelineAnswers {
    type Item = Result<PipelineResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.answers.poll_recv(context)
    }
}

impl Drop for PipelineAnswers {
    fn drop(&mut self) {
        self.node.0.lock().unwrap().open_streams -= 1;
    }
}

/// Serves one stream, unless the node lacks support for `Pipeline`.
pub(super) fn serve(
    node: NodeService,
    requests: Streaming<PipelineRequest>,
) -> Result<PipelineAnswers, Status> {
    let mut state = node.0.lock().unwrap();
    if state.behavior.lacks_pipeline {
        return Err(Status::unimplemented(""));
    }
    state.streams += 1;
    state.open_streams += 1;
    drop(state);
    let (out, answers) = mpsc::unbounded_channel();
    tokio::spawn(run(node.clone(), requests, out));
    Ok(PipelineAnswers { node, answers })
}

/// Runs until either side closes the stream, and then drops all operations in progress.
async fn run(node: NodeService, mut requests: Streaming<PipelineRequest>, out: Answers) {
    let mut operations = JoinSet::new();
    loop {
        tokio::select! {
            request = requests.next() => match request {
                Some(Ok(request)) => operations.spawn(process(node.clone(), request)),
                _ => return,
            },
            Some(answer) = operations.join_next() => {
                let Some(answer) = answer.unwrap() else { return };
                let _ = out.send(Ok(answer));
                continue;
            }
            () = out.closed() => return,
        };
    }
}

/// Returns `None` if the stream is to be closed.
async fn process(node: NodeService, request: PipelineRequest) -> Option<PipelineResponse> {
    let timeout = Duration::from_millis(request.timeout_ms);
    let answer = match request.operation {
        Some(operation) => execute(&node, operation, timeout).await,
        None => Err(Failure::invalid("operation", "one of the operations").into_status()),
    };
    let answer = match answer {
        Err(status) if status.message() == CLOSE_STREAM => return None,
        Err(status) => Answer::Failure(PipelineFailure {
            code: status.code().into(),
            message: status.message().to_owned(),
            details: status.details().to_vec().into(),
        }),
        Ok(answer) => answer,
    };
    let (id, answer) = (request.id, Some(answer));
    Some(PipelineResponse { id, answer })
}

async fn execute(
    node: &NodeService,
    operation: Operation,
    timeout: Duration,
) -> Result<Answer, Status> {
    node.0.lock().unwrap().stream_operations += 1;
    match operation {
        Operation::Acquire(message) => node.acquire(call(message, timeout)).await.map(acquire),
        Operation::Renew(message) => node.renew(call(message, timeout)).await.map(renew),
        Operation::Release(message) => node.release(call(message, timeout)).await.map(release),
        Operation::Withdraw(message) => node.withdraw(call(message, timeout)).await.map(withdraw),
        Operation::Inspect(message) => node.inspect(call(message, timeout)).await.map(inspect),
        Operation::List(message) => node.list(call(message, timeout)).await.map(list),
    }
}

fn call<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}

macro_rules! answers {
    ($($name:ident: $response:ident -> $variant:ident;)*) => {$(
        fn $name(response: Response<$response>) -> Answer {
            Answer::$variant(response.into_inner())
        }
    )*};
}

answers! {
    acquire: AcquireResponse -> Acquire;
    renew: RenewResponse -> Renew;
    release: ReleaseResponse -> Release;
    withdraw: WithdrawResponse -> Withdraw;
    inspect: InspectResponse -> Inspect;
    list: ListResponse -> List;
}

const CLOSE_STREAM: &str = "the script closes the stream";

/// The error that makes [`process`] close the stream.
pub(super) fn close_stream() -> Status {
    Status::new(Code::Aborted, CLOSE_STREAM)
}
