//! `fencepost cluster update-node --old-process-gone`.

use std::time::Duration;

use fencepost::{Error, ErrorKind};
use futures_util::future::join_all;

use super::super::caller::{Caller, NextStep};
use super::super::exit::{self, Failure, UNAVAILABLE};
use super::super::{console, duration};
use super::answers::Answers;

/// For an election and the change of the members. A longer `--timeout` extends it.
const WAIT: Duration = Duration::from_secs(20);

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Confirms the move to all running nodes until a leader has recorded it. A node that restarts forgets the confirmation.
pub(super) async fn run(caller: &Caller, id: u64, address: &str) -> exit::CommandResult {
    let again = NextStep::repeat("Repeat the command:");
    let report = |error: Error| caller.report_error(&error, &again);
    let deadline = caller.client.now().plus(WAIT);
    let mut progress = console::ProgressLine::default();
    loop {
        let confirmed = confirm_to_all(caller, id, address).await.map_err(report)?;
        progress.show(format!(
            "{confirmed}; waiting for a leader to record the address"
        ));
        let error = match caller.client.update_node(id, address).await {
            Ok(()) => return Ok(()),
            Err(error) => error,
        };
        // The leader refuses until it has recorded the address.
        let is_early = matches!(error.kind(), ErrorKind::Refused);
        if !(is_early || error.may_retry() || error.can_have_had_effect()) {
            return Err(report(error));
        }
        if caller.client.now() >= deadline {
            let wait = duration::human(WAIT);
            let message =
                format!("{confirmed}, but no leader has recorded it within {wait}: {error}");
            let failure = Failure::new(UNAVAILABLE, message)
                .hint(
                    "A majority of the voters must run, and --endpoints must lead to all that do.",
                )
                .hint("If other nodes have moved too, run this command for each of them.");
            return Err(caller.report_failure("unavailable", failure));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns which nodes have accepted, as text. Fails if none has.
async fn confirm_to_all(caller: &Caller, id: u64, address: &str) -> Result<String, Error> {
    let client = &caller.client;
    let mut answers = Answers::default();
    answers
        .refresh(client, &client.status().await?.members)
        .await;
    let calls = answers
        .addresses()
        .into_iter()
        .map(async |(node, at)| (node, client.confirm_move(&at, id, address).await));
    let (mut accepted, mut failed) = (Vec::new(), Vec::new());
    for (node, result) in join_all(calls).await {
        match result {
            Ok(()) => accepted.push(node),
            Err(error) => failed.push((node, error)),
        }
    }
    if accepted.is_empty() && !failed.is_empty() {
        return Err(failed.swap_remove(0).1);
    }
    let failed = failed.iter();
    let failed: String = failed
        .map(|(node, error)| format!(", and node {node} does not ({error})"))
        .collect();
    Ok(format!(
        "the nodes {accepted:?} use the new address{failed}"
    ))
}
