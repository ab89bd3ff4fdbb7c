//! TOKEN-UNIQ: no token is granted twice, including grants that only the log contains. A replayed response to the
//! same request id is the same grant.

use std::collections::HashMap;

use super::{CheckResult, Grant, RunHistory};

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let mut first_grants: HashMap<u64, &Grant> = HashMap::new();
    let mut violations = Vec::new();
    for grant in &history.grants {
        let first_grant = first_grants.entry(grant.token).or_insert(grant);
        let is_same_grant = first_grant.request_id == grant.request_id
            && first_grant.resource == grant.resource
            && first_grant.holder == grant.holder;
        if !is_same_grant {
            violations.push(format!(
                "token {} was granted to {} for {} (request {}) and to {} for {} (request {})",
                grant.token,
                first_grant.holder,
                first_grant.resource,
                first_grant.request_id,
                grant.holder,
                grant.resource,
                grant.request_id,
            ));
        }
    }
    CheckResult::new(history.grants.len(), violations)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{checks::builder::HistoryBuilder, history::Outcome};

    #[test]
    fn rejects_a_token_given_twice_at_the_same_time() {
        let history = HistoryBuilder::default()
            .grant("r1", "a", 0, 10, 70)
            .grant("r2", "b", 0, 10, 70);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn rejects_a_duplicate_that_only_the_log_contains() {
        let history = HistoryBuilder::default()
            .grant("r1", "a", 0, 10, 70)
            .acquire("r2", "b", 0, 0, Outcome::Unknown("lost".into()))
            .logged_grant("r1", "a", 0, 70)
            .logged_grant("r2", "b", 0, 70);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn accepts_the_same_grant_in_both_records() {
        let history = HistoryBuilder::default()
            .grant("r1", "a", 0, 10, 70)
            .grant("r2", "b", 0, 10, 71)
            .logged_grant("r1", "a", 0, 70)
            .logged_grant("r2", "b", 0, 71);
        assert_eq!(check(&history.build()), CheckResult::Valid(2));
    }
}
