//! Waits until a new node has caught up with the leader and prints the progress on standard error.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use fencepost::Role;

use super::super::caller::{Caller, NextStep};
use super::super::duration;
use super::super::exit::{Failure, REFUSED, UNAVAILABLE};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits until `node_id` has all log entries that the leader had at the previous check.
pub(super) async fn wait(caller: &Caller, node_id: u64, timeout: Duration) -> Result<(), Failure> {
    let deadline = caller.client.now().plus(timeout);
    let mut progress = Progress::new(node_id);
    let mut goal = None;
    loop {
        let status = caller.client.status().await;
        let status = status.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
        let Some(member) = status
            .members
            .iter()
            .find(|member| member.node_id == node_id)
        else {
            return Err(no_such_node(caller, node_id));
        };
        // Only the leader knows the progress. Without a leader, keep polling.
        if let Some(matched) = member.matched_index {
            if goal.is_some_and(|goal| matched >= goal) {
                progress.done(matched);
                return Ok(());
            }
            progress.show(matched, status.last_log_index);
            goal = Some(status.last_log_index);
        } else if status.role == Role::Leader {
            progress.show(0, status.last_log_index);
        } else {
            progress.wait_for_leader();
        }
        if caller.client.now() >= deadline {
            let message = format!(
                "node {node_id} has not caught up within {}",
                duration::human(timeout)
            );
            let failure = Failure::new(UNAVAILABLE, message)
                .hint("The node continues to catch up; `fencepost cluster status` shows the progress.")
                .hint(format_args!(
                    "Then make it a voter: fencepost cluster promote {node_id}"
                ));
            return Err(caller.report_failure("unavailable", failure));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) fn no_such_node(caller: &Caller, node_id: u64) -> Failure {
    let message = format!("the cluster has no node {node_id}");
    let failure =
        Failure::new(REFUSED, message).hint("`fencepost cluster status` lists the nodes.");
    caller.report_failure("no_such_node", failure)
}

/// Updates a single line on a terminal. Otherwise prints a line for each change.
struct Progress {
    node_id: u64,
    is_terminal: bool,
    last_shown: Option<(u64, u64)>,
    is_waiting: bool,
}

impl Progress {
    fn new(node_id: u64) -> Self {
        Self {
            node_id,
            is_terminal: io::stderr().is_terminal(),
            last_shown: None,
            is_waiting: false,
        }
    }

    fn show(&mut self, matched: u64, last: u64) {
        self.is_waiting = false;
        if self.last_shown.replace((matched, last)) == Some((matched, last)) {
            return;
        }
        let percent = matched
            .min(last)
            .saturating_mul(100)
            .checked_div(last)
            .unwrap_or(100);
        let line = format!(
            "node {} has {matched} of {last} log entries ({percent} %)",
            self.node_id
        );
        self.write(&line, false);
    }

    fn wait_for_leader(&mut self) {
        if !std::mem::replace(&mut self.is_waiting, true) {
            self.write("no leader is known; waiting for one", true);
        }
    }

    fn done(&mut self, matched: u64) {
        let line = format!("node {} has caught up at log entry {matched}", self.node_id);
        self.write(&line, true);
    }

    /// Ignores write errors, because the command also works without progress messages.
    fn write(&self, line: &str, last: bool) {
        let mut stderr = io::stderr().lock();
        let _ = match (self.is_terminal, last) {
            (true, false) => write!(stderr, "\r\x1b[K{line}"),
            (true, true) => writeln!(stderr, "\r\x1b[K{line}"),
            (false, _) => writeln!(stderr, "{line}"),
        };
        let _ = stderr.flush();
    }
}
