//! Starts child processes that end with the demo.
//!
//! A child starts as `fencepost demo child -- ARGUMENTS`. It asks the kernel to kill it when its parent ends,
//! even by SIGKILL, and then becomes `fencepost ARGUMENTS`. Other systems than Linux cannot do that, so there
//! a thread of the child watches the parent. Dropping the handle of a child also kills it.
//! Each child has its own process group, so that Ctrl-C reaches only the demo, which then cleans up in order.

use std::{
    env, ffi::OsString, io, os::unix::process::CommandExt as _, process::Stdio, thread,
    time::Duration,
};

use clap::Parser as _;
use rustix::process::{Signal, getpid, kill_process};
use tokio::process::Command;

use crate::Cli;
use crate::os::parent_death;
use crate::output::exit::{self, Failure, UNEXPECTED, USAGE};

const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) const NAME: &str = "child";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Process id of the parent
    #[arg(long)]
    parent: u32,
    /// Arguments of `fencepost`
    #[arg(last = true, required = true)]
    arguments: Vec<OsString>,
}

/// Prepares a child process with these arguments, without `FENCEPOST_` variables in its environment.
pub(super) fn command(arguments: &[OsString]) -> io::Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    command
        .args([
            "demo",
            NAME,
            "--parent",
            &std::process::id().to_string(),
            "--",
        ])
        .args(arguments)
        .stdin(Stdio::null())
        .process_group(0)
        .kill_on_drop(true);
    for (name, _) in env::vars_os() {
        if name.to_string_lossy().starts_with("FENCEPOST_") {
            command.env_remove(name);
        }
    }
    Ok(command)
}

/// Ties this process to its parent, and executes `fencepost` with the given arguments.
pub(super) fn run(args: &Args) -> exit::CommandResult {
    let failed = |what: &str, error: io::Error| {
        Failure::new(UNEXPECTED, format_args!("{what} failed: {error}"))
    };
    parent_death::kill_with_parent(args.parent)?;
    if !cfg!(target_os = "linux") {
        return run_and_watch_parent(args);
    }
    let program = env::current_exe().map_err(|error| failed("finding this program", error))?;
    let error = std::process::Command::new(program)
        .args(&args.arguments)
        .exec();
    Err(failed("starting a process", error))
}

/// Runs the command in this process, because an exec would end the thread.
#[expect(
    clippy::disallowed_methods,
    reason = "no portable event tells of the parent's end"
)]
fn run_and_watch_parent(args: &Args) -> exit::CommandResult {
    let parent = args.parent;
    thread::Builder::new().spawn(move || {
        while parent_death::require_parent(parent).is_ok() {
            thread::sleep(PARENT_CHECK_INTERVAL);
        }
        kill_process(getpid(), Signal::KILL)
    })?;
    let words = ["fencepost".into()]
        .into_iter()
        .chain(args.arguments.iter().cloned());
    let cli = Cli::try_parse_from(words).map_err(|error| Failure::new(USAGE, error))?;
    crate::run(cli)
}
