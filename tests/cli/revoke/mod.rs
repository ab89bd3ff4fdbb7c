//! Revocations that wait for the holder, and how the other commands show them.

mod finalize;
mod shown;
mod waiting;

use std::process::Command;

use fencepost_testing::{binary, nodes::Cluster, running::Running};
use serde_json::Value;

use crate::{Run, finish};

/// One node with access control, whose operator is `ops`.
struct Site(Cluster);

impl Site {
    async fn start() -> Self {
        Self(crate::secured_node::secured_node().await.0)
    }

    /// `line` has the arguments, separated by blanks.
    fn command(&self, line: &str) -> Command {
        let arguments: Vec<_> = line.split(' ').collect();
        let mut command = self.0.as_client(binary::fencepost(&arguments));
        command
            .env("FENCEPOST_ENDPOINTS", self.0.endpoints())
            .env("FENCEPOST_TIMEOUT", "50s");
        command
    }

    async fn run(&self, line: &str) -> Run {
        finish(&mut self.command(line).into()).await
    }

    async fn text(&self, line: &str) -> String {
        let run = self.run(line).await;
        assert_eq!(run.code, Some(0), "{line}: {}", run.stderr);
        run.stdout
    }

    async fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} -o json")).await.json()
    }

    /// Gives `resource` to the holder `ann`, and returns the token.
    async fn take(&self, resource: &str, ttl: &str) -> String {
        let line = format!("acquire {resource} -H ann --take-over --ttl {ttl} --quiet");
        self.text(&line).await.trim().to_owned()
    }

    /// Starts `revoke`, and returns once it waits.
    fn begin(&self, arguments: &str) -> Running {
        let mut running = Running::start(&mut self.command(&format!("revoke {arguments}")));
        running.wait_for("A dead holder may keep its lock");
        running
    }
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing in:\n{text}");
    }
}

/// Waits for the end of a command, checks its exit code, and returns its object.
#[track_caller]
fn final_json(running: Running, code: i32) -> Value {
    let printed = crate::holding::expect_code(running, code);
    let object = printed.lines().find(|line| line.starts_with('{'));
    serde_json::from_str(object.expect(&printed)).unwrap()
}
