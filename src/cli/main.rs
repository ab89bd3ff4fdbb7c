//! The `fencepost` binary: the node, the commands of clients and operators, and the tools for guards.
//!
//! This file has the tree of commands. [`main`] parses the arguments, [`run`] calls the command, and the command returns
//! an [`exit::CommandResult`], which [`main`] turns into a message and an exit code.
//!
//! # What is where
//!
//! | folder | job |
//! |---|---|
//! | [`commands`] | one module for each command: its arguments, its help and its output |
//! | [`session`] | the connection to a cluster, and the steps that several commands take there |
//! | [`certificates`] | creates and reads TLS certificates |
//! | [`os`] | processes, signals, files and ports of this machine |
//! | [`output`] | standard output and standard error, tables, shared JSON objects, exit codes |
//! | [`text`] | parses and formats durations, times, lists and shell words |
//!
//! A folder imports only folders below it in this table, and no command imports another command.
//! `tests/repository/imports.rs` checks both rules. `serve` leaves its work to the crate `fencepost-server`.
//!
//! # To add a command
//!
//! 1. Write `commands/NAME.rs` with a struct `Args` and a function `run`, and list it in `commands/mod.rs`.
//!    `commands/wait.rs` is a short example.
//! 2. Add a variant to [`Command`]. Its doc comment is the summary in `fencepost --help`.
//! 3. Add an arm to [`run`]. If the command calls a cluster, wrap it in [`caller::run`]; it then accepts the
//!    [`connection`] options before or after its name. Otherwise, add its name to [`OFFLINE`].
//! 4. Test it in `tests/cli`, and generate `docs/reference/commands.md` again.
//!
//! The manual pages and the shell completions follow from the tree of commands.

mod certificates;
mod commands;
// Part of the build script, whose tests Cargo does not run.
#[cfg(test)]
mod commit;
#[cfg(test)]
mod documented_commands;
mod os;
mod output;
#[cfg(all(test, feature = "node"))]
mod reference_pages;
mod session;
mod text;

use std::process::ExitCode;

use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use commands::{
    acquire, bench, callers, cert, cluster, completions, detach, guard, history, hold, inspect,
    list, man, raise_floor, release, renew, resume, revoke, status, token, ui, wait, watch, whoami,
};
#[cfg(feature = "node")]
use commands::{demo, dev, ready, serve};
use output::exit;
use session::{caller, connection, tickets};
use text::lenient;

/// A node allocates on many threads for each call. With mimalloc, it takes more locks and needs less memory than with the
/// system's allocator.
#[cfg(all(feature = "node", not(target_os = "macos")))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The version of the package, and the commit if `build.rs` has found one.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), env!("VERSION_SUFFIX"));

const ABOUT: &str = "A distributed lock service with fencing tokens";

const AFTER_HELP: &str = "\
Every grant carries a fencing token, a number greater than the token of every earlier grant. Send the token \
with each write. The resource remembers the highest token and refuses lower ones, so a holder that was \
paused or cut off cannot overwrite newer data.

Try it:
  fencepost demo                                  # why fencing tokens matter, in 20 seconds
  fencepost dev                                   # a local cluster; then, in another terminal:
  fencepost acquire nightly-report
  fencepost hold nightly-report -- ./run-report   # acquires, runs, renews, releases
  fencepost list

Exit codes: 0 done; 1 unexpected error; 2 usage; 3 refused (for example, another holder has the resource); 4 \
unavailable, the request had no effect; 5 unknown outcome; 6 a watch missed events. The codes of a node and \
of `hold` are in their --help. docs/command-line.md has more.";

#[derive(Debug, Parser)]
#[command(name = "fencepost", version = VERSION, about = ABOUT, after_long_help = AFTER_HELP, max_term_width = 100)]
#[command(
    subcommand_required = true,
    arg_required_else_help = true,
    disable_help_subcommand = true
)]
struct Cli {
    #[command(flatten)]
    connection: connection::Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[cfg(feature = "node")]
    /// Run one node of a cluster
    Serve(serve::Args),
    #[cfg(feature = "node")]
    /// Check whether the node on this machine can serve calls
    Ready(ready::Args),
    /// Acquire a resource and print its fencing token
    Acquire(acquire::Args),
    /// Run a command while holding a resource
    Hold(hold::Args),
    /// Renew the lease of a resource
    Renew(renew::Args),
    /// Release a resource
    Release(release::Args),
    /// Turn a grant into a ticket for another process
    Detach(detach::Args),
    /// Take over the lock of a ticket and print its new token
    Resume(resume::Args),
    /// Show who holds a resource, and who waits for it
    Inspect(inspect::Args),
    /// List all resources that are held
    List(list::Args),
    /// Show who held a resource, and when
    History(history::Args),
    /// Print grants, releases and other events as they happen
    Watch(watch::Args),
    /// Wait until a resource is free
    Wait(wait::Args),
    /// Take a resource away from its holder
    Revoke(revoke::Args),
    /// Show the state of the cluster
    Status(status::Args),
    /// Set up a cluster, show and change its members, and transfer leadership
    Cluster(cluster::Args),
    /// Serve a read-only web page with the members, the locks and live events
    Ui(ui::Args),
    /// Show how many locks each caller has, and its limits
    Callers(callers::Args),
    /// Show your name, permissions and limits in a cluster with access control
    #[command(name = "whoami")]
    WhoAmI(whoami::Args),
    /// Make an access token for a caller
    Token(token::Args),
    /// Make all new tokens greater than a number
    RaiseFloor(raise_floor::Args),
    /// Make a resource refuse writes from stale holders
    Guard(guard::Args),
    /// Create and explain TLS certificates
    Cert(cert::Args),
    /// Measure the performance of a running cluster
    Bench(bench::Args),
    #[cfg(feature = "node")]
    /// Run a local cluster for development
    Dev(dev::Args),
    #[cfg(feature = "node")]
    /// Show why fencing tokens matter, in 20 seconds
    Demo(demo::Args),
    /// Print a shell completion script
    Completions(completions::Args),
    /// Print the manual page, or write the pages of all commands to a directory
    Man(man::Args),
}

