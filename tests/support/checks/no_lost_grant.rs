//! NO-LOST-GRANT: every acknowledged grant is in the applied log of every node, and no request id took effect
//! twice.
//!
//! A node that received a snapshot has no audit lines for the entries in it. The HASH check covers these, because
//! the snapshot contains the chained hash. The check expects that all members have caught up.

use std::collections::{HashMap, HashSet};

use super::{CheckResult, RunHistory};
use crate::history::audit::{NodeAudit, token_of};

pub(super) fn check(history: &RunHistory) -> CheckResult {
    if !history.applied.missing_indexes.is_empty() {
        let missing_indexes = history.applied.missing_indexes.len();
        return CheckResult::Unknown(format!(
            "{missing_indexes} applied entries are in no node's audit log"
        ));
    }
    let mut violations = duplicate_grants(history);
    for audit in history.audits.iter().filter(|audit| !audit.was_removed) {
        let node_grants = NodeGrants::new(audit);
        let (mut checked, mut missing) = (0_usize, Vec::new());
        for op in &history.operations {
            let (Some(granted), Some(request_id)) = (op.grant(), op.request_id()) else {
                continue;
            };
            checked += 1;
            if !node_grants.contains(granted.token, request_id, granted.index) {
                missing.push(format!(
                    "node {}: token {} (entry {}) for request {request_id} on {} was acknowledged, but is not in the log",
                    audit.node, granted.token, granted.index, op.resource,
                ));
            }
        }
        if checked > 0 && node_grants.grants.is_empty() && node_grants.skipped.is_empty() {
            return CheckResult::Unknown(format!(
                "the audit log of node {} has no grants",
                audit.node
            ));
        }
        violations.extend(missing);
    }
    CheckResult::new(
        history
            .operations
            .iter()
            .filter(|op| op.grant().is_some())
            .count(),
        violations,
    )
}

/// Finds request ids with more than one grant.
fn duplicate_grants(history: &RunHistory) -> Vec<String> {
    let mut first: HashMap<(&str, &str, &str), u64> = HashMap::new();
    let mut violations = Vec::new();
    for grant in &history.applied.grants {
        let key = (
            grant.resource.as_str(),
            grant.holder.as_str(),
            grant.request_id.as_str(),
        );
        if let Some(before) = first.insert(key, grant.token) {
            violations.push(format!(
                "request {} of {} for {} was granted as token {before} and again as token {}",
                grant.request_id, grant.holder, grant.resource, grant.token,
            ));
        }
    }
    violations
}

/// The grants in the audit log of one node.
struct NodeGrants<'a> {
    grants: HashSet<(u64, &'a str)>,
    /// Ranges of indexes, inclusive, that the node skipped with a snapshot.
    skipped: Vec<(u64, u64)>,
}

impl<'a> NodeGrants<'a> {
    fn new(audit: &'a NodeAudit) -> Self {
        let events = audit.lines.iter().flat_map(|line| line.events());
        let granted = events.filter(|event| event.event == "granted");
        let grants = granted
            .map(|event| (token_of(event), event.request_id.as_str()))
            .collect();
        let (mut skipped, mut last_index) = (Vec::new(), 0);
        for line in &audit.lines {
            // A process may die after it received a snapshot and before it wrote the line. Its next start shows it.
            let skips_entries = line.is_load();
            if skips_entries && line.index > last_index {
                skipped.push((last_index + 1, line.index));
            }
            last_index = last_index.max(line.index);
        }
        Self { grants, skipped }
    }

    fn contains(&self, token: u64, request_id: &str, index: u64) -> bool {
        self.grants.contains(&(token, request_id))
            || self
                .skipped
                .iter()
                .any(|(from, to)| (*from..=*to).contains(&index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checks::builder::HistoryBuilder,
        history::{GrantResponse, Outcome},
    };

    const GRANT: &str = r#"{"kind":"entry","term":1,"index":1,"hash":"h1","events":[{"event":"granted","resource":"r","holder":"a","token":"1","request_id":"a@0"}]}"#;
    const OTHER: &str = r#"{"kind":"entry","term":1,"index":1,"hash":"h1","events":[{"event":"granted","resource":"r","holder":"x","token":"9","request_id":"x@0"}]}"#;
    const SKIP: &str = r#"{"kind":"snapshot","term":1,"index":1,"hash":"h1"}
{"kind":"entry","term":1,"index":2,"hash":"h2","events":[{"event":"granted","resource":"r2","holder":"x","token":"9","request_id":"x@0"}]}"#;

    #[test]
    fn rejects_an_acknowledged_grant_that_is_missing_on_one_node() {
        let history = HistoryBuilder::default().grant("r", "a", 0, 10, 1);
        let result = check(&history.build_with_audits([GRANT, GRANT, OTHER]));
        assert!(
            matches!(result, CheckResult::Invalid(v) if v.len() == 1 && v[0].contains("node 3"))
        );
    }

    #[test]
    fn rejects_a_request_id_that_took_effect_twice() {
        let history = HistoryBuilder::default()
            .acquire("r", "a", 0, 0, Outcome::Unknown("lost".into()))
            .logged_grant("r", "a", 0, 1)
            .logged_grant("r", "a", 0, 2);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(v) if v.len() == 1));
    }

    #[test]
    fn is_unknown_if_entries_are_missing() {
        let history = HistoryBuilder::default().grant("r", "a", 0, 10, 1);
        assert!(matches!(
            check(&history.build_with_audits([SKIP, SKIP, SKIP])),
            CheckResult::Unknown(_)
        ));
    }

    #[test]
    fn a_snapshot_explains_a_grant_without_an_index_only_if_a_log_has_it() {
        let check_token = |token| {
            let granted = Outcome::Granted(GrantResponse {
                token,
                index: 0,
                start_unknown: true,
                after_wait: false,
            });
            let history = HistoryBuilder::default().acquire("r", "a", 0, 10, granted);
            check(&history.build_with_audits([GRANT, GRANT, SKIP]))
        };
        assert_eq!(check_token(1), CheckResult::Valid(1));
        assert!(matches!(check_token(2), CheckResult::Invalid(v) if v.len() == 3));
    }

    #[test]
    fn accepts_a_grant_that_one_node_got_by_snapshot() {
        let history = HistoryBuilder::default().grant("r", "a", 0, 10, 1);
        assert_eq!(
            check(&history.build_with_audits([GRANT, GRANT, SKIP])),
            CheckResult::Valid(1)
        );
    }
}
