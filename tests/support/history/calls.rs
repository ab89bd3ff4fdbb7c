//! Single calls with their complete messages. An [`Operation`](super::Operation) sums up all attempts, and keeps only
//! the outcome.

use fencepost_proto::v1;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::Timestamp;

/// One attempt at one node, as a unary call or on a pipeline.
#[derive(Clone, Debug)]
pub struct Call {
    pub client_id: u32,
    /// The position of the node's address, from 1.
    pub node: u64,
    pub request: Request,
    pub sent_at: Timestamp,
    /// The deadline that was sent to the node, if it is known.
    pub deadline: Option<Timestamp>,
    /// When the client got the result or gave up. [`Timestamp::MAX`] while the call is open.
    pub closed_at: Timestamp,
    pub result: Option<Result<Response, CallFailure>>,
}

macro_rules! unary_methods {
    ($($method:ident($request:ident) -> $response:ident,)*) => {
        #[derive(Clone, Debug)]
        pub enum Request {
            $($method(v1::$request),)*
            Watch(v1::WatchRequest),
        }

        #[derive(Clone, Debug)]
        pub enum Response {
            $($method(v1::$response),)*
            /// The messages that the client has read: at least one.
            Watch(Vec<v1::WatchResponse>),
        }

        impl Response {
            /// For a watch, that of its first message.
            pub fn header(&self) -> Option<&v1::ResponseHeader> {
                match self {
                    $(Self::$method(response) => response.header.as_ref(),)*
                    Self::Watch(messages) => messages.first()?.header.as_ref(),
                }
            }
        }

        $(
            impl From<v1::$request> for Request {
                fn from(request: v1::$request) -> Self {
                    Self::$method(request)
                }
            }

            impl From<v1::$response> for Response {
                fn from(response: v1::$response) -> Self {
                    Self::$method(response)
                }
            }
        )*
    };
}

unary_methods! {
    Acquire(AcquireRequest) -> AcquireResponse,
    Resume(ResumeRequest) -> ResumeResponse,
    Withdraw(WithdrawRequest) -> WithdrawResponse,
    Renew(RenewRequest) -> RenewResponse,
    Release(ReleaseRequest) -> ReleaseResponse,
    Inspect(InspectRequest) -> InspectResponse,
    List(ListRequest) -> ListResponse,
    Describe(DescribeRequest) -> DescribeResponse,
    ListLocks(ListLocksRequest) -> ListLocksResponse,
    ListContended(ListContendedRequest) -> ListContendedResponse,
    History(HistoryRequest) -> HistoryResponse,
    Admit(AdmitRequest) -> AdmitResponse,
    HighWater(HighWaterRequest) -> HighWaterResponse,
    Report(ReportRequest) -> ReportResponse,
    Revoke(RevokeRequest) -> RevokeResponse,
    BeginRevocation(BeginRevocationRequest) -> BeginRevocationResponse,
    RaiseFloor(RaiseFloorRequest) -> RaiseFloorResponse,
    Status(StatusRequest) -> StatusResponse,
}

#[derive(Clone, Debug)]
pub struct CallFailure {
    pub code: Code,
    /// Empty if the failure does not come from a node.
    pub reason: String,
    /// Only the error details of the protocol can rule out an effect.
    pub has_no_effect: bool,
    /// Whether `retry_after_ms` is 0.
    pub asks_to_retry_at_once: bool,
    pub message: String,
}

impl From<&Status> for CallFailure {
    fn from(status: &Status) -> Self {
        let info = status.get_details_error_info();
        let info = info.filter(|info| info.domain == "fencepost");
        let effect = info.as_ref().and_then(|info| info.metadata.get("effect"));
        let retry_after = info
            .as_ref()
            .and_then(|info| info.metadata.get("retry_after_ms"));
        Self {
            code: status.code(),
            asks_to_retry_at_once: retry_after.is_some_and(|ms| ms == "0"),
            has_no_effect: effect.is_some_and(|effect| effect == "none"),
            reason: info.map(|info| info.reason).unwrap_or_default(),
            message: status.message().into(),
        }
    }
}

impl Call {
    pub fn response(&self) -> Option<&Response> {
        self.result.as_ref()?.as_ref().ok()
    }

    pub fn failure(&self) -> Option<&CallFailure> {
        self.result.as_ref()?.as_ref().err()
    }
}

impl Request {
    /// The token of the page that it asks for. Empty for a first page, and for calls without pages.
    pub fn page_token(&self) -> &str {
        match self {
            Self::List(request) => &request.page_token,
            Self::Describe(request) => &request.page_token,
            Self::ListLocks(request) => &request.page_token,
            Self::ListContended(request) => &request.page_token,
            Self::History(request) => &request.page_token,
            _ => "",
        }
    }

    /// The grant that a read must be as new as. 0 for none.
    pub fn after_token(&self) -> u64 {
        match self {
            Self::Inspect(request) => request.after_token,
            Self::List(request) => request.after_token,
            _ => 0,
        }
    }
}

/// The request id in the applied log: 128 bits of a hash over resource, holder and id.
pub fn request_key(resource: &str, holder: &str, id: &[u8]) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(resource.as_bytes()).update(&[0]);
    hasher.update(holder.as_bytes()).update(&[0]);
    hasher.update(id).finalize().to_hex()[..32].into()
}
