//! Reports the open calls of waiting clients to the leader. Ends the calls if the leader does not acknowledge
//! the reports.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::{
    Waits,
    timing::{REPORT_INTERVAL, RETRY_DELAY, UNACKNOWLEDGED_MAX},
};
use crate::{
    clock::{self, GapDetector},
    raft::{ClusterContact, OpenCall, RaftNode},
};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// After a longer gap between two checks, this process itself was paused. Missing acknowledgements then say
/// nothing about the leader.
const GAP_MAX: Duration = Duration::from_millis(300);

/// The maximum number of reports in flight, so that this node does not overload a slow leader.
const REPORTS_IN_FLIGHT_MAX: usize = 3;

/// Reports the open calls for as long as this node runs.
pub async fn report_open_calls(raft: RaftNode, waits: Arc<Waits>) {
    let mut leadership = raft.leadership();
    let mut leader = leader_id(&raft);
    let mut in_flight = FuturesUnordered::new();
    let mut next = clock::now();
    let mut last_sent = next;
    // When the last acknowledged report was sent, or when this process resumed after a pause.
    let mut last_acknowledged: Option<Instant> = None;
    let mut gaps = GapDetector::new(next, GAP_MAX);
    loop {
        let now = clock::now();
        if gaps.tick(now).is_some() {
            (last_acknowledged, next) = (Some(now), now);
        }
        if let Some(due) = waits.calls().last_report_due() {
            next = next.min(due.max(last_sent + RETRY_DELAY));
        }
        if now >= next && in_flight.len() < REPORTS_IN_FLIGHT_MAX {
            let calls = waits.calls().open_calls(now);
            if !calls.is_empty() {
                in_flight.push(send_report(&raft, calls, now));
                last_sent = now;
            }
            next = now + REPORT_INTERVAL;
        }
        let ended = waits
            .calls()
            .end_unacknowledged(last_acknowledged, UNACKNOWLEDGED_MAX, now);
        if ended > 0 {
            tracing::info!(
                calls = ended,
                "the leader does not acknowledge the waiting calls of this node: they end, so that \
                 their callers retry elsewhere"
            );
        }
        tokio::select! {
            changed = leadership.changed() => {
                if changed.is_err() {
                    return;
                }
                let new_leader = leader_id(&raft);
                if new_leader != leader {
                    // A new leader has not received any reports, so send one immediately.
                    leader = new_leader;
                    next = clock::now();
                }
            }
            Some(acknowledged) = in_flight.next() => match acknowledged {
                Some(sent) => last_acknowledged = last_acknowledged.max(Some(sent)),
                None => next = next.min(clock::now() + RETRY_DELAY),
            },
            () = waits.call_retried.notified() => next = next.min(last_sent + RETRY_DELAY),
            () = tokio::time::sleep_until(next.into()), if next > now => {}
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
    }
}

fn leader_id(raft: &RaftNode) -> Option<u64> {
    let leadership = raft.leadership();
    let leadership = leadership.borrow();
    leadership.leader.as_ref().map(|leader| leader.node_id)
}

/// Sends one report. Returns `sent` if the leader has acknowledged it. This is the send time, because the
/// report only contains calls that were open then.
async fn send_report(raft: &RaftNode, calls: Vec<OpenCall>, sent: Instant) -> Option<Instant> {
    if let Err(error) = raft
        .report_open_calls(&calls, sent + UNACKNOWLEDGED_MAX)
        .await
    {
        tracing::debug!(%error, calls = calls.len(), "the leader did not acknowledge the open \
                                                        calls");
        return None;
    }
    // A node that receives nothing from the leader applies no entries, so its callers would never learn of a
    // grant. This can happen even if the node can still send to the leader.
    (raft.recent_contact(clock::now()) == ClusterContact::InTouch).then_some(sent)
}
