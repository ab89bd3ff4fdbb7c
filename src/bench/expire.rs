//! Measures a mass expiry: very many leases with nearly the same deadline expire, while other leases are
//! renewed.
//!
//! This happens when a whole site fails. The cluster must end all these leases soon, none of them early, and
//! must keep serving other clients (etcd#9496, #9360).

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fencepost::{BootInstant, Change, Client, Error, RenewOutcome, Renewal, Watch, WatchOptions};
use fencepost_core::grant::{EndedHow, Ttl};
use serde::Serialize;
use tokio::task::JoinSet;

use super::super::acquire::millis;
use super::super::caller::NextStep;
use super::super::console::pluralize;
use super::super::exit::{self, Failure, UNEXPECTED};
use super::super::{connection, duration};
use super::fleet::{Fleet, SetupError};
use super::latency::{LatencyHistogram, LatencySummary, TABLE_HEADER, TableRow};
use super::load::{self, Load, SharedStats, Window};
use super::progress::{print, with_progress};
use super::stats::{Operation, Stats, write_errors};
use super::usage::{CommonArgs, Usage};

/// The number of leases in each renewal message.
const LEASES_PER_MESSAGE: usize = 400;

/// The TTL while the leases are acquired. If this program is killed, they expire after this time.
const SETUP_TTL_MS: u64 = 600_000;

/// How long to wait for the end of a lease after its deadline.
const DELAY_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
First this acquires all leases with a long TTL. Then it renews them once with --ttl, as fast as possible, \
and lets them expire. A watch reports when each lease ends. The delay counts from the deadline that the \
holder knows, which is the TTL after it sent its last renewal. At the same time other workers renew leases \
with the same TTL, and acquire and release resources. Their calls count if they start between the first \
deadline and the last end. If a lease ends early, or not within a minute, the exit code is 1.

Examples:
  fencepost bench expire
  fencepost bench expire --leases 100000 --ttl 10s --renewers 64
  fencepost bench expire --leases 10000 --metrics 127.0.0.1:7300")]
pub(super) struct Args {
    /// Number of leases that expire
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    leases: u32,

    /// Number of clients that acquire the leases, each with its own connection
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    streams: u32,

    /// Lease duration, 100ms to 24h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, default_value = "10s")]
    ttl: Ttl,

    /// Number of workers that renew other leases
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    renewers: u32,

    /// Number of workers that acquire and release resources
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    acquirers: u32,

    #[command(flatten)]
    common_args: CommonArgs,
}

/// The results. The field names are stable; latencies are in microseconds.
#[derive(Serialize)]
struct ExpireReport {
    operation: &'static str,
    leases: u32,
    streams: u32,
    ttl_ms: u64,
    cluster_id: String,
    version: String,
    deadlines_within_ms: u64,
    expired: u64,
    /// Leases that ended before the deadline that their holder knows. This must not happen.
    early: u64,
    ended_otherwise: u64,
    /// Leases that did not end within a minute after the last deadline.
    missing: u64,
    late_us: LatencySummary,
    renewers: u32,
    renew_us: Option<LatencySummary>,
    acquirers: u32,
    acquire_us: Option<LatencySummary>,
    failed: u64,
    errors: BTreeMap<String, u64>,
    spent: Usage,
}

/// The deadlines of the leases, by token.
type Deadlines = BTreeMap<u64, BootInstant>;

#[derive(Default)]
struct EndCounts {
    expired: u64,
    early: u64,
    otherwise: u64,
    late: LatencyHistogram,
}

