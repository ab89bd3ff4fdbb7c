//! The commands that set up a secured cluster. They write ordinary files, and call no cluster.
//!
//! On the operator's machine, [`prepare`] creates and updates the [`directory`] of a cluster, with one [`bundle`] for each
//! node, and [`expiry`] reports its certificates. On a node's machine, [`install`] checks the [`machine`], prints the
//! [`changes`] and puts the files of a bundle in place, and [`start`] starts the node. [`known_cluster`] remembers which
//! cluster a directory belongs to.

mod bundle;
mod changes;
mod directory;
mod expiry;
mod install;
mod known_cluster;
mod machine;
mod prepare;
mod start;

use std::path::{Path, PathBuf};

use crate::os::umask::keep_files_private;
use crate::output::exit::{self, Failure, USAGE};
use crate::session::connection;

pub(super) use directory::Directory;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Prepare a secured cluster: its CA, a bundle for each node, and credentials for two callers
    Init(prepare::InitArgs),
    /// Install a bundle on this machine, and start its node with systemd
    Install(install::Args),
    /// Update the bundles: for other nodes, new certificates, or changed settings and rights
    Bundle(prepare::BundleArgs),
}

pub(crate) fn hide_connection(cluster: clap::Command) -> clap::Command {
    let names = ["init", "install", "bundle"].iter();
    let cluster = names.fold(cluster, |it, name| {
        it.mut_subcommand(name, connection::hide)
    });
    // All commands under `cluster` inherit this option.
    let dir = clap::Arg::new("dir")
        .long("dir")
        .value_name("DIR")
        .value_parser(clap::value_parser!(PathBuf))
        .help("Refused here: the directory of a cluster must stay off its nodes");
    cluster.mut_subcommand("install", |install| install.arg(dir))
}

pub(super) fn run(command: &Command, dir: Option<&Path>) -> exit::CommandResult {
    keep_files_private();
    match (command, dir) {
        (Command::Init(args), _) => prepare::init(args, dir),
        (Command::Bundle(args), _) => prepare::bundle(args, dir.unwrap_or(Path::new("."))),
        (Command::Install(args), None) => install::run(args),
        (Command::Install(_), Some(_)) => Err(Failure::new(
            USAGE,
            "`cluster install` takes no --dir: copy only the bundle to a node",
        )),
    }
}
