//! Waits for the *earlier* grants of a caller: those of the other side with a lower token.
//!
//! Any state that has the caller's grant shows all of them, because each later grant has a higher token. So the first read
//! need not be linearizable. One has ended only if an event ends its token, or a later read lacks it. A failed read, or a
//! lease without remaining time, proves nothing.

use std::time::Duration;

use fencepost_core::grant::EndedHow;
use fencepost_core::token::TokenValue;
use futures_util::FutureExt as _;

use super::request::SideRequest;
use crate::api::watch::{Change, EventBatch};
use crate::base::cursor::Cursor;
use crate::base::error::Error;
use crate::base::loss_reason::LossReason;
use crate::base::outcome::{LiveGrant, RenewOutcome};
use crate::hold::reads::retry_until;
use crate::hold::slot_watch::SlotWatch;
use crate::hold::{HeldLock, HoldError};

/// The pause between reads doubles within these limits. While the watch works, it is the longest.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Returns once the holder of `lock` may work. If its own grant ends first, `lock` is marked as lost.
pub(super) async fn wait(request: &SideRequest, lock: &HeldLock) -> Result<(), HoldError> {
    // This future is large and deeply nested.
    let waiting = wait_for_earlier(request, lock).boxed();
    let waited = lock.while_held(waiting).await;
    // The last step may have found a loss.
    lock.check().and(waited).map_err(HoldError::ended_early)?
}

async fn wait_for_earlier(request: &SideRequest, lock: &HeldLock) -> Result<(), HoldError> {
    let first_read = || read_earlier(request, lock, Some(lock.token().value()));
    let (mut earlier, cursor) = retry_until(request.client(), request.deadline, first_read).await?;
    let mut needs_renewal = false;
    if !earlier.is_empty() && request.may_wait() {
        needs_renewal = follow(request, lock, &mut earlier, cursor).await?;
    }
    if let Some(first) = earlier.first() {
        return Err(HoldError::held_by(first));
    }
    if needs_renewal {
        confirm(request, lock).await?;
    }
    Ok(())
}

/// Removes the grants that end from `earlier`, until it is empty or the wait is over. Returns whether a read has removed
/// any. Unlike the watch, a read does not show whether the caller's own grant had ended before.
async fn follow(
    request: &SideRequest,
    lock: &HeldLock,
    earlier: &mut Vec<LiveGrant>,
    cursor: Cursor,
) -> Result<bool, Error> {
    let mut watch = SlotWatch::new(&request.client().state, request.names.prefix(), cursor);
    let (mut backoff, mut relies_on_read) = (PAUSE_MIN, false);
    let mut poll = Box::pin(read_after(request, lock, backoff));
    while !earlier.is_empty() && request.may_wait() {
        let was_working = watch.is_working();
        tokio::select! {
            biased;
            batch = watch.next_batch() => {
                if let Some(batch) = batch {
                    apply_events(batch, cursor, lock, earlier);
                }
                if watch.is_working() == was_working {
                    continue;
                }
            }
            read = &mut poll => {
                match read {
                    Ok((live, _)) => {
                        // The read may be older than an event, so it adds no grant.
                        let before = earlier.len();
                        earlier.retain(|grant| live.binary_search_by_key(&grant.token, |it| it.token).is_ok());
                        relies_on_read |= earlier.len() < before;
                    }
                    Err(error) if error.may_retry() => {}
                    Err(error) => return Err(error),
                }
                backoff = (backoff * 2).min(PAUSE_MAX);
            }
            () = tokio::time::sleep(request.remaining()) => continue,
        }
        let pause = match watch.is_working() {
            true => PAUSE_MAX,
            false => backoff,
        };
        poll = Box::pin(read_after(request, lock, pause));
    }
    Ok(relies_on_read)
}

fn apply_events(batch: EventBatch, start: Cursor, lock: &HeldLock, earlier: &mut Vec<LiveGrant>) {
    if batch.cursor.cluster != start.cluster {
        lock.lease.mark_lost(LossReason::Unknown);
        return;
    }
    for event in batch.events {
        let (token, how) = match event.change {
            Change::Ended { token, how, .. } => {
                earlier.retain(|grant| grant.token != token);
                (token, how)
            }
            // An earlier holder may still work, but this one must not begin.
            Change::RevocationPending { token, .. } => (token, EndedHow::Revoked),
            _ => continue,
        };
        if token == lock.token() {
            lock.lease.mark_lost(LossReason::Ended(how));
        }
    }
}

/// Shortens `pause` by up to half, so that many waiters do not read at once.
async fn read_after(
    request: &SideRequest,
    lock: &HeldLock,
    pause: Duration,
) -> Result<(Vec<LiveGrant>, Cursor), Error> {
    let jitter = request.client().state.rng.fraction() / 2.0;
    tokio::time::sleep(pause.mul_f64(1.0 - jitter)).await;
    // A deposed leader would repeat its last state for `after_token`, and the caller would wait in vain.
    read_earlier(request, lock, None).await
}

/// Returns the earlier grants, sorted by token.
async fn read_earlier(
    request: &SideRequest,
    lock: &HeldLock,
    after_token: Option<TokenValue>,
) -> Result<(Vec<LiveGrant>, Cursor), Error> {
    let (mut grants, cursor) = request.read(request.other_side(), after_token).await?;
    // A cluster that has replaced the grant's own knows no earlier grants. The renewer may not have noticed it yet.
    let lowest_token = *request.client().state.lowest_token.borrow();
    if lock.token().value().get() < lowest_token {
        lock.lease.mark_lost(LossReason::Unknown);
    }
    grants.retain(|grant| grant.token < lock.token());
    grants.sort_by_key(|grant| grant.token);
    Ok((grants, cursor))
}

/// Renews the grant, and marks `lock` as lost if the grant has ended.
async fn confirm(request: &SideRequest, lock: &HeldLock) -> Result<(), Error> {
    let (client, renewals) = (request.client(), [lock.grant().renewal()]);
    let outcomes = retry_until(client, request.deadline, || client.renew(&renewals)).await?;
    match outcomes[0] {
        RenewOutcome::Renewed { .. } => {}
        RenewOutcome::Ended(ended) => lock.lease.mark_lost(LossReason::Ended(ended.how)),
        RenewOutcome::Unknown => lock.lease.mark_lost(LossReason::Unknown),
    }
    Ok(())
}
