//! Measures renewals: how many leases per second a cluster keeps alive, and at what cost.
//!
//! Some other lock services answer keep-alives from the memory of the leader. Here each renewal is written to the
//! log, so that no failover loses it, and many renewals share a log entry. Only acknowledged renewals count.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fencepost::{Client, RenewOutcome, Renewal};
use fencepost_core::grant::Ttl;
use serde::Serialize;
use tokio::task::JoinSet;

use super::super::acquire::millis;
use super::super::console::pluralize;
use super::super::exit::{self, Failure, UNAVAILABLE};
use super::super::{connection, duration};
use super::fleet::Fleet;
use super::latency::{LatencyHistogram, LatencySummary, TABLE_HEADER, TableRow, rate};
use super::load::Window;
use super::progress::{print, with_progress};
use super::stats::{ErrorCounts, write_errors};
use super::usage::{CommonArgs, Usage};

/// The highest number of leases in one message.
const LEASES_PER_MESSAGE_MAX: i64 = 400;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each stream is a client with its own connection. The result counts leases, even if many of them share a \
message. A program with many leases renews them together, as with --per-message 400. One lease per message \
is the load of many programs with one lease each.

Examples:
  fencepost bench keep-alive --streams 64 --in-flight 16
  fencepost bench keep-alive --streams 4 --in-flight 4 --per-message 400
  fencepost bench keep-alive --metrics 127.0.0.1:7300     # includes the usage of the nodes")]
pub(super) struct Args {
    /// Number of clients, each with its own connection
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    streams: u32,

    /// Number of messages that each client has in flight
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    in_flight: u32,

    /// Number of leases in each message
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=LEASES_PER_MESSAGE_MAX))]
    per_message: u32,

    /// Duration of the measurement
    #[arg(long, short, value_name = "DURATION", value_parser = duration::parse, default_value = "10s")]
    duration: Duration,

    /// Duration of the warm-up before the measurement
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "2s")]
    warm_up: Duration,

    /// Lease duration, 100ms to 24h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, default_value = "1m")]
    ttl: Ttl,

    #[command(flatten)]
    common_args: CommonArgs,
}

#[derive(Default)]
struct KeepAliveStats {
    /// Renewed leases, including the warm-up.
    all: u64,
    /// Renewed leases within the window.
    renewed: u64,
    lost: u64,
    errors: ErrorCounts,
    messages: LatencyHistogram,
}

/// The results. The field names are stable; latencies are in microseconds per message.
#[derive(Serialize)]
struct KeepAliveReport {
    operation: &'static str,
    streams: u32,
    in_flight: u32,
    per_message: u32,
    leases: u32,
    ttl_ms: u64,
    duration_ms: u64,
    cluster_id: String,
    version: String,
    renewed: u64,
    per_second: f64,
    lost: u64,
    failed: u64,
    errors: BTreeMap<String, u64>,
    latency_us: LatencySummary,
    spent: Usage,
}

pub(super) async fn run(args: &Args, options: &connection::Options) -> exit::CommandResult {
    let leases = args.streams * args.in_flight * args.per_message;
    let fleet = Fleet::open(options, args.streams).await?;
    let held = fleet
        .acquire_leases(&args.common_args.prefix, leases, args.ttl)
        .await?;
    let caller = &fleet.caller;
    let before = args.common_args.sample().await?;
    let started = caller.client.now();
    let window = Window::after(started, args.warm_up, args.duration);
    let stats = Arc::new(Mutex::new(KeepAliveStats::default()));
    renew_all(args, &fleet, held, window, &stats).await?;
    let now = caller.client.now();
    let spent = args
        .common_args
        .usage_since(&before, now.since(started))
        .await?;
    let stats = lock(&stats);
    let took = window.measured_until(now);
    let report = KeepAliveReport {
        operation: "keep-alive",
        streams: args.streams,
        in_flight: args.in_flight,
        per_message: args.per_message,
        leases,
        ttl_ms: args.ttl.as_ms(),
        duration_ms: millis(took),
        cluster_id: fleet.status.cluster_id.clone(),
        version: fleet.status.version.clone(),
        renewed: stats.renewed,
        per_second: rate(stats.renewed, took),
        lost: stats.lost,
        failed: stats.errors.count(),
        errors: stats.errors.by_kind().clone(),
        latency_us: stats.messages.summary(),
        spent: spent.for_operations(stats.all),
    };
    caller.print(&report.to_string(), &report)?;
    match stats.renewed {
        0 => Err(Failure::new(UNAVAILABLE, "no lease was renewed")),
        _ => Ok(()),
    }
}

async fn renew_all(
    args: &Args,
    fleet: &Fleet,
    held: Vec<Vec<Renewal>>,
    window: Window,
    stats: &Arc<Mutex<KeepAliveStats>>,
) -> exit::CommandResult {
    let mut workers = JoinSet::new();
    let size = usize::try_from(args.per_message).unwrap_or(1);
    for (client, leases) in fleet.clients.iter().zip(held) {
        for leases in leases.chunks(size) {
            workers.spawn(renew(
                client.clone(),
                leases.to_vec(),
                window,
                Arc::clone(stats),
            ));
        }
    }
    let mut last = 0;
    let all = async { while workers.join_next().await.is_some() {} };
    with_progress(Duration::from_secs(1), all, || {
        let (count, failed) = {
            let stats = lock(stats);
            (stats.all, stats.errors.count())
        };
        if let Some((phase, left)) = window.phase(fleet.caller.client.now()) {
            let rate = count.saturating_sub(last);
            print(format_args!(
                "{phase}, {left} s left: {rate} leases/s, {failed} failed"
            ));
        }
        last = count;
    })
    .await?;
    Ok(())
}

async fn renew(
    client: Client,
    mut leases: Vec<Renewal>,
    window: Window,
    stats: Arc<Mutex<KeepAliveStats>>,
) {
    let mut start = client.now();
    while start < window.end && !leases.is_empty() {
        let outcomes = client.renew(&leases).await;
        let end = client.now();
        let mut stats = lock(&stats);
        match outcomes {
            Ok(outcomes) => {
                let before = leases.len();
                let mut outcomes = outcomes.into_iter();
                leases.retain(|_| matches!(outcomes.next(), Some(RenewOutcome::Renewed { .. })));
                let renewed = u64::try_from(leases.len()).unwrap_or(u64::MAX);
                stats.lost += u64::try_from(before).unwrap_or(u64::MAX) - renewed;
                stats.all += renewed;
                if start >= window.begin {
                    stats.renewed += renewed;
                    stats.messages.record(end.since(start));
                }
            }
            Err(error) => stats.errors.add(&error),
        }
        start = end;
    }
}

fn lock(stats: &Mutex<KeepAliveStats>) -> MutexGuard<'_, KeepAliveStats> {
    stats.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Display for KeepAliveReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: {}, {} in flight on each, {} per message, {:.1} s",
            self.operation,
            pluralize(self.streams, "stream"),
            pluralize(self.in_flight, "message"),
            pluralize(self.per_message, "lease"),
            Duration::from_millis(self.duration_ms).as_secs_f64(),
        )?;
        writeln!(
            f,
            "\n  {:.0} leases renewed per second ({} in total)",
            self.per_second, self.renewed
        )?;
        writeln!(f, "  {} lost, {} messages failed", self.lost, self.failed)?;
        write_errors(f, &self.errors)?;
        self.spent.write_to(f)?;
        writeln!(f, "\n{TABLE_HEADER}")?;
        writeln!(f, "{}", TableRow("message", &self.latency_us))
    }
}
