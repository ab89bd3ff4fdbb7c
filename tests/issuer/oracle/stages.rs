//! The oracle's rules for pending revocations and finished work.

use std::sync::Arc;

use fencepost_core::grant::{EndedHow, GrantStage, Revocation};
use fencepost_issuer::{Command, Event, Finish, Level, Renew, RenewOutcome, Revoke, RevokeOutcome};

use super::Oracle;

pub(super) fn texts(revoke: &Revoke) -> Option<Arc<Revocation>> {
    let Revocation { reason, operator } = &revoke.revocation;
    (reason.is_some() || operator.is_some()).then(|| Arc::new(revoke.revocation.clone()))
}

/// Each text of the later revocation replaces that of the pending one.
pub(super) fn merge(
    later: Option<Arc<Revocation>>,
    pending: Option<Arc<Revocation>>,
) -> Option<Arc<Revocation>> {
    let both: Vec<_> = later.into_iter().chain(pending).collect();
    let revocation = Revocation {
        reason: both.iter().find_map(|it| it.reason.clone()),
        operator: both.iter().find_map(|it| it.operator.clone()),
    };
    (!both.is_empty()).then(|| Arc::new(revocation))
}

/// The memory charged for a revocation: 128 bytes, and its texts.
pub(super) fn bytes(Revocation { reason, operator }: &Revocation) -> u64 {
    let reason = reason.iter().map(|it| it.as_str().len());
    let operator = operator.iter().map(|it| it.as_str().len());
    128 + reason.chain(operator).sum::<usize>() as u64
}

impl Oracle {
    pub(super) fn lacks_level(&self, command: &Command) -> bool {
        let is_new = match command {
            Command::BeginRevocation(_) | Command::Finish(_) => true,
            Command::Revoke(revoke) => revoke.revocation.operator.is_some(),
            _ => false,
        };
        is_new && self.level == Level::INITIAL
    }

    pub(super) fn begin_revocation(
        &mut self,
        revoke: &Revoke,
        events: &mut Vec<Event>,
    ) -> RevokeOutcome {
        let waits = |index: &usize| {
            let grant = &self.grants[*index];
            grant.resource == revoke.resource && grant.stage != GrantStage::Finished
        };
        let Some(index) = self.live_index(revoke.token).filter(waits) else {
            return self.revoke(revoke, events);
        };
        let used = self.grants_bytes();
        let grant = &mut self.grants[index];
        if grant.stage == GrantStage::Working {
            grant.stage = GrantStage::RevocationPending;
            grant.revocation =
                texts(revoke).filter(|it| used + bytes(it) <= self.bounds.grants_bytes_max);
            events.push(Event::RevocationPending {
                resource: grant.resource.clone(),
                holder: grant.holder.clone(),
                token: grant.token,
                revocation: texts(revoke),
            });
        }
        RevokeOutcome::Pending
    }

    pub(super) fn finish(&mut self, finish: Finish, events: &mut Vec<Event>) -> RenewOutcome {
        if let Some(index) = self.live_index(finish.renewal.token) {
            match self.grants[index].stage {
                GrantStage::RevocationPending => {
                    self.end_grant(index, EndedHow::Revoked, None, events)
                }
                _ => self.grants[index].stage = GrantStage::Finished,
            }
        }
        let renew = Renew {
            renewals: vec![finish.renewal],
            stamped_at_ms: finish.stamped_at_ms,
        };
        self.renew(&renew, events)[0]
    }
}
