//! `fencepost cluster finalize`: enables the log commands of the new version after an upgrade.

use fencepost::NodeStatus;
use serde::Serialize;

use crate::output::exit;
use crate::session::caller::{Caller, NextStep};
use crate::session::health::Health;

const UNKNOWN_OUTCOME_ADVICE: &str = "The cluster may be finalized, so a downgrade is no longer safe. It is safe to repeat this command:";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
An upgraded cluster behaves like the old version, so that you can go back. This command enables the features \
that old nodes do not understand, such as revocations that let the holder stop first. It rules out a downgrade, \
even if it reports an unknown outcome.

Run it once all nodes have the new version and work well. All members must answer. `fencepost cluster status` \
says when it is due; a new cluster does not need it. The command is safe to repeat.

Example:
  fencepost cluster finalize --dir prod")]
pub(super) struct Args {}

#[derive(Serialize)]
struct FinalizedJson {
    outcome: &'static str,
    level: u32,
    already: bool,
}

pub(super) async fn run(caller: Caller) -> exit::CommandResult {
    let finalized = caller.client.finalize().await.map_err(|error| {
        let had_effect = error.can_have_had_effect();
        let next = NextStep::repeat(UNKNOWN_OUTCOME_ADVICE);
        caller.report_unfinished(&error, had_effect, &next, &())
    })?;
    let level = finalized.level;
    let human = match finalized.already {
        true => format!("The cluster is already finalized, at level {level}."),
        false => {
            format!("Finalized the cluster at level {level}. Its nodes cannot be downgraded.")
        }
    };
    let json = FinalizedJson {
        outcome: "finalized",
        level,
        already: finalized.already,
    };
    caller.print(&human, &json)
}

/// Returns whether all members have answered, and support a higher level than the cluster has.
pub(super) fn is_due(health: &Health) -> bool {
    // A node that is behind reports the level of an earlier state.
    let levels = health.statuses.values().map(|own| own.level);
    let level = levels.fold(health.view.level, u32::max);
    let is_ahead = |own: &NodeStatus| own.level_max > level;
    let mut members = health.members.iter();
    health.has_quorum() && members.all(|node| node.own().is_ok_and(is_ahead))
}
