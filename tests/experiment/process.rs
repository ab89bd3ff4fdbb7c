//! The harness side of a client process: commands, messages and signals.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, ChildStdin, ChildStdout, Stdio},
    thread,
    time::Duration,
};

use fencepost_testing::{
    binary::clean_command,
    waiting::{TIMEOUT, eventually},
};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::sync::mpsc::UnboundedSender;

use crate::{
    client::{CONFIG_VARIABLE, MESSAGE_PREFIX},
    protocol::{ClientCommand, ClientConfig, ClientMessage},
};

/// A running client process. Dropping it kills the process, even if it is stopped.
pub(crate) struct ClientProcess {
    number: u64,
    child: Child,
    stdin: Option<ChildStdin>,
}

impl ClientProcess {
    /// Starts this binary again as a client. `test` is the name of the test that checks for a configuration.
    ///
    /// The calling thread must live as long as the process, because the kernel kills the process when the thread exits.
    pub(crate) fn spawn(
        test: &str,
        config: &ClientConfig,
        messages: UnboundedSender<(u64, ClientMessage)>,
    ) -> Self {
        let binary = std::env::current_exe().unwrap();
        let mut child = clean_command(binary)
            .args(["--exact", test, "--nocapture", "--test-threads=1"])
            .env(CONFIG_VARIABLE, serde_json::to_string(config).unwrap())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (stdin, stdout) = (child.stdin.take(), child.stdout.take().unwrap());
        let number = config.number;
        thread::spawn(move || read_messages(number, stdout, &messages));
        Self {
            number,
            child,
            stdin,
        }
    }

    /// Sends a command. A stopped process reads it when it resumes.
    pub(crate) fn send(&mut self, command: ClientCommand) {
        let stdin = self.stdin.as_mut().unwrap();
        let line = serde_json::to_string(&command).unwrap();
        writeln!(stdin, "{line}").unwrap_or_else(|error| panic!("client {}: {error}", self.number));
    }

    /// Sends SIGSTOP and waits until the process has stopped.
    pub(crate) async fn pause_and_wait(&self) {
        let pid = self.signal(Signal::STOP);
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let is_stopped = async || waitid(WaitId::Pid(pid), options).unwrap().map(|_| ());
        eventually("the client has stopped", TIMEOUT, is_stopped).await;
    }

    pub(crate) fn resume(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) -> Pid {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal).unwrap_or_else(|error| panic!("client {}: {error}", self.number));
        pid
    }

    /// Waits until the process exits successfully.
    pub(crate) async fn wait_for_exit(mut self, within: Duration) {
        let what = format!("client {} exits", self.number);
        let status = eventually(&what, within, async || self.child.try_wait().unwrap()).await;
        assert!(status.success(), "client {}: {status}", self.number);
    }

    /// Panics if the process has exited.
    pub(crate) fn assert_alive(&mut self) {
        if let Some(status) = self.child.try_wait().unwrap() {
            panic!("client {} exited: {status}", self.number);
        }
    }
}

impl Drop for ClientProcess {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn read_messages(
    number: u64,
    stdout: ChildStdout,
    messages: &UnboundedSender<(u64, ClientMessage)>,
) {
    for line in BufReader::new(stdout).lines().map_while(Result::ok) {
        let Some(message) = line.strip_prefix(MESSAGE_PREFIX) else {
            continue;
        };
        if messages
            .send((number, serde_json::from_str(message).unwrap()))
            .is_err()
        {
            return;
        }
    }
}
