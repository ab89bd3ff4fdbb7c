//! Runs the binary, alone or with a cluster.

use std::process::Output;

use fencepost_testing::{nodes::Cluster, running::PATIENCE};

/// A timeout that a test lets expire, but only after a node has answered, also on a busy machine.
pub(crate) const SHORT_TIMEOUT: &str = "3s";

/// The result of a run of the binary.
pub(crate) struct Run {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Run {
    /// Standard error contains this text.
    #[track_caller]
    pub(crate) fn assert_reports(&self, text: &str) {
        assert!(self.stderr.contains(text), "no {text:?} in {}", self.stderr);
    }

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
    let mut command = tokio::process::Command::from(fencepost_testing::binary::fencepost(&[]));
    command.env("NO_COLOR", "1").kill_on_drop(true);
    command
}

/// Starts three nodes that keep their leader even if other tests take most of the CPU time. An election would interrupt
/// calls, and raise the next token to the new leader's clock.
pub(crate) async fn stable_cluster() -> Cluster {
    let mut cluster = Cluster::new(3).await;
    cluster.set_flag("heartbeat", "200ms");
    cluster.set_flag("election-min", "4s");
    cluster.set_flag("election-max", "5s");
    cluster.start_and_wait().await;
    cluster
}

/// All HTTP addresses, as `bench --metrics` takes them.
pub(crate) fn http_addresses(cluster: &Cluster) -> String {
    let address = |node| cluster.layout.http_address(node).to_string();
    let addresses: Vec<_> = cluster.initial_members().map(address).collect();
    addresses.join(",")
}

/// Runs `fencepost` with these arguments and waits until it exits.
pub(crate) async fn fencepost(args: &[&str]) -> Run {
    finish(binary().args(args)).await
}

/// Runs a command and waits until it exits, with a time limit.
pub(crate) async fn finish(command: &mut tokio::process::Command) -> Run {
    let output = tokio::time::timeout(PATIENCE, command.kill_on_drop(true).output());
    let Output {
        status,
        stdout,
        stderr,
    } = output
        .await
        .expect("the command ends within a minute")
        .unwrap_or_else(|error| panic!("cannot start {:?}: {error}", command.as_std()));
    Run {
        code: status.code(),
        stdout: String::from_utf8(stdout).unwrap(),
        stderr: String::from_utf8(stderr).unwrap(),
    }
}
