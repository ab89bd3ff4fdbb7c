//! What a method must say about itself, so that the other groups can serve it.

use std::{
    future::Future,
    net::IpAddr,
    time::{Duration, Instant},
};

use fencepost_proto::{failure::Failure, v1::ResponseHeader};
use prost::Message;

use super::Backend;
use crate::{
    api::{
        admission::ControlledRequest,
        base::{CallError, Priority},
    },
    waits::WaitHandle,
};

/// To list this many items takes about as much CPU time as an ordinary call.
const ITEMS_PER_CALL: usize = 64;

/// The generated part of a [`Method`]. Only the table in `services.rs` implements this, so a method that is missing there does
/// not compile.
#[diagnostic::on_unimplemented(
    note = "add `{Self}` to the table in api/transport/grpc/services.rs"
)]
pub(in crate::api) trait Declared {
    /// The name in the protocol, in metrics and in the audit log, such as `Acquire`.
    const NAME: &'static str;
    /// The gRPC path, such as `/fencepost.v1.Issuer/Acquire`.
    const PATH: &'static str;

    /// A follower puts its own id into the header of a forwarded response.
    fn header(response: &mut <Self as Method>::Response) -> &mut Option<ResponseHeader>
    where
        Self: Method;
}

/// What a method knows about its call, besides the request.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) struct Execution<'a> {
    /// The caller whose quota applies. It is empty without access control.
    pub(in crate::api) caller: &'a str,
    pub(in crate::api) deadline: Instant,
}

/// A method of the API, which the leader executes.
pub(in crate::api) trait Method: Declared + Send + Sync + 'static {
    /// Whether the method changes the members or the leader. A follower then waits longer for the response, also after an
    /// election.
    const CHANGES_CLUSTER: bool = false;
    const PRIORITY: Priority = Priority::Normal;
    type Request: ControlledRequest + Message + Default + 'static;
    type Response: Message + Default + 'static;
    type Validated: Send + Sync;

    /// Fills in fields that the caller left empty, so that all forwarded copies are the same.
    fn fill_defaults(_backend: &Backend, _request: &mut Self::Request) {}

    /// How long the request may wait in a queue.
    fn max_wait(_request: &Self::Request) -> Duration {
        Duration::ZERO
    }

    /// Checks the fields. The leader repeats this for a forwarded request.
    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure>;

    /// Returns the response if this node can give it without the leader: because no entry that is applied elsewhere can
    /// change it, or because the request concerns only this node.
    fn answer_locally(
        _backend: &Backend,
        _validated: &Self::Validated,
        _deadline: Instant,
    ) -> impl Future<Output = Result<Option<Self::Response>, Failure>> + Send {
        std::future::ready(Ok(None))
    }

    /// Runs on a node that believes that it leads. After [`CallError::NotLeader`], it must have had no effect.
    fn execute(
        backend: &Backend,
        validated: &Self::Validated,
        execution: Execution<'_>,
    ) -> impl Future<Output = Result<Self::Response, CallError>> + Send;

    /// The most items in the response, if it is a page of a list.
    fn page_size(_validated: &Self::Validated) -> usize {
        0
    }

    /// Returns the priority and the weight of the call in the fair queue. An ordinary call has the weight 1.
    fn priority_and_weight(_backend: &Backend, validated: &Self::Validated) -> (Priority, usize) {
        (
            Self::PRIORITY,
            1 + Self::page_size(validated) / ITEMS_PER_CALL,
        )
    }

    /// Registers a wait before the leader is asked, so that its result in the log is not missed.
    fn register_wait(
        _backend: &Backend,
        _validated: &Self::Validated,
        _client: Option<IpAddr>,
    ) -> Result<Option<WaitHandle>, Failure> {
        Ok(None)
    }

    /// Completes the leader's response. If the request waits in a queue, this node takes the result from
    /// its own log.
    fn finish(
        _backend: &Backend,
        response: Self::Response,
        _waiting: Option<WaitHandle>,
        _deadline: Instant,
    ) -> impl Future<Output = Result<Self::Response, Failure>> + Send {
        std::future::ready(Ok(response))
    }
}