pub(super) async fn run(args: &Args, options: &connection::Options) -> exit::CommandResult {
    let fleet = Fleet::open(options, args.streams).await?;
    let client = fleet.caller.client.clone();
    let prefix = format!("{}-due", args.common_args.prefix);
    let setup_ttl = Ttl::from_ms(SETUP_TTL_MS).unwrap_or_default();
    let leases = fleet
        .acquire_leases(&prefix, args.leases, setup_ttl)
        .await?;
    let mut watch = client.watch(WatchOptions::prefix(format!("{prefix}/")));
    let opened = watch.next().await;
    opened.transpose().map_err(|error| failed(&fleet, &error))?;

    let mut due = set_deadlines(args, &fleet, leases).await?;
    let first = due.values().min().copied().unwrap_or_else(|| client.now());
    let last = due.values().max().copied().unwrap_or(first);
    // The window ends with the last lease, whose end is not known yet.
    let window = Window {
        begin: first,
        end: last.plus(DELAY_MAX),
    };
    let (renewing, mut renewers) = start_background_load(args, &fleet, Operation::Renew, window)?;
    let (acquiring, mut acquirers) =
        start_background_load(args, &fleet, Operation::AcquireRelease, window)?;
    tokio::time::sleep(first.since(client.now())).await;
    let before = args.common_args.sample().await?;
    let ends = collect_ends(&client, &mut watch, &mut due, window.end).await?;
    let ends = ends.map_err(|error| failed(&fleet, &error))?;
    renewers.abort_all();
    acquirers.abort_all();
    let time = client.now().since(first);
    let spent = args.common_args.usage_since(&before, time).await?;
    let (renewing, acquiring) = (load::lock(&renewing), load::lock(&acquiring));
    let mut errors = renewing.errors.by_kind().clone();
    for (kind, count) in acquiring.errors.by_kind() {
        *errors.entry(kind.clone()).or_default() += count;
    }
    let report = ExpireReport {
        operation: "expire",
        leases: args.leases,
        streams: args.streams,
        ttl_ms: args.ttl.as_ms(),
        cluster_id: fleet.status.cluster_id.clone(),
        version: fleet.status.version.clone(),
        deadlines_within_ms: millis(last.since(first)),
        expired: ends.expired,
        early: ends.early,
        ended_otherwise: ends.otherwise,
        missing: u64::try_from(due.len()).unwrap_or(u64::MAX),
        late_us: ends.late.summary(),
        renewers: args.renewers,
        renew_us: renewing.latencies().remove("renew"),
        acquirers: args.acquirers,
        acquire_us: acquiring.latencies().remove("acquire"),
        failed: renewing.errors.count() + acquiring.errors.count(),
        errors,
        spent: spent.for_operations(ends.expired),
    };
    fleet.caller.print(&report.to_string(), &report)?;
    match report.early + report.missing + report.ended_otherwise {
        0 => Ok(()),
        _ => {
            let what = "some leases ended early, otherwise, or not at all; see above";
            Err(Failure::new(UNEXPECTED, what))
        }
    }
}

fn failed(fleet: &Fleet, error: &Error) -> Failure {
    fleet.caller.report_error(error, &NextStep::none())
}

/// Renews every lease once with `--ttl`. Each client sends one message at a time.
async fn set_deadlines(
    args: &Args,
    fleet: &Fleet,
    leases: Vec<Vec<Renewal>>,
) -> Result<Deadlines, Failure> {
    print(format_args!("setting the deadlines"));
    let mut setting = JoinSet::new();
    for (client, mut leases) in fleet.clients.iter().cloned().zip(leases) {
        leases
            .iter_mut()
            .for_each(|lease| lease.ttl = Some(args.ttl));
        setting.spawn(async move {
            let mut due = Vec::new();
            for leases in leases.chunks(LEASES_PER_MESSAGE) {
                let outcomes = client.renew(leases).await?;
                due.extend(
                    leases
                        .iter()
                        .zip(outcomes)
                        .map(|(lease, outcome)| match outcome {
                            RenewOutcome::Renewed { safe_until, .. } => {
                                (lease.token.get(), Some(safe_until))
                            }
                            RenewOutcome::Ended(_) | RenewOutcome::Unknown => {
                                (lease.token.get(), None)
                            }
                        }),
                );
            }
            Ok::<_, SetupError>(due)
        });
    }
    let mut deadlines = Deadlines::new();
    while let Some(joined) = setting.join_next().await {
        let due = joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()));
        let due = due.map_err(|error| fleet.setup_failure(error))?;
        for (token, safe_until) in due {
            let lost = || {
                Failure::new(
                    UNEXPECTED,
                    format_args!("the lease with token {token} ended too early"),
                )
            };
            deadlines.insert(token, safe_until.ok_or_else(lost)?);
        }
    }
    Ok(deadlines)
}

