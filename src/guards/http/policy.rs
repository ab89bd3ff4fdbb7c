//! Which requests need a token, for which resource, and of which issuer.

use std::fmt;
use std::sync::Arc;

use fencepost_core::guard::{Foreign, Guard, GuardError, Refusal, TokenProblem};
use fencepost_core::limits::TOKEN_VALUE_MAX;
use fencepost_core::resource::{IssuerName, ResourceName};
use fencepost_core::sequencer::headers::{FENCING_ISSUER, FENCING_TOKEN, HeaderError};
use fencepost_core::sequencer::{MissingIssuer, PresentedToken, Sequencer};
use http::{Method, request::Parts};

use super::rejection::Rejection;
use super::stale::StaleAnswer;

/// Whether a request needs a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenRequirement {
    /// A token is required.
    Required,
    /// No token is required, but a presented one is checked, so that a holder that lost its lease learns of
    /// it even when it only reads.
    Optional,
    /// The guard ignores the request: a health check, a login.
    Ignored,
}

impl TokenRequirement {
    /// The default: all requests need a token except those with a safe method (RFC 9110, section 9.2.1: GET,
    /// HEAD, OPTIONS, TRACE). gRPC calls are all POST, so they all need one.
    #[must_use]
    pub fn by_method(request: &Parts) -> Self {
        match request.method {
            Method::GET | Method::HEAD | Method::OPTIONS | Method::TRACE => Self::Optional,
            _ => Self::Required,
        }
    }
}

/// Returns the resource that the caller names in `X-Resource-Id`.
///
/// Pass this to [`GuardLayer::bound_to`](super::GuardLayer::bound_to) only if the handler writes exactly the resource
/// of the admitted sequencer. If it takes its target from the path or the body, the token of any lock could write it.
#[must_use]
pub fn resource_of_token(request: &Parts) -> Option<ResourceName> {
    Some(presented_token(request).ok()?.resource)
}

type RequirementFn = dyn Fn(&Parts) -> TokenRequirement + Send + Sync;
type ResourceFn = dyn Fn(&Parts) -> Option<ResourceName> + Send + Sync;

/// The settings of a [`GuardLayer`](super::GuardLayer), and the checks that they define. Cheap to clone.
#[derive(Clone)]
pub(super) struct RequestPolicy {
    pub(super) issuer: IssuerName,
    pub(super) missing_issuer: MissingIssuer,
    pub(super) requirement: Arc<RequirementFn>,
    pub(super) resource_of: Arc<ResourceFn>,
}

/// How an accepted request continues.
pub(super) enum Decision {
    /// The guard admitted this sequencer.
    Admitted(Sequencer),
    /// The request continues without a sequencer: it needed no token, or the guard only observes.
    Unfenced,
}

impl RequestPolicy {
    pub(super) fn new(issuer: IssuerName) -> Self {
        Self {
            issuer,
            missing_issuer: MissingIssuer::default(),
            requirement: Arc::new(TokenRequirement::by_method),
            resource_of: Arc::new(|_| None),
        }
    }

    /// Checks a request and admits its sequencer if it has a valid one.
    pub(super) async fn check<G: Guard>(
        &self,
        request: &Parts,
        guard: &G,
    ) -> Result<Decision, Rejection> {
        let requirement = (self.requirement)(request);
        if requirement == TokenRequirement::Ignored {
            return Ok(Decision::Unfenced);
        }
        let sequencer = match self.sequencer(request) {
            Ok(sequencer) => sequencer,
            Err((TokenProblem::Missing, _)) if requirement == TokenRequirement::Optional => {
                return Ok(Decision::Unfenced);
            }
            Err((why, _)) if guard.allows_unfenced(&why) => return Ok(Decision::Unfenced),
            Err((_, rejection)) => return Err(rejection),
        };
        match guard.admit(&sequencer).await {
            Ok(()) => Ok(Decision::Admitted(sequencer)),
            Err(GuardError::Refused(Refusal::Stale {
                presented,
                required,
            })) => Err(Rejection::Stale(StaleAnswer {
                presented,
                required,
            })),
            Err(GuardError::Refused(Refusal::Foreign(foreign))) => Err(Rejection::Foreign(foreign)),
            Err(GuardError::Failed(error)) => {
                tracing::error!(
                    resource = %sequencer.resource,
                    token = %sequencer.token,
                    error = &error as &dyn std::error::Error,
                    "the guard failed, and the request was rejected"
                );
                Err(Rejection::GuardFailed)
            }
        }
    }

    /// The sequencer that a request presents, or why it has none: for the guard, and for the caller.
    fn sequencer(&self, request: &Parts) -> Result<Sequencer, (TokenProblem, Rejection)> {
        let presented = presented_token(request).map_err(header_rejection)?;
        self.check_resource(request, &presented.resource)?;
        let read = presented.into_sequencer(&self.issuer, self.missing_issuer);
        read.map_err(|no_issuer| {
            let complaint = format!("{FENCING_ISSUER}: {no_issuer}");
            (TokenProblem::Invalid, Rejection::BadRequest(complaint))
        })
    }

    /// Checks that the token is for the resource of the request.
    fn check_resource(
        &self,
        request: &Parts,
        presented: &ResourceName,
    ) -> Result<(), (TokenProblem, Rejection)> {
        let Some(expected) = (self.resource_of)(request) else {
            return Err((TokenProblem::Invalid, Rejection::NoResource));
        };
        if expected == *presented {
            return Ok(());
        }
        let foreign = Foreign::Resource {
            presented: presented.clone(),
            expected,
        };
        let why = TokenProblem::Foreign(foreign.clone());
        Err((why, Rejection::Foreign(foreign)))
    }
}

fn presented_token(request: &Parts) -> Result<PresentedToken, HeaderError> {
    let headers = request.headers.iter();
    PresentedToken::from_headers(headers.map(|(name, value)| (name.as_str(), value.as_bytes())))
}

fn header_rejection(error: HeaderError) -> (TokenProblem, Rejection) {
    if error.is_unfenced() {
        let complaint = format!(
            "{FENCING_TOKEN} is missing: this request needs a fencing token, an integer from 1 to {TOKEN_VALUE_MAX}"
        );
        return (TokenProblem::Missing, Rejection::BadRequest(complaint));
    }
    (
        TokenProblem::Invalid,
        Rejection::BadRequest(error.to_string()),
    )
}

impl fmt::Debug for RequestPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestPolicy")
            .field("issuer", &self.issuer)
            .field("missing_issuer", &self.missing_issuer)
            .finish_non_exhaustive()
    }
}
