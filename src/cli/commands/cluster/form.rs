//! `fencepost cluster form`.

use std::time::{Duration, SystemTime};

use fencepost::{Cause, Error, ErrorKind};
use fencepost_core::grant::ClusterId;
use futures_util::future::join_all;
use serde::Serialize;

#[cfg(feature = "node")]
use super::setup::Directory;
use crate::output::console;
use crate::output::exit::{self, Failure, REFUSED, UNAVAILABLE, UNEXPECTED};
use crate::session::caller::{Caller, NextStep};
use crate::session::quorum::quorum_warning;
use crate::text::duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Nodes with empty data directories form no cluster by themselves, because their volumes may only be missing. Start all nodes \
of a new cluster, and run this command as an operator. It returns when the cluster has a leader. If the endpoints have a \
working cluster already, it forms none and succeeds, so you can repeat it.

With --dir, it also records the cluster's id in that directory, and pins it in app.env. A directory that has an id forms no \
other cluster. Without --dir, --endpoints must include the node with the lowest id.

It refuses with exit code 3 if a node has seen a cluster, if the nodes lack the setting `issuer` or differ in `peers` or \
`issuer`, or if they have another cluster than the directory.

Never run it whenever a node or a machine starts. If all volumes are missing, the nodes look new, and their new cluster \
would grant locks that are still in use.

Examples:
  fencepost cluster form --dir prod    # after `cluster install` on each machine
  fencepost cluster form --endpoints node-1.example.org:7100
  fencepost cluster form --wait 10m    # while the nodes are still starting")]
pub(super) struct Args {
    /// How long to wait for all nodes, and for their leader
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "1m")]
    wait: Duration,
    /// Form no cluster after this time in UTC, such as 2026-03-01T02:00:00Z. For a job that could be started again later
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_rfc3339)]
    not_after: Option<SystemTime>,
    /// The caller belongs to a cluster that has formed before.
    #[arg(skip)]
    pub(super) knows_cluster: bool,
}

/// What this command has done to the cluster, if the cluster works.
#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    /// Nothing.
    Exists,
    /// A request may have formed the cluster, but its response was lost.
    Unknown,
    Formed,
}

impl Outcome {
    fn describe(self, cluster_id: &str) -> String {
        match self {
            Self::Exists => {
                format!("Cluster {cluster_id} has formed already.")
            }
            Self::Unknown => format!(
                "Cluster {cluster_id} works. This command may have formed it, but a node's response was lost."
            ),
            Self::Formed => format!("Formed cluster {cluster_id}."),
        }
    }

    /// The outcome after a round of requests.
    fn after(self, results: &[Result<(), Error>]) -> Self {
        let mut errors = results.iter().filter_map(|it| it.as_ref().err());
        if results.iter().any(Result::is_ok) {
            Self::Formed
        } else if errors.any(Error::can_have_had_effect) {
            Self::Unknown
        } else {
            self
        }
    }
}

#[derive(Serialize)]
struct FormedJson {
    outcome: Outcome,
    cluster_id: String,
}

pub(super) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let (outcome, cluster) = form(&args, &caller, |_| Ok(())).await?;
    report(&caller, outcome, cluster, "")
}

/// Also records the cluster in `directory`. A repeat finds the running cluster, and completes an interrupted run.
#[cfg(feature = "node")]
pub(super) async fn run_from(
    directory: &Directory,
    mut args: Args,
    caller: Caller,
) -> exit::CommandResult {
    args.knows_cluster |= directory.has_seen_cluster();
    directory.check_can_record()?;
    // A cluster that has no leader yet counts too.
    let formed = form(&args, &caller, |cluster| directory.record_cluster(cluster)).await;
    let reached = caller.client.cluster_id();
    let (outcome, cluster) = match formed {
        Ok(formed) => formed,
        Err(failure) => {
            console::warn(reached.and_then(|cluster| directory.check_cluster(cluster)))?;
            return Err(failure);
        }
    };
    let unfinished = |failure: Failure| {
        failure.hint(format_args!(
            "Cluster {cluster} works. Repeat the command to record and pin its id."
        ))
    };
    directory.record_cluster(cluster).map_err(unfinished)?;
    if let Some(mismatch) = directory.check_cluster(cluster) {
        return Err(caller.report_failure("refused", Failure::new(REFUSED, mismatch)));
    }
    let pin = directory.update_pin().map_err(unfinished)?;
    report(&caller, outcome, cluster, &pin)
}

