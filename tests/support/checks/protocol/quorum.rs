//! QUORUM: a linearizable response comes only after a majority can have answered the leader, during the call.
//!
//! FRESH sees a missing read barrier only if a deposed leader gets that kind of call while its successor commits. This
//! check sees it in a healthy cluster.

use super::{CallHistory, fresh::linearized_at, require};
use crate::checks::CheckResult;

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let circumstances = &history.circumstances;
    history.check_calls(|call| {
        linearized_at(history, call)?;
        // A message arrives in a later step. So the leader, a follower and the leader again each need a whole one.
        if call.closed_at < call.sent_at + 3 * circumstances.resolution {
            return Some(Err(
                "the response came before any follower can have answered".into(),
            ));
        }
        let header = call.response()?.header()?;
        let is_leader = header
            .leader
            .as_ref()
            .is_some_and(|it| it.node_id == header.node_id);
        let silent = circumstances
            .silent_links
            .iter()
            .filter(|((_, node), time)| {
                *node == call.node && time.start <= call.sent_at && call.closed_at < time.end
            });
        Some(require(
            !is_leader || silent.count() <= circumstances.silent_links_max,
            "the leader has heard from no majority",
        ))
    })
}
