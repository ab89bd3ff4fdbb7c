//! Describes revocations, and grants whose holders have finished or must stop.

use fencepost::LiveGrant;

/// Returns a remark to follow the holder, such as ` (revocation pending)`, or nothing for a grant whose holder works.
pub(crate) fn remark(grant: &LiveGrant) -> String {
    match &grant.revocation {
        Some(it) => {
            let details = attribution(it.operator.as_deref(), it.reason.as_deref());
            format!(" (revocation pending{details})")
        }
        None if grant.is_finished => " (finished, only its minimum hold remains)".to_owned(),
        None => String::new(),
    }
}

/// Returns what is known about a revocation as the end of a sentence: `, by ops, because: it hangs`.
pub(crate) fn attribution(operator: Option<&str>, reason: Option<&str>) -> String {
    let operator = operator.map(|name| format!(", by {name}"));
    let reason = reason.map(|text| format!(", because: {text}"));
    operator.into_iter().chain(reason).collect()
}
