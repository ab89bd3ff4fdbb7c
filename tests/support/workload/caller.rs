//! Sends any request of the protocol to one node, once, and records the call.

use std::time::Duration;

use fencepost_proto::v1::{
    PipelineRequest, WatchRequest, cluster_client::ClusterClient, guard_client::GuardClient,
    issuer_client::IssuerClient, locks_client::LocksClient, pipeline_request::Operation,
    pipeline_response::Answer, tickets_client::TicketsClient,
};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};
use tonic::{Code, Status, transport::Channel};

use crate::history::{
    calls::{Request, Response},
    recorder::{OpenCall, Recorder},
};

#[derive(Clone)]
pub struct Caller {
    pub id: u32,
    /// The position of the node's address, from 1.
    pub node: u64,
    pub channel: Channel,
    pub recorder: Recorder,
}

impl Caller {
    /// Returns `None` if the call has failed. A watch is read until the time is up.
    pub async fn call(&self, request: Request, limit: Duration) -> Option<Response> {
        let call = self.open_call(&request, limit);
        let result = match request {
            Request::Watch(request) => self.watch(request, limit).await,
            request => timeout(limit, self.send(request, limit))
                .await
                .unwrap_or_else(|_| Err(timed_out())),
        };
        call.complete(&result);
        result.ok()
    }

    /// Sends all requests at once on a new pipeline, and passes each response to `receive` with the position of its
    /// request. Panics if a request is not an operation of pipelines, or if a response is not for an open request.
    pub async fn pipeline(
        &self,
        requests: &[Request],
        limit: Duration,
        receive: impl Fn(usize, Response),
    ) {
        let calls = requests.iter().map(|it| Some(self.open_call(it, limit)));
        let mut calls: Vec<_> = calls.collect();
        let messages = (0..).zip(requests).map(|(id, request)| PipelineRequest {
            id,
            timeout_ms: limit.as_millis().try_into().unwrap(),
            operation: Some(to_operation(request).expect("pipelines have this operation")),
        });
        // The stream stays open for as long as its requests have not ended, even if the responses are dropped.
        let (_open, end) = mpsc::channel(1);
        let messages = tokio_stream::iter(Vec::from_iter(messages)).chain(ReceiverStream::new(end));
        let read_all = async {
            let mut issuer = IssuerClient::new(self.channel.clone());
            let mut stream = issuer.pipeline(messages).await.ok()?.into_inner();
            for _ in requests {
                let message = stream.message().await.ok()??;
                let position = usize::try_from(message.id).unwrap();
                let result = from_answer(message.answer.expect("a response has an answer"));
                let call = calls[position].take().expect("a request has one response");
                call.complete(&result);
                if let Ok(response) = result {
                    receive(position, response);
                }
            }
            Some(())
        };
        // The failure of a stream says nothing about its operations, so they stay without a result.
        let _ = timeout(limit, read_all).await;
    }

    fn open_call(&self, request: &Request, limit: Duration) -> OpenCall {
        self.recorder
            .open_call(self.id, self.node, request.clone(), Some(limit))
    }

    async fn send(&self, request: Request, limit: Duration) -> Result<Response, Status> {
        macro_rules! send {
            ($client:ident.$method:ident($message:ident)) => {{
                let mut request = tonic::Request::new($message);
                request.set_timeout(limit);
                let mut client = $client::new(self.channel.clone());
                client.$method(request).await?.into_inner().into()
            }};
        }
        Ok(match request {
            Request::Acquire(message) => send!(IssuerClient.acquire(message)),
            Request::Resume(message) => send!(TicketsClient.resume(message)),
            Request::Withdraw(message) => send!(IssuerClient.withdraw(message)),
            Request::Renew(message) => send!(IssuerClient.renew(message)),
            Request::Release(message) => send!(IssuerClient.release(message)),
            Request::Inspect(message) => send!(IssuerClient.inspect(message)),
            Request::List(message) => send!(IssuerClient.list(message)),
            Request::Describe(message) => send!(LocksClient.describe(message)),
            Request::ListLocks(message) => send!(LocksClient.list_locks(message)),
            Request::ListContended(message) => send!(LocksClient.list_contended(message)),
            Request::History(message) => send!(LocksClient.history(message)),
            Request::Admit(message) => send!(GuardClient.admit(message)),
            Request::HighWater(message) => send!(GuardClient.high_water(message)),
            Request::Report(message) => send!(GuardClient.report(message)),
            Request::Revoke(message) => send!(ClusterClient.revoke(message)),
            Request::BeginRevocation(message) => send!(ClusterClient.begin_revocation(message)),
            Request::RaiseFloor(message) => send!(ClusterClient.raise_floor(message)),
            Request::Status(message) => send!(ClusterClient.status(message)),
            Request::Watch(_) => unreachable!("a watch is not a unary call"),
        })
    }

    async fn watch(&self, request: WatchRequest, limit: Duration) -> Result<Response, Status> {
        let mut messages = Vec::new();
        let read_all = async {
            let mut issuer = IssuerClient::new(self.channel.clone());
            let mut stream = issuer.watch(request).await?.into_inner();
            while let Some(message) = stream.message().await? {
                messages.push(message);
            }
            Ok(())
        };
        let result: Result<Result<(), Status>, _> = timeout(limit, read_all).await;
        match result {
            _ if !messages.is_empty() => Ok(Response::Watch(messages)),
            Ok(Err(status)) => Err(status),
            _ => Err(timed_out()),
        }
    }
}

pub(super) fn to_operation(request: &Request) -> Option<Operation> {
    Some(match request.clone() {
        Request::Acquire(message) => Operation::Acquire(message),
        Request::Renew(message) => Operation::Renew(message),
        Request::Release(message) => Operation::Release(message),
        Request::Withdraw(message) => Operation::Withdraw(message),
        Request::Inspect(message) => Operation::Inspect(message),
        Request::List(message) => Operation::List(message),
        _ => return None,
    })
}

fn from_answer(answer: Answer) -> Result<Response, Status> {
    Ok(match answer {
        Answer::Acquire(message) => message.into(),
        Answer::Renew(message) => message.into(),
        Answer::Release(message) => message.into(),
        Answer::Withdraw(message) => message.into(),
        Answer::Inspect(message) => message.into(),
        Answer::List(message) => message.into(),
        Answer::Failure(failure) => {
            let code = Code::from_i32(failure.code);
            return Err(Status::with_details(code, failure.message, failure.details));
        }
    })
}

fn timed_out() -> Status {
    Status::deadline_exceeded("no response before the client's deadline")
}
