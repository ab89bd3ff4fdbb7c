//! All cases for an HTTP service behind the guard layer, over real sockets, and a service that is guarded only by the layer.

use std::{collections::BTreeMap, sync::Arc};

use axum::{
    Router,
    extract::{Extension, Path, State},
    http::{Method, Response, StatusCode},
    routing::get,
};
use fencepost_conformance::{
    Answer, BoxError, Case, Contents, Handle, Instance, Profile, Settings, Steps, Subject, Write,
    check_cases,
};
use fencepost_guards::{
    EqualTokens, Refusal,
    fenced::FencedResource,
    http::{GuardLayer, StaleAnswer},
    memory::{MemoryGuard, MemoryStore},
    resource::ResourceName,
    sequencer::{MissingIssuer, Sequencer, headers},
    token::TokenValue,
};
use http_body_util::Full;
use tokio::sync::Mutex;

use crate::fixtures::{Judged as _, Verdict};
use crate::http::test_server::{PlainClient, TestServer, plain_client, read_response};

use super::builtin_guards::{EQUAL_TOKEN_RULES, assert_conforms, issuer, profile, rules};

/// The store behind the layer.
pub(super) enum Backend {
    /// A store that checks the token itself.
    Guarded(FencedResource<MemoryStore<u32>>),
    /// Numbers that are written without a check, some time after the layer admitted the request.
    Unguarded(Mutex<BTreeMap<ResourceName, u32>>),
}

impl Backend {
    pub(super) fn new(fenced: bool, equal: EqualTokens) -> Arc<Self> {
        Arc::new(match fenced {
            true => Self::Guarded(FencedResource::new(MemoryStore::new(), rules(equal))),
            false => Self::Unguarded(Mutex::default()),
        })
    }

    pub(super) async fn write(
        &self,
        resource: &ResourceName,
        value: u32,
        admitted: &Sequencer,
    ) -> Verdict {
        match self {
            Self::Guarded(values) => values.apply(resource, &value, admitted).await.verdict(),
            Self::Unguarded(values) => {
                // Every other write is delayed between the layer and the store.
                for _ in 0..if value.is_multiple_of(2) { 0 } else { 100 } {
                    tokio::task::yield_now().await;
                }
                values.lock().await.insert(resource.clone(), value);
                Ok(())
            }
        }
    }

    pub(super) async fn read(&self, resource: &ResourceName) -> Option<u32> {
        match self {
            Self::Guarded(values) => values.store().read(resource).and_then(|(value, _)| value),
            Self::Unguarded(values) => values.lock().await.get(resource).copied(),
        }
    }
}

struct HttpService {
    equal: EqualTokens,
    missing: MissingIssuer,
    fenced: bool,
}

struct HttpServiceInstance {
    served: TestServer,
}

/// A client with its own connections.
struct HttpServiceHandle {
    client: PlainClient,
    url: String,
}

type BackendState = State<Arc<Backend>>;

async fn put(
    State(backend): BackendState,
    Extension(admitted): Extension<Sequencer>,
    value: String,
) -> Response<String> {
    let value: u32 = value.parse().unwrap();
    let applied = backend.write(&admitted.resource, value, &admitted).await;
    match applied {
        Ok(()) => Response::default(),
        Err(Refusal::Stale {
            presented,
            required,
        }) => StaleAnswer {
            presented,
            required,
        }
        .to_response(),
        Err(Refusal::Foreign(foreign)) => panic!("the layer admitted a foreign token: {foreign}"),
    }
}

async fn read(State(backend): BackendState, Path(name): Path<String>) -> Response<String> {
    let resource = ResourceName::new(name).unwrap();
    let value = backend.read(&resource).await;
    let mut response = Response::new(value.map_or_else(String::new, |value| value.to_string()));
    if value.is_none() {
        *response.status_mut() = StatusCode::NOT_FOUND;
    }
    response
}

