//! Holds many leases for a long time and measures the effect on other calls.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fencepost::{Client, HeldLock, HoldError};
use fencepost_core::grant::Ttl;
use serde::Serialize;
use tokio::task::JoinSet;

use super::super::acquire::millis;
use super::super::caller::NextStep;
use super::super::console::pluralize;
use super::super::exit::{self, Failure, UNEXPECTED};
use super::super::{connection, duration};
use super::calls;
use super::fleet::{Fleet, LeaseNames, SetupError, acquire_failed};
use super::latency::{LatencySummary, TABLE_HEADER, TableRow, rate};
use super::load::{self, Load, Window};
use super::progress::{print, with_progress};
use super::stats::{Operation, Stats};
use super::usage::{CommonArgs, Usage, UsageSample};

/// How often the progress is printed. Checking 100,000 leases takes CPU time.
const PROGRESS_PERIOD: Duration = Duration::from_secs(10);

/// How many releases run at the same time at the end.
const RELEASES_MAX: usize = 256;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each stream is a client with its own connection. It keeps its share of the leases alive as the client \
library does for every holder: it renews after a third of the TTL, with many leases in a message. For the \
comparison, other workers acquire and release resources for the time of --beside, once before the leases are \
acquired and once while they are held. If a lease is lost, the exit code is 1.

Examples:
  fencepost bench hold --leases 10000 --streams 100 --ttl 10s --duration 10m
  fencepost bench hold --leases 100000 --streams 100 --ttl 30s --duration 5m
  fencepost bench hold --metrics 127.0.0.1:7300     # counts the log entries of renewals, too")]
pub(super) struct Args {
    /// Number of leases
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    leases: u32,

    /// Number of clients that hold the leases, each with its own connection
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    streams: u32,

    /// Lease duration, 100ms to 24h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, default_value = "10s")]
    ttl: Ttl,

    /// How long to hold the leases, without the time of the comparison
    #[arg(long, short, value_name = "DURATION", value_parser = duration::parse, default_value = "1m")]
    duration: Duration,

    /// Duration of each of the two comparison loads; 0s for none
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "10s")]
    beside: Duration,

    /// Number of workers in the comparison loads
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    concurrency: u32,

    #[command(flatten)]
    common_args: CommonArgs,
}

/// The results. The field names are stable; latencies are in microseconds.
#[derive(Serialize)]
struct HoldReport {
    operation: &'static str,
    leases: u32,
    streams: u32,
    ttl_ms: u64,
    held_ms: u64,
    concurrency: u32,
    cluster_id: String,
    version: String,
    lost: u64,
    first_lost: Option<String>,
    /// Log entries of renewals per second, without other load. Without `--metrics` this is the growth of the
    /// whole log.
    renewal_entries_per_second: f64,
    /// Latency of an acquire before the leases were acquired.
    alone_us: Option<LatencySummary>,
    /// Latency of an acquire while the leases were held.
    beside_us: Option<LatencySummary>,
    p99_ratio: Option<f64>,
    /// Resources that the nodes used while there was no other load.
    spent: Usage,
}

pub(super) async fn run(args: &Args, options: &connection::Options) -> exit::CommandResult {
    let fleet = Fleet::open(options, args.streams).await?;
    let alone_us = measure_acquires(args, &fleet, "without the leases").await?;
    let held = hold_all(args, &fleet).await?;
    let period = RenewalPeriod::begin(args, &fleet).await?;
    let completed = wait(args, &fleet, &held).await?;
    let (renewal_entries_per_second, spent) = period.end(args, &fleet).await?;
    let held_ms = millis(fleet.caller.client.now().since(period.started));
    let beside_us = match completed {
        true => measure_acquires(args, &fleet, "while the leases are held").await?,
        false => None,
    };
    let (lost, first_lost) = count_lost(&held);
    let report = HoldReport {
        operation: "hold",
        leases: args.leases,
        streams: args.streams,
        ttl_ms: args.ttl.as_ms(),
        held_ms,
        concurrency: args.concurrency,
        cluster_id: fleet.status.cluster_id.clone(),
        version: fleet.status.version.clone(),
        lost,
        first_lost,
        renewal_entries_per_second,
        p99_ratio: ratio(alone_us.as_ref(), beside_us.as_ref()),
        alone_us,
        beside_us,
        spent,
    };
    fleet.caller.print(&report.to_string(), &report)?;
    release_all(held).await?;
    match lost {
        0 => Ok(()),
        _ => Err(Failure::new(UNEXPECTED, "leases were lost; see above")),
    }
}

/// Acquires all leases. The client library renews them in the background.
async fn hold_all(args: &Args, fleet: &Fleet) -> Result<Vec<HeldLock>, Failure> {
    let (prefix, ttl) = (format!("{}-held", args.common_args.prefix), args.ttl);
    let hold = move |client: Client, number| {
        let names = LeaseNames::new(&prefix, number);
        async move {
            let names = names?;
            let hold = client.hold(&names.resource).take_over(&names.holder);
            match hold.ttl(ttl).await {
                Ok(held) => Ok(held),
                Err(HoldError::Failed(error)) => Err(SetupError::from(error)),
                Err(refused) => Err(acquire_failed(&names.resource, refused).into()),
            }
        }
    };
    let held = fleet
        .run_numbered("acquiring leases", args.leases, hold)
        .await?;
    Ok(held.into_iter().flatten().collect())
}

