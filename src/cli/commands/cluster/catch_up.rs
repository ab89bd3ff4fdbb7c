//! Waits until a new node has caught up with the leader and prints the progress on standard error.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use fencepost::{Client, NodeStatus, Role};

use super::stall;
use crate::output::console;
use crate::output::exit::{Failure, REFUSED, UNAVAILABLE};
use crate::session::answers::{Answers, best_status};
use crate::session::caller::{Caller, NextStep};
use crate::text::duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// After this time, a follower has noticed a dead leader, or has learned of a new member.
const FOLLOWER_DELAY: Duration = Duration::from_secs(3);

/// After this time without progress, the command looks for the reason.
const STALL_AFTER: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CatchUp {
    Done,
    /// The cluster has a leader, but the caller reaches neither this leader nor the node.
    Unknown,
}

enum Observation {
    /// The last entry of the node, and that of the cluster.
    Entries(u64, u64),
    NoLeader,
    NoSuchNode,
    OnlyFollowersAnswer,
}

async fn observe(client: &Client, status: &NodeStatus, node_id: u64) -> Observation {
    let mut members = status.members.iter();
    let member = members.find(|member| member.node_id == node_id);
    match (status.role, member) {
        (Role::Leader, None) => Observation::NoSuchNode,
        (Role::Leader, Some(member)) => {
            Observation::Entries(member.matched_index.unwrap_or(0), status.last_log_index)
        }
        _ if !status.in_touch => Observation::NoLeader,
        _ => {
            let mut answers = Answers::default();
            answers.refresh(client, member.cloned().as_slice()).await;
            match member.and_then(|member| answers.of(member).ok()) {
                Some(own) => Observation::Entries(own.last_log_index, status.last_log_index),
                None if member.is_some_and(|it| answers.why_blank(it).is_some()) => {
                    Observation::Entries(0, status.last_log_index)
                }
                None => Observation::OnlyFollowersAnswer,
            }
        }
    }
}

/// Waits until `node_id` has all log entries that the cluster had at the previous check.
pub(super) async fn wait(
    caller: &Caller,
    node_id: u64,
    timeout: Duration,
) -> Result<CatchUp, Failure> {
    let deadline = caller.client.now().plus(timeout);
    let mut progress = Progress::new(node_id);
    let (mut goal, mut unknown_since) = (None, None);
    let (mut reached, mut reached_at) = (None, caller.client.now());
    loop {
        let status = best_status(&caller.client).await;
        let status = status.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
        let seen = observe(&caller.client, &status, node_id).await;
        let mut obstacle = None;
        let now = caller.client.now();
        let since = unknown_since.take().unwrap_or(now);
        match seen {
            Observation::Entries(matched, _) if goal.is_some_and(|goal| matched >= goal) => {
                progress.done(matched);
                return Ok(CatchUp::Done);
            }
            Observation::Entries(matched, last) => {
                progress.show(matched, last);
                goal = Some(last);
                if reached.replace(matched).is_some_and(|old| old != matched) {
                    reached_at = now;
                }
                let stalled = now.since(reached_at);
                let member = status.members.iter().find(|it| it.node_id == node_id);
                if let Some(member) = member.filter(|_| matched < last && stalled >= STALL_AFTER) {
                    let why = stall::explain(&caller.client, &status, member, stalled).await;
                    progress.explain(obstacle.insert(why));
                }
            }
            Observation::NoLeader => progress.wait_for_leader(),
            Observation::NoSuchNode => return Err(no_such_node(caller, node_id)),
            Observation::OnlyFollowersAnswer if now.since(since) >= FOLLOWER_DELAY => {
                progress.unknown();
                return Ok(CatchUp::Unknown);
            }
            Observation::OnlyFollowersAnswer => unknown_since = Some(since),
        }
        if now >= deadline {
            return Err(timed_out(caller, node_id, timeout, obstacle));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn timed_out(
    caller: &Caller,
    node_id: u64,
    timeout: Duration,
    obstacle: Option<String>,
) -> Failure {
    let message = format!(
        "node {node_id} has not caught up within {}",
        duration::human(timeout)
    );
    let failure = match obstacle {
        Some(why) => Failure::new(UNAVAILABLE, format!("{message}: {why}"))
            .hint("The node stays a member, and the leader keeps trying; `fencepost cluster status` shows the progress."),
        None => Failure::new(UNAVAILABLE, message)
            .hint("The node continues to catch up; `fencepost cluster status` shows the progress."),
    };
    let next = format!("Then make it a voter: fencepost cluster promote {node_id}");
    caller.report_failure("unavailable", failure.hint(next))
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
    obstacle: String,
}

impl Progress {
    fn new(node_id: u64) -> Self {
        Self {
            node_id,
            is_terminal: io::stderr().is_terminal(),
            last_shown: None,
            is_waiting: false,
            obstacle: String::new(),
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

    /// Prints why there is no progress, unless that was the last reason too.
    fn explain(&mut self, obstacle: &str) {
        if obstacle == self.obstacle {
            return;
        }
        obstacle.clone_into(&mut self.obstacle);
        if self.is_terminal {
            self.write("", false);
            self.last_shown = None;
        }
        // The text comes from other machines.
        let _ = writeln!(
            console::stderr(),
            "node {} makes no progress: {obstacle}",
            self.node_id
        );
    }

    fn wait_for_leader(&mut self) {
        if !std::mem::replace(&mut self.is_waiting, true) {
            self.write("no leader is known; waiting for one", true);
        }
    }

    fn unknown(&self) {
        let id = self.node_id;
        let line = format!(
            "this command reaches neither the leader nor node {id}, and cannot show the progress"
        );
        self.write(&line, true);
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
