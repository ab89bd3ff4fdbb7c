//! Revocations: at once, or after the holder has stopped.

use std::time::Duration;

use fencepost_core::resource::{Holder, ResourceName, RevokeReason};
use fencepost_core::token::TokenValue;
use fencepost_proto::v1::{self, begin_revocation_response, revoke_response};

use super::Client;
use super::convert::{self, DecodeError};
use crate::base::error::Error;
use crate::base::outcome::RevokeOutcome;
use crate::transport::method::{BeginRevocation, Revoke};

/// The outcome of a revocation, with its details.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RevokeReport {
    /// [`RevokeOutcome::Revoked`] also while the revocation is pending.
    pub outcome: RevokeOutcome,
    /// An earlier call had revoked the grant, possibly an attempt of this one.
    pub already: bool,
    /// Set if the grant still keeps its resource, so that its holder can stop.
    pub pending: Option<PendingRevocation>,
}

/// A revoked grant that ends when its holder releases it, or with its lease.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingRevocation {
    /// The holder that must stop.
    pub holder: Holder,
    /// The approximate time until the lease ends.
    pub remaining: Duration,
}

impl Client {
    /// Revokes the grant with `token`, and lets its holder stop first: the grant cannot be renewed, and ends when its
    /// holder releases it, or with its lease. The call does not wait for that. It never changes a later grant of the same
    /// resource.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Refused`](crate::ErrorKind::Refused) until the cluster is [finalized](Self::finalize). The call
    /// is safe to repeat.
    pub async fn begin_revocation(
        &self,
        resource: &ResourceName,
        token: TokenValue,
        reason: Option<&RevokeReason>,
    ) -> Result<RevokeReport, Error> {
        use begin_revocation_response::Outcome;
        let request = v1::BeginRevocationRequest {
            resource: resource.to_string(),
            token: token.get(),
            reason: reason.map(RevokeReason::to_string).unwrap_or_default(),
        };
        let decode = |response: v1::BeginRevocationResponse| match convert::required(
            response.outcome,
            "outcome",
        )? {
            Outcome::Pending(pending) => Ok(RevokeReport {
                outcome: RevokeOutcome::Revoked,
                already: pending.already,
                pending: Some(PendingRevocation {
                    holder: Holder::new(pending.holder)?,
                    remaining: Duration::from_millis(pending.remaining_ms),
                }),
            }),
            Outcome::Revoked(it) => final_report(revoke_response::Outcome::Revoked(it)),
            Outcome::Ended(it) => final_report(revoke_response::Outcome::Ended(it)),
            Outcome::Unknown(it) => final_report(revoke_response::Outcome::Unknown(it)),
        };
        self.call::<BeginRevocation, _>(request, decode).await
    }

    /// Ends the grant with `token` at once, so the next holder may begin while this one still works. Unless the holder is
    /// dead, use [`begin_revocation`](Self::begin_revocation). Never changes a later grant of the same resource.
    ///
    /// # Errors
    ///
    /// The call is safe to repeat.
    pub async fn revoke_now(
        &self,
        resource: &ResourceName,
        token: TokenValue,
        reason: Option<&RevokeReason>,
    ) -> Result<RevokeOutcome, Error> {
        let report = self.revoke_now_with_report(resource, token, reason).await?;
        Ok(report.outcome)
    }

    /// As [`revoke_now`](Self::revoke_now), but also says whether the grant was revoked before.
    ///
    /// # Errors
    ///
    /// The call is safe to repeat.
    pub async fn revoke_now_with_report(
        &self,
        resource: &ResourceName,
        token: TokenValue,
        reason: Option<&RevokeReason>,
    ) -> Result<RevokeReport, Error> {
        let request = v1::RevokeRequest {
            resource: resource.to_string(),
            token: token.get(),
            reason: reason.map(RevokeReason::to_string).unwrap_or_default(),
        };
        let decode = |response: v1::RevokeResponse| {
            final_report(convert::required(response.outcome, "outcome")?)
        };
        self.call::<Revoke, _>(request, decode).await
    }
}

/// Returns the report for a grant that is not live.
fn final_report(wire: revoke_response::Outcome) -> Result<RevokeReport, DecodeError> {
    use revoke_response::Outcome;
    let (outcome, already) = match wire {
        Outcome::Revoked(revoked) => (RevokeOutcome::Revoked, revoked.already),
        Outcome::Ended(ended) => (RevokeOutcome::Ended(convert::ended(ended)?), false),
        Outcome::Unknown(_) => (RevokeOutcome::Unknown, false),
    };
    Ok(RevokeReport {
        outcome,
        already,
        pending: None,
    })
}
