//! One operation of a pipeline.

use std::time::Duration;

use fencepost_core::limits::{LIST_PAGE_DEFAULT, LIST_PAGE_MAX};
use fencepost_proto::{
    failure::Failure,
    v1::{
        ListRequest, PipelineFailure, PipelineRequest, PipelineResponse,
        pipeline_request::Operation, pipeline_response::Answer,
    },
};
use prost::Message;
use tonic::Status;

use crate::{
    access::CallOrigin,
    api::{
        base::Priority,
        call::{Arrival, CallPath},
        methods::{
            Method,
            issuer::{Acquire, Inspect, List, Release, Renew, Withdraw},
        },
    },
    clock,
};

use super::{OperationCost, OutgoingResponse};

/// How many renewals or listed grants count as one operation. With the longest names, they take about 4 KiB,
/// which is the maximum for any other operation.
const ITEMS_PER_OPERATION: usize = 4;

const OPERATION_BYTES: usize = 4 << 10;

/// The memory for one listed grant with the longest names. Only an operator can add to it, with the reason of a revocation.
const GRANT_BYTES: usize = 1 << 10;

/// The memory for a response in addition to its content.
const RESPONSE_BYTES: usize = 256;

pub(super) fn cost(operation: Option<&Operation>) -> OperationCost {
    match operation {
        Some(Operation::Acquire(acquire)) if acquire.wait_ms > 0 => OperationCost::Wait,
        Some(Operation::Renew(renew)) => {
            OperationCost::Operations(1 + renew.items.len() / ITEMS_PER_OPERATION)
        }
        Some(Operation::List(list)) => {
            OperationCost::Operations(1 + page_size(list) / ITEMS_PER_OPERATION)
        }
        Some(
            Operation::Acquire(_)
            | Operation::Release(_)
            | Operation::Withdraw(_)
            | Operation::Inspect(_),
        )
        | None => OperationCost::Operations(1),
    }
}

fn page_size(list: &ListRequest) -> usize {
    match usize::try_from(list.page_size).unwrap_or(usize::MAX) {
        0 => LIST_PAGE_DEFAULT,
        // Validation rejects larger pages.
        page => page.min(LIST_PAGE_MAX),
    }
}

/// Returns the memory that a request takes until it is answered.
pub(super) fn bytes(request: &PipelineRequest) -> usize {
    let listed = match &request.operation {
        Some(Operation::List(list)) => page_size(list) * GRANT_BYTES,
        _ => 0,
    };
    // The request as received, and its copy in progress.
    OPERATION_BYTES + 2 * request.encoded_len() + listed
}

pub(super) fn response_bytes(response: &PipelineResponse) -> usize {
    RESPONSE_BYTES + response.encoded_len()
}

/// The same as for a unary call.
pub(super) fn priority(operation: Option<&Operation>) -> Priority {
    match operation {
        Some(Operation::Renew(_)) => Renew::PRIORITY,
        Some(Operation::Release(_)) => Release::PRIORITY,
        Some(Operation::Withdraw(_)) => Withdraw::PRIORITY,
        Some(Operation::Acquire(_)) => Acquire::PRIORITY,
        Some(Operation::Inspect(_)) => Inspect::PRIORITY,
        Some(Operation::List(_)) => List::PRIORITY,
        None => Priority::Normal,
    }
}

pub(super) async fn handle(
    path: &CallPath,
    origin: &CallOrigin,
    request: PipelineRequest,
    cost: OperationCost,
    bytes: usize,
) -> OutgoingResponse {
    let PipelineRequest {
        id,
        timeout_ms,
        operation,
    } = request;
    let arrival = Arrival {
        received_at: clock::now(),
        timeout: (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)),
        origin,
        waiting_calls: None,
    };
    let answer = match operation {
        Some(operation) => execute(path, operation, arrival).await,
        None => {
            let empty = Failure::invalid("operation", "one of the operations of a PipelineRequest");
            // Clients probe their streams in this way, so it does not count as a failed call.
            Err(empty.into_status())
        }
    };
    let answer = Some(answer.unwrap_or_else(|status| failure_answer(&status)));
    let response = PipelineResponse { id, answer };
    OutgoingResponse {
        response,
        cost,
        bytes,
    }
}

async fn execute(
    path: &CallPath,
    operation: Operation,
    arrival: Arrival<'_>,
) -> Result<Answer, Status> {
    Ok(match operation {
        Operation::Acquire(mut request) => {
            Answer::Acquire(path.handle::<Acquire>(&mut request, arrival).await?)
        }
        Operation::Renew(mut request) => {
            Answer::Renew(path.handle::<Renew>(&mut request, arrival).await?)
        }
        Operation::Release(mut request) => {
            Answer::Release(path.handle::<Release>(&mut request, arrival).await?)
        }
        Operation::Inspect(mut request) => {
            Answer::Inspect(path.handle::<Inspect>(&mut request, arrival).await?)
        }
        Operation::List(mut request) => {
            Answer::List(path.handle::<List>(&mut request, arrival).await?)
        }
        Operation::Withdraw(mut request) => {
            Answer::Withdraw(path.handle::<Withdraw>(&mut request, arrival).await?)
        }
    })
}

pub(super) fn rejection(id: u64, status: &Status) -> OutgoingResponse {
    let answer = Some(failure_answer(status));
    let response = PipelineResponse { id, answer };
    OutgoingResponse {
        bytes: response_bytes(&response),
        response,
        cost: OperationCost::Operations(1),
    }
}

fn failure_answer(status: &Status) -> Answer {
    Answer::Failure(PipelineFailure {
        code: status.code().into(),
        message: status.message().to_owned(),
        details: status.details().to_vec().into(),
    })
}
