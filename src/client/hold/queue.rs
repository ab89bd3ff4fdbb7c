//! Gets one lock from the cluster: waits in its queue, joins that again after a missed turn, and claims the grant.

use std::time::Duration;

use tracing::info;

use super::error::{ClaimError, unclaimed};
use super::{HeldLock, HoldError, PendingHold};
use crate::api::Client;
use crate::base::loss_reason::LossReason;
use crate::base::outcome::{AcquireOutcome, AcquiredGrant};
use crate::base::request::AcquireRequest;
use crate::leases::cleanup::BRIEF_WAIT;

/// The shortest remaining wait for which the client rejoins the queue.
const REQUEUE_WAIT_MIN: Duration = Duration::from_secs(1);

/// Who has the request id, and deals with an unknown outcome.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestIdOwner {
    Library,
    Caller,
}

impl Client {
    /// As [`hold`](Self::hold), but under the request id of `request`, which may be that of
    /// [another process](AcquireRequest::resume). If the client rejoins the queue, `request` gets a new id. Unlike
    /// `hold`, this does not renew a lease first whose response was slow, so [check](HeldLock::check) it before the work.
    ///
    /// # Errors
    ///
    /// As for `hold`. But if the call [can have had an effect](crate::Error::can_have_had_effect), the client does not
    /// withdraw the request. Pass it again, or [withdraw](Self::withdraw) it.
    pub async fn hold_with(&self, request: &mut AcquireRequest) -> Result<HeldLock, HoldError> {
        let (resource, deadline) = (request.resource.clone(), self.now().plus(request.wait));
        let pending = PendingHold::new(self, &resource, || self.now());
        let acquisition = acquire(self, request, RequestIdOwner::Caller);
        let acquisition = Box::pin(self.unless_in_outage(deadline, acquisition));
        let result = self.unless_closed("acquire", acquisition).await;
        pending.end(&result);
        result
    }
}

/// Sends `request`. Rejoins the queue if the client has lost its position or its turn. If the wait is over by then,
/// tries once more without a wait: the process was paused, and the resource may be free.
pub(super) async fn acquire(
    client: &Client,
    request: &mut AcquireRequest,
    owner: RequestIdOwner,
) -> Result<HeldLock, HoldError> {
    let deadline = client.now().plus(request.wait);
    let mut missed_turn = None;
    loop {
        match acquire_once(client, request, owner).await {
            Err(error) if error.has_missed_turn() && !request.wait.is_zero() => {
                let text = error.to_string();
                client.state.log.write(move || {
                    info!(error = %text, "the cluster had no contact with this client; joining the queue again");
                });
                let rest = deadline.since(client.now());
                request.wait = match rest >= REQUEUE_WAIT_MIN {
                    // Whole milliseconds, because a process that repeats the request must name the same wait.
                    true => Duration::new(rest.as_secs(), rest.subsec_millis() * 1_000_000),
                    false => Duration::ZERO,
                };
                request.accepts_uncommitted &= !request.wait.is_zero();
                request.reset(client.new_request_id(), None);
                missed_turn = Some(error);
            }
            // An earlier request may have been granted, and this refusal would hide it.
            Err(refusal @ HoldError::HeldByOther { .. }) => {
                return Err(missed_turn.unwrap_or(refusal));
            }
            // So would an error which says that nothing has happened.
            Err(HoldError::Failed(error)) if error.may_retry() && !error.can_have_had_effect() => {
                let granted = missed_turn.filter(|it| matches!(it, HoldError::Ended { .. }));
                return Err(granted.unwrap_or(HoldError::Failed(error)));
            }
            result => return result,
        }
    }
}

async fn acquire_once(
    client: &Client,
    request: &mut AcquireRequest,
    owner: RequestIdOwner,
) -> Result<HeldLock, HoldError> {
    let resource = request.resource.clone();
    // There is no await between the response and the handle, so a dropped future leaves no lease that would be renewed.
    match client.send_acquire(request).await? {
        // A short lease must not fail the call just because its response was slow.
        AcquireOutcome::Granted(grant)
            if owner == RequestIdOwner::Caller && grant.safe_until.is_some() =>
        {
            Ok(HeldLock::new(client, grant))
        }
        AcquireOutcome::Granted(grant)
            if owner == RequestIdOwner::Caller && (request.wait.is_zero() || grant.replayed) =>
        {
            claim_or_leave(client, keep(client, grant)).await
        }
        AcquireOutcome::Granted(grant) => Ok(claim(client, keep(client, grant)).await?),
        AcquireOutcome::HeldByOther(by) => {
            let by = Box::new(by);
            Err(HoldError::HeldByOther { resource, by })
        }
        AcquireOutcome::Ended(grant) => Err(HoldError::Ended { resource, grant }),
        AcquireOutcome::LeftQueue(how) => Err(HoldError::LeftQueue { resource, how }),
    }
}

/// Begins to keep a new grant alive. One whose renewal is already due must be [claimed](claim) like one with an unknown
/// start. Otherwise, the work could start with almost no lease left.
pub(super) fn keep(client: &Client, mut grant: AcquiredGrant) -> HeldLock {
    let fresh_until = client.now().plus(grant.lease - grant.lease / 3);
    grant.safe_until.take_if(|until| *until <= fresh_until);
    HeldLock::new(client, grant)
}

/// Returns `lock` once its holder may work. Releases it if the cluster does not answer.
pub(super) async fn claim(client: &Client, lock: HeldLock) -> Result<HeldLock, ClaimError> {
    let error = match first_renewal(client, &lock).await {
        Ok(()) => return Ok(lock),
        // The cluster has ended the grant, so there is nothing to release.
        Err(ClaimError::Lost(lost)) if lost.reason != LossReason::NotRenewed => {
            return Err(ClaimError::Lost(lost));
        }
        Err(error) => error,
    };
    // The program may end with this error. The release continues in the background.
    let _ = tokio::time::timeout(BRIEF_WAIT, lock.release()).await;
    Err(error)
}

/// As [`claim`], but never releases the grant: the caller can repeat its request, and may have got this grant before.
async fn claim_or_leave(client: &Client, lock: HeldLock) -> Result<HeldLock, HoldError> {
    let error = match first_renewal(client, &lock).await {
        Ok(()) => return Ok(lock),
        Err(ClaimError::Lost(lost)) if lost.reason == LossReason::NotRenewed => {
            unclaimed(client, lost.cause()).into()
        }
        Err(error) => error.into(),
    };
    lock.let_expire();
    Err(error)
}

/// Waits for the first renewal if the start of the lease is not known, because the grant came from the queue or its
/// response was repeated or late. Until then, the lease may have expired unnoticed.
async fn first_renewal(client: &Client, lock: &HeldLock) -> Result<(), ClaimError> {
    if lock.safe_until().is_some() {
        return Ok(());
    }
    match tokio::time::timeout(client.timeout, lock.claimed()).await {
        Ok(claimed) => claimed.map(drop).map_err(ClaimError::Lost),
        Err(_) => {
            let error = unclaimed(client, lock.renewal_error().as_deref());
            Err(ClaimError::Failed(error))
        }
    }
}
