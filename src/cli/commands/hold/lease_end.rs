//! What happens to a lease after the command has ended.

use std::{mem::ManuallyDrop, time::Duration};

use fencepost::{Client, ErrorKind, HeldLock, LossReason, RenewOutcome, Renewal};
use fencepost_core::{
    grant::{EndedHow, Ttl},
    limits::{TTL_MS_MAX, TTL_MS_MIN},
    resource::ResourceName,
};

use super::print_notice;
use crate::output::exit::{CommandResult, Failure, LEASE_LOST};
use crate::text::duration;

/// Releases the resource immediately. Fails if it has been taken away, because that may have happened during the command.
pub(super) async fn release(held: HeldLock) -> CommandResult {
    let (resource, remaining) = (held.resource().clone(), held.remaining());
    if let Err(lost) = held.check() {
        return after_loss(held, lost.reason()).await;
    }
    let Ok(Err(error)) = tokio::time::timeout(remaining, held.release()).await else {
        return Ok(());
    };
    if let ErrorKind::Lost { reason, .. } = error.kind() {
        return check_eviction(&resource, *reason);
    }
    // The exit code of the command counts, so other errors are only printed.
    print_notice(&format!(
        "cannot release {resource}, whose lease ends within {}: {error}",
        duration::human(remaining)
    ));
    Ok(())
}

/// Sets the lease to `rest`, and leaves the resource locked until then. Fails as [`release`] does.
pub(super) async fn release_after(
    rest: Duration,
    client: &Client,
    held: HeldLock,
) -> CommandResult {
    if let Err(lost) = held.check() {
        return after_loss(held, lost.reason()).await;
    }
    // Dropping the handle would release it, also if a signal cancels this future.
    let held = ManuallyDrop::new(held);
    let rest_ms = u64::try_from(rest.as_millis()).unwrap_or(u64::MAX);
    let renewal = Renewal {
        ttl: Ttl::from_ms(rest_ms.clamp(TTL_MS_MIN, TTL_MS_MAX)).ok(),
        ..held.grant().renewal()
    };
    let remaining = held.remaining();
    match tokio::time::timeout(remaining, client.renew_finished(&renewal)).await {
        Ok(Ok(RenewOutcome::Ended(ended))) => {
            return check_eviction(held.resource(), LossReason::Ended(ended.how));
        }
        Ok(Err(error)) => print_notice(&format!(
            "{} stays locked for up to {}, because its lease could not be shortened: {error}",
            held.resource(),
            duration::human(remaining)
        )),
        Ok(Ok(_)) | Err(_) => {}
    }
    Ok(())
}

/// Only a revoked grant waits for a release. After any other loss, the lease has ended.
async fn after_loss(held: HeldLock, reason: LossReason) -> CommandResult {
    let result = check_eviction(held.resource(), reason);
    if reason == LossReason::Ended(EndedHow::Revoked) {
        // It returns the loss, whatever the cluster answers.
        let _lost = held.release().await;
    } else {
        leave(held);
    }
    result
}

/// An expiry is no failure, because the command has ended within its lease.
fn check_eviction(resource: &ResourceName, reason: LossReason) -> CommandResult {
    match reason {
        LossReason::Ended(EndedHow::Revoked | EndedHow::Superseded) => Err(Failure::new(
            LEASE_LOST,
            format!(
                "the command has succeeded, but {resource} was revoked or taken over during its work: {reason}"
            ),
        )),
        _ => Ok(()),
    }
}

/// Leaves the lease to run out. Dropping the handle would release it. This process exits next, and its renewals
/// end with it.
pub(super) fn leave(held: HeldLock) {
    let _unreleased = ManuallyDrop::new(held);
}