/// Returns once the endpoints have a cluster with a leader. While it waits for one, it passes the cluster to `record`, because
/// the command may be interrupted.
async fn form(
    args: &Args,
    caller: &Caller,
    record: impl Fn(ClusterId) -> exit::CommandResult,
) -> Result<(Outcome, ClusterId), Failure> {
    let deadline = caller.client.now().plus(args.wait);
    let (wait, mut progress) = (duration::human(args.wait), console::ProgressLine::default());
    let mut outcome = Outcome::Exists;
    loop {
        let (mut has_cluster, seen) = (false, caller.client.cluster_id());
        let knows_cluster = args.knows_cluster || seen.is_some();
        // No node is asked to form a cluster while any endpoint has one.
        let obstacle = match caller.client.status().await {
            Ok(status) => match quorum_warning(&status) {
                None => {
                    let cluster = status.cluster_id.parse().map_err(|error| {
                        Failure::new(
                            UNEXPECTED,
                            format_args!("the node's cluster id is invalid: {error}"),
                        )
                    })?;
                    return Ok((outcome, cluster));
                }
                Some(warning) => {
                    has_cluster = true;
                    format!(
                        "cluster {} has formed, but has no leader.\n{warning}",
                        status.cluster_id
                    )
                }
            },
            Err(error) if !error.may_retry() => {
                return Err(caller.report_error(&error, &NextStep::none()));
            }
            Err(error) if outcome == Outcome::Formed => error.to_string(),
            // The known cluster may still be starting.
            Err(error) if knows_cluster && is_unanswered(&error) => error.to_string(),
            Err(error) => {
                check_may_form(args, seen, &error)
                    .map_err(|it| caller.report_failure("refused", it))?;
                let results = ask_all(caller).await;
                outcome = outcome.after(&results);
                match most_telling(results) {
                    Ok(()) => continue,
                    Err(error) if !is_final(&error) => error.to_string(),
                    // Another command may have been faster.
                    Err(_) if caller.client.status().await.is_ok() => continue,
                    Err(error) => return Err(caller.report_error(&error, &NextStep::none())),
                }
            }
        };
        if let Some(cluster) = caller.client.cluster_id() {
            record(cluster)?;
        }
        if caller.client.now() >= deadline {
            let message = format!("the nodes have no working cluster after {wait}: {obstacle}");
            let failure = Failure::new(UNAVAILABLE, message)
                .hint("Remove that obstacle, and repeat the command.");
            return Err(caller.report_failure("unavailable", failure));
        }
        // The advice for a lost quorum would mislead during the first election.
        progress.show(match has_cluster {
            true => format!("waiting up to {wait} for a leader"),
            false => format!("waiting up to {wait}: {obstacle}"),
        });
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The endpoints had the cluster `seen` earlier in this run. `no_cluster` says why none of them shows a cluster now.
#[expect(
    clippy::disallowed_methods,
    reason = "the limit must hold for later processes too, so it needs the wall clock"
)]
fn check_may_form(args: &Args, seen: Option<ClusterId>, no_cluster: &Error) -> exit::CommandResult {
    let (why, remedy) = if args.knows_cluster {
        (
            "FENCEPOST_CLUSTER_ID, --cluster-id or --dir names an earlier cluster",
            "If its disks are lost, follow \"Lost disks\" in docs/repairing-a-cluster.md, which runs this command without them. \
             If the variable belongs to another cluster, unset it.",
        )
    } else if seen.is_some() {
        (
            "the nodes have lost their cluster while this command waited",
            "Check their volumes. If the disks are lost, follow \"Lost disks\" in docs/repairing-a-cluster.md.",
        )
    } else if args.not_after.is_some_and(|end| SystemTime::now() > end) {
        (
            "the time of --not-after has passed",
            "If the cluster is new, run the command without this option.",
        )
    } else {
        return Ok(());
    };
    let message = format!("no cluster was formed, because {why}");
    Err(Failure::new(REFUSED, message).hint(remedy).hint(no_cluster))
}

/// Asks all endpoints, because only the nodes know which of them has the lowest id.
async fn ask_all(caller: &Caller) -> Vec<Result<(), Error>> {
    let endpoints = caller.client.endpoints();
    join_all(endpoints.iter().map(|at| caller.client.form_cluster(at))).await
}

fn most_telling(results: Vec<Result<(), Error>>) -> Result<(), Error> {
    let rank = |result: &Result<(), Error>| match result {
        Ok(()) => 0,
        Err(error) if is_final(error) => 1,
        Err(error) if is_unanswered(error) => 3,
        Err(_) => 2,
    };
    let best = results.into_iter().min_by_key(rank);
    best.expect("a client has an endpoint")
}

fn is_unanswered(error: &Error) -> bool {
    matches!(
        error.last_cause(),
        Some(Cause::Unreachable { .. } | Cause::NoAnswer { .. })
    )
}

fn is_final(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Refused)
        || !(error.may_retry() || error.can_have_had_effect())
}

/// `note` is a further line for people, or empty.
fn report(
    caller: &Caller,
    outcome: Outcome,
    cluster: ClusterId,
    note: &str,
) -> exit::CommandResult {
    let cluster_id = cluster.to_string();
    let human = format!("{}\n{note}", outcome.describe(&cluster_id));
    let json = FormedJson {
        outcome,
        cluster_id,
    };
    caller.print(&human, &json)
}
