//! Measures churn: creates and drops many leases, watches and waits, to show whether the nodes free their
//! memory.
//!
//! If memory grows with the number of past operations, a server eventually runs out of it. The benchmark
//! therefore reads the memory of each node after each round, which makes steady growth visible.

use std::fmt;
use std::time::Duration;

use fencepost::{AcquireOutcome, Client, Renewal, WatchOptions};
use fencepost_core::grant::Ttl;
use fencepost_core::resource::ResourceName;
use serde::Serialize;

use super::super::caller::NextStep;
use super::super::connection;
use super::super::exit::{self, Failure, UNEXPECTED, USAGE};
use super::fleet::{Fleet, LeaseNames, SetupError, acquire_failed};
use super::progress::print;
use super::usage::{CommonArgs, UsageSample, mebibytes};

/// The timeout of each wait. The benchmark always cancels the wait earlier.
const WAIT: Duration = Duration::from_secs(3_600);

const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause before the benchmark reads the memory of the nodes. In this time, the cluster removes requests
/// whose callers have disconnected.
const SETTLE_TIME: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each round acquires and releases its share of the resources, opens and drops its share of the watches, and \
cancels its share of the waits while they are in the queue of a held resource. Then the memory of every node \
is read. The first rounds fill buffers of fixed size (request ids, the history for watches, the newest log \
entries). After that the memory should stay constant, except for snapshots. --metrics is required.

Examples:
  fencepost bench churn --metrics 127.0.0.1:7300
  fencepost bench churn --cycles 1000000 --watches 50000 --waits 50000 --metrics 10.0.0.1:7300,10.0.0.2:7300")]
pub(super) struct Args {
    /// Total number of acquires and releases
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    cycles: u32,

    /// Total number of watches
    #[arg(long, default_value_t = 50_000)]
    watches: u32,

    /// Total number of waits
    #[arg(long, default_value_t = 50_000)]
    waits: u32,

    /// Number of rounds
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,

    /// Number of clients, each with its own connection
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    streams: u32,

    #[command(flatten)]
    common_args: CommonArgs,
}

/// The results. The field names are stable.
#[derive(Serialize)]
struct ChurnReport {
    operation: &'static str,
    cluster_id: String,
    version: String,
    streams: u32,
    /// The first element is the state before the load.
    rounds: Vec<ChurnRound>,
    /// Live leases at the end. Only those of other clients should remain.
    live_leases: u64,
}

/// The memory of the nodes after a number of operations.
#[derive(Serialize)]
struct ChurnRound {
    cycles: u32,
    watches: u32,
    waits: u32,
    node_resident_bytes: Vec<u64>,
}

pub(super) async fn run(args: &Args, options: &connection::Options) -> exit::CommandResult {
    if args.common_args.metrics.is_empty() {
        let message =
            "churn needs the memory of the nodes: give their HTTP addresses with --metrics";
        return Err(Failure::new(USAGE, message));
    }
    let fleet = Fleet::open(options, args.streams).await?;
    let before = fleet.status.live_leases;
    let mut rounds = vec![ChurnRound::after(
        args,
        0,
        &args.common_args.sample().await?,
    )];
    for round in 1..=args.rounds {
        cycles(args, &fleet, round).await?;
        watches(args, &fleet, round).await?;
        waits(args, &fleet, round).await?;
        tokio::time::sleep(SETTLE_TIME).await;
        let done = ChurnRound::after(args, round, &args.common_args.sample().await?);
        print(format_args!("{done}"));
        rounds.push(done);
    }
    let status = fleet.caller.client.status().await;
    let status = status.map_err(|error| fleet.caller.report_error(&error, &NextStep::none()))?;
    let report = ChurnReport {
        operation: "churn",
        cluster_id: fleet.status.cluster_id.clone(),
        version: fleet.status.version.clone(),
        streams: args.streams,
        rounds,
        live_leases: status.live_leases,
    };
    fleet.caller.print(&report.to_string(), &report)?;
    if report.live_leases > before {
        let left = report.live_leases - before;
        return Err(Failure::new(
            UNEXPECTED,
            format_args!("{left} leases were not released"),
        ));
    }
    Ok(())
}

/// Returns the share of `all` for `round`. The shares of all rounds add up to `all`.
fn share(all: u32, round: u32, rounds: u32) -> u32 {
    done_after(all, round, rounds) - done_after(all, round - 1, rounds)
}

/// Returns how many of `all` operations are done after `round`.
fn done_after(all: u32, round: u32, rounds: u32) -> u32 {
    let done = u64::from(all) * u64::from(round) / u64::from(rounds);
    u32::try_from(done).unwrap_or(u32::MAX)
}

