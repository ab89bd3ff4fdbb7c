//! The watchdog: the parent of the command, which ends the job if `hold` cannot.
//!
//! `hold` may be stopped (SIGSTOP, a debugger), killed or starved of CPU time. The watchdog therefore knows the deadline of the
//! lease, on the clock that continues while the machine sleeps. It kills the job at this deadline, unless `hold` has sent a
//! later one. If `hold` ends, the [`channel`] between them closes, and the watchdog kills the job immediately.
//!
//! The watchdog is a new process, so all its descendants belong to the job. That is not true of `hold`, which can inherit
//! children. Only the watchdog signals the job and waits for it, so it also knows for certain whether the command has exited before
//! or after a signal. It follows each [`Order`] of `hold`, and answers with [`JobReport`]s.
//!
//! [`process`] is the watchdog, and [`handle`] is the side of `hold`. If the watchdog is killed, Linux kills the command's first
//! process, and `hold` adopts and kills the others.

mod channel;
mod handle;
mod process;

use std::{ffi::OsString, time::Duration};

pub(super) use handle::Watchdog;
pub(super) use process::run;
use rustix::process::RawPid;
use serde::{Deserialize, Serialize};

use super::processes::Daemons;

pub(super) const NAME: &str = "watchdog";

/// A message from `hold` to its watchdog. Times count from the start of the machine, and signals are numbers.
#[derive(Debug, Serialize, Deserialize)]
enum Order {
    /// The first message. The arguments of the watchdog do not have the command, so that `pkill -f COMMAND` spares it.
    Start {
        command: Vec<OsString>,
        /// The signals that `hold` has blocked for itself.
        unblock: Vec<i32>,
        deadline: Duration,
    },
    Deadline(Duration),
    /// Send this signal to the process group of the command.
    Signal(i32),
    /// Answer with [`JobReport::Remaining`].
    Name,
    /// Send SIGTERM to the processes that remain after the command.
    TerminateRemaining,
    Kill,
}

/// A message from the watchdog to `hold`.
#[derive(Debug, Serialize, Deserialize)]
enum JobReport {
    /// The first message: the process id of the command, or why it has none. The process stops itself, and executes the command
    /// after SIGCONT.
    Started(Result<RawPid, String>),
    /// A signal has stopped the command's first process. `continues` counts the orders to send SIGCONT before this stop.
    Stopped { signal: i32, continues: u64 },
    /// The deadline has passed, so the watchdog kills the job.
    Overdue,
    /// The first process has ended. This is the last message unless others remain.
    Exited {
        status: i32,
        at: Duration,
        was_told_to_end: bool,
        has_remaining: bool,
        daemons: Daemons,
    },
    /// The names of the remaining processes.
    Remaining(String),
    /// The watchdog begins to end these remaining processes.
    Ending { names: String, daemons: Daemons },
    /// The last message: no process is left.
    Gone,
    /// The last message: these processes have survived SIGKILL.
    Survivors(String),
}
