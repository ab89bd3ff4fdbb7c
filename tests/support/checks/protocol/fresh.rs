//! FRESH: a response reflects every entry that any node had applied when the call was sent.
//!
//! That is more than the entries that were acknowledged, because watches and `Status` show all applied ones. The
//! exceptions are the answers that the protocol lets any node give from its own state, early grants, and reads whose
//! `after_token` is live in the state that they show.

use fencepost_proto::v1::{admit_response, report_response};

use super::{CallHistory, early::early_grant};
use crate::{
    checks::CheckResult,
    history::calls::{Call, Request, Response},
};

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    history.check_calls(|call| {
        let index = linearized_at(history, call)?;
        let applied = history.applied_by(call.sent_at);
        Some(match index >= applied {
            true => Ok(()),
            false => Err(format!("entry {applied} was applied before this call")),
        })
    })
}

/// The applied index of a response that must be linearizable.
pub(super) fn linearized_at(history: &CallHistory<'_>, call: &Call) -> Option<u64> {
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
        _ => early_grant(call).is_some() || shows_own_grant(history, call),
    };
    (!is_local).then_some(response.header()?.applied_index)
}

/// Whether `after_token` is live at the index of the response. RESPONSE checks that the response shows this state.
pub(super) fn shows_own_grant(history: &CallHistory<'_>, call: &Call) -> bool {
    let grant = history.model.grants.get(&call.request.after_token());
    let header = call.response().and_then(Response::header);
    grant.zip(header).is_some_and(|(grant, header)| {
        let index = header.applied_index;
        history.line(index).is_some() && history.state(index).grant(grant.token.value).is_some()
    })
}
