//! The guards, with the names of the first release.

#[cfg(feature = "fence-sqlite")]
pub mod sqlite;
#[cfg(feature = "fence-sql")]
pub mod unfenced;

use fencepost_core::__renamed as renamed;

#[cfg(feature = "fence-object-store")]
pub use fencepost_guards::object;
#[cfg(feature = "fence-redis")]
pub use fencepost_guards::redis;
pub use fencepost_guards::{EqualTokens, Foreign, Guard, Mark, Refusal, Rules, Verdict, memory};

renamed! { type Unjudged = fencepost_guards::TokenProblem; }

#[cfg(feature = "fence-conformance")]
#[deprecated = "use the crate `fencepost-conformance`"]
pub mod conformance {
    pub use fencepost_conformance::{Instance as Place, *};

    super::renamed! {
        type Crashed = fencepost_conformance::SimulatedCrash;
        type Fault = fencepost_conformance::BoxError;
        type GuardPlace<P, O> = fencepost_conformance::GuardInstance<P, O>;
        type Guards<M, O> = fencepost_conformance::GuardSubject<M, O>;
    }

    #[deprecated = "use `fencepost_conformance::check_cases`"]
    pub async fn check_only<S: Subject>(
        subject: &S,
        settings: &Settings,
        cases: &[Case],
    ) -> Report {
        check_cases(subject, settings, cases).await
    }
}

pub mod context {
    pub use fencepost_guards::context::*;

    #[deprecated = "use `fencepost_guards::context::propagate`"]
    pub fn carried<F: Future>(work: F) -> Scoped<F> {
        propagate(work)
    }

    #[deprecated = "use `fencepost_guards::context::without_scope`"]
    pub fn apart<F: Future>(work: F) -> Scoped<F> {
        without_scope(work)
    }
}

pub mod enforcement {
    pub use fencepost_guards::enforcement::*;

    super::renamed! {
        type Refused = fencepost_guards::enforcement::TriggerRefusal;
        type Unnamed = fencepost_guards::enforcement::UnnamedToken;
    }
}

pub mod fenced {
    // An alias would not work as the constructor or pattern of a tuple struct.
    pub use fencepost_guards::fenced::{CurrentMark as FoundMark, *};

    super::renamed! { type Applied = fencepost_guards::Verdict; }
}

pub mod file {
    pub use fencepost_guards::file::*;

    #[deprecated = "use `fencepost_guards::file::LOCK_TIMEOUT`"]
    pub const PATIENCE: std::time::Duration = LOCK_TIMEOUT;
}

#[cfg(feature = "fence-http")]
pub mod http {
    pub use fencepost_guards::http::*;

    super::renamed! {
        type OtherSequencer = fencepost_guards::http::SequencerMismatch;
        type TokenDemand = fencepost_guards::http::TokenRequirement;
    }
}

#[cfg(feature = "fence-sql")]
pub mod issuer_table {
    pub use fencepost_guards::issuer_table::{IssuerTable, TableGrant};

    super::renamed! {
        type Acquired = fencepost_guards::issuer_table::AcquireOutcome;
        type Kept = fencepost_guards::issuer_table::LeaseOutcome;
    }
}

#[cfg(feature = "fence-sql")]
pub mod sql {
    pub use fencepost_guards::sql::{SqlDatabase as Dialect, *};

    #[deprecated = "use `fencepost_guards::sql::trigger_refusal`"]
    pub fn refused_by_trigger(error: &sqlx::Error) -> Option<super::enforcement::Refused> {
        trigger_refusal(error)
    }
}

#[deprecated = "use `fencepost_guards::monitoring`"]
pub mod watched {
    pub use fencepost_guards::monitoring::*;

    super::renamed! {
        type Watch = fencepost_guards::monitoring::Monitor;
        type Watched<G> = fencepost_guards::monitoring::Monitored<G>;
    }
}
