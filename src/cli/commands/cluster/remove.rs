//! `fencepost cluster remove-node`.

use super::members::{ChangeJson, append_fault_tolerance, check_members};
use super::node_name::{self, NodeAddress, NodeName};
use crate::output::OutputFormat;
use crate::output::exit::{self, Failure, REFUSED};
use crate::session::answers::best_status;
use crate::session::caller::{Caller, NextStep};
use crate::session::health::{self, Condition};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The node may be running or dead. The cluster refuses the change if the remaining nodes would have no quorum. \
The id is never reused: delete the data directory, and use a new id if the machine comes back.

An address means the member that has it now, which may be the successor of the one that you mean. So a node that \
answers is removed only by its id, or with --running. Scripts that repeat the command should give the id.

Examples:
  fencepost cluster remove-node 2
  fencepost cluster remove-node node-2.example.org")]
pub(super) struct Args {
    /// Id or address of the node to remove
    #[arg(value_parser = node_name::parse)]
    node: NodeName,
    /// Remove the node at the address even if it answers
    #[arg(long)]
    running: bool,
}

pub(super) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let id = match &args.node {
        NodeName::At(address) if !args.running => find_dead(&caller, address).await?,
        node => node.resolve(&caller, node_name::only).await?,
    };
    // Checked first, because the cluster gives the same answer for a node that was removed earlier.
    let was_member = match caller.output {
        OutputFormat::Human => is_member(&caller, id).await,
        OutputFormat::Json => true,
    };
    let removed = caller.client.remove_node(id).await;
    removed.map_err(|error| caller.report_error(&error, &check_members()))?;
    let human = match was_member {
        true => format!("Removed node {id}. Its id is never reused; stop it if it still runs."),
        false => format!("Node {id} was removed earlier. Nothing has changed."),
    };
    let human = append_fault_tolerance(&caller, human).await;
    caller.print(&human, &ChangeJson::new("removed", id))
}

/// Returns the id of the member at `address`, if it answers neither this command nor the leader.
async fn find_dead(caller: &Caller, address: &NodeAddress) -> Result<u64, Failure> {
    let health = health::check(&caller.client).await;
    let health = health.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
    let id = address.select(caller, &health.view.members, node_name::only)?;
    let mut nodes = health.members.iter();
    let answers =
        nodes.any(|node| node.member.node_id == id && node.condition != Condition::Unreachable);
    let why = match (answers, health.leader_answers()) {
        (false, true) => return Ok(id),
        (true, _) => "it answers",
        (false, false) => "no leader confirms that it is down",
    };
    let message = format!("node {id} is at {address}, but was not removed: {why}");
    let failure = Failure::new(REFUSED, message)
        .hint("It may have taken this address from a node that was removed earlier.")
        .hint(format_args!(
            "If you mean it, add --running, or run: fencepost cluster remove-node {id}"
        ));
    Err(caller.report_failure("refused", failure))
}

/// Whether the node is a member. If the cluster does not answer, assume that it is.
async fn is_member(caller: &Caller, id: u64) -> bool {
    let status = best_status(&caller.client).await;
    status.map_or(true, |status| {
        status.members.iter().any(|member| member.node_id == id)
    })
}
