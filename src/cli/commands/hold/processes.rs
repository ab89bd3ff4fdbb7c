//! The processes of the job: the command and all its descendants.
//!
//! This process is their subreaper, so each of them is its child or a descendant of one, whatever its user, session,
//! environment or title. The job is gone when no such child is left. That answer is exact, because a child stays on the list
//! until this process reaps it. A walk through the deeper levels can miss a process that is being started, and `hidepid` hides
//! those of other users. So a walk only chooses who gets a signal, and never decides that the job is gone.
//!
//! A *daemon* is an orphan in another session, with its descendants. Ending the job creates further such orphans, as when `su`
//! ends before its child. So the sessions of the job's processes are noted before each signal, and no orphan in them is a daemon.
//!
//! Without subreapers, as on macOS and in some emulators, the job is the process group of the command.

use std::{ffi::CStr, time::Duration};

use rustix::{
    io::Errno,
    process::{
        Pid, RawPid, Signal, WaitOptions, getpid, kill_process, kill_process_group,
        test_kill_process_group, waitpid,
    },
};
use serde::{Deserialize, Serialize};

use super::process_tree::{self, children, session, walk};
use super::{orphans, process_names};

/// How long processes may take to end after SIGKILL.
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(2);

/// How often SIGKILL is repeated, because a process may have started another one in the meantime.
pub(super) const KILL_INTERVAL: Duration = Duration::from_millis(5);

/// The process name of a watchdog. It lacks the word `fencepost`, so that `pkill fencepost` does not kill it together with `hold`.
pub(super) const WATCHDOG_NAME: &CStr = c"hold-watchdog";

/// What happens to the daemons of the job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Daemons {
    /// They are processes of the job like all others.
    End,
    /// Orphans stay, unless they are in the session of this process, or in one of these.
    Stay { job_sessions: Vec<RawPid> },
}

pub(super) struct JobProcesses {
    /// The process group of the command. Its id is that of the command's first process.
    group: Pid,
    /// Once the group is empty, an unrelated process can get its id.
    has_group_ended: bool,
    /// The children of this process that do not belong to the job.
    foreign: Vec<Pid>,
    pub(super) daemons: Daemons,
    /// The group has got SIGTERM. A second one would abort the cleanup of many programs, or end the processes that they start for it.
    is_group_terminated: bool,
}

impl JobProcesses {
    pub(super) fn new(group: Pid, foreign: Vec<Pid>, daemons: Daemons) -> Self {
        Self {
            group,
            has_group_ended: false,
            foreign,
            daemons,
            is_group_terminated: false,
        }
    }

    /// Whether no process is left. One that has exited counts until it is reaped.
    pub(super) fn is_gone(&mut self) -> bool {
        let has_group = self.live_group().is_some();
        if !orphans::is_adopting() {
            return !has_group;
        }
        if !orphans::has_children() {
            return true;
        }
        // An empty list cannot be right here.
        let children = children(getpid()).unwrap_or_default();
        !children.is_empty() && !children.into_iter().any(|child| self.is_in_job(child))
    }

    /// Reaps the processes that have exited, and no other child.
    pub(super) fn reap(&self) {
        for child in self.roots() {
            let _ = waitpid(Some(child), WaitOptions::NOHANG);
        }
    }

    /// Names the processes, for a message.
    pub(super) fn names(&self) -> String {
        process_names::list(self.members(), self.group)
    }

    /// Signals the process group, as a terminal does.
    pub(super) fn signal_group(&mut self, signal: Signal) {
        let Some(group) = self.live_group() else {
            return;
        };
        self.is_group_terminated |= signal == Signal::TERM;
        let _ = kill_process_group(group, signal);
    }

    /// Notes the sessions of the job. Call this before any signal that may end a process after the command's exit.
    pub(super) fn note_sessions(&mut self) {
        if self.daemons == Daemons::End {
            return;
        }
        let members = self.members();
        if let Daemons::Stay { job_sessions } = &mut self.daemons {
            job_sessions.extend(members.into_iter().filter_map(session));
            job_sessions.sort_unstable();
            job_sessions.dedup();
        }
    }

    /// Sends SIGTERM to all processes, except those in a group that has got it.
    pub(super) fn terminate(&mut self) {
        if !orphans::is_adopting() {
            if !self.is_group_terminated {
                self.signal_group(Signal::TERM);
            }
            return self.signal_group(Signal::CONT);
        }
        // A nested `hold` forwards the signal to its own job.
        for pid in walk(self.roots(), |parent, _| !is_watchdog(parent)) {
            if !(self.is_group_terminated && process_tree::is_in_group(pid, self.group)) {
                let _ = kill_process(pid, Signal::TERM);
            }
            // A stopped process handles SIGTERM only after SIGCONT.
            let _ = kill_process(pid, Signal::CONT);
        }
    }

    /// Sends SIGKILL to all processes. Repeat it until the job [is gone](Self::is_gone).
    pub(super) fn kill(&mut self) {
        self.note_sessions();
        self.signal_group(Signal::KILL);
        // The kernel gives out ids in turn, so it would have to use all others during this walk to reach another process.
        for pid in self.members() {
            let _ = kill_process(pid, Signal::KILL);
        }
    }

    /// Returns the id of the group, unless it has ever been found empty.
    fn live_group(&mut self) -> Option<Pid> {
        self.has_group_ended |= test_kill_process_group(self.group) == Err(Errno::SRCH);
        (!self.has_group_ended).then_some(self.group)
    }

    /// Returns the processes of the job. Parents come first, so that a script ends before it can start its next step.
    fn members(&self) -> Vec<Pid> {
        // A nested `hold` has its own orphans.
        walk(self.roots(), |parent, child| {
            !(self.is_daemon(child, parent) && is_watchdog(parent))
        })
    }

    fn roots(&self) -> Vec<Pid> {
        let children = children(getpid()).into_iter().flatten();
        children.filter(|child| self.is_in_job(*child)).collect()
    }

    /// Whether this child of this process belongs to the job.
    fn is_in_job(&self, child: Pid) -> bool {
        !self.foreign.contains(&child) && !self.is_daemon(child, getpid())
    }

    /// Whether `orphan`, which `reaper` has adopted, is a daemon that stays.
    fn is_daemon(&self, orphan: Pid, reaper: Pid) -> bool {
        let Daemons::Stay { job_sessions } = &self.daemons else {
            return false;
        };
        session(orphan).is_some_and(|it| Some(it) != session(reaper) && !job_sessions.contains(&it))
    }
}

fn is_watchdog(pid: Pid) -> bool {
    process_tree::name(pid).is_some_and(|name| name.as_bytes() == WATCHDOG_NAME.to_bytes())
}
