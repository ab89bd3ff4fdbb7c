//! The RPC methods, each with its retry policy.

use std::pin::pin;
use std::time::Duration;

use fencepost_proto::v1::pipeline_request::Operation;
use fencepost_proto::v1::pipeline_response::Answer;
use fencepost_proto::v1::{
    self, callers_client::CallersClient, cluster_client::ClusterClient, guard_client::GuardClient,
    locks_client::LocksClient, membership_client::MembershipClient, tickets_client::TicketsClient,
};
use tokio::time::sleep;
use tonic::{Request, Status};

use super::connections::Connections;
use super::pipeline::{Expiry, OperationClass, OperationError};
use crate::base::address::Address;

/// What the client may do when the outcome of an attempt is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// The call changes nothing. Retry it; a failure never had an effect.
    ReadOnly,
    /// All attempts have a single effect, because of their request id or token, or because the request is
    /// absolute. Retry it.
    Idempotent,
    /// Idempotent, but the leader may first wait for a silent member. An attempt that ends before the leader has decided
    /// leaves the outcome unknown, so each gets half of the call's timeout.
    SlowIdempotent,
    /// The effect of the first attempt could change the answer to a second one. Return the unknown outcome to
    /// the caller.
    Never,
}

pub(crate) trait Method {
    type Request: Send + 'static;
    type Response: Send + 'static;
    const NAME: &'static str;
    const RETRY_POLICY: RetryPolicy;
    /// The call keeps or returns what the client has, so it is no [new work](crate::routing::slow_nodes).
    const IS_URGENT: bool = false;
    /// A response shows that the node reaches a leader that works.
    const NEEDS_LEADER: bool = true;

    /// Sends `request` to `address` once, and waits for the response for at most `limit`.
    fn send(
        connections: &Connections,
        address: &Address,
        request: Self::Request,
        limit: Duration,
    ) -> impl Future<Output = Result<Self::Response, OperationError>> + Send {
        async move { Self::send_until(connections, address, request, limit, pin!(sleep(limit))).await }
    }

    /// The same, but the attempt times out when `expiry` returns. The node gets `limit` as its deadline.
    fn send_until(
        connections: &Connections,
        address: &Address,
        request: Self::Request,
        limit: Duration,
        expiry: Expiry<'_>,
    ) -> impl Future<Output = Result<Self::Response, OperationError>> + Send;

    fn header(response: &Self::Response) -> Option<&v1::ResponseHeader>;
}

/// Returns the result of `call`, or `None` if `expiry` returns first.
async fn until<T>(expiry: Expiry<'_>, call: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = call => Some(result),
        () = expiry => None,
    }
}

/// Methods that a [`Connection`](crate::transport::pipeline::Connection) can send on its stream.
macro_rules! operations {
    ($($name:ident = $variant:ident($request:ident) -> $response:ident, $policy:ident, $call:ident, urgent = $urgent:literal, $class:expr;)*) => {$(
        pub(crate) struct $name;

        impl Method for $name {
            type Request = v1::$request;
            type Response = v1::$response;
            const NAME: &'static str = stringify!($call);
            const RETRY_POLICY: RetryPolicy = RetryPolicy::$policy;
            const IS_URGENT: bool = $urgent;

            async fn send_until(
                connections: &Connections,
                address: &Address,
                request: Self::Request,
                limit: Duration,
                expiry: Expiry<'_>,
            ) -> Result<Self::Response, OperationError> {
                let class: fn(&Self::Request) -> OperationClass = $class;
                let (class, operation) = (class(&request), Operation::$variant(request));
                match connections.get(address).call(class, operation, limit, expiry).await? {
                    Answer::$variant(response) => Ok(response),
                    _ => Err(OperationError::failed(Status::internal("the response belongs to another operation"))),
                }
            }

            fn header(response: &Self::Response) -> Option<&v1::ResponseHeader> {
                response.header.as_ref()
            }
        }
    )*};
}

operations! {
    Acquire = Acquire(AcquireRequest) -> AcquireResponse, Idempotent, acquire, urgent = false,
        |request| if request.wait_ms == 0 { OperationClass::Request } else { OperationClass::Wait };
    Renew = Renew(RenewRequest) -> RenewResponse, Idempotent, renew, urgent = true, |_| OperationClass::Renewal;
    Release = Release(ReleaseRequest) -> ReleaseResponse, Idempotent, release, urgent = true, |_| OperationClass::Maintenance;
    Withdraw = Withdraw(WithdrawRequest) -> WithdrawResponse, Idempotent, withdraw, urgent = true, |_| OperationClass::Maintenance;
    Inspect = Inspect(InspectRequest) -> InspectResponse, ReadOnly, inspect, urgent = false, |_| OperationClass::Request;
    List = List(ListRequest) -> ListResponse, ReadOnly, list, urgent = false, |_| OperationClass::Request;
}

/// A stream cannot carry it. It shares the limit of single acquires, so that a burst delays no renewal.
pub(crate) struct ResumeTicket;

