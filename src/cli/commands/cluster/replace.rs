//! `fencepost cluster replace-node`.

use std::time::Duration;

use fencepost::{Error, NodeStatus, ReplaceOutcome};
use serde::Serialize;

use super::catch_up::no_such_node;
use super::members::append_fault_tolerance;
use super::node_name::{self, NodeName};
use crate::output::console;
use crate::output::exit::{self, Failure, UNAVAILABLE};
use crate::session::answers::best_status;
use crate::session::caller::{Caller, NextStep};
use crate::text::duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
First start a node at the peer address of the lost one: with its settings, but without node_id, and with an \
empty data directory. Once the lost node has been silent for 30 s, the cluster adds the new one under a new id, waits \
until it has caught up, removes the lost one, and gives the new one its vote.

If this command is interrupted after the new node was added, the cluster continues by itself. Nodes with --auto-replace \
need no command. A node that runs with its data is never replaced, so the command is safe to repeat.

Examples:
  fencepost cluster replace-node 2
  fencepost cluster replace-node node-2.example.org")]
pub(super) struct Args {
    /// Id or address of the node that lost its data directory
    #[arg(value_parser = node_name::parse)]
    node: NodeName,
    /// How long to wait for the end of the replacement
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "5m")]
    wait: Duration,
}

#[derive(Serialize)]
struct ReplacedJson {
    outcome: &'static str,
    node_id: u64,
    new_node_id: u64,
}

pub(super) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let old = args.node.resolve(&caller, node_name::replaced).await?;
    let deadline = caller.client.now().plus(args.wait);
    let again = NextStep::repeat("Repeat the command:");
    let status = best_status(&caller.client).await;
    let status = status.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
    let member = status.members.iter().find(|member| member.node_id == old);
    let address = &member
        .ok_or_else(|| no_such_node(&caller, old))?
        .peer_address;
    let (wait, mut progress) = (duration::human(args.wait), console::ProgressLine::default());
    loop {
        let waiting_for = match advance(&caller, old, address).await {
            Ok(Stage::Done(new)) => return report(&caller, old, new).await,
            Ok(Stage::WaitingFor(what)) => what,
            Err(error) if error.may_retry() || error.can_have_had_effect() => {
                format!("the cluster ({error})")
            }
            Err(error) => return Err(caller.report_error(&error, &again)),
        };
        if caller.client.now() >= deadline {
            let message = format!(
                "node {old} was not replaced within {wait}: still waiting for {waiting_for}"
            );
            let failure = Failure::new(UNAVAILABLE, message)
                .hint("If `fencepost cluster status` shows the new node, the cluster continues by itself.");
            return Err(caller.report_failure("unavailable", failure));
        }
        progress.show(format!("waiting up to {wait} for {waiting_for}"));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

enum Stage {
    /// With the id of the new node.
    Done(u64),
    WaitingFor(String),
}

/// Repeats the request for as long as the old node is a member, because a new node may be lost as well.
async fn advance(caller: &Caller, old: u64, address: &str) -> Result<Stage, Error> {
    let status = best_status(&caller.client).await?;
    if let Some(stage) = stage_after_removal(&status, old, address) {
        return Ok(stage);
    }
    Ok(match caller.client.replace_node(old).await {
        Ok(ReplaceOutcome::Started(new)) => catching_up(new),
        Ok(ReplaceOutcome::WaitingFor(what)) => Stage::WaitingFor(what),
        Ok(_) => Stage::WaitingFor("the leader".to_owned()),
        // The leader may have removed the old node since the status.
        Err(error) => {
            let status = best_status(&caller.client).await?;
            stage_after_removal(&status, old, address).ok_or(error)?
        }
    })
}

fn stage_after_removal(status: &NodeStatus, old: u64, address: &str) -> Option<Stage> {
    let members = || status.members.iter();
    if members().any(|member| member.node_id == old) {
        return None;
    }
    let new = members().find(|member| member.peer_address == address)?;
    Some(match new.voter {
        true => Stage::Done(new.node_id),
        false => catching_up(new.node_id),
    })
}

fn catching_up(new: u64) -> Stage {
    Stage::WaitingFor(format!("node {new} to catch up and get its vote"))
}

async fn report(caller: &Caller, old: u64, new: u64) -> exit::CommandResult {
    let human =
        append_fault_tolerance(caller, format!("Node {new} has replaced node {old}.")).await;
    let json = ReplacedJson {
        outcome: "replaced",
        node_id: old,
        new_node_id: new,
    };
    caller.print(&human, &json)
}
