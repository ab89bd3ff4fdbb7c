//! All cases for a gRPC service behind the guard layer, over real sockets, and two faulty services.
//!
//! The message of its only method has the resource and the value. The layer does not read messages, so the client
//! repeats the resource in the metadata, and the layer compares it with the token.

use std::sync::Arc;

use axum::http::{HeaderMap, request::Parts};
use fencepost_conformance::{
    Answer, BoxError, Case, Contents, Handle, Instance, Profile, Settings, Steps, Subject, Write,
    check_cases,
};
use fencepost_guards::{
    EqualTokens, Refusal,
    http::{GuardLayer, StaleAnswer, resource_of_token},
    memory::MemoryGuard,
    resource::ResourceName,
    sequencer::{MissingIssuer, Sequencer, headers},
};
use tonic::{
    Code, Extensions, Request, Response, Status, client::Grpc, metadata::MetadataMap,
    transport::Channel,
};

use crate::http::test_server::{TestServer, call_by_grpc};

use super::{
    builtin_guards::{EQUAL_TOKEN_RULES, assert_conforms, issuer, profile, rules},
    http_service::Backend,
};

/// The metadata with the percent-encoded resource.
const TARGET: &str = "target-resource";

struct GrpcService {
    equal: EqualTokens,
    missing: MissingIssuer,
    /// Whether the store checks the token itself.
    fenced: bool,
    /// Whether the layer compares the token with the resource of the call.
    bound: bool,
}

struct GrpcServiceInstance {
    served: TestServer,
    backend: Arc<Backend>,
}

/// A client with its own connection. It reads directly from the store, because the service has no method for that.
struct GrpcServiceHandle {
    client: Grpc<Channel>,
    backend: Arc<Backend>,
}

/// Parses a message: the value, a space, and the resource, which may contain spaces.
fn parsed(message: &str) -> Option<(u32, ResourceName)> {
    let (value, resource) = message.split_once(' ')?;
    Some((value.parse().ok()?, ResourceName::new(resource).ok()?))
}

async fn write(
    backend: Arc<Backend>,
    request: Request<String>,
) -> Result<Response<String>, Status> {
    let admitted = request.extensions().get::<Sequencer>();
    let admitted = admitted.ok_or_else(|| Status::internal("the layer is missing"))?;
    let malformed =
        || Status::invalid_argument("the message must be a value, a space and a resource");
    let (value, resource) = parsed(request.get_ref()).ok_or_else(malformed)?;
    match backend.write(&resource, value, admitted).await {
        Ok(()) => Ok(Response::new(String::new())),
        Err(Refusal::Stale {
            presented,
            required,
        }) => {
            let stale = StaleAnswer {
                presented,
                required,
            };
            let metadata = MetadataMap::from_headers(stale.to_metadata());
            let code = Code::FailedPrecondition;
            Err(Status::with_metadata(code, stale.to_string(), metadata))
        }
        Err(Refusal::Foreign(foreign)) => Err(Status::permission_denied(foreign.to_string())),
    }
}

impl Subject for GrpcService {
    type Instance = GrpcServiceInstance;

    fn profile(&self) -> Profile {
        let name = format!("a gRPC service, {:?}, {:?}", self.equal, self.missing);
        profile(&name, self.equal)
            .missing_issuer(self.missing)
            .with_separate_target()
            .with_guard_layer()
            .without_marks()
    }

    async fn create_instance(&self) -> Result<GrpcServiceInstance, BoxError> {
        let backend = Backend::new(self.fenced, self.equal);
        let layer = GuardLayer::new(MemoryGuard::new(rules(self.equal)), issuer())
            .missing_issuer(self.missing);
        let target = |request: &Parts| {
            let target = request.headers.get(TARGET)?.to_str().ok()?;
            ResourceName::from_percent_encoded(target).ok()
        };
        let layer = match self.bound {
            true => layer.bound_to(target),
            false => layer.bound_to(resource_of_token),
        };
        let stored = Arc::clone(&backend);
        let handler = move |request| write(Arc::clone(&stored), request);
        let served = TestServer::grpc(layer, handler).await;
        Ok(GrpcServiceInstance { served, backend })
    }
}

impl Instance for GrpcServiceInstance {
    type Handle = GrpcServiceHandle;

    async fn open(&self) -> Result<GrpcServiceHandle, BoxError> {
        let channel = Channel::from_shared(self.served.url(""))?.connect().await?;
        Ok(GrpcServiceHandle {
            client: Grpc::new(channel),
            backend: Arc::clone(&self.backend),
        })
    }
}

impl Handle for GrpcServiceHandle {
    async fn write(&mut self, write: &Write, _: &mut Steps) -> Result<Answer, BoxError> {
        let presented = &write.presented;
        let mut sent = HeaderMap::new();
        sent.insert(headers::FENCING_TOKEN, presented.token.get().into());
        let resource = presented.resource.header_encoded().to_string();
        sent.insert(headers::RESOURCE_ID, resource.parse()?);
        if let Some(issuer) = &presented.issuer {
            let issuer = issuer.header_encoded().to_string();
            sent.insert(headers::FENCING_ISSUER, issuer.parse()?);
        }
        sent.insert(
            TARGET,
            write.resource.percent_encoded().to_string().parse()?,
        );
        let message = format!("{} {}", write.value, write.resource);
        let metadata = MetadataMap::from_headers(sent);
        let request = Request::from_parts(metadata, Extensions::default(), message);
        let Err(status) = call_by_grpc(&mut self.client, request).await else {
            return Ok(Answer::Admitted);
        };
        match status.code() {
            Code::InvalidArgument => Ok(Answer::Invalid),
            Code::PermissionDenied => Ok(Answer::Foreign),
            Code::FailedPrecondition => {
                let stale = StaleAnswer::in_metadata(status.metadata().as_ref());
                let required = Some(stale.ok_or("no required token")?.required);
                Ok(Answer::Stale { required })
            }
            _ => Err(status.into()),
        }
    }

    async fn read(&mut self, resource: &ResourceName) -> Result<Contents, BoxError> {
        let value = self.backend.read(resource).await;
        Ok(Contents { value, mark: None })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grpc_service_with_a_guarded_store_conforms() {
    for (equal, missing) in EQUAL_TOKEN_RULES
        .into_iter()
        .zip([MissingIssuer::Refuse, MissingIssuer::Accept])
    {
        let service = GrpcService {
            equal,
            missing,
            fenced: true,
            bound: true,
        };
        let untried = [
            Case::Restart,
            Case::InterleavedWrites,
            Case::CrashBetweenCheckAndWrite,
            Case::RestoredBackup,
        ];
        assert_conforms(&service, &untried).await;
    }
}

/// One service writes some time after the check. The other one admits a token for one resource, and writes another.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grpc_service_with_an_incomplete_guard_is_detected() {
    for (fenced, bound, case) in [
        (false, true, Case::ConcurrentWriters),
        (false, false, Case::ForeignResource),
    ] {
        let service = GrpcService {
            equal: EqualTokens::MayWriteAgain,
            missing: MissingIssuer::Refuse,
            fenced,
            bound,
        };
        let report = check_cases(&service, &Settings::default().rounds(100), &[case]).await;
        assert_eq!(report.broken(), [case], "{report}");
    }
}
