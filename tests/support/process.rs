//! A child process, and the signals that tests send to it.

use std::{
    fs::{self, File},
    os::unix::process::ExitStatusExt,
    path::Path,
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{
    Pid, Resource, Signal, WaitId, WaitIdOptions, getrlimit, kill_process, setrlimit, waitid,
};

use crate::waiting::{block_until, eventually};

/// A running process. Dropping it kills it, even if it is stopped.
pub struct Process {
    /// For its pipes.
    pub child: Child,
    command: String,
    exit_code: Option<i32>,
}

impl Process {
    pub fn spawn(command: &mut Command) -> Self {
        let child = command
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        let command = format!("{command:?}");
        Self {
            child,
            command,
            exit_code: None,
        }
    }

    /// Starts a process whose output is appended to `log`.
    pub fn with_log(command: &mut Command, log: &Path) -> Self {
        let log = File::options().create(true).append(true).open(log).unwrap();
        command.stdout(log.try_clone().unwrap()).stderr(log);
        Self::spawn(command.stdin(Stdio::null()))
    }

    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// A number in `/proc/PID/status`, such as `Threads`. Sizes, such as `VmRSS`, are in KiB.
    pub fn status(&self, name: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let value = status
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let number = value.and_then(|value| value.split_whitespace().next()?.parse().ok());
        number.unwrap_or_else(|| panic!("{} has no number for {name}", self.command))
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal)
            .unwrap_or_else(|error| panic!("{}: {error}", self.command));
    }

    /// Sends SIGKILL: the process flushes nothing and closes nothing.
    pub fn kill(mut self) {
        self.kill_and_wait();
    }

    /// Sends SIGSTOP. The process keeps its sockets and its memory.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Sends SIGSTOP and waits until all threads have stopped.
    pub fn pause_and_wait(&self) {
        self.pause();
        let stopped = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.pid()), stopped).unwrap();
    }

    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends SIGTERM, without waiting for the exit.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    pub fn try_exit(&mut self) -> Option<ExitStatus> {
        let status = self.child.try_wait().unwrap();
        self.exit_code = status.map(exit_code);
        status
    }

    /// The exit code, or 128 plus the signal, if the process has ended. Its status stays for [`Self::try_exit`].
    pub fn peek_exit(&self) -> Option<i32> {
        let exited = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        match waitid(WaitId::Pid(self.pid()), exited) {
            Ok(status) => {
                let status = status?;
                let signal = status.terminating_signal();
                status.exit_status().or(signal.map(|signal| 128 + signal))
            }
            // `try_exit` has taken the status from the system.
            Err(_) => self.exit_code,
        }
    }

    /// Waits until the process exits by itself, and returns its exit code.
    pub async fn wait_for_exit(&mut self, within: Duration) -> i32 {
        let what = format!("{} exits", self.command);
        exit_code(eventually(&what, within, async || self.try_exit()).await)
    }

    /// Blocks the thread until the process exits by itself.
    pub fn block_until_exit(&mut self) -> ExitStatus {
        let what = format!("{} exits", self.command);
        block_until(&what, || self.try_exit().is_some());
        self.child.wait().unwrap()
    }

    fn kill_and_wait(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill_and_wait();
    }
}

fn exit_code(status: ExitStatus) -> i32 {
    let by_signal = || 128 + status.signal().unwrap_or(0);
    status.code().unwrap_or_else(by_signal)
}

/// The nodes, clients and proxies of concurrent tests need more than the usual soft limit of 1,024.
pub fn raise_open_files_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
}
