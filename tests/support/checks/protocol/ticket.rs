//! TICKET: the leader proposes a resume only for a new request id, and only if the ticket was live when the call was sent.
//!
//! RESUMED-ONCE sums up the attempts of a request, and knows of an end only from responses. A copy in the log does harm only
//! if the cluster has forgotten its id on the way, which no run reaches.

use super::CallHistory;
use crate::checks::CheckResult;

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let (mut checked, mut violations) = (0, Vec::new());
    for (line, step) in history.entries() {
        let Some(copies) = history.resumes.get(&line.command.request_id) else {
            continue;
        };
        checked += 1;
        let has_live_ticket = copies.iter().any(|(call, sent)| {
            let end = history
                .model
                .loss_by(sent.token, history.applied_by(call.sent_at));
            Some(sent.attempt.max(1)) == line.command.attempt && end.is_none()
        });
        let index = line.index;
        if step.is_copy {
            violations.push(format!("entry {index} repeats a resume: {copies:?}"));
        } else if step.result == "granted" && !has_live_ticket {
            violations.push(format!(
                "entry {index} resumes a ticket that was revoked or had ended before the call: {copies:?}"
            ));
        }
    }
    CheckResult::new(checked, violations)
}
