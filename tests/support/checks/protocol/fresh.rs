//! FRESH: a response reflects every entry that any node had applied when the call was sent.
//!
//! That is more than the entries that were acknowledged, because watches and `Status` show all applied ones. The
//! exceptions are the answers that the protocol lets any node give from its own state.

use fencepost_proto::v1::{admit_response, report_response};

use super::CallHistory;
use crate::{
    checks::CheckResult,
    history::calls::{Call, Request, Response},
};

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    history.check_calls(|call| {
        let index = linearized_at(call)?;
        let applied = history.applied_by(call.sent_at);
        Some(match index >= applied {
            true => Ok(()),
            false => Err(format!("entry {applied} was applied before this call")),
        })
    })
}

/// The applied index of a response that must be linearizable.
pub(super) fn linearized_at(call: &Call) -> Option<u64> {
    let response = call.response()?;
    let is_local = match (&call.request, response) {
        (Request::Status(_), _) => true,
        (Request::Watch(watch), _) => watch.after.is_some(),
        (_, Response::Admit(response)) => matches!(
            response.outcome,
            Some(admit_response::Outcome::Stale(_) | admit_response::Outcome::Foreign(_))
        ),
        (_, Response::Report(response)) => {
            !matches!(response.outcome, Some(report_response::Outcome::Ahead(_)))
        }
        _ => false,
    };
    (!is_local).then_some(response.header()?.applied_index)
}
