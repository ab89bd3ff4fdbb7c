//! Warns if a process of the command is stopped, while `hold` keeps renewing its lease.
//!
//! The kernel reports only a stop of the first process. That is often a script, which waits for the stopped one, so Linux
//! is also polled for its descendants. A separate thread does this and prints, because `/proc` and standard error can block.

use std::{
    fs, mem,
    sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    time::Duration,
};

use rustix::process::{Pid, RawPid};

use super::print_notice;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Watches the command until it is dropped.
pub(super) struct StopWarning(SyncSender<()>);

impl StopWarning {
    pub(super) fn start(first: Pid, resources: String) -> Self {
        let (sender, stops) = sync_channel(1);
        let first = first.as_raw_nonzero().get();
        // The command can run without the warning.
        let _ = std::thread::Builder::new().spawn(move || watch(first, &resources, &stops));
        Self(sender)
    }

    pub(super) fn report_first_process(&self) {
        let _ = self.0.try_send(());
    }
}

/// Warns once, and again only after a poll has found nothing stopped.
fn watch(first: RawPid, resources: &str, stops: &Receiver<()>) {
    let (mut stopped, mut has_warned) = (Vec::new(), false);
    loop {
        let pid = match stops.recv_timeout(POLL_INTERVAL) {
            Ok(()) => Some(first),
            Err(RecvTimeoutError::Timeout) => {
                let before = mem::replace(&mut stopped, find_stopped(first));
                has_warned &= !stopped.is_empty();
                let unchanged = stopped.iter().find(|process| before.contains(process));
                unchanged.map(|process| process.pid)
            }
            Err(RecvTimeoutError::Disconnected) => return,
        };
        if let Some(pid) = pid
            && !mem::replace(&mut has_warned, true)
        {
            print_notice(&format!(
                "process {pid} of the command is stopped, but fencepost keeps renewing {resources}\n  \
                 Continue it with `kill -CONT {pid}`, or kill it. --at-most limits how long a command keeps its lock."
            ));
        }
    }
}

#[derive(PartialEq)]
struct StoppedProcess {
    pid: RawPid,
    /// Changes if the process runs between two stops, as it does below `strace`.
    context_switches: Option<String>,
}

/// Returns those of `first` and its descendants that a signal or a debugger has stopped. Without `/proc`, it finds none.
fn find_stopped(first: RawPid) -> Vec<StoppedProcess> {
    let (mut unvisited, mut stopped) = (vec![first], Vec::new());
    while let Some(pid) = unvisited.pop() {
        let status = fs::read(format!("/proc/{pid}/status")).unwrap_or_default();
        let status = String::from_utf8_lossy(&status);
        let field = |name| status.lines().find_map(|line| line.strip_prefix(name));
        if field("State:\t").is_some_and(|state| state.starts_with(['T', 't'])) {
            let context_switches = field("voluntary_ctxt_switches:").map(str::to_owned);
            stopped.push(StoppedProcess {
                pid,
                context_switches,
            });
        }
        let threads = fs::read_dir(format!("/proc/{pid}/task"));
        for thread in threads.into_iter().flatten().flatten() {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            unvisited.extend(children.split_whitespace().flat_map(str::parse::<RawPid>));
        }
    }
    stopped
}
