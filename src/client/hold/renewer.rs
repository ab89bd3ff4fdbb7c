//! The background task of a client, which renews all of its leases, up to 400 with one message.
//!
//! The task runs while there are leases, on the runtime on which the first lock was acquired. If that runtime
//! shuts down, all leases are marked as lost, so that no lease expires unnoticed.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use fencepost_core::slew::SlewDetector;
use fencepost_proto::failure::Reason;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::api::Client;
use crate::base::error::Error;
use crate::base::outcome::{RenewOutcome, Renewal};
use crate::leases::cleanup::{Job, Request};
use crate::leases::lease::{Lease, MARGIN_MAX};
use crate::leases::renewer_state::Renewer;
use crate::leases::schedule::{LeaseId, RenewalBatch};

type BatchResult = Result<Vec<RenewOutcome>, Option<Arc<Error>>>;

/// Begins to renew `lease`.
pub(super) fn keep(client: &Client, lease: Arc<Lease>) -> LeaseId {
    let now = client.now();
    let id = client.renewer.state().schedule.insert(now, lease);
    wake_task(client);
    id
}

/// Starts the background task, or wakes it because there is new work.
fn wake_task(client: &Client) {
    let runtime = Handle::current();
    let mut state = client.renewer.state();
    let was_running = state.runtime.is_some();
    state.runtime.get_or_insert(runtime);
    drop(state);
    if !was_running {
        // Not under the lock: a runtime that has ended drops the task immediately, and `on_drop` locks.
        let on_drop = MarkLostOnDrop {
            renewer: Arc::clone(&client.renewer),
            finished: false,
        };
        tokio::spawn(run(client.clone(), on_drop));
    }
    client.renewer.changed.notify_one();
}

/// Marks all leases as lost if the task is dropped before it has finished.
struct MarkLostOnDrop {
    renewer: Arc<Renewer>,
    /// The task ended because there was no work. Another one may already be running.
    finished: bool,
}

impl Drop for MarkLostOnDrop {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let mut state = self.renewer.state();
        state.runtime = None;
        state.schedule.lose_all();
    }
}

async fn run(client: Client, mut on_drop: MarkLostOnDrop) {
    let renewer = Arc::clone(&client.renewer);
    let mut calls = JoinSet::new();
    let mut lowest_token = client.state.lowest_token.subscribe();
    let mut slews = SlewDetector::default();
    let mut members = pin!(client.state.follow_members());
    loop {
        let busy = renewer.busy();
        let Some((due, next)) = renewer.take_due(client.now(), calls.is_empty()) else {
            break;
        };
        if let Some(slew) = slews.check() {
            client.state.log.write(move || tracing::warn!("{slew}"));
        }
        for batch in due.batches {
            calls.spawn(renew(client.clone(), batch));
        }
        release_lost(&client, due.expired);
        release_overdue(&client, due.overdue);
        drop(busy);
        if next.is_none() && calls.is_empty() {
            continue;
        }
        let clock = Arc::clone(&client.state.clock);
        let sleep = async {
            match next {
                Some(next) => clock.sleep_until(next).await,
                None => std::future::pending().await,
            }
        };
        let completed = tokio::select! {
            // After a suspension of the machine or the process, leases that expired in the meantime come first.
            biased;
            () = sleep => continue,
            () = renewer.changed.notified() => continue,
            Ok(()) = lowest_token.changed() => {
                let lowest = *lowest_token.borrow_and_update();
                renewer.state().schedule.lose_below(lowest);
                continue;
            }
            Some(completed) = calls.join_next() => completed,
            never = &mut members => never,
        };
        // If a call panicked, its leases are renewed again after their resend delay.
        if let Ok((batch, outcomes)) = completed {
            if is_denied_in_part(&batch, &outcomes) {
                for half in batch.halves() {
                    calls.spawn(renew(client.clone(), half));
                }
            }
            let (now, _busy) = (client.now(), renewer.busy());
            let late = renewer
                .state()
                .schedule
                .apply_outcomes(now, &batch, outcomes);
            release_lost(&client, late);
        }
    }
    on_drop.finished = true;
}

async fn renew(client: Client, batch: RenewalBatch) -> (RenewalBatch, BatchResult) {
    let clock = Arc::clone(&client.state.clock);
    let on_silence = |error| client.renewer.record_failure(client.now(), &batch, error);
    let renewing = client.renew_once(&batch.renewals, batch.patience, batch.timeout, on_silence);
    let outcomes = tokio::select! {
        outcomes = renewing => outcomes.map_err(|error| Some(Arc::new(error))),
        // All leases of the batch are lost.
        () = clock.sleep_until(batch.lost_at) => Err(None),
    };
    (batch, outcomes)
}

/// Returns whether a withdrawn permission for one resource may have failed the renewals of the others.
fn is_denied_in_part(batch: &RenewalBatch, result: &BatchResult) -> bool {
    let Err(Some(error)) = result else {
        return false;
    };
    batch.ids.len() > 1 && error.has_reason(Reason::PermissionDenied)
}

/// A hold that has reached its maximum has failed, which ends its minimum.
fn release_overdue(client: &Client, grants: Vec<(Renewal, Duration)>) {
    let minimum_holds = &client.state.cleanup.minimum_holds;
    for (grant, _) in &grants {
        minimum_holds.end_after_failure(grant.token);
    }
    release_lost(client, grants);
}

/// A lost lock is released after [`MARGIN_MAX`], because its holder may work until `safe_until`.
fn release_lost(client: &Client, grants: Vec<(Renewal, Duration)>) {
    for (grant, ttl) in grants {
        let job = Job {
            delay: MARGIN_MAX,
            ..Job::new(Request::Release(grant), ttl)
        };
        client.clean_up(job, Some(&Handle::current()));
    }
}
