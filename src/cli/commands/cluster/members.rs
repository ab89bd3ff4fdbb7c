//! `fencepost cluster add-node`, `promote`, `update-node` and `transfer-leader`.

use super::catch_up::{self, CatchUp};
use super::confirm_move;
use super::node_name::{self, NodeName, Unresolved};
use crate::output::{OutputFormat, console, exit};
use crate::session::caller::{Caller, NextStep};
use crate::session::health;
use crate::text::duration;
use fencepost::{ErrorKind, Member};
use serde::Serialize;
use std::time::Duration;

/// The pause before a refused promotion is repeated.
const PROMOTE_INTERVAL: Duration = Duration::from_secs(1);

/// The list of members shows whether a change of unknown outcome was made.
pub(super) fn check_members() -> NextStep {
    NextStep::new(
        "Check the members before you try again:",
        "fencepost cluster status".to_owned(),
    )
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The new node must be running and empty, and have the present members in --peers. It receives the log as a learner, without a \
vote, so it cannot weaken the cluster while it catches up. If it makes no progress, the command says why.

A node without a fixed --node-id, such as one from a bundle, then gets its vote automatically. Any other needs --promote.

Examples:
  fencepost cluster add-node 4 10.0.0.4:7200
  fencepost cluster add-node 4 10.0.0.4:7200 --promote --wait 10m")]
pub(super) struct AddArgs {
    /// Id of the new node, which no node of this cluster has had before
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    node_id: u64,
    /// Peer address of the new node, as host:port
    peer_address: String,
    /// Give the node a vote when it has caught up
    #[arg(long)]
    promote: bool,
    /// How long to wait for the node to catch up
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "5m")]
    wait: Duration,
    /// Do not wait for the node to catch up
    #[arg(long, conflicts_with_all = ["promote", "wait"])]
    no_wait: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  fencepost cluster promote 4")]
pub(super) struct PromoteArgs {
    /// Id or address of the node that gets a vote
    #[arg(value_parser = node_name::parse)]
    node: NodeName,
    /// How long to wait for the node to catch up
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "5m")]
    wait: Duration,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
First stop the node, and start it with its data directory at the new address, also in its own `peers`. The cluster refuses the change while the \
node still answers at its old address, or while another voter does not answer. So move one node at a time.

A new client address needs no command. Neither does a new IP address behind a DNS name.

If the cluster has no quorum without the moved node, add --old-process-gone. This happens if another voter is lost during \
the move, or if several nodes have moved. First make sure that the node will never run at its old address again: if two \
processes run as one node, two holders may get the same lock. The command must reach all running nodes. It drops no grant.

Examples:
  fencepost cluster update-node 2 node-2.example.org:7200
  fencepost cluster update-node 2 node-2.example.org:7200 --old-process-gone")]
