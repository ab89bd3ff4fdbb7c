//! CONTACT: a node that has received nothing from the others for two seconds says so in its status, and has no open
//! watches. It ends its waiting calls. So does a follower that the leader cannot call, although its reports still arrive.

use std::time::Duration;

use super::{CallHistory, Verdict, key, require, state::RequestStatus};
use crate::{
    checks::CheckResult,
    history::{
        Timestamp,
        calls::{Call, Request, Response},
    },
};

/// The promised time, and some for the node's periodic check.
const NOTICED_AFTER: Duration = Duration::from_millis(2_100);

/// From the loss of contact: a second without acknowledgements, and a periodic check.
const WAITS_END_AFTER: Duration = Duration::from_millis(1_100);

/// A new call first looks for a leader.
const LEADER_WAIT: Duration = Duration::from_secs(2);

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    history.check_calls(|call| match waits_without_entries(history, call) {
        true => Some(Err(
            "a node that receives no entries keeps a waiting call open".into(),
        )),
        false => check_response(history, call),
    })
}

fn check_response(history: &CallHistory<'_>, call: &Call) -> Option<Verdict> {
    match call.response()? {
        Response::Status(status) if knows_isolation(history, call, call.sent_at) => {
            Some(require(!status.in_touch, "an isolated node claims contact"))
        }
        Response::Watch(_) => {
            let open_at = call
                .closed_at
                .saturating_sub(history.circumstances.call_time);
            let is_stale = call.sent_at < open_at && knows_isolation(history, call, open_at);
            Some(require(!is_stale, "an isolated node keeps a watch open"))
        }
        _ => None,
    }
}

/// Whether the node must know from `time` until the end of the call that it is isolated.
pub(super) fn knows_isolation(history: &CallHistory<'_>, call: &Call, time: Timestamp) -> bool {
    let circumstances = &history.circumstances;
    circumstances.isolations.iter().any(|(node, isolation)| {
        *node == call.node
            && isolation.start + NOTICED_AFTER <= time
            && call.closed_at < isolation.end
            && !circumstances.is_impaired(*node, isolation.start.min(call.sent_at)..call.closed_at)
    })
}

fn waits_without_entries(history: &CallHistory<'_>, call: &Call) -> bool {
    let (circumstances, Request::Acquire(sent)) = (&history.circumstances, &call.request) else {
        return false;
    };
    let blockades = circumstances.blockades.iter();
    blockades
        .filter(|(node, _)| *node == call.node)
        .any(|(node, time)| {
            let limit = time.start + 2 * circumstances.election_max + WAITS_END_AFTER;
            // Entries count as contact until they are synced.
            let limit = limit.max(call.sent_at + LEADER_WAIT) + circumstances.call_time;
            if sent.wait_ms == 0 || call.closed_at.min(time.end) <= limit {
                return false;
            }
            let (before, after) = (
                history.applied_by(time.start),
                history.applied_at_most(limit) + 1,
            );
            let follows =
                history
                    .line(before)
                    .zip(history.line(after))
                    .is_some_and(|(before, after)| {
                        before.term == after.term
                            && history
                                .proposer(after)
                                .is_some_and(|leader| leader != *node)
                    });
            // A call that has its outcome may go on waiting for the leader's response.
            let audits = history.audits.iter().filter(|audit| audit.node == *node);
            let applied = audits
                .flat_map(|audit| &audit.lines)
                .rfind(|line| line.seen_at <= limit);
            let status = applied.map(|line| history.model.status(&key(sent), line.index));
            (follows || circumstances.isolations.contains(&(*node, time.clone())))
                && matches!(status, Some(None | Some((_, RequestStatus::Waiting))))
                && !circumstances.is_impaired(*node, call.sent_at.min(time.start)..limit)
        })
}