async fn cycles(args: &Args, fleet: &Fleet, round: u32) -> exit::CommandResult {
    let prefix = format!("{}-cycle-{round}", args.common_args.prefix);
    let cycle = move |client: Client, number| {
        let names = LeaseNames::new(&prefix, number);
        async move {
            let names = names?;
            let renewal = names.clone().acquire(&client, Ttl::default()).await?;
            let released = client.release(&names.resource, &names.holder, renewal.token);
            released.await?;
            Ok(())
        }
    };
    let count = share(args.cycles, round, args.rounds);
    let what = format!("round {round}, acquired and released");
    fleet.run_numbered(&what, count, cycle).await?;
    Ok(())
}

/// Opens watches, waits for their first message, and drops them.
async fn watches(args: &Args, fleet: &Fleet, round: u32) -> exit::CommandResult {
    let prefix = args.common_args.prefix.clone();
    let open = move |client: Client, number: u32| {
        let mut watch = client.watch(WatchOptions::prefix(format!("{prefix}-watched-{number}/")));
        async move {
            match watch.next().await {
                Some(Ok(_)) => Ok(()),
                Some(Err(error)) => Err(SetupError::Call(error)),
                None => Err(Failure::new(UNEXPECTED, "a watch ended immediately").into()),
            }
        }
    };
    let count = share(args.watches, round, args.rounds);
    fleet
        .run_numbered(&format!("round {round}, watched"), count, open)
        .await?;
    Ok(())
}

/// Starts waits for a held resource, and cancels each wait once it is in the queue.
async fn waits(args: &Args, fleet: &Fleet, round: u32) -> exit::CommandResult {
    let count = share(args.waits, round, args.rounds);
    if count == 0 {
        return Ok(());
    }
    let prefix = format!("{}-waited", args.common_args.prefix);
    let blocked = LeaseNames::new(&prefix, 0)?;
    let client = fleet.caller.client.clone();
    let ttl = Ttl::try_from(WAIT).unwrap_or_default();
    let held = blocked.clone().acquire(&client, ttl).await;
    let held: Renewal = held.map_err(|error| fleet.setup_failure(error))?;
    let resource = blocked.resource.clone();
    let wait = move |client: Client, number: u32| {
        let names = LeaseNames::new(&prefix, number + 1);
        let resource = resource.clone();
        async move { join_and_cancel(&client, resource, names?).await }
    };
    let what = format!("round {round}, waited and cancelled");
    let waited = fleet.run_numbered(&what, count, wait).await;
    for client in &fleet.clients {
        client.finish().await;
    }
    let released = client
        .release(&blocked.resource, &blocked.holder, held.token)
        .await;
    waited?;
    released.map_err(|error| fleet.caller.report_error(&error, &NextStep::none()))?;
    Ok(())
}

/// Joins the queue of `resource`, and cancels the wait.
async fn join_and_cancel(
    client: &Client,
    resource: ResourceName,
    names: LeaseNames,
) -> Result<(), SetupError> {
    let mut request = client
        .acquire_request(resource.clone(), names.holder.clone(), Ttl::default())
        .wait(WAIT);
    let acquire = client.acquire_with(&mut request);
    let joined = async {
        loop {
            let inspection = client.position(&resource, &names.holder).await?;
            if inspection.position.is_some() {
                return Ok::<_, SetupError>(());
            }
        }
    };
    // Dropping the acquire withdraws the request.
    tokio::select! {
        outcome = acquire => match outcome? {
            AcquireOutcome::Granted(_) => Err(acquire_failed(&resource, "the resource was free").into()),
            AcquireOutcome::HeldByOther(by) => Err(acquire_failed(&resource, by).into()),
            AcquireOutcome::Ended(ended) => Err(acquire_failed(&resource, ended.how).into()),
            AcquireOutcome::LeftQueue(how) => Err(acquire_failed(&resource, how).into()),
        },
        result = tokio::time::timeout(JOIN_TIMEOUT, joined) => match result {
            Ok(result) => result,
            Err(_) => Err(acquire_failed(&resource, "the wait did not join the queue").into()),
        },
    }
}

impl ChurnRound {
    fn after(args: &Args, round: u32, sample: &UsageSample) -> Self {
        let done = |all| done_after(all, round, args.rounds);
        Self {
            cycles: done(args.cycles),
            watches: done(args.watches),
            waits: done(args.waits),
            node_resident_bytes: sample.resident_bytes(),
        }
    }
}

impl fmt::Display for ChurnRound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "after {:>9} cycles, {:>7} watches, {:>7} waits: {}",
            self.cycles,
            self.watches,
            self.waits,
            mebibytes(&self.node_resident_bytes)
        )
    }
}

impl fmt::Display for ChurnReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "churn: resident memory of the nodes\n")?;
        for round in &self.rounds {
            writeln!(f, "  {round}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up_to_the_total() {
        for (all, rounds) in [(1_000_000, 10), (7, 3), (2, 10), (0, 4)] {
            let shares: u32 = (1..=rounds).map(|round| share(all, round, rounds)).sum();
            assert_eq!(shares, all, "{rounds} rounds");
        }
    }
}