/// Commands that need no cluster and therefore hide the connection options.
const OFFLINE: [&str; 7] = [
    "serve",
    "ready",
    "dev",
    "demo",
    "token",
    "completions",
    "man",
];

/// The complete command tree. The help, completions and manual pages use it.
fn command() -> clap::Command {
    let root = Cli::command()
        .mut_subcommand("guard", guard::hide_connection)
        .mut_subcommand("cert", cert::hide_connection);
    #[cfg(feature = "node")]
    let root = root.mut_subcommand("cluster", cluster::hide_connection);
    OFFLINE.iter().fold(root, |root, name| {
        if root.find_subcommand(name).is_none() {
            return root;
        }
        root.mut_subcommand(name, connection::hide)
    })
}

fn main() -> ExitCode {
    if let Some(result) = hold::run_helper() {
        return exit::report(result);
    }
    match parse() {
        Ok(cli) => exit::report(run(cli)),
        Err(error) => report_usage(&error),
    }
}

fn parse() -> Result<Cli, clap::Error> {
    let matches = lenient::ignore_empty_variables(command()).try_get_matches()?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    cli.connection.is_cluster_id_explicit =
        matches.value_source("cluster-id") == Some(ValueSource::CommandLine);
    cli.connection.has_default_endpoints =
        matches.value_source("endpoints") == Some(ValueSource::DefaultValue);
    Ok(cli)
}

/// Prints a usage error or a help page, and returns the exit code.
fn report_usage(error: &clap::Error) -> ExitCode {
    let code = hold::usage_code(command());
    let for_flock = hold::flock::equivalent(error).filter(|_| code == exit::HOLD_FAILED);
    exit::usage(error, code, for_flock.or_else(tickets::hint_if_split))
}

fn run(cli: Cli) -> exit::CommandResult {
    let connection = &cli.connection;
    match cli.command {
        #[cfg(feature = "node")]
        Command::Serve(args) => output::node::finish(serve::run(args)),
        #[cfg(feature = "node")]
        Command::Ready(args) => ready::run(args),
        Command::Acquire(args) => caller::run(connection, |caller| acquire::run(args, caller)),
        Command::Hold(args) => hold::run(args, connection),
        Command::Renew(args) => caller::run(connection, |caller| renew::run(args, caller)),
        Command::Release(args) => caller::run(connection, |caller| release::run(args, caller)),
        Command::Detach(args) => caller::run(connection, |caller| detach::run(args, caller)),
        Command::Resume(args) => caller::run(connection, |caller| resume::run(args, caller)),
        Command::Inspect(args) => caller::run(connection, |caller| inspect::run(args, caller)),
        Command::List(args) => caller::run(connection, |caller| list::run(args, caller)),
        Command::History(args) => history::run(args, connection),
        Command::Watch(args) => caller::run(connection, |caller| watch::run(args, caller)),
        Command::Wait(args) => caller::run(connection, |caller| wait::run(args, caller)),
        Command::Revoke(args) => caller::run(connection, |caller| revoke::run(args, caller)),
        Command::Status(_) => caller::run(connection, status::run),
        Command::Ui(args) => ui::run(&args, connection),
        Command::Callers(_) => caller::run(connection, callers::run),
        Command::WhoAmI(_) => caller::run(connection, whoami::run),
        Command::Token(args) => token::run(&args),
        Command::Cluster(args) => cluster::run(args, connection),
        Command::Bench(args) => bench::run(&args, connection),
        Command::RaiseFloor(args) => {
            caller::run(connection, |caller| raise_floor::run(args, caller))
        }
        Command::Guard(args) => guard::run(&args, connection),
        Command::Cert(args) => cert::run(&args),
        #[cfg(feature = "node")]
        Command::Dev(args) => output::node::finish(dev::run(&args)),
        #[cfg(feature = "node")]
        Command::Demo(args) => demo::run(&args),
        Command::Completions(args) => completions::run(&args, command()),
        Command::Man(args) => man::run(&args, command()),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_command_tree_is_consistent() {
        super::command().debug_assert();
    }
}
