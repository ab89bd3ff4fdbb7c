//! Withdraws the resume of a grant from before access control was turned on.
//!
//! The key of a request includes its holder. Such a resume keeps the holder `NAME`, but every Withdraw gets `CALLER/NAME`.
//! It must: the request may also be an Acquire that waits behind this grant, and all callers can use the bare name.
//!
//! So a withdrawal still marks only the caller's own key, and each of the two calls reads the key of the other. A resume
//! does so under its reservation, and a withdrawal waits for that reservation after it has left its mark. Therefore either
//! the resume sees the mark, or the withdrawal sees the new grant.

use std::time::Instant;

use fencepost_core::{
    grant::{LeftHow, RequestId},
    resource::{Holder, ResourceName},
    token::Token,
};
use fencepost_issuer::{Machine, Replica, RequestKey, RequestStatus, WithdrawOutcome, Withdrawal};

use super::ValidatedResume;
use crate::api::{base::CallError, methods::Backend};

/// Returns the name that the withdrawals of `caller` have for `holder`, if that is from before access control.
fn with_caller(caller: &str, holder: &Holder) -> Option<Holder> {
    if caller.is_empty() || holder.as_str().contains('/') {
        return None;
    }
    Holder::new(format!("{caller}/{holder}")).ok()
}

/// Returns whether the resume is for such a grant, and its own caller has withdrawn this attempt.
pub(super) fn is_withdrawn(machine: &Machine, caller: &str, resume: &ValidatedResume) -> bool {
    let acquire = &resume.acquire;
    with_caller(caller, &acquire.holder).is_some_and(|holder| {
        let withdrawal = Withdrawal {
            request: RequestKey::new(&resume.request_id, &acquire.resource, &holder),
            attempt: acquire.attempt,
        };
        machine.no_op_withdrawal(withdrawal, LeftHow::Withdrawn) == Some(WithdrawOutcome::Marked)
    })
}

impl Backend {
    /// Returns the live grant that the `withdrawn` request has under the bare name. A copy of the resume would return it too.
    pub(in crate::api::methods) async fn resumed_older_grant(
        &self,
        caller: &str,
        resource: &ResourceName,
        id: &RequestId,
        withdrawn: RequestKey,
        deadline: Instant,
    ) -> Result<Option<Token>, CallError> {
        let bare_key = |replica: &Replica| {
            let bare = &replica.machine().inspect(resource)?.holder;
            let own = RequestKey::new(id, resource, &with_caller(caller, bare)?);
            (own == withdrawn).then(|| RequestKey::new(id, resource, bare))
        };
        let Some(key) = self.node.read_applied(bare_key).flatten() else {
            return Ok(None);
        };
        let term = self.node.term_as_leader();
        let term = term.ok_or(CallError::NotLeader(None))?;
        drop(self.resumes.reserve(term, resource, deadline).await?);
        // A deposed leader also ends the reservations of entries that a later leader may still commit.
        self.node.read_barrier(deadline).await?;
        let status = |replica: &Replica| replica.machine().request_status(&key);
        Ok(match self.node.read_applied(status) {
            Some(RequestStatus::Granted { token, .. }) => Some(token),
            _ => None,
        })
    }
}
