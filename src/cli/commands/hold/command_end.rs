//! How the command ended, and what `hold` reports about it.

use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus, time::Duration};

use rustix::process::Signal;

use super::signals;
use crate::output::exit::{self, Failure, HOLD_FAILED, LEASE_LOST};

/// A shell exits with 128 plus the signal that has ended its last command. Other high codes are ordinary errors, like 255 of ssh.
const CRASH_SIGNALS: [Signal; 4] = [Signal::ABORT, Signal::KILL, Signal::SEGV, Signal::TERM];

/// Whether the command has crashed or was killed, so that it could not wait for its steps. SIGPIPE is an ordinary error.
pub(super) fn is_crash(status: ExitStatus) -> bool {
    match status.signal() {
        Some(signal) => signal != Signal::PIPE.as_raw(),
        None => CRASH_SIGNALS
            .map(signals::exit_code)
            .contains(&exit_code(status)),
    }
}

/// Why `hold` ended processes of the command.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Cause {
    /// A lease was about to end.
    NotRenewed,
    Lost,
    /// The maximum hold was near.
    Maximum,
    /// The wait for the remaining processes reached this limit.
    WaitOver(Duration),
    /// The grace period after a forwarded SIGTERM was over.
    Cancelled,
    /// A signal interrupted or prevented that wait.
    Signal(Signal),
    /// The command needed the terminal, and could not get it.
    NoTerminal,
    /// Another process killed the watchdog.
    NoWatchdog,
}

impl Cause {
    fn exit_code(self) -> u8 {
        match self {
            Self::Signal(signal) => signals::exit_code(signal),
            _ => LEASE_LOST,
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum CommandEnd {
    /// It exited, or a signal of another process ended it.
    Exited(ExitStatus),
    /// It ended after `hold` had forwarded SIGTERM.
    Cancelled(ExitStatus),
    /// It ended after `hold` had sent its own SIGTERM.
    Terminated(Cause),
    Killed(Cause),
    /// It ended just before SIGKILL, usually after a pause of the whole machine.
    ExitedLate(ExitStatus, Cause),
    /// It ended by itself, and `hold` then ended the job. `processes` is `None` if the watchdog found none by then.
    LeftProcesses {
        status: ExitStatus,
        processes: Option<String>,
        cause: Cause,
    },
}

impl CommandEnd {
    pub(super) fn after_kill(status: ExitStatus, cause: Cause) -> Self {
        match status.signal() == Some(Signal::KILL.as_raw()) {
            true => Self::Killed(cause),
            false => Self::ExitedLate(status, cause),
        }
    }

    pub(super) fn left(status: ExitStatus, cause: Cause) -> Self {
        Self::LeftProcesses {
            status,
            processes: None,
            cause,
        }
    }

    pub(super) fn with_processes(mut self, names: String) -> Self {
        if let Self::LeftProcesses { processes, .. } = &mut self {
            *processes = Some(names);
        }
        self
    }

    /// Whether the job has done its work. A cancelled job has not, even if it exits with 0.
    pub(super) fn is_success(&self) -> bool {
        matches!(self, Self::Exited(status) if status.success())
    }

    /// Whether the command has exited in an orderly way, and so has restored the terminal.
    pub(super) fn is_orderly(&self) -> bool {
        matches!(self, Self::Exited(status) if !is_crash(*status))
    }

    /// Returns the result of `hold`. `explain` puts a cause into words.
    pub(super) fn result(&self, explain: impl FnOnce(Cause) -> String) -> exit::CommandResult {
        let (code, cause, message) = match *self {
            Self::Exited(status) | Self::Cancelled(status) => {
                return match status.success() {
                    true => Ok(()),
                    false => Err(Failure::silent(exit_code(status))),
                };
            }
            Self::LeftProcesses {
                status,
                cause: Cause::Signal(_),
                ..
            } if !status.success() => return Err(Failure::silent(exit_code(status))),
            Self::Terminated(cause) => {
                let message = "the command was terminated, because".to_owned();
                (LEASE_LOST, cause, message)
            }
            Self::Killed(cause) => (LEASE_LOST, cause, "the command was killed:".to_owned()),
            Self::ExitedLate(status, cause) => (LEASE_LOST, cause, doubt(status, cause)),
            Self::LeftProcesses {
                status,
                ref processes,
                cause,
            } => {
                let message = match processes {
                    Some(names) => format!(
                        "{}, and fencepost ended its remaining processes ({names}), because",
                        describe(status)
                    ),
                    None => doubt(status, cause),
                };
                match status.success() && cause != Cause::Cancelled {
                    true => (cause.exit_code(), cause, message),
                    false => (exit_code(status), cause, message),
                }
            }
        };
        let failure = Failure::new(code, format!("{message} {}", explain(cause)));
        Err(match (self, cause) {
            (Self::LeftProcesses { status, processes: Some(_), .. }, Cause::Maximum | Cause::WaitOver(_))
                if status.success() =>
            {
                failure.hint(
                    "If they need more time, set a longer --at-most. If they are only helpers, add --end-remaining.",
                )
            }
            _ => failure,
        })
    }
}

fn doubt(status: ExitStatus, cause: Cause) -> String {
    let doubt = match cause {
        Cause::Signal(_) => "its remaining processes may not have finished",
        _ => "the job may not have finished under the lock",
    };
    format!("{}, but {doubt}:", describe(status))
}

fn exit_code(status: ExitStatus) -> u8 {
    exit::code_of_command(status).unwrap_or(HOLD_FAILED)
}

fn describe(status: ExitStatus) -> String {
    match status.signal() {
        Some(signal) => format!("the command was ended by signal {signal}"),
        None => format!("the command exited with code {}", exit_code(status)),
    }
}
