//! Warns if a process of the command is stopped, while `hold` keeps renewing its lease.
//!
//! The kernel reports only a stop of the first process. That is often a script, which waits for the stopped one, so Linux
//! is also polled for its descendants. A separate thread does this and prints, because `/proc` and standard error can block.

use std::{
    mem,
    sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    time::Duration,
};

use rustix::process::Pid;

use super::{print_notice, process_tree};

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Watches the command until it is dropped.
pub(super) struct StopWarning(SyncSender<()>);

impl StopWarning {
    pub(super) fn start(first: Pid, resources: String) -> Self {
        let (sender, stops) = sync_channel(1);
        // The command can run without the warning.
        let _ = std::thread::Builder::new().spawn(move || watch(first, &resources, &stops));
        Self(sender)
    }

    pub(super) fn report_first_process(&self) {
        let _ = self.0.try_send(());
    }
}

/// Warns once, and again only after a poll has found nothing stopped.
fn watch(first: Pid, resources: &str, stops: &Receiver<()>) {
    let (mut stopped, mut has_warned) = (Vec::new(), false);
    loop {
        let pid = match stops.recv_timeout(POLL_INTERVAL) {
            Ok(()) => Some(first),
            Err(RecvTimeoutError::Timeout) => {
                let before = mem::replace(&mut stopped, find_stopped(first));
                has_warned &= !stopped.is_empty();
                let unchanged = stopped.iter().find(|process| before.contains(process));
                unchanged.map(|(pid, _)| *pid)
            }
            Err(RecvTimeoutError::Disconnected) => return,
        };
        if let Some(pid) = pid.map(Pid::as_raw_pid)
            && !mem::replace(&mut has_warned, true)
        {
            print_notice(&format!(
                "process {pid} of the command is stopped, but fencepost keeps renewing {resources}\n  \
                 Continue it with `kill -CONT {pid}`, or kill it. --at-most limits how long a command keeps its lock."
            ));
        }
    }
}

/// Returns those of `first` and its descendants that are stopped, with their [counts](process_tree::stop_count).
fn find_stopped(first: Pid) -> Vec<(Pid, u64)> {
    let processes = process_tree::walk(vec![first], |_, _| true).into_iter();
    let stopped = processes.filter_map(|pid| Some((pid, process_tree::stop_count(pid)?)));
    stopped.collect()
}