pub(super) struct UpdateArgs {
    /// Id or old address of the node that has moved
    #[arg(value_parser = node_name::parse)]
    node: NodeName,
    /// Its new peer address, as host:port
    peer_address: String,
    /// Confirm that the node runs only at the new address, so that the change needs no quorum of the others
    #[arg(long)]
    old_process_gone: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Use this before maintenance of the leader. No lease ends, no token is lost, and new grants continue within \
moments.

Examples:
  fencepost cluster transfer-leader       # to a healthy node near the others
  fencepost cluster transfer-leader 3
  fencepost cluster transfer-leader node-3.example.org")]
pub(super) struct TransferArgs {
    /// Id or address of the new leader [default: a healthy node near the others]
    #[arg(value_parser = node_name::parse)]
    node: Option<NodeName>,
}

pub(super) async fn add(args: AddArgs, caller: Caller) -> exit::CommandResult {
    let id = args.node_id;
    let member = caller.client.add_node(id, &args.peer_address).await;
    let member = member.map_err(|error| caller.report_error(&error, &check_members()))?;
    let address = member
        .as_ref()
        .map_or(&args.peer_address, |member| &member.peer_address);
    if args.promote {
        return promote_node(id, args.wait, &caller).await;
    }
    let (progress, outcome) = match args.no_wait {
        true => ("When it has caught up,", "added"),
        false => match catch_up::wait(&caller, id, args.wait).await? {
            CatchUp::Done => ("It has caught up:", "caught_up"),
            CatchUp::Unknown => ("Its progress is unknown. Next,", "added"),
        },
    };
    let promote = format!("make it a voter with `fencepost cluster promote {id}`");
    let then = match is_promoted_automatically(&caller, member.as_ref()).await {
        Some(true) => "the leader makes it a voter automatically".to_owned(),
        Some(false) => promote,
        None => format!("{promote} if it stays a learner"),
    };
    let human = format!("Added node {id} at {address} as a learner. {progress} {then}.");
    caller.print(&human, &ChangeJson::new(outcome, id))
}

/// Asks the new node. Returns `None` if it has not joined yet, or does not answer this command.
async fn is_promoted_automatically(caller: &Caller, member: Option<&Member>) -> Option<bool> {
    let address = member?.client_address.parse().ok()?;
    let status = caller.client.status_of(&address).await.ok()?;
    Some(status.is_promoted_automatically)
}

pub(super) async fn promote(args: PromoteArgs, caller: Caller) -> exit::CommandResult {
    let id = args.node.resolve(&caller, node_name::running).await?;
    promote_node(id, args.wait, &caller).await
}

async fn promote_node(id: u64, wait: Duration, caller: &Caller) -> exit::CommandResult {
    let deadline = caller.client.now().plus(wait);
    let catch_up = catch_up::wait(caller, id, wait).await?;
    let mut progress = console::ProgressLine::default();
    while let Err(error) = caller.client.promote(id).await {
        // If only the leader knows the progress, it refuses until the node has caught up.
        let is_early = catch_up == CatchUp::Unknown && matches!(error.kind(), ErrorKind::Refused);
        if !is_early || caller.client.now() >= deadline {
            return Err(caller.report_error(&error, &check_members()));
        }
        progress.show(format!("trying again: {error}"));
        tokio::time::sleep(PROMOTE_INTERVAL).await;
    }
    let human = append_fault_tolerance(caller, format!("Node {id} has a vote now.")).await;
    caller.print(&human, &ChangeJson::new("promoted", id))
}

pub(super) async fn update(args: UpdateArgs, caller: Caller) -> exit::CommandResult {
    let (id, address) = (find_moved(&args, &caller).await?, args.peer_address);
    if args.old_process_gone {
        confirm_move::run(&caller, id, &address).await?;
    } else {
        let updated = caller.client.update_node(id, &address).await;
        let again = NextStep::repeat("Repeat the command:");
        updated.map_err(|error| caller.report_error(&error, &again))?;
    }
    let human =
        format!("Node {id} has the peer address {address} now. Update `peers` on all nodes.");
    caller.print(&human, &ChangeJson::new("updated", id))
}

/// Returns the id of the node that has moved. If the command is repeated, this node has its new address already. If another
/// node has taken the old one, the cluster refuses the change, because it compares the data directories.
async fn find_moved(args: &UpdateArgs, caller: &Caller) -> Result<u64, exit::Failure> {
    let old = match &args.node {
        NodeName::Id(id) => return Ok(*id),
        NodeName::At(old) => old,
    };
    let members = node_name::members(caller).await?;
    let moved = members
        .iter()
        .find(|it| it.peer_address == args.peer_address);
    match (old.find(&members), moved) {
        (Err(Unresolved::NoMatch), Some(moved)) => Ok(moved.node_id),
        _ => old.select(caller, &members, node_name::only),
    }
}

/// Appends how many more nodes the cluster can lose. Errors are ignored, because the change has been made.
pub(super) async fn append_fault_tolerance(caller: &Caller, human: String) -> String {
    match caller.output {
        OutputFormat::Human => match health::check_after_change(&caller.client).await {
            Ok(health) => format!("{human}\n{health}"),
            Err(_) => human,
        },
        OutputFormat::Json => human,
    }
}

pub(super) async fn transfer(args: TransferArgs, caller: Caller) -> exit::CommandResult {
    let target = match &args.node {
        Some(node) => Some(node.resolve(&caller, node_name::running).await?),
        None => None,
    };
    let leader = caller.client.transfer_leader(target).await;
    let leader = leader.map_err(|error| caller.report_error(&error, &check_members()))?;
    let human = match &leader {
        Some(leader) => format!(
            "Node {} ({}) is now the leader, in term {}.",
            leader.node_id, leader.address, leader.term
        ),
        None => "Leadership was transferred.".to_owned(),
    };
    let id = leader.map(|leader| leader.node_id).or(target);
    caller.print(
        &human,
        &TransferJson {
            outcome: "transferred",
            node_id: id,
        },
    )
}

#[derive(Serialize)]
pub(super) struct ChangeJson {
    outcome: &'static str,
    node_id: u64,
}

impl ChangeJson {
    pub(super) fn new(outcome: &'static str, node_id: u64) -> Self {
        Self { outcome, node_id }
    }
}

#[derive(Serialize)]
struct TransferJson {
    outcome: &'static str,
    node_id: Option<u64>,
}
