//! The ends of grants: released, expired, revoked, superseded.
//!
//! An entry that ends one grant also grants the resource to the head of its queue. An entry that ends several
//! grants only ends them, because it can issue only one token.
//!
//! All commands name the token. A late or repeated command, or one from a deposed leader, can therefore only
//! end the grant that it was meant for.

use std::sync::Arc;

use fencepost_core::grant::{EndedHow, GrantStage, Revocation};
use fencepost_core::resource::ResourceName;
use fencepost_core::token::TokenValue;

use crate::requests::FinalOutcome;
use crate::{Event, Expire, InvariantViolation, LogId, Outcome, Release, ReleaseOutcome};

use super::Machine;

impl Machine {
    pub(super) fn release(
        &mut self,
        at: LogId,
        release: Release,
        events: &mut Vec<Event>,
    ) -> Result<ReleaseOutcome, InvariantViolation> {
        if let Some(live) = self.grants.get(release.token) {
            let outcome = match live.grant.stage {
                GrantStage::RevocationPending => ReleaseOutcome::Ended {
                    how: EndedHow::Revoked,
                },
                GrantStage::Working | GrantStage::Finished => ReleaseOutcome::Released,
            };
            let resource = self.end_grant(at, release.token, EndedHow::Released, None, events)?;
            self.grant_to_head(at, &resource, release.stamped_at_ms, events)?;
            return Ok(outcome);
        }
        Ok(match self.requests.how_ended(release.token) {
            Some(EndedHow::Released) => ReleaseOutcome::Released,
            Some(how) => ReleaseOutcome::Ended { how },
            None => ReleaseOutcome::Unknown,
        })
    }

    /// Ends the leases that were not renewed after their deadlines were computed.
    pub(super) fn expire(
        &mut self,
        at: LogId,
        expire: &Expire,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, InvariantViolation> {
        let mut ended = 0;
        let mut last = None;
        for lease in &expire.leases {
            let live = self.grants.get(lease.token);
            if live.is_some_and(|live| live.grant.renewals == lease.renewals) {
                let resource = self.end_grant(at, lease.token, EndedHow::Expired, None, events)?;
                last = Some(resource);
                ended += 1;
            }
        }
        if let (1, Some(resource)) = (ended, last) {
            self.grant_to_head(at, &resource, expire.stamped_at_ms, events)?;
        }
        Ok(Outcome::Expire { ended })
    }

    /// Ends a live grant and settles its request id. Returns the resource, which is free now.
    ///
    /// A grant with a pending revocation ends as revoked, whatever ends it. Without a `revocation`, it keeps the
    /// reason and the operator of the pending one.
    pub(super) fn end_grant(
        &mut self,
        at: LogId,
        token: TokenValue,
        how: EndedHow,
        revocation: Option<Arc<Revocation>>,
        events: &mut Vec<Event>,
    ) -> Result<ResourceName, InvariantViolation> {
        let what = "the grant to end is missing";
        let live = self
            .grants
            .remove(token)
            .ok_or(InvariantViolation::Inconsistent { at, what })?;
        let grant = live.grant;
        let (how, revocation) = match grant.stage {
            GrantStage::RevocationPending => (
                EndedHow::Revoked,
                revocation.or(self.revocations.remove(token)),
            ),
            GrantStage::Working | GrantStage::Finished => (how, revocation),
        };
        let token = grant.token;
        self.settle(at, live.request, FinalOutcome::Ended { token, how })?;
        self.holders.remove_grant(&grant.holder);
        self.queues.set_free(&grant.resource);
        events.push(Event::Ended {
            resource: grant.resource.clone(),
            holder: grant.holder,
            token,
            how,
            renewals: grant.renewals,
            revocation,
        });
        Ok(grant.resource)
    }
}