impl Method for ResumeTicket {
    type Request = v1::ResumeRequest;
    type Response = v1::ResumeResponse;
    const NAME: &'static str = "resume";
    const RETRY_POLICY: RetryPolicy = RetryPolicy::Idempotent;

    async fn send_until(
        connections: &Connections,
        address: &Address,
        request: Self::Request,
        limit: Duration,
        expiry: Expiry<'_>,
    ) -> Result<Self::Response, OperationError> {
        let mut request = Request::new(request);
        request.set_timeout(limit);
        let (connection, mut sent) = (connections.get(address), false);
        let call = async {
            let _slot = connection.request_slot().await;
            sent = true;
            TicketsClient::new(connection.channel())
                .resume(request)
                .await
        };
        let result = until(expiry, call).await;
        let response = result.ok_or(OperationError::TimedOut { sent })?;
        Ok(response.map_err(OperationError::failed)?.into_inner())
    }

    fn header(response: &Self::Response) -> Option<&v1::ResponseHeader> {
        response.header.as_ref()
    }
}

/// Methods with their own RPC: those for operators, and those for guards, which hold no lease.
macro_rules! calls {
    ($client:ident, needs_leader = $needs_leader:literal: $($name:ident = $call:ident($request:ident) -> $response:ident, $policy:ident;)*) => {$(
        pub(crate) struct $name;

        impl Method for $name {
            type Request = v1::$request;
            type Response = v1::$response;
            const NAME: &'static str = stringify!($call);
            const RETRY_POLICY: RetryPolicy = RetryPolicy::$policy;
            const NEEDS_LEADER: bool = $needs_leader;

            async fn send_until(
                connections: &Connections,
                address: &Address,
                request: Self::Request,
                limit: Duration,
                expiry: Expiry<'_>,
            ) -> Result<Self::Response, OperationError> {
                let mut request = Request::new(request);
                request.set_timeout(limit);
                let mut client = $client::new(connections.channel(address));
                match until(expiry, client.$call(request)).await {
                    Some(Ok(response)) => Ok(response.into_inner()),
                    Some(Err(status)) => Err(OperationError::failed(status)),
                    None => Err(OperationError::TimedOut { sent: true }),
                }
            }

            fn header(response: &Self::Response) -> Option<&v1::ResponseHeader> {
                response.header.as_ref()
            }
        }
    )*};
}

calls! {
    ClusterClient, needs_leader = false:
    ShowStatus = status(StatusRequest) -> StatusResponse, ReadOnly;
    WhoAmI = who_am_i(WhoAmIRequest) -> WhoAmIResponse, ReadOnly;
}

calls! {
    ClusterClient, needs_leader = true:
    Revoke = revoke(RevokeRequest) -> RevokeResponse, Idempotent;
    BeginRevocation = begin_revocation(BeginRevocationRequest) -> BeginRevocationResponse, Idempotent;
    Finalize = finalize(FinalizeRequest) -> FinalizeResponse, SlowIdempotent;
    RaiseFloor = raise_floor(RaiseFloorRequest) -> RaiseFloorResponse, Idempotent;
    AddNode = add_node(AddNodeRequest) -> AddNodeResponse, Never;
    Promote = promote(PromoteRequest) -> PromoteResponse, SlowIdempotent;
    RemoveNode = remove_node(RemoveNodeRequest) -> RemoveNodeResponse, SlowIdempotent;
    // If no node is named, a second attempt would transfer leadership again.
    TransferLeader = transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse, Never;
    TransferLeaderTo = transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse, SlowIdempotent;
}

calls! {
    MembershipClient, needs_leader = false:
    FormCluster = form_cluster(FormClusterRequest) -> FormClusterResponse, SlowIdempotent;
}

// Both are safe to repeat, but the leader may first wait for a silent node, for longer than an attempt takes.
calls! {
    MembershipClient, needs_leader = true:
    UpdateNode = update_node(UpdateNodeRequest) -> UpdateNodeResponse, Never;
    ReplaceNode = replace_node(ReplaceNodeRequest) -> ReplaceNodeResponse, Never;
}

calls! {
    GuardClient, needs_leader = true:
    Admit = admit(AdmitRequest) -> AdmitResponse, Idempotent;
    // If each token passes once, a second attempt would be refused because of the first.
    AdmitOnce = admit(AdmitRequest) -> AdmitResponse, Never;
    HighWater = high_water(HighWaterRequest) -> HighWaterResponse, ReadOnly;
    Report = report(ReportRequest) -> ReportResponse, ReadOnly;
}

calls! {
    LocksClient, needs_leader = true:
    Describe = describe(DescribeRequest) -> DescribeResponse, ReadOnly;
    ListLocks = list_locks(ListLocksRequest) -> ListLocksResponse, ReadOnly;
    ListContended = list_contended(ListContendedRequest) -> ListContendedResponse, ReadOnly;
    History = history(HistoryRequest) -> HistoryResponse, ReadOnly;
}

calls! {
    CallersClient, needs_leader = true:
    ListCallers = list_callers(ListCallersRequest) -> ListCallersResponse, ReadOnly;
}
