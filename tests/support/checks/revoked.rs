//! REVOKED: a pending revocation waits for the holder, and the holder cannot escape it.
//!
//! - After the revocation has begun, the only event of the grant is its end as revoked. So nothing renews or supersedes it.
//! - That end, and so any later grant, comes only when the holder may no longer work. It has sent its release or its last
//!   renewal, or its own deadline has passed, or an operator has called `Revoke`.
//!
//! MUTEX-LEASE needs a response to another holder for the second rule. This check needs only the log.

use super::{CheckResult, RunHistory, mutex_lease::valid_until};
use crate::history::audit::token_of;

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let (log, valid_until) = (&history.applied, valid_until(history));
    let escapes = log.events.iter().filter_map(|(index, event)| {
        let (token, name) = (token_of(event), event.event.as_str());
        let began = log.pending_revocations.get(&token)?;
        // A guard judges tokens, and knows nothing of their grants.
        (began < index && !matches!(name, "revoked" | "admitted")).then(|| {
            format!(
                "token {token} was {name} in entry {index}, although entry {began} had revoked it"
            )
        })
    });
    let early_ends = history.grants.iter().filter_map(|grant| {
        let token = grant.token;
        log.pending_revocations.get(&token)?;
        let (_, index) = log.ends.get(&token)?;
        let (ended_by, until) = (history.timeline.not_after(*index)?, valid_until(grant)?);
        (ended_by < until).then(|| {
            format!("token {token} had ended by {ended_by:?} (entry {index}), but its holder could work until {until:?}")
        })
    });
    CheckResult::new(
        log.pending_revocations.len(),
        escapes.chain(early_ends).collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{checks::builder::HistoryBuilder, history::Outcome};

    fn logged_event(history: HistoryBuilder, name: &str) -> HistoryBuilder {
        history.logged(&format!(
            r#","events":[{{"event":"{name}","resource":"r","token":"1"}}]"#
        ))
    }

    /// `a` gets token 1 at time 0, with a lease of 1,000 ms.
    fn pending() -> HistoryBuilder {
        let history = HistoryBuilder::default().grant("r", "a", 0, 10, 1);
        logged_event(history.logged_grant("r", "a", 0, 1), "revocation_pending")
    }

    /// A response at `completed` shows that the grant has ended.
    fn ended_by(history: HistoryBuilder, completed: u64) -> CheckResult {
        let history = logged_event(history, "revoked").logged_grant("s", "b", 20, 4);
        check(&history.grant("s", "b", 20, completed, 4).build())
    }

    #[test]
    fn rejects_a_renewal_a_takeover_and_any_other_end() {
        for history in [
            pending().logged_renewal(1),
            pending().logged_takeover("r", "a", 20, 1, 3),
            pending().logged_release("r", 1),
            pending().logged_expiry(1, 0),
        ] {
            assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
        }
    }

    #[test]
    fn the_grant_must_last_until_the_deadline_of_its_holder() {
        assert!(matches!(ended_by(pending(), 999), CheckResult::Invalid(_)));
        assert_eq!(ended_by(pending(), 1_000), CheckResult::Valid(1));
    }

    #[test]
    fn the_grant_may_end_once_its_holder_has_sent_the_release() {
        let released = || pending().release("r", 1, 500, 0, Outcome::Unknown("lost".into()));
        assert!(matches!(ended_by(released(), 499), CheckResult::Invalid(_)));
        assert_eq!(ended_by(released(), 500), CheckResult::Valid(1));
    }
}
