//! The process that becomes the command. Before that it makes sure that it ends with its parent.

use std::{ffi::OsString, os::unix::process::CommandExt as _, process::Command};

use rustix::process::{Signal, getpid, kill_process};

use super::blocked_signals;
use crate::os::parent_death;
use crate::output::exit::{self, COMMAND_NOT_FOUND, Failure, HOLD_FAILED};

pub(super) const NAME: &str = "exec";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The process that started this one.
    #[arg(long)]
    pub(super) parent: u32,
    /// The numbers of the signals that `hold` has blocked for itself.
    #[arg(long)]
    pub(super) unblock: Vec<i32>,
    /// The command and its arguments.
    #[arg(last = true, required = true)]
    pub(super) command: Vec<OsString>,
}

/// Ties this process to its parent and executes the command. The kernel drops this tie if the command changes
/// its user, as set-user-id programs and `sudo` do. It matters only if the watchdog, its parent, is killed.
pub(super) fn run(args: &Args) -> exit::CommandResult {
    parent_death::kill_with_parent(args.parent)?;
    // Stops until `hold` has passed the terminal on.
    let stopped = kill_process(getpid(), Signal::STOP);
    stopped.map_err(|error| Failure::new(HOLD_FAILED, format_args!("cannot stop: {error}")))?;
    // If the parent has ended, the system continues this process.
    parent_death::require_parent(args.parent)?;
    let Some((program, arguments)) = args.command.split_first() else {
        return Err(Failure::silent(COMMAND_NOT_FOUND));
    };
    let numbers = args.unblock.iter().copied();
    let blocked: Vec<_> = numbers.filter_map(Signal::from_named_raw).collect();
    blocked_signals::unblock(&blocked)?;
    let error = Command::new(program).args(arguments).exec();
    Err(Failure::cannot_run(program, &error))
}
