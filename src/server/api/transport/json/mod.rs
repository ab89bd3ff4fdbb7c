//! Seven calls with JSON over HTTP, for programs without a client library. `proto/openapi.yaml` describes them.
//!
//! They are not a translation of the gRPC methods, because the rules of a client are too much for a shell script. The node
//! follows those rules itself ([`calls`]), so that status 200 means that the caller holds the lock. Each step is an ordinary
//! call of a method, with its access rules, limits, forwarding and metrics.

mod abandon;
mod calls;
mod fields;
mod headers;
mod response;
mod wait_limit;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use fencepost_proto::failure::Failure;
use futures_util::FutureExt;
use http::{Method, Response};
use tonic::Request;

use crate::{
    access::CallOrigin,
    clock,
    port::{self, JsonRequest, JsonService},
};

use super::{Api, waiting_calls};
use calls::Call;
use fields::{Input, Operation};
use wait_limit::WaitLimit;

pub(crate) use headers::JsonPolicy;

/// Enough for a lease with the longest names, even if each character is escaped.
const BODY_BYTES_MAX: usize = 4 << 10;

const _: () = assert!(BODY_BYTES_MAX <= port::SMALL_BYTES);

/// Longer than the 60 s after which most load balancers close an idle connection, so that they close it first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

struct JsonApi {
    api: Api,
    policy: JsonPolicy,
    waits: WaitLimit,
}

pub(super) fn service(api: Api, policy: JsonPolicy) -> JsonService {
    let waits = WaitLimit::new(api.connection_limit.max());
    let json = Arc::new(JsonApi { api, policy, waits });
    JsonService {
        body_bytes_max: BODY_BYTES_MAX,
        idle_timeout: IDLE_TIMEOUT,
        call: Box::new(move |request| Arc::clone(&json).answer(request).boxed()),
    }
}

impl JsonApi {
    async fn answer(self: Arc<Self>, request: JsonRequest) -> Response<Bytes> {
        if let Err(refusal) = self.policy.check_sender(&request) {
            return response::failure(&count(&self.api, refusal));
        }
        let name = request.uri().path().strip_prefix(JsonService::PREFIX);
        let Some(operation) = name.and_then(Operation::named) else {
            return response::wrong_path();
        };
        if request.method() != Method::POST {
            return response::wrong_method();
        }
        let result = match self.parse(operation, request) {
            Ok((call, input)) => call.run(input).await,
            Err(failure) => Err(count(&self.api, failure)),
        };
        result.unwrap_or_else(|failure| response::failure(&failure))
    }

    /// Keeps nothing of the request's buffers, because the call may wait for minutes.
    fn parse(
        &self,
        operation: Operation,
        request: JsonRequest,
    ) -> Result<(Call<'_>, Input), Failure> {
        headers::check_format(&request)?;
        let request = Request::from_http(request);
        let origin = CallOrigin::of(&request);
        let waiting_calls = waiting_calls(&request);
        let body = request.into_inner();
        let call = Call {
            api: &self.api,
            waits: &self.waits,
            origin,
            waiting_calls,
            received_at: clock::now(),
        };
        Ok((call, operation.parse(&body?, &self.api)?))
    }
}

/// Counts a failure that is not from a method. Methods count theirs.
fn count(api: &Api, failure: Failure) -> Failure {
    api.node.metrics().failures(failure.reason.name()).inc();
    failure
}
