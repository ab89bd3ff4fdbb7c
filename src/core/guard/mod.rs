//! Guards: the check at a resource that rejects old fencing tokens.
//!
//! For each resource a guard stores the *high-water mark*: the highest token that it has admitted.
//! [`Guard::admit`] compares and raises the mark in one atomic step. Once token `t` is admitted, no lower
//! token is ever admitted for that resource, regardless of what its holder believes about the time (Kleppmann, "How to
//! do distributed locking", 2016; Burrows, "The Chubby lock service", OSDI 2006, section 2.4).
//!
//! An `admit` followed by a separate write leaves a gap in which a newer holder can write. Make the write
//! part of the same atomic step: the guards for SQL, for instance, store the mark in the row, or lock it in
//! the caller's transaction until the commit.
//!
//! All guards share the rules for issuers, resources and equal tokens: see [`Rules`](crate::guard::Rules). A
//! guard only adds where the mark is stored and how it is raised atomically.

pub mod fenced;
pub mod memory;
pub mod monitoring;
mod rules;

pub use rules::*;

use std::{error::Error, future::Future, sync::Arc};

use crate::{
    resource::{IssuerName, ResourceName},
    sequencer::{ScopeMismatch, Sequencer},
    token::TokenValue,
};

/// Admits or rejects fencing tokens at a resource.
///
/// Implementations guarantee:
///
/// - `admit` is atomic with respect to every other `admit` on the same marks, also from other processes.
/// - When `admit` returns `Ok`, the mark is raised, durably if the store is durable.
/// - A refusal has changed nothing. A failure may have raised the mark to the presented token, which is safe.
///
/// Every refusal is an error, so `?` stops a stale holder:
///
/// ```
/// # use fencepost_core::{guard::{Guard, GuardError}, sequencer::Sequencer};
/// # fn open_door() {}
/// async fn enter<G: Guard>(guard: &G, sequencer: &Sequencer) -> Result<(), GuardError<G::Error>> {
///     guard.admit(sequencer).await?;
///     open_door();
///     Ok(())
/// }
/// ```
///
/// Nothing is left to inspect after it:
///
/// ```compile_fail,E0599
/// # use fencepost_core::{guard::{Guard, GuardError}, sequencer::Sequencer};
/// async fn enter<G: Guard>(guard: &G, sequencer: &Sequencer) -> Result<(), GuardError<G::Error>> {
///     guard.admit(sequencer).await?.into_result()?;
///     Ok(())
/// }
/// ```
pub trait Guard {
    /// A failure of the store, as opposed to a [`Refusal`].
    type Error: Error + Send + Sync + 'static;

    /// Compares the token with the mark of its resource and raises the mark if the token is admitted.
    ///
    /// After any error the caller must not write. Repeating the call with the same sequencer is always safe.
    fn admit(
        &self,
        sequencer: &Sequencer,
    ) -> impl Future<Output = Result<(), GuardError<Self::Error>>> + Send;

    /// Returns the highest token admitted for `resource`, for monitoring and tests.
    ///
    /// Do not base a write on it: the mark can increase at any moment.
    fn high_water(
        &self,
        resource: &ResourceName,
    ) -> impl Future<Output = Result<Option<Mark>, Self::Error>> + Send;

    /// Decides whether a request without a usable token may proceed, unfenced. HTTP and gRPC layers call it
    /// once for each such request.
    ///
    /// The default refuses. A [monitored](monitoring::Monitored) guard in observe mode counts the request and
    /// allows it.
    fn allows_unfenced(&self, problem: &TokenProblem) -> bool {
        let _ = problem;
        false
    }
}

impl<G: Guard + Send + Sync> Guard for Arc<G> {
    type Error = G::Error;

    async fn admit(&self, sequencer: &Sequencer) -> Result<(), GuardError<G::Error>> {
        G::admit(self, sequencer).await
    }

    async fn high_water(&self, resource: &ResourceName) -> Result<Option<Mark>, G::Error> {
        G::high_water(self, resource).await
    }

    fn allows_unfenced(&self, problem: &TokenProblem) -> bool {
        G::allows_unfenced(self, problem)
    }
}

/// Why a request has no token that a guard could check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenProblem {
    /// The request carries no token.
    Missing,
    /// The token, resource or issuer is malformed, or the required issuer is missing.
    Invalid,
    /// The token was issued for something other than what the request is about.
    Foreign(Foreign),
}

/// Why a guard has not admitted a token. `E` is the error of its store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GuardError<E> {
    /// The token is stale or foreign. Nothing was changed, and a retry does not help.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The guard could not decide.
    #[error(transparent)]
    Failed(E),
}

impl<E> GuardError<E> {
    /// Returns the refusal, or `None` for a failure.
    #[must_use]
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused(refusal) => Some(refusal),
            Self::Failed(_) => None,
        }
    }
}

/// Why a guard has refused a token. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A newer holder has already been admitted. Do not retry: the holder has lost its lease and must acquire
    /// the lock again.
    #[error("stale fencing token: presented {presented}, required at least {required}")]
    Stale {
        /// The rejected token.
        presented: TokenValue,
        /// The lowest token that would have been admitted.
        required: TokenValue,
    },
    /// The token belongs to another issuer or resource. It was not compared, because such tokens are not
    /// comparable.
    #[error("foreign fencing token: {0}")]
    Foreign(#[from] Foreign),
}

/// `memory` is the issuer of the test doubles of the clients.
fn remedy(expected: &IssuerName) -> &'static str {
    match expected.as_str() {
        "memory" => {
            "; if a test has left this mark, stop all holders and delete it (a protected mark in PostgreSQL: between \
             ALTER TABLE ... DISABLE TRIGGER USER and ENABLE TRIGGER USER)"
        }
        _ => "",
    }
}

/// Why a sequencer does not belong to this guard.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Foreign {
    /// The token is of another issuer.
    #[error("issued by \"{presented}\", but this resource is fenced by \"{expected}\"{}", remedy(.expected))]
    Issuer {
        /// The issuer of the token.
        presented: IssuerName,
        /// The issuer that the guard is configured for, or whose token it admitted first.
        expected: IssuerName,
    },
    /// The token is for another resource.
    #[error("for resource \"{presented}\", but \"{expected}\" is what is protected here")]
    Resource {
        /// The resource that the token was issued for.
        presented: ResourceName,
        /// The protected resource.
        expected: ResourceName,
    },
    /// The message that carries the token is about another resource.
    #[error(transparent)]
    Scope(#[from] ScopeMismatch),
}

/// A high-water mark: the highest admitted token and its issuer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mark {
    /// The issuer of the token.
    pub issuer: IssuerName,
    /// The highest admitted token.
    pub token: TokenValue,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_error_for_the_mark_of_a_test_says_how_to_delete_it() {
        let has_remedy = |presented: &str, expected: &str| {
            let (presented, expected) = (presented.parse().unwrap(), expected.parse().unwrap());
            let error = Foreign::Issuer {
                presented,
                expected,
            };
            error.to_string().contains("DISABLE TRIGGER")
        };
        assert!(has_remedy("bank", "memory") && !has_remedy("memory", "bank"));
    }
}
