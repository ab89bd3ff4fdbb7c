//! What happens to a lease after the command has ended.

use std::{mem::ManuallyDrop, time::Duration};

use fencepost::{BootInstant, Client, ErrorKind, HeldLock, LossReason, RenewOutcome, Renewal};
use fencepost_core::{
    grant::{EndedHow, Ttl},
    limits::{TTL_MS_MAX, TTL_MS_MIN},
    resource::ResourceName,
};
use futures_util::future::join_all;

use super::{Args, locks::Locks, print_notice, signals::Signals};
use crate::output::exit::{CommandResult, Failure, LEASE_LOST};
use crate::text::duration;

const QUEUE_CLEANUP_WAIT: Duration = Duration::from_secs(1);

/// What the end of the job means for its locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JobEnd {
    /// The minimum hold stays.
    Succeeded,
    /// The locks are released, so that a retry can run.
    Failed,
    /// Processes of the job could not be ended, so the leases must run out.
    StillRuns,
}

/// Releases the locks, or keeps them as `end` demands. Fails if one of them was taken away during the job.
pub(super) async fn end_leases(
    locks: Locks,
    end: JobEnd,
    held_since: BootInstant,
    args: &Args,
    client: &Client,
    signals: &mut Signals,
) -> CommandResult {
    let allows_retry = !args.keep_after_failure && end == JobEnd::Failed;
    let at_least = args.at_least.filter(|_| !allows_retry);
    let at_least = at_least.map_or(Duration::ZERO, Ttl::as_duration);
    let rest = at_least.saturating_sub(client.now().since(held_since));
    let names = locks.names();
    let remaining = locks.all().iter().map(|lock| lock.remaining()).max();
    let end_lease = async |held| match end {
        JobEnd::StillRuns => {
            leave(held);
            Ok(())
        }
        _ if rest.is_zero() => release(held).await,
        _ => release_after(rest, client, held).await,
    };
    // The last one first, so that the next holder of the first usually finds the others free.
    let mut was_held = Ok(());
    let lease_ends = async {
        let ends = join_all(locks.into_vec().into_iter().rev().map(&end_lease)).await;
        was_held = ends.into_iter().collect();
        if args.slots.is_some() {
            // After a short command, the hold may still be leaving the queue.
            let _ = tokio::time::timeout(QUEUE_CLEANUP_WAIT, client.finish()).await;
        }
    };
    tokio::select! {
        biased;
        () = lease_ends => {}
        () = signals.recv_second_terminating() => print_notice(&format!(
            "interrupted before the release: {names} may stay locked for {}",
            duration::human(remaining.unwrap_or_default())
        )),
    }
    was_held
}

/// Releases the resource immediately. Fails if it has been taken away, because that may have happened during the command.
async fn release(held: HeldLock) -> CommandResult {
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
async fn release_after(rest: Duration, client: &Client, held: HeldLock) -> CommandResult {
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
fn leave(held: HeldLock) {
    let _unreleased = ManuallyDrop::new(held);
}
