//! Revocations: at once, or pending until the holder has stopped.
//!
//! A pending revocation only marks the grant. Its lease keeps its deadline, so no other holder begins while this one may
//! still trust its lease. The mark is checked wherever a grant could outlast that lease: in a renewal, and in an acquire of
//! the same holder.

use fencepost_core::grant::{EndedHow, GrantStage, Revocation};

use super::Machine;
use crate::revocations::{charged_bytes, shared};
use crate::{Event, InvariantViolation, LogId, Revoke, RevokeOutcome};

impl Machine {
    pub(super) fn revoke(
        &mut self,
        at: LogId,
        revoke: &Revoke,
        events: &mut Vec<Event>,
    ) -> Result<RevokeOutcome, InvariantViolation> {
        if let Some(live) = self.grants.get(revoke.token) {
            if live.grant.resource != revoke.resource {
                return Ok(RevokeOutcome::OtherResource);
            }
            // The operator who cuts a pending revocation short answers for that.
            let Revocation { reason, operator } = revoke.revocation.clone();
            let pending = self
                .revocations
                .get(revoke.token)
                .cloned()
                .unwrap_or_default();
            let revocation = shared(&Revocation {
                reason: reason.or(pending.reason),
                operator: operator.or(pending.operator),
            });
            let resource =
                self.end_grant(at, revoke.token, EndedHow::Revoked, revocation, events)?;
            self.grant_to_head(at, &resource, revoke.stamped_at_ms, events)?;
            return Ok(RevokeOutcome::Revoked);
        }
        Ok(match self.requests.how_ended(revoke.token) {
            Some(EndedHow::Revoked) => RevokeOutcome::Revoked,
            Some(how) => RevokeOutcome::Ended { how },
            None => RevokeOutcome::Unknown,
        })
    }

    pub(super) fn begin_revocation(
        &mut self,
        at: LogId,
        revoke: &Revoke,
        events: &mut Vec<Event>,
    ) -> Result<RevokeOutcome, InvariantViolation> {
        let live = self.grants.get_mut(revoke.token);
        let grant = live.map(|live| &mut live.grant);
        let grant = match grant.filter(|grant| grant.resource == revoke.resource) {
            Some(grant) if grant.stage == GrantStage::Working => grant,
            Some(grant) if grant.stage == GrantStage::RevocationPending => {
                return Ok(RevokeOutcome::Pending);
            }
            // There is no work to wait for.
            _ => return self.revoke(at, revoke, events),
        };
        grant.stage = GrantStage::RevocationPending;
        let revocation = shared(&revoke.revocation);
        events.push(Event::RevocationPending {
            resource: grant.resource.clone(),
            holder: grant.holder.clone(),
            token: grant.token,
            revocation: revocation.clone(),
        });
        // An operator must be able to revoke in a full cluster. So at the memory limit, only the event has the texts.
        let free_bytes = self
            .bounds
            .grants_bytes_max
            .saturating_sub(self.grants_bytes());
        if let Some(revocation) = revocation.filter(|it| charged_bytes(it) <= free_bytes) {
            self.revocations.insert(revoke.token, revocation);
        }
        Ok(RevokeOutcome::Pending)
    }
}
