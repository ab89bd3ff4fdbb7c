//! Completes waiting calls from applied entries.

use std::sync::Arc;

use fencepost_core::{
    grant::EndedHow,
    resource::{Holder, ResourceName},
};
use fencepost_issuer::{Event, LogId, Replica, RequestKey, RequestStatus};

use crate::{
    clock,
    raft::{AppliedRecord, AppliedRecordKind, AppliedSink},
};

use super::{WaitOutcome, Waits};

impl AppliedSink for Waits {
    fn on_applied(&self, records: &[Arc<AppliedRecord>]) {
        let mut resource_freed = false;
        let (mut outcomes, mut abandoned) = (Vec::new(), Vec::new());
        for record in records {
            let AppliedRecordKind::Command {
                command, events, ..
            } = &record.kind
            else {
                continue;
            };
            outcomes.extend(
                events
                    .iter()
                    .filter_map(|event| event_outcome(record.at, event)),
            );
            abandoned.extend(events.iter().filter_map(abandoned_grant));
            resource_freed |= frees_resource(events);
            self.counters.record(command, events);
        }
        if !outcomes.is_empty()
            && let Some(index) = self.calls.complete(outcomes)
        {
            self.remote_grant.send_replace(index);
        }
        // After the outcomes, so that the next waiter gets its grant instead.
        for (resource, holder) in abandoned {
            let calls = self.calls.recall(resource, holder, clock::now());
            if calls > 0 {
                let count = u64::try_from(calls).unwrap_or(u64::MAX);
                self.counters.recalls.add(count);
                tracing::info!(
                    %resource, %holder, calls,
                    "recalled waiters that may be frozen, because a grant expired without a renewal"
                );
            }
        }
        if resource_freed {
            self.resource_freed.notify_one();
        }
    }

    fn on_snapshot(&self, at: LogId, replica: &Replica) {
        let machine = replica.machine();
        self.calls
            .complete_from_state(|request| request_outcome(at, machine.request_status(request)));
    }
}

/// An entry that ends one grant also makes the next one. An entry that ends several may leave free resources with a
/// queue.
fn frees_resource(events: &[Event]) -> bool {
    let ended = |event: &&Event| matches!(event, Event::Ended { .. });
    events.iter().filter(ended).count() > 1
}

/// Returns the resource and the holder if a grant has expired without any renewal.
fn abandoned_grant(event: &Event) -> Option<(&ResourceName, &Holder)> {
    match event {
        Event::Ended {
            resource,
            holder,
            how: EndedHow::Expired,
            renewals: 0,
            ..
        } => Some((resource, holder)),
        _ => None,
    }
}

fn event_outcome(at: LogId, event: &Event) -> Option<(RequestKey, WaitOutcome)> {
    match event {
        Event::Granted {
            token,
            lease,
            request,
            after_wait,
            ..
        } => Some((
            *request,
            WaitOutcome::Granted {
                at,
                token: *token,
                lease: *lease,
                after_wait: *after_wait,
            },
        )),
        Event::Left { request, how, .. } => Some((*request, WaitOutcome::Left { at, how: *how })),
        Event::Renewed { .. }
        | Event::Ended { .. }
        | Event::RevocationPending { .. }
        | Event::Queued { .. }
        | Event::FloorRaised { .. }
        | Event::Admitted { .. } => None,
    }
}

/// Returns the outcome of a request, for a node that skipped the entry with the event. An unknown request
/// may not have been proposed yet, and a refused one is answered by the leader.
fn request_outcome(at: LogId, status: RequestStatus) -> Option<WaitOutcome> {
    match status {
        RequestStatus::Waiting { .. } | RequestStatus::Refused | RequestStatus::Unknown => None,
        RequestStatus::Granted {
            token,
            lease,
            after_wait,
        } => Some(WaitOutcome::Granted {
            at,
            token,
            lease,
            after_wait,
        }),
        RequestStatus::Ended { token, how } => Some(WaitOutcome::Ended { at, token, how }),
        RequestStatus::Left { how } => Some(WaitOutcome::Left { at, how }),
    }
}