/// Waits while the leases are held. Returns false on Ctrl-C.
async fn wait(args: &Args, fleet: &Fleet, held: &[HeldLock]) -> Result<bool, Failure> {
    let client = &fleet.caller.client;
    let end = client.now().plus(args.duration);
    let time = tokio::time::sleep(args.duration);
    let waited = with_progress(PROGRESS_PERIOD, time, || {
        let left = end.since(client.now()).as_secs();
        let (lost, _) = count_lost(held);
        print(format_args!(
            "holding, {left} s left: {lost} of {} lost",
            held.len()
        ));
    });
    Ok(waited.await?.is_some())
}

/// Returns the number of lost leases, and the reason for the first one.
fn count_lost(held: &[HeldLock]) -> (u64, Option<String>) {
    let mut lost = held.iter().filter_map(|held| held.check().err());
    let first = lost.next().map(|lost| lost.to_string());
    let others = u64::try_from(lost.count()).unwrap_or(u64::MAX);
    (others + u64::from(first.is_some()), first)
}

/// Runs the comparison load. Returns the latency of an acquire.
async fn measure_acquires(
    args: &Args,
    fleet: &Fleet,
    what: &str,
) -> Result<Option<LatencySummary>, Failure> {
    if args.beside.is_zero() {
        return Ok(None);
    }
    print(format_args!("acquiring and releasing {what}"));
    let load = Load {
        operation: Operation::AcquireRelease,
        concurrency: args.concurrency,
        resources: args.concurrency,
        ttl: Ttl::default(),
        prefix: format!("{}-beside", args.common_args.prefix),
    };
    let stats = Arc::new(Mutex::new(Stats::new(load.operation)));
    let warm_up = args.beside / 10;
    let window = Window::after(fleet.caller.client.now(), warm_up, args.beside);
    calls::run_load(&fleet.caller, &load, window, &stats).await?;
    let latency = load::lock(&stats).latencies().remove("acquire");
    Ok(latency.filter(|latency| latency.count > 0))
}

fn ratio(alone: Option<&LatencySummary>, beside: Option<&LatencySummary>) -> Option<f64> {
    let (alone, beside) = (alone?, beside?);
    Some(beside.p99 as f64 / alone.p99.max(1) as f64)
}

async fn release_all(held: Vec<HeldLock>) -> exit::CommandResult {
    print(format_args!("releasing {}", pluralize(held.len(), "lease")));
    let all = async {
        let mut releasing = JoinSet::new();
        for held in held {
            releasing.spawn(async move { drop(held.release().await) });
            if releasing.len() >= RELEASES_MAX {
                releasing.join_next().await;
            }
        }
        while releasing.join_next().await.is_some() {}
    };
    with_progress(PROGRESS_PERIOD, all, || ()).await?;
    Ok(())
}

struct RenewalPeriod {
    started: fencepost::BootInstant,
    before: UsageSample,
    log_index: u64,
}

impl RenewalPeriod {
    async fn begin(args: &Args, fleet: &Fleet) -> Result<Self, Failure> {
        Ok(Self {
            log_index: log_index(fleet).await?,
            before: args.common_args.sample().await?,
            started: fleet.caller.client.now(),
        })
    }

    /// Returns the log entries of renewals per second, and the usage.
    async fn end(&self, args: &Args, fleet: &Fleet) -> Result<(f64, Usage), Failure> {
        let time = fleet.caller.client.now().since(self.started);
        let spent = args.common_args.usage_since(&self.before, time).await?;
        let grown = log_index(fleet).await?.saturating_sub(self.log_index);
        let entries = spent.entries_per_second("renew");
        let entries = entries.unwrap_or_else(|| rate(grown, time));
        Ok((entries, spent.for_operations(u64::from(args.leases))))
    }
}

async fn log_index(fleet: &Fleet) -> Result<u64, Failure> {
    let caller = &fleet.caller;
    let status = caller.client.status().await;
    let status = status.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
    Ok(status.last_log_index)
}

impl fmt::Display for HoldReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: {} of {} on {}, {:.1} s",
            self.operation,
            pluralize(self.leases, "lease"),
            duration::human_ms(self.ttl_ms),
            pluralize(self.streams, "stream"),
            Duration::from_millis(self.held_ms).as_secs_f64(),
        )?;
        writeln!(f, "\n  {} lost", self.lost)?;
        if let Some(first) = &self.first_lost {
            writeln!(f, "    the first: {first}")?;
        }
        let entries = self.renewal_entries_per_second;
        writeln!(f, "  {entries:.1} log entries per second for renewals")?;
        self.spent.write_to(f)?;
        let (Some(alone), Some(beside)) = (&self.alone_us, &self.beside_us) else {
            return Ok(());
        };
        let workers = pluralize(self.concurrency, "worker");
        writeln!(
            f,
            "\n  Latency of an acquire by {workers}, without and with the leases:\n\n{TABLE_HEADER}"
        )?;
        writeln!(f, "{}", TableRow("without", alone))?;
        writeln!(f, "{}", TableRow("with", beside))?;
        writeln!(
            f,
            "\n  p99 with the leases: {:.2} times the p99 without",
            self.p99_ratio.unwrap_or(0.0)
        )
    }
}
