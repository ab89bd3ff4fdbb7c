//! RECOVERY: after the last fault, every resource can be granted within a time limit after live leases have ended,
//! and no node fails.
//!
//! A grant or renewal may have been applied as late as its completion. One that never completed may have been
//! applied until the end of the fault.

use std::collections::HashMap;

use super::{CheckResult, RunHistory};
use crate::history::{Invocation, Timestamp};

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let info = &history.info;
    let Some(healed_at) = info.healed_at else {
        return CheckResult::Unknown("the last fault did not end".into());
    };
    let leases = lease_ends(history, healed_at);
    let mut violations: Vec<String> = info
        .node_failures
        .iter()
        .map(|failure| format!("node failure: {failure}"))
        .collect();
    for resource in &info.resources {
        let free_at = leases
            .get(resource.as_str())
            .copied()
            .unwrap_or(healed_at)
            .max(healed_at);
        let latest = free_at + info.recovery_bound;
        let granted = history.operations.iter().filter(|op| {
            op.grant().is_some() && op.invoked_at >= healed_at && op.resource == *resource
        });
        match granted.filter_map(|op| op.completed_at).min() {
            Some(at) if at <= latest => {}
            Some(at) => violations.push(format!(
                "{resource} was granted at {at:?}, the limit was {latest:?}"
            )),
            None => violations.push(format!("{resource} was not granted after {healed_at:?}")),
        }
    }
    CheckResult::new(info.resources.len(), violations)
}

/// The latest end of leases from before `healed_at`, by resource.
fn lease_ends(history: &RunHistory, healed_at: Timestamp) -> HashMap<&str, Timestamp> {
    let mut until: HashMap<&str, Timestamp> = HashMap::new();
    for op in history
        .operations
        .iter()
        .filter(|op| op.invoked_at < healed_at)
    {
        let end = match op.invocation {
            Invocation::Acquire { ttl, .. } | Invocation::Renew { ttl, .. }
                if !op.has_no_effect() =>
            {
                op.completed_at.unwrap_or(healed_at) + ttl
            }
            Invocation::LeaseCheck { until, .. } => until,
            _ => continue,
        };
        let lease = until.entry(&op.resource).or_default();
        *lease = (*lease).max(end);
    }
    until
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::{
        RunInfo,
        builder::{HistoryBuilder, ms},
    };

    fn history(resources: &[&str]) -> HistoryBuilder {
        let resources = resources.iter().map(|name| (*name).into()).collect();
        let info = RunInfo {
            healed_at: Some(ms(5_000)),
            resources,
            recovery_bound: ms(10_000),
            ..RunInfo::default()
        };
        let mut history = HistoryBuilder::default();
        history.info = info;
        history
    }

    #[test]
    fn rejects_a_resource_that_is_never_granted_again() {
        let history = history(&["r"]).grant("r", "a", 100, 200, 70);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn rejects_a_grant_that_comes_too_late() {
        let history = history(&["r"])
            .grant("r", "a", 4_800, 4_900, 70)
            .grant("r", "b", 5_100, 15_901, 71);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn rejects_a_node_failure() {
        let mut history = history(&["r"]).grant("r", "b", 5_100, 5_200, 71);
        history
            .info
            .node_failures
            .push("node 2 did not start".into());
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn is_unknown_if_the_last_fault_did_not_end() {
        assert!(matches!(
            check(&HistoryBuilder::default().build()),
            CheckResult::Unknown(_)
        ));
    }

    #[test]
    fn accepts_a_grant_within_the_bound_after_a_live_lease() {
        let history = history(&["r"])
            .grant("r", "a", 4_800, 4_900, 70)
            .grant("r", "b", 5_100, 15_900, 71);
        assert_eq!(check(&history.build()), CheckResult::Valid(1));
    }
}
