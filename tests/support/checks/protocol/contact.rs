//! CONTACT: a node that has received nothing from the others for two seconds says so in its status, and has no open
//! watches.

use std::time::Duration;

use super::{CallHistory, require};
use crate::{
    checks::CheckResult,
    history::{
        Timestamp,
        calls::{Call, Response},
    },
};

/// The promised time, and some for the node's periodic check.
const NOTICED_AFTER: Duration = Duration::from_millis(2_100);

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    history.check_calls(|call| match call.response()? {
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
    })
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
