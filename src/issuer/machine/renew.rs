//! Renew: restarts leases and keeps their tokens.

use fencepost_core::grant::{EndedHow, GrantStage};

use super::Machine;
use crate::{Event, Finish, InvariantViolation, LogId, Renew, RenewOutcome, Renewal};

impl Machine {
    pub(super) fn renew(
        &mut self,
        at: LogId,
        renew: &Renew,
        events: &mut Vec<Event>,
    ) -> Vec<RenewOutcome> {
        events.reserve(renew.renewals.len());
        let each = renew.renewals.iter();
        each.map(|renewal| self.renew_one(at, *renewal, renew.stamped_at_ms, events))
            .collect()
    }

    pub(super) fn finish(
        &mut self,
        at: LogId,
        Finish {
            renewal,
            stamped_at_ms,
        }: Finish,
        events: &mut Vec<Event>,
    ) -> Result<RenewOutcome, InvariantViolation> {
        let outcome = self.renew_one(at, renewal, stamped_at_ms, events);
        match self.grants.get_mut(renewal.token) {
            // The holder has stopped, and a revocation also ends its minimum hold.
            Some(live) if live.grant.stage == GrantStage::RevocationPending => {
                let resource =
                    self.end_grant(at, renewal.token, EndedHow::Revoked, None, events)?;
                self.grant_to_head(at, &resource, stamped_at_ms, events)?;
            }
            Some(live) => live.grant.stage = GrantStage::Finished,
            None => {}
        }
        Ok(outcome)
    }

    fn renew_one(
        &mut self,
        at: LogId,
        renewal: Renewal,
        stamped_at_ms: u64,
        events: &mut Vec<Event>,
    ) -> RenewOutcome {
        let Some(live) = self.grants.get_mut(renewal.token) else {
            return match self.requests.how_ended(renewal.token) {
                Some(how) => RenewOutcome::Ended { how },
                None => RenewOutcome::Unknown,
            };
        };
        if live.grant.stage == GrantStage::RevocationPending {
            return RenewOutcome::Ended {
                how: EndedHow::Revoked,
            };
        }
        live.leased_at = at.index;
        let grant = &mut live.grant;
        grant.ttl = renewal.ttl.unwrap_or(grant.ttl);
        grant.renewals = grant.renewals.saturating_add(1);
        grant.expires_at_ms = stamped_at_ms.saturating_add(grant.ttl.as_ms());
        events.push(Event::Renewed {
            resource: grant.resource.clone(),
            holder: grant.holder.clone(),
            token: grant.token,
            ttl: grant.ttl,
            renewals: grant.renewals,
        });
        RenewOutcome::Renewed {
            lease: grant.ttl,
            renewals: grant.renewals,
        }
    }
}