impl Subject for HttpService {
    type Instance = HttpServiceInstance;

    fn profile(&self) -> Profile {
        let name = format!("an HTTP service, {:?}, {:?}", self.equal, self.missing);
        profile(&name, self.equal)
            .missing_issuer(self.missing)
            .with_separate_target()
            .with_guard_layer()
            .without_marks()
    }

    async fn create_instance(&self) -> Result<HttpServiceInstance, BoxError> {
        // The path of a request names its target. A token for another resource is foreign.
        let target = |request: &axum::http::request::Parts| {
            let name = request.uri.path().strip_prefix("/values/")?;
            ResourceName::from_percent_encoded(name).ok()
        };
        let layer = GuardLayer::new(MemoryGuard::new(rules(self.equal)), issuer())
            .missing_issuer(self.missing)
            .bound_to(target);
        let router = Router::new()
            .route("/values/{name}", get(read).put(put))
            .layer(layer)
            .with_state(Backend::new(self.fenced, self.equal));
        let served = TestServer::axum(router).await;
        Ok(HttpServiceInstance { served })
    }
}

impl Instance for HttpServiceInstance {
    type Handle = HttpServiceHandle;

    async fn open(&self) -> Result<HttpServiceHandle, BoxError> {
        Ok(HttpServiceHandle {
            client: plain_client(),
            url: self.served.url("/values"),
        })
    }
}

impl HttpServiceHandle {
    fn url(&self, resource: &ResourceName) -> String {
        format!("{}/{}", self.url, resource.percent_encoded())
    }
}

impl Handle for HttpServiceHandle {
    async fn write(&mut self, write: &Write, _: &mut Steps) -> Result<Answer, BoxError> {
        let presented = &write.presented;
        let mut request = axum::http::Request::builder()
            .method(Method::PUT)
            .uri(self.url(&write.resource))
            .header(headers::FENCING_TOKEN, presented.token.get())
            .header(headers::RESOURCE_ID, presented.resource.header_encoded());
        if let Some(issuer) = &presented.issuer {
            request = request.header(headers::FENCING_ISSUER, issuer.header_encoded());
        }
        let request = request.body(Full::from(write.value.to_string()))?;
        let (status, response_headers, body) =
            read_response(self.client.request(request).await?).await;
        Ok(match status {
            200 => Answer::Admitted,
            400 => Answer::Invalid,
            403 => Answer::Foreign,
            409 => {
                let required = response_headers
                    .get(headers::REQUIRED_TOKEN)
                    .ok_or("no required token")?;
                Answer::Stale {
                    required: Some(required.to_str()?.parse::<TokenValue>()?),
                }
            }
            other => return Err(format!("{other}: {body}").into()),
        })
    }

    async fn read(&mut self, resource: &ResourceName) -> Result<Contents, BoxError> {
        let request = axum::http::Request::builder().uri(self.url(resource));
        let request = request.body(Full::default())?;
        let (status, _, body) = read_response(self.client.request(request).await?).await;
        let value = match status {
            200 => Some(body.parse()?),
            404 => None,
            other => return Err(format!("{other}: {body}").into()),
        };
        Ok(Contents { value, mark: None })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_with_a_guarded_store_conforms() {
    for (equal, missing) in EQUAL_TOKEN_RULES
        .into_iter()
        .zip([MissingIssuer::Refuse, MissingIssuer::Accept])
    {
        let service = HttpService {
            equal,
            missing,
            fenced: true,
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

/// A newer holder can write between the check in the layer and the write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_with_only_a_guard_layer_is_detected() {
    let service = HttpService {
        equal: EqualTokens::MayWriteAgain,
        missing: MissingIssuer::Refuse,
        fenced: false,
    };
    let settings = Settings::default().rounds(100);
    let report = check_cases(&service, &settings, &[Case::ConcurrentWriters]).await;
    assert_eq!(report.broken(), [Case::ConcurrentWriters], "{report}");
}
