//! Tests of the `fencepost` binary: its output and its exit codes.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for timeouts, and fail by a panic"
)]

mod bench;
mod cert;
mod client_commands;
mod cluster;
mod completions_and_man;
mod demo;
mod dev;
mod election;
mod failures;
mod guard_help;
mod guard_register;
mod guard_sql;
mod help;
mod hold;
mod hold_in_cluster;
mod input_files;
mod lock_services;
mod membership;
mod output;
mod queue;
mod queue_in_cluster;
mod sample_configs;
mod scheduled_jobs;
mod secured_cluster;
mod shortest_ttl;
mod slewed_clock;
mod terminal;
mod unknown_outcome;
mod usage;
mod watch;

use std::process::Output;
use std::time::Duration;

/// The result of a run of the binary.
pub(crate) struct Run {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Run {
    /// The one JSON object on standard output.
    pub(crate) fn json(&self) -> serde_json::Value {
        assert_eq!(
            self.stdout.lines().count(),
            1,
            "one object on one line: {}",
            self.stdout
        );
        serde_json::from_str(&self.stdout).unwrap()
    }
}

/// The binary, without the `FENCEPOST_` variables of this environment.
pub(crate) fn binary() -> tokio::process::Command {
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_fencepost"));
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("FENCEPOST_")) {
        command.env_remove(name);
    }
    command.env("NO_COLOR", "1").kill_on_drop(true);
    command
}

/// Runs `fencepost` with these arguments and waits until it exits.
pub(crate) async fn fencepost(args: &[&str]) -> Run {
    finish(binary().args(args)).await
}

/// Runs a command and waits until it exits, with a time limit.
pub(crate) async fn finish(command: &mut tokio::process::Command) -> Run {
    let output = tokio::time::timeout(Duration::from_secs(60), command.output());
    let Output {
        status,
        stdout,
        stderr,
    } = output
        .await
        .expect("the command ends within a minute")
        .unwrap();
    Run {
        code: status.code(),
        stdout: String::from_utf8(stdout).unwrap(),
        stderr: String::from_utf8(stderr).unwrap(),
    }
}
