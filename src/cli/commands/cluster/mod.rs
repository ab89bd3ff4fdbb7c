//! `fencepost cluster`: sets up a cluster, and shows and changes its members and its leader.
//!
//! [`status`] and [`safe_to_stop`] only read, and take their verdict from [`crate::session::health`]. [`form`],
//! [`finalize`], [`members`], [`remove`] and [`replace`] make changes. [`node_name`] finds the member that an argument means.
//! [`catch_up`] waits for a new node, [`stall`] says why that makes no progress, and [`confirm_move`] confirms a new
//! address. [`security`] compares the files of the nodes. `setup` has the commands that only write files.

mod catch_up;
mod confirm_move;
mod finalize;
mod form;
mod members;
mod node_name;
mod quotas;
mod remove;
mod replace;
mod safe_to_stop;
mod security;
#[cfg(feature = "node")]
mod setup;
mod stall;
mod status;

use crate::output::exit;
use crate::session::caller::{self, Caller};
use crate::session::connection;
use clap::Subcommand;

#[cfg(feature = "node")]
pub(crate) use setup::hide_connection;

#[derive(Debug, clap::Args)]
#[command(
    arg_required_else_help = true,
    after_help = "\
Name a member by its id, or by its client or peer address: HOST:PORT, HOST, or the first labels of HOST, such as the name \
of a pod. An address stays the same when a node is replaced, but the id changes.

Examples:
  fencepost cluster status --dir prod
  fencepost cluster replace-node 2    # by an empty node at the same address

Node ids are never reused. The cluster refuses a change that would leave it without a quorum. \
docs/repairing-a-cluster.md has the steps for each change."
)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
    /// The directory of `cluster init`. Commands that call the cluster use its nodes and its operator, instead of --endpoints and your credentials. They ignore a FENCEPOST_CLUSTER_ID of another cluster
    #[cfg(feature = "node")]
    #[arg(long, global = true, value_name = "DIR")]
    dir: Option<std::path::PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[cfg(feature = "node")]
    #[command(flatten)]
    Setup(setup::Command),
    #[command(flatten)]
    Call(ClusterCommand),
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Form a new cluster of running, empty nodes
    Form(form::Args),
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
    /// Enable the features of a new version after an upgrade; rules out a downgrade
    Finalize(finalize::Args),
}

impl ClusterCommand {
    /// Tells `form` whether the caller knows of a cluster.
    fn note_cluster(&mut self, is_known: bool) {
        if let Self::Form(args) = self {
            args.knows_cluster = is_known;
        }
    }
}

pub(crate) fn run(args: Args, options: &connection::Options) -> exit::CommandResult {
    match args.command {
        #[cfg(feature = "node")]
        Command::Setup(command) => setup::run(&command, args.dir.as_deref()),
        Command::Call(mut command) => {
            // Even with --dir, which may be a copy from before the cluster was formed.
            command.note_cluster(options.cluster_id.is_some());
            #[cfg(feature = "node")]
            if let Some(dir) = args.dir {
                let directory = setup::Directory::open(&dir)?;
                let options = directory.connect(options);
                return caller::run(&options, |caller| call_from(&directory, command, caller));
            }
            caller::run(options, |caller| call(command, caller, None))
        }
    }
}

/// Runs a command with `--dir`, and compares the cluster that it has reached with that of the directory.
#[cfg(feature = "node")]
async fn call_from(
    directory: &setup::Directory,
    command: ClusterCommand,
    caller: Caller,
) -> exit::CommandResult {
    let (is_status, is_strict) = match command {
        ClusterCommand::Form(args) => return form::run_from(directory, args, caller).await,
        ClusterCommand::Status(ref args) => (true, args.strict),
        _ => (false, false),
    };
    let client = caller.client.clone();
    let result = call(command, caller, Some(directory.access_file_hash())).await;
    let Some(cluster) = client.cluster_id() else {
        return result;
    };
    let mut mismatches = Vec::from_iter(directory.check_cluster(cluster));
    let mut advice = Vec::new();
    if is_status {
        mismatches.extend(directory.check_app_pin());
        advice.extend(directory.warn_of_unread_pin());
    }
    let verdict = match is_strict && !mismatches.is_empty() {
        true => Err(exit::Failure::silent(exit::REFUSED)),
        false => Ok(()),
    };
    crate::output::console::warn(mismatches.into_iter().chain(advice))?;
    result.and(verdict)
}

async fn call(
    command: ClusterCommand,
    caller: Caller,
    access_file_hash: Option<Result<u64, String>>,
) -> exit::CommandResult {
    match command {
        ClusterCommand::Form(args) => form::run(args, caller).await,
        ClusterCommand::Status(args) => status::run(args, caller, access_file_hash).await,
        ClusterCommand::SafeToStop(args) => safe_to_stop::run(args, caller).await,
        ClusterCommand::AddNode(args) => members::add(args, caller).await,
        ClusterCommand::Promote(args) => members::promote(args, caller).await,
        ClusterCommand::RemoveNode(args) => remove::run(args, caller).await,
        ClusterCommand::ReplaceNode(args) => replace::run(args, caller).await,
        ClusterCommand::UpdateNode(args) => members::update(args, caller).await,
        ClusterCommand::TransferLeader(args) => members::transfer(args, caller).await,
        ClusterCommand::Finalize(finalize::Args {}) => finalize::run(caller).await,
    }
}
