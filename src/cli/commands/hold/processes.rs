//! The processes of the job: the command and all its descendants.
//!
//! This process is their subreaper, so each of them is its child or a descendant of one, whatever its user, session,
//! environment or title. The job is gone when no such child is left. That answer is exact, because a child stays on the list
//! until this process reaps it. A walk through the deeper levels can miss a process that is being started, and `hidepid` hides
//! those of other users. So a walk only chooses who gets a signal, and never decides that the job is gone.
//!
//! A *daemon* is an orphan in another session, with its descendants. Ending the job creates further such orphans, as when `su`
//! ends before its child. So the sessions of the daemons are noted before the first signal, and only those are spared.
//!
//! Without subreapers, on macOS, the job is the process group of the command.

use std::time::Duration;

use rustix::{
    io::Errno,
    process::{
        Pid, RawPid, Signal, WaitOptions, getpid, kill_process, kill_process_group,
        test_kill_process_group, waitpid,
    },
};
use serde::{Deserialize, Serialize};

use super::helper::HELPER;
use super::process_tree::{self, children, session, walk};
use super::{orphans, process_names};

/// How long processes may take to end after SIGKILL.
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(2);

/// How often SIGKILL is repeated, because a process may have started another one in the meantime.
pub(super) const KILL_INTERVAL: Duration = Duration::from_millis(5);

/// The name of the helper that is the parent of a command.
pub(super) const WATCHDOG: &str = "watchdog";

/// What happens to the daemons of the job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Daemons {
    /// They are processes of the job like all others.
    End,
    Stay,
    /// The job is being ended, and these were the sessions of its daemons before that.
    StayIn(Vec<RawPid>),
}

pub(super) struct JobProcesses {
    /// The process group of the command. Its id is that of the command's first process.
    group: Pid,
    /// Once the group is empty, an unrelated process can get its id.
    has_group_ended: bool,
    /// The children of this process that do not belong to the job.
    foreign: Vec<Pid>,
    pub(super) daemons: Daemons,
    /// The processes that have got SIGTERM. Many programs abort their cleanup at a second one.
    terminated: Vec<Pid>,
}

impl JobProcesses {
    pub(super) fn new(group: Pid, foreign: Vec<Pid>, daemons: Daemons) -> Self {
        Self {
            group,
            has_group_ended: false,
            foreign,
            daemons,
            terminated: Vec::new(),
        }
    }

    /// Whether no process is left. One that has exited counts until it is reaped.
    pub(super) fn is_gone(&mut self) -> bool {
        let has_group = self.live_group().is_some();
        if !cfg!(target_os = "linux") {
            return !has_group;
        }
        let are_spared = |children: Vec<Pid>| {
            !children.is_empty() && !children.into_iter().any(|child| self.has_child(child))
        };
        !orphans::has_children() || children(getpid()).is_some_and(are_spared)
    }

    /// Reaps the processes that have exited, and no other child.
    pub(super) fn reap(&self) {
        for child in self.roots() {
            let _ = waitpid(Some(child), WaitOptions::NOHANG);
        }
    }

    /// Names the processes, for a message.
    pub(super) fn names(&self) -> String {
        process_names::list(self.members(|_| true), self.group)
    }

    /// Signals the process group, as a terminal does.
    pub(super) fn signal_group(&mut self, signal: Signal) {
        let Some(group) = self.live_group() else {
            return;
        };
        if signal == Signal::TERM {
            let mut members = self.members(|_| true);
            members.retain(|pid| process_tree::is_in_group(*pid, group));
            self.terminated = members;
        }
        let _ = kill_process_group(group, signal);
    }

    /// Notes which processes are daemons. Call this before any signal that may end a process after the command's exit.
    pub(super) fn note_daemons(&mut self) {
        if self.daemons != Daemons::Stay {
            return;
        }
        let mut reapers = self.members(|_| true);
        reapers.retain(|pid| is_watchdog(*pid));
        reapers.push(getpid());
        let sessions = reapers.into_iter().flat_map(daemon_sessions).collect();
        self.daemons = Daemons::StayIn(sessions);
    }

    /// Sends SIGTERM to each process that has not got it yet.
    pub(super) fn terminate(&mut self) {
        if children(getpid()).is_none() {
            self.signal_group(Signal::TERM);
            return self.signal_group(Signal::CONT);
        }
        // A nested `hold` forwards the signal to its own job.
        for pid in self.members(|pid| !is_watchdog(pid)) {
            if !self.terminated.contains(&pid) {
                let _ = kill_process(pid, Signal::TERM);
            }
            // A stopped process handles SIGTERM only after SIGCONT.
            let _ = kill_process(pid, Signal::CONT);
        }
    }

    /// Sends SIGKILL to all processes. Repeat it until the job [is gone](Self::is_gone).
    pub(super) fn kill(&mut self) {
        self.note_daemons();
        self.signal_group(Signal::KILL);
        // The kernel gives out ids in turn, so it would have to use all others during this walk to reach another process.
        for pid in self.members(|_| true) {
            let _ = kill_process(pid, Signal::KILL);
        }
    }

    /// Returns the id of the group, unless it has ever been found empty.
    fn live_group(&mut self) -> Option<Pid> {
        self.has_group_ended |= test_kill_process_group(self.group) == Err(Errno::SRCH);
        (!self.has_group_ended).then_some(self.group)
    }

    /// Returns the processes that `includes` accepts, without those below the others. Parents come first, so that a script ends
    /// before it can start its next step.
    fn members(&self, includes: impl Fn(Pid) -> bool) -> Vec<Pid> {
        walk(self.roots(), |pid| {
            !self.is_noted_daemon(pid) && includes(pid)
        })
    }

    fn roots(&self) -> Vec<Pid> {
        let children = children(getpid()).into_iter().flatten();
        children.filter(|child| self.has_child(*child)).collect()
    }

    /// Whether this child of this process belongs to the job.
    fn has_child(&self, child: Pid) -> bool {
        let is_daemon = match self.daemons {
            Daemons::Stay => session(child) != session(getpid()),
            _ => self.is_noted_daemon(child),
        };
        !is_daemon && !self.foreign.contains(&child)
    }

    fn is_noted_daemon(&self, pid: Pid) -> bool {
        let Daemons::StayIn(sessions) = &self.daemons else {
            return false;
        };
        session(pid).is_some_and(|session| sessions.contains(&session))
    }
}

/// Returns the sessions of the daemons that `reaper` has adopted, and of their descendants.
fn daemon_sessions(reaper: Pid) -> Vec<RawPid> {
    let own = session(reaper);
    let daemons = walk(children(reaper).unwrap_or_default(), |pid| {
        session(pid) != own
    });
    daemons.into_iter().filter_map(session).collect()
}

/// Whether `pid` is the watchdog of a nested `hold`.
fn is_watchdog(pid: Pid) -> bool {
    let arguments = process_tree::arguments(pid).unwrap_or_default();
    arguments.iter().skip(1).eq([HELPER, WATCHDOG])
}
