//! `fencepost cluster`: shows and changes the members and the leader.
//!
//! [`status`] and [`safe_to_stop`] only read, and take their verdict from [`crate::session::health`]. [`members`],
//! [`remove`] and [`replace`] make changes. [`node_name`] finds the member that an argument means. [`catch_up`] waits for a
//! new node, [`stall`] says why that makes no progress, and [`confirm_move`] confirms a new address.

mod catch_up;
mod confirm_move;
mod members;
mod node_name;
mod remove;
mod replace;
mod safe_to_stop;
mod stall;
mod status;

use crate::output::exit;
use crate::session::caller::Caller;
use clap::Subcommand;

#[derive(Debug, clap::Args)]
#[command(
    arg_required_else_help = true,
    after_help = "\
Name a member by its id, or by its client or peer address: HOST:PORT, HOST, or the first labels of HOST, such as the name \
of a pod. An address stays the same when a node is replaced, but the id changes.

To replace a lost node, here node 2, by an empty one at the same address:
  fencepost cluster replace-node 2

By one at another address:
  fencepost cluster remove-node 2                      # first, so that the dead node no longer counts
  fencepost serve --node-id 4 --join --peers ...       # on the new machine, with an empty directory
  fencepost cluster add-node 4 new-host:7200 --promote

Node ids are never reused. The cluster refuses a change that would leave it without a quorum."
)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Show the role, the progress and the version of every member
    Status(status::Args),
    /// Check whether the cluster keeps its quorum without a node
    SafeToStop(safe_to_stop::Args),
    /// Add a running, empty node, and wait until it has caught up
    AddNode(members::AddArgs),
    /// Give a vote to a node that has caught up
    Promote(members::PromoteArgs),
    /// Remove a node, running or dead
    RemoveNode(remove::Args),
    /// Replace a node that lost its data by the empty node at its address
    ReplaceNode(replace::Args),
    /// Change the peer address of a node that has moved with its data
    UpdateNode(members::UpdateArgs),
    /// Transfer leadership to another node
    TransferLeader(members::TransferArgs),
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    match args.command {
        ClusterCommand::Status(args) => status::run(args, caller).await,
        ClusterCommand::SafeToStop(args) => safe_to_stop::run(args, caller).await,
        ClusterCommand::AddNode(args) => members::add(args, caller).await,
        ClusterCommand::Promote(args) => members::promote(args, caller).await,
        ClusterCommand::RemoveNode(args) => remove::run(args, caller).await,
        ClusterCommand::ReplaceNode(args) => replace::run(args, caller).await,
        ClusterCommand::UpdateNode(args) => members::update(args, caller).await,
        ClusterCommand::TransferLeader(args) => members::transfer(args, caller).await,
    }
}