fn start_background_load(
    args: &Args,
    fleet: &Fleet,
    operation: Operation,
    window: Window,
) -> Result<(SharedStats, JoinSet<()>), Failure> {
    let concurrency = match operation {
        Operation::Renew => args.renewers,
        _ => args.acquirers,
    };
    let load = Load {
        operation,
        concurrency,
        resources: concurrency,
        ttl: args.ttl,
        prefix: format!("{}-{}", args.common_args.prefix, operation.as_str()),
    };
    let stats = Arc::new(Mutex::new(Stats::new(operation)));
    let workers = load::start(&load, &fleet.caller.client, window, &stats)?;
    Ok((stats, workers))
}

/// Reads the watch until every lease in `due` has ended, or until `until`. Ended leases are removed from
/// `due`.
async fn collect_ends(
    client: &Client,
    watch: &mut Watch,
    due: &mut Deadlines,
    until: BootInstant,
) -> Result<Result<EndCounts, Error>, Failure> {
    let mut ends = EndCounts::default();
    let left = Cell::new(due.len());
    let reading = async {
        while !due.is_empty() {
            let batch = match watch.next().await {
                Some(Ok(batch)) => batch,
                Some(Err(error)) if error.may_retry() => continue,
                Some(Err(error)) => return Err(error),
                None => break,
            };
            let now = client.now();
            for event in batch.events {
                if let Change::Ended { token, how, .. } = event.change
                    && let Some(deadline) = due.remove(&token.value().get())
                {
                    ends.count(how, deadline, now);
                }
            }
            left.set(due.len());
        }
        Ok(())
    };
    let bounded = tokio::time::timeout(until.since(client.now()), reading);
    let result = with_progress(Duration::from_secs(1), bounded, || {
        print(format_args!("expiring: {} left", left.get()));
    });
    Ok(match result.await? {
        Some(Ok(Err(error))) => Err(error),
        // All leases have ended, or the time is up, or Ctrl-C was pressed. The leases in `due` are missing.
        _ => Ok(ends),
    })
}

impl EndCounts {
    /// Counts a lease whose end was reported at `now`.
    fn count(&mut self, how: EndedHow, deadline: BootInstant, now: BootInstant) {
        match how {
            EndedHow::Expired if now < deadline => self.early += 1,
            EndedHow::Expired => {
                self.expired += 1;
                self.late.record(now.since(deadline));
            }
            EndedHow::Released | EndedHow::Revoked | EndedHow::Superseded => self.otherwise += 1,
        }
    }
}

impl fmt::Display for ExpireReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: {} of {}, deadlines within {}",
            self.operation,
            pluralize(self.leases, "lease"),
            duration::human_ms(self.ttl_ms),
            duration::human_ms(self.deadlines_within_ms),
        )?;
        let late = duration::human_ms(self.late_us.max / 1_000);
        writeln!(f, "\n  {} expired, the last one {late} late", self.expired)?;
        writeln!(
            f,
            "  {} early, {} ended otherwise, {} missing",
            self.early, self.ended_otherwise, self.missing
        )?;
        writeln!(f, "  {} background calls failed", self.failed)?;
        write_errors(f, &self.errors)?;
        self.spent.write_to(f)?;
        writeln!(f, "\n{TABLE_HEADER}\n{}", TableRow("delay", &self.late_us))?;
        if let Some(renew) = &self.renew_us {
            writeln!(f, "{}", TableRow("renew", renew))?;
        }
        match &self.acquire_us {
            Some(acquire) => writeln!(f, "{}", TableRow("acquire", acquire)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_that_ends_slightly_before_its_deadline_is_early() {
        let at = |ms| BootInstant::from_boot(Duration::from_millis(ms));
        let mut ends = EndCounts::default();
        ends.count(EndedHow::Expired, at(1_000), at(999));
        ends.count(EndedHow::Expired, at(1_000), at(1_250));
        ends.count(EndedHow::Revoked, at(1_000), at(2_000));
        assert_eq!((ends.early, ends.expired, ends.otherwise), (1, 1, 1));
        let late = ends.late.summary();
        assert_eq!((late.count, late.max / 1_000), (1, 250));
    }
}
