//! `fencepost cert`: creates the certificates of a cluster and its callers, and explains certificates.
//!
//! It needs no cluster and no other tool. Certificates of another authority work as well, if `cert show` accepts them.
//!
//! [`issue`] has the commands that create certificates, by means of [`crate::certificates`]. [`show`] explains one from a
//! file, or from a server that [`remote`] asks. Both take the dates of the CAs from [`crate::certificates::validity`].

mod issue;
mod remote;
mod show;

use clap::Subcommand;
use time::OffsetDateTime;

use crate::output::exit;
use crate::session::connection;

#[derive(Debug, clap::Args)]
#[command(
    arg_required_else_help = true,
    after_help = "\
A certificate authority (CA) signs the certificates of all nodes and callers. Each node needs ca.pem, its own \
certificate and the key of this certificate. Keep ca-key.pem off the nodes: it can create nodes and callers. The commands add \
*-key.pem to the .gitignore beside the keys.

Examples:
  fencepost cert ca                                               # ca.pem, ca-key.pem
  fencepost cert node 10.0.0.1 localhost --out node-1             # node-1.pem, node-1-key.pem
  fencepost cert client billing.internal --out billing            # billing.pem, billing-key.pem
  fencepost cert show node-1.pem
  fencepost cert show 10.0.0.1:7100 --ca ca.pem                   # what a running node presents

docs/securing-a-cluster.md shows how to use and replace them."
)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a certificate authority
    Ca(issue::CaArgs),
    /// Create the certificate of a node
    Node(issue::NodeArgs),
    /// Create the certificate of a caller
    Client(issue::ClientArgs),
    /// Explain a certificate, and what is wrong with it
    Show(show::Args),
}

/// Hides the connection options in all commands.
pub(crate) fn hide_connection(command: clap::Command) -> clap::Command {
    command.mut_subcommands(connection::hide)
}

pub(crate) fn run(args: &Args) -> exit::CommandResult {
    let now = OffsetDateTime::now_utc();
    match &args.command {
        Command::Ca(args) => issue::ca(args, now),
        Command::Node(args) => issue::node(args, now),
        Command::Client(args) => issue::client(args, now),
        Command::Show(args) => show::run(args, now),
    }
}
