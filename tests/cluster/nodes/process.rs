//! One `fencepost serve` process, and the signals that tests send to it.

use std::{
    fs::File,
    os::unix::process::ExitStatusExt,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::waiting::eventually;

pub(crate) const FENCEPOST: &str = env!("CARGO_BIN_EXE_fencepost");

/// The program that nodes run: `FENCEPOST_TEST_BINARY`, or else this build.
pub(crate) fn default_binary() -> String {
    std::env::var("FENCEPOST_TEST_BINARY").unwrap_or_else(|_| FENCEPOST.to_owned())
}

/// A running process. Dropping it kills it, even if it is stopped.
pub(crate) struct NodeProcess {
    node: u64,
    child: Child,
}

impl NodeProcess {
    /// Starts a node. Its output is appended to `log`.
    pub(crate) fn spawn(node: u64, mut command: Command, log: &PathBuf) -> Self {
        let log = File::options().create(true).append(true).open(log).unwrap();
        let child = command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        Self { node, child }
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    fn signal(&self, signal: Signal) {
        let pid = self.pid();
        kill_process(pid, signal).unwrap_or_else(|error| panic!("node {}: {error}", self.node));
    }

    /// Sends SIGKILL: the process flushes nothing and closes nothing.
    pub(crate) fn kill(mut self) {
        self.kill_and_wait();
    }

    /// Sends SIGSTOP. The process keeps its sockets and its memory.
    pub(crate) fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Sends SIGSTOP and waits until all threads have stopped.
    pub(crate) fn pause_and_wait(&self) {
        self.pause();
        let stopped = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.pid()), stopped).unwrap();
    }

    pub(crate) fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends SIGTERM, without waiting for the exit.
    pub(crate) fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    pub(crate) fn try_exit(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Waits until the process exits by itself, and returns its exit code.
    pub(crate) async fn wait_for_exit(&mut self, within: Duration) -> i32 {
        let what = format!("node {} exits", self.node);
        let status = eventually(&what, within, async || self.try_exit()).await;
        status
            .code()
            .unwrap_or_else(|| 128 + status.signal().unwrap_or(0))
    }

    fn kill_and_wait(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        self.kill_and_wait();
    }
}

/// A command without the `FENCEPOST_` variables of the test's own environment.
pub(crate) fn clean_command(program: &str) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("FENCEPOST_")) {
        command.env_remove(name);
    }
    command
}
