//! The check LEVEL: the log has only commands that all members can apply.
//!
//! - No command of level 1 comes before the entry that raises the level.
//! - If the cluster began with old nodes, that entry needs a call of `Finalize`, and comes after the last old node has stopped.
//! - Otherwise it comes before the first floor, and so before the first token.

use fencepost_testing::{checks::RunHistory, history::audit::AuditLine};

use crate::{log, scenario::Scenario, upgrades::UpgradeRecord};

/// What a leader logs if it has restarted before the first floor, and a member does not answer.
const LEFT_TO_OPERATOR: &str = "needs `fencepost cluster finalize` later";

pub(crate) fn check(scenario: &Scenario, history: &RunHistory, upgrade: &UpgradeRecord) {
    let raised = first_entry(history, &["raise_level"]);
    let precedes_level = |line: &&AuditLine| raised.is_none_or(|raised| line.index < raised.index);
    if let Some(line) = first_entry(history, &["begin_revocation", "finish"]).filter(precedes_level)
    {
        log::fail(format!(
            "LEVEL: entry {} needs a level that the log lacks",
            line.index
        ));
    }
    if scenario.old_nodes.is_empty() {
        if let Some(line) = first_entry(history, &["raise_floor"]).filter(precedes_level)
            && !log::contains(LEFT_TO_OPERATOR)
        {
            log::fail(format!(
                "LEVEL: a new cluster still has level 0 at entry {}",
                line.index
            ));
        }
    } else if let Some(line) = raised {
        let (index, at) = (line.index, line.seen_at);
        let conditions = [upgrade.upgraded_at, upgrade.finalized_at];
        if !conditions
            .iter()
            .all(|since| since.is_some_and(|since| since < at))
        {
            log::fail(format!(
                "LEVEL: entry {index} has raised the level by {at:?}, despite {upgrade:?}"
            ));
        }
    }
}

/// The first entry with one of these commands, from the node that applied it first.
fn first_entry<'a>(history: &'a RunHistory, commands: &[&str]) -> Option<&'a AuditLine> {
    let lines = history.audits.iter().flat_map(|audit| &audit.lines);
    let lines = lines.filter(|line| commands.contains(&line.command.op.as_str()));
    lines.min_by_key(|line| (line.index, line.seen_at))
}
