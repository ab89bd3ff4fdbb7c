//! The harness side of a client process: commands, messages and signals.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{ChildStdout, Stdio},
    thread,
    time::Duration,
};

use fencepost_testing::{binary::rerun_test, process::Process};
use tokio::sync::mpsc::UnboundedSender;

use crate::{
    client::{CONFIG_VARIABLE, MESSAGE_PREFIX},
    protocol::{ClientCommand, ClientConfig, ClientMessage},
};

/// A running client process. Dropping it kills the process, even if it is stopped.
pub(crate) struct ClientProcess {
    number: u64,
    pub(crate) process: Process,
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
        let mut process = Process::spawn(
            rerun_test(test)
                .env(CONFIG_VARIABLE, serde_json::to_string(config).unwrap())
                .stdin(Stdio::piped())
                .stdout(Stdio::piped()),
        );
        let stdout = process.child.stdout.take().unwrap();
        let number = config.number;
        thread::spawn(move || read_messages(number, stdout, &messages));
        Self { number, process }
    }

    /// Sends a command. A stopped process reads it when it resumes.
    pub(crate) fn send(&mut self, command: ClientCommand) {
        let stdin = self.process.child.stdin.as_mut().unwrap();
        let line = serde_json::to_string(&command).unwrap();
        writeln!(stdin, "{line}").unwrap_or_else(|error| panic!("client {}: {error}", self.number));
    }

    /// Waits until the process exits successfully.
    pub(crate) async fn wait_for_exit(mut self, within: Duration) {
        let code = self.process.wait_for_exit(within).await;
        assert_eq!(code, 0, "client {}", self.number);
    }

    /// Panics if the process has exited.
    pub(crate) fn assert_alive(&mut self) {
        if let Some(status) = self.process.try_exit() {
            panic!("client {} exited: {status}", self.number);
        }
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
