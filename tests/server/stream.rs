//! A client for `Pipeline` streams that does not use the client library, like one in another language.

use std::{collections::BTreeMap, time::Duration};

use fencepost_proto::v1::{
    self, PipelineRequest, PipelineResponse, issuer_client::IssuerClient,
    pipeline_request::Operation, pipeline_response::Answer,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status, Streaming, transport::Channel};

/// How long a response may take before a test fails.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Stream {
    requests: Option<mpsc::UnboundedSender<PipelineRequest>>,
    answers: Streaming<PipelineResponse>,
    /// Responses that arrived while the test waited for another one.
    early: BTreeMap<u64, Answer>,
}

impl Stream {
    pub(crate) async fn open(mut issuer: IssuerClient<Channel>) -> Self {
        let (requests, queue) = mpsc::unbounded_channel();
        let answers = issuer.pipeline(UnboundedReceiverStream::new(queue)).await;
        Stream {
            requests: Some(requests),
            answers: answers.unwrap().into_inner(),
            early: BTreeMap::new(),
        }
    }

    pub(crate) fn send(&self, id: u64, operation: Operation) {
        self.send_within(id, 0, operation);
    }

    pub(crate) fn send_within(&self, id: u64, timeout_ms: u64, operation: Operation) {
        self.send_raw(PipelineRequest {
            id,
            timeout_ms,
            operation: Some(operation),
        });
    }

    pub(crate) fn send_raw(&self, request: PipelineRequest) {
        self.requests.as_ref().unwrap().send(request).unwrap();
    }

    /// Closes the sending half.
    pub(crate) fn close(&mut self) {
        self.requests = None;
    }

    /// Returns the next response to any request, or `None` at the end of the stream.
    pub(crate) async fn next(&mut self) -> Result<Option<(u64, Answer)>, Status> {
        let next = tokio::time::timeout(TIMEOUT, self.answers.message());
        let next = next.await.expect("a response in time")?;
        Ok(next.map(|response| {
            (
                response.id,
                response.answer.expect("the response has an answer"),
            )
        }))
    }

    /// Returns the response to a request.
    pub(crate) async fn answer(&mut self, id: u64) -> Answer {
        loop {
            if let Some(answer) = self.early.remove(&id) {
                return answer;
            }
            let (id, answer) = self
                .next()
                .await
                .unwrap()
                .expect("the stream is still open");
            let before = self.early.insert(id, answer);
            assert!(before.is_none(), "two answers to {id}");
        }
    }

    /// Sends a request and waits for its response.
    pub(crate) async fn ask(&mut self, id: u64, operation: Operation) -> Answer {
        self.send(id, operation);
        self.answer(id).await
    }
}

pub(crate) fn acquire(resource: &str, holder: &str, ttl_ms: u64) -> Operation {
    Operation::Acquire(crate::nodes::acquire(resource, holder, ttl_ms))
}

pub(crate) fn renew(resource: &str, holder: &str, token: u64) -> Operation {
    let item = v1::RenewItem {
        resource: resource.to_owned(),
        holder: holder.to_owned(),
        token,
        ttl_ms: 0,
        finished: false,
    };
    Operation::Renew(v1::RenewRequest { items: vec![item] })
}

pub(crate) fn release(resource: &str, holder: &str, token: u64) -> Operation {
    Operation::Release(v1::ReleaseRequest {
        resource: resource.to_owned(),
        holder: holder.to_owned(),
        token,
    })
}

pub(crate) fn inspect(resource: &str) -> Operation {
    Operation::Inspect(v1::InspectRequest {
        resource: resource.to_owned(),
        ..v1::InspectRequest::default()
    })
}

/// Returns the token of an acquire and panics if it was not granted.
pub(crate) fn granted_token(answer: &Answer) -> u64 {
    match answer {
        Answer::Acquire(v1::AcquireResponse {
            outcome: Some(v1::acquire_response::Outcome::Granted(granted)),
            ..
        }) => crate::nodes::value(granted.token.as_ref()),
        other => panic!("not granted: {other:?}"),
    }
}

/// Returns whether the only item of a renewal was renewed.
pub(crate) fn is_renewed(answer: &Answer) -> bool {
    let Answer::Renew(response) = answer else {
        panic!("no answer to a renewal: {answer:?}");
    };
    let outcome = response.outcomes[0].outcome.as_ref();
    matches!(outcome, Some(v1::renew_outcome::Outcome::Renewed(_)))
}

pub(crate) fn is_released(answer: &Answer) -> bool {
    let Answer::Release(response) = answer else {
        panic!("no answer to a release: {answer:?}");
    };
    let outcome = response.outcome.as_ref();
    matches!(outcome, Some(v1::release_response::Outcome::Released(_)))
}

/// Returns the code, the reason and the metadata of a failure.
pub(crate) fn failure_info(answer: Answer) -> crate::nodes::ErrorInfo {
    let Answer::Failure(failure) = answer else {
        panic!("not a failure: {answer:?}");
    };
    let code = Code::from_i32(failure.code);
    let status = Status::with_details(code, failure.message, failure.details);
    crate::nodes::error_info(&status)
}
