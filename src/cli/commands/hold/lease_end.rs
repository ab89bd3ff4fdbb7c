//! What happens to a lease after the command has ended.

use std::time::Duration;

use fencepost::{Client, ErrorKind, HeldLocks, LossReason};
use fencepost_core::{grant::EndedHow, resource::ResourceName};

use super::{Args, locks::Locks, print_notice, signals::Signals};
use crate::output::exit::{CommandResult, Failure, LEASE_LOST};
use crate::text::duration;

const QUEUE_CLEANUP_WAIT: Duration = Duration::from_secs(1);

/// How long `hold` waits for the release of a lease that has run out here, but may live on in the cluster. It is enough
/// for a node that answers, and does not wait out the outage that has probably caused the loss.
const LATE_RELEASE_WAIT: Duration = Duration::from_millis(250);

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
    args: &Args,
    client: &Client,
    signals: &mut Signals,
) -> CommandResult {
    let names = locks.names();
    let held = HeldLocks::from_locks(locks.into_vec());
    let remaining = held.locks().iter().map(|lock| lock.remaining()).max();
    let remaining = remaining.unwrap_or_default();
    match end {
        JobEnd::Succeeded => {}
        JobEnd::Failed => held.mark_failed(),
        JobEnd::StillRuns => {
            for lock in held.into_locks() {
                lock.let_expire();
            }
            return Ok(());
        }
    }
    let mut was_held = Ok(());
    let lease_ends = async {
        was_held = release(held, &names, remaining).await;
        if args.slots.is_some() {
            // After a short command, the hold may still be leaving the queue.
            let wait = QUEUE_CLEANUP_WAIT.min(remaining);
            let _ = tokio::time::timeout(wait, client.finish()).await;
        }
    };
    tokio::select! {
        biased;
        () = lease_ends => {}
        () = signals.recv_second_terminating() => print_notice(&format!(
            "interrupted before the release: {names} may stay locked for {}",
            duration::human(remaining)
        )),
    }
    was_held
}

/// Releases the locks, which keeps their minimum hold after a success. Fails if one has been taken away, because that may
/// have happened during the command.
async fn release(held: HeldLocks, names: &str, remaining: Duration) -> CommandResult {
    let mut losses = held.locks().iter().filter_map(|lock| lock.check().err());
    let eviction = losses.find(|lost| lost.reason().is_eviction());
    let limit = match eviction.as_ref().map(|lost| lost.reason()) {
        // The grant waits for this release, which has the client's timeout.
        Some(LossReason::Ended(EndedHow::Revoked)) => Duration::MAX,
        _ => remaining.max(LATE_RELEASE_WAIT),
    };
    let released = tokio::time::timeout(limit, held.release()).await;
    if let Some(lost) = eviction {
        return Err(report_eviction(lost.resource(), lost.reason()));
    }
    let Ok(Err(error)) = released else {
        return Ok(());
    };
    match error.kind() {
        ErrorKind::Lost { resource, reason } if reason.is_eviction() => {
            return Err(report_eviction(resource, *reason));
        }
        // An expiry is no failure, because the command has ended within its lease.
        ErrorKind::Lost { .. } => {}
        // The exit code of the command counts, so other errors are only printed.
        _ => print_notice(&format!(
            "cannot release {names}, which may stay locked for {}: {error}",
            duration::human(remaining)
        )),
    }
    Ok(())
}

fn report_eviction(resource: &ResourceName, reason: LossReason) -> Failure {
    let message = format!(
        "the command has succeeded, but {resource} was revoked or taken over during its work: {reason}"
    );
    Failure::new(LEASE_LOST, message)
}
