//! HASH: the chained hash over entries, outcomes and events is equal on all nodes at every index, also after
//! snapshots and restarts.
//!
//! After a restart, a node writes entries again, and these must match its earlier lines. Between two restarts, no
//! index may be missing.

use std::collections::HashMap;

use super::{CheckResult, RunHistory};
use crate::history::audit::{AuditLine, NodeAudit};

pub(super) fn check(history: &RunHistory) -> CheckResult {
    // The first line for each index, with its node.
    let mut first: HashMap<u64, (u64, &AuditLine)> = HashMap::new();
    let (mut common, mut violations) = (0, Vec::new());
    for audit in &history.audits {
        violations.extend(index_gaps(audit));
        for line in &audit.lines {
            let (node, before) = first.entry(line.index).or_insert((audit.node, line));
            if (before.term, &before.hash) != (line.term, &line.hash) {
                violations.push(format!(
                    "entry {}: node {node} has term {} and hash {}, node {} has term {} and hash {}",
                    line.index, before.term, before.hash, audit.node, line.term, line.hash,
                ));
            }
            common += usize::from(line.index > 0 && *node != audit.node);
        }
    }
    if common == 0 && violations.is_empty() {
        return CheckResult::Unknown("no two nodes have a common entry".into());
    }
    CheckResult::new(common, violations)
}

/// Finds entries whose index does not follow the previous line.
fn index_gaps(audit: &NodeAudit) -> Vec<String> {
    let mut violations = Vec::new();
    let mut last_index: Option<u64> = None;
    for line in &audit.lines {
        let applied = !line.is_load();
        if let Some(before) = last_index.filter(|before| applied && line.index != before + 1) {
            violations.push(format!(
                "node {}: entry {} follows entry {before}",
                audit.node, line.index
            ));
        }
        last_index = Some(line.index);
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::builder::HistoryBuilder;

    fn lines(entries: &[(&str, u64, &str)]) -> String {
        let line = |(kind, index, hash): &(&str, u64, &str)| {
            format!(r#"{{"kind":"{kind}","term":1,"index":{index},"hash":"{hash}"}}"#) + "\n"
        };
        entries.iter().map(line).collect()
    }

    fn result(first: &str, second: &str, third: &str) -> CheckResult {
        check(&HistoryBuilder::default().build_with_audits([first, second, third]))
    }

    #[test]
    fn rejects_nodes_that_differ() {
        let (good, bad) = (lines(&[("entry", 1, "a")]), lines(&[("entry", 1, "b")]));
        assert!(matches!(
            result(&good, &good, &bad),
            CheckResult::Invalid(_)
        ));
    }

    #[test]
    fn rejects_a_snapshot_that_differs_from_the_log() {
        let (good, bad) = (lines(&[("entry", 1, "a")]), lines(&[("snapshot", 1, "b")]));
        assert!(matches!(
            result(&good, &good, &bad),
            CheckResult::Invalid(_)
        ));
    }

    #[test]
    fn rejects_a_replay_with_another_result() {
        let good = lines(&[("entry", 1, "a")]);
        let bad = lines(&[
            ("start", 0, "0"),
            ("entry", 1, "a"),
            ("start", 0, "0"),
            ("entry", 1, "b"),
        ]);
        assert!(matches!(
            result(&good, &good, &bad),
            CheckResult::Invalid(_)
        ));
    }

    #[test]
    fn rejects_a_gap_without_a_restart() {
        let (good, bad) = (
            lines(&[("entry", 1, "a")]),
            lines(&[("entry", 1, "a"), ("entry", 3, "c")]),
        );
        assert!(matches!(
            result(&good, &good, &bad),
            CheckResult::Invalid(_)
        ));
    }

    #[test]
    fn is_unknown_without_common_entries() {
        assert!(matches!(result("", "", ""), CheckResult::Unknown(_)));
    }

    #[test]
    fn accepts_restarts_and_snapshots_that_agree() {
        let all = lines(&[
            ("start", 0, "0"),
            ("entry", 1, "a"),
            ("entry", 2, "b"),
            ("entry", 3, "c"),
        ]);
        let again = lines(&[
            ("start", 0, "0"),
            ("entry", 1, "a"),
            ("start", 0, "0"),
            ("entry", 1, "a"),
        ]);
        let late = lines(&[("start", 0, "0"), ("snapshot", 2, "b"), ("entry", 3, "c")]);
        assert_eq!(result(&all, &again, &late), CheckResult::Valid(4));
    }
}
