//! `fencepost cluster update-node --old-process-gone`.

use std::{pin::pin, time::Duration};

use fencepost::{Error, ErrorKind};
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::output::console;
use crate::output::exit::{self, Failure, UNAVAILABLE};
use crate::session::answers::Answers;
use crate::session::caller::{Caller, NextStep};
use crate::text::duration;

/// For an election and the change of the members. A call that is running then still gets its `--timeout`.
const WAIT: Duration = Duration::from_secs(20);

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Confirms the move to all running nodes until a leader has recorded it. A node forgets the confirmation when it restarts,
/// or when the members change. And the client address of the moved node may become known only now.
pub(super) async fn run(caller: &Caller, id: u64, address: &str) -> exit::CommandResult {
    let again = NextStep::repeat("Repeat the command:");
    let report = |error: Error| caller.report_error(&error, &again);
    let mut confirmed = confirm_to_all(caller, id, address).await.map_err(report)?;
    let mut recorded = pin!(wait_until_recorded(caller, id, address));
    let mut progress = console::ProgressLine::default();
    let error = loop {
        progress.show(format!(
            "{confirmed}; waiting for a leader to record the address"
        ));
        let repeated = async {
            sleep(RETRY_INTERVAL).await;
            confirm_to_all(caller, id, address).await
        };
        tokio::select! {
            recorded = &mut recorded => match recorded {
                Ok(()) => return Ok(()),
                Err(error) => break error,
            },
            repeated = repeated => confirmed = repeated.unwrap_or(confirmed),
        }
    };
    if !is_early(&error) {
        return Err(report(error));
    }
    let wait = duration::human(WAIT);
    let message = format!("{confirmed}, but no leader has recorded it within {wait}: {error}");
    let failure = Failure::new(UNAVAILABLE, message)
        .hint("A majority of the voters must run, and --endpoints must lead to all that do, also to the moved node.")
        .hint("If other nodes have moved too, run this command for each of them.");
    Err(caller.report_failure("unavailable", failure))
}

async fn wait_until_recorded(caller: &Caller, id: u64, address: &str) -> Result<(), Error> {
    let deadline = caller.client.now().plus(WAIT);
    loop {
        match caller.client.update_node(id, address).await {
            Err(error) if is_early(&error) && caller.client.now() < deadline => {
                sleep(RETRY_INTERVAL).await;
            }
            result => return result,
        }
    }
}

/// There is no leader yet, or it refuses because it has not recorded the address yet.
fn is_early(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Refused) || error.may_retry() || error.can_have_had_effect()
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
