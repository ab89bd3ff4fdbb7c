//! Measures hand-overs: many clients wait in the queue of one resource, each for its next turn.
//!
//! A watch checks the order of the queue, because speed is worthless if a client gets its turn too early.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fencepost::{
    AcquireOutcome, AcquiredGrant, BootInstant, Change, Client, Error, EventBatch, ReleaseOutcome,
    Watch, WatchOptions,
};
use fencepost_core::grant::Ttl;
use fencepost_core::resource::{Holder, ResourceName};
use serde::Serialize;
use tokio::task::JoinSet;

use super::super::acquire::millis;
use super::super::caller::NextStep;
use super::super::console::pluralize;
use super::super::exit::{self, Failure, UNAVAILABLE, UNEXPECTED};
use super::super::{connection, duration};
use super::fleet::Fleet;
use super::latency::{LatencyHistogram, LatencySummary, TABLE_HEADER, TableRow, rate};
use super::load::{Window, invalid_prefix};
use super::order::{OrderChecker, OrderResult, QueueEvent};
use super::progress::{print, with_progress};
use super::stats::{ErrorCounts, write_errors};
use super::usage::{CommonArgs, Usage};

const SETTLE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each client acquires the same resource with a wait, releases it immediately, and starts again. A hand-over \
is a grant after waiting. A watch checks that the queue is served in the order in which the cluster accepted \
the requests, that grants do not overlap, that tokens increase, and that each client received the grant in the \
events. If a check fails, the exit code is 1.

Examples:
  fencepost bench handover
  fencepost bench handover --clients 64 --streams 64 --duration 30s
  fencepost bench handover --clients 1000 --metrics 127.0.0.1:7300")]
pub(super) struct Args {
    /// Number of clients
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=8_000))]
    clients: u32,

    /// Number of connections that the clients share
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    streams: u32,

    /// Duration of the measurement
    #[arg(long, short, value_name = "DURATION", value_parser = duration::parse, default_value = "10s")]
    duration: Duration,

    /// Duration of the warm-up before the measurement
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "2s")]
    warm_up: Duration,

    /// Lease duration, 100ms to 24h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, default_value = "30s")]
    ttl: Ttl,

    /// How long a client waits for its turn, at most 24h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive, default_value = "1m")]
    wait: Duration,

    #[command(flatten)]
    common_args: CommonArgs,
}

#[derive(Default)]
struct HandoverStats {
    /// Hand-overs, including the warm-up.
    all: u64,
    /// Hand-overs within the window.
    handovers: u64,
    refused: u64,
    errors: ErrorCounts,
    turns: LatencyHistogram,
    releases: LatencyHistogram,
    order: OrderChecker,
    /// The error that ended the watch early.
    unwatched: Option<String>,
}

/// The results. The field names are stable; latencies are in microseconds.
#[derive(Serialize)]
struct HandoverReport {
    operation: &'static str,
    clients: u32,
    streams: u32,
    ttl_ms: u64,
    wait_ms: u64,
    duration_ms: u64,
    cluster_id: String,
    version: String,
    handovers: u64,
    per_second: f64,
    refused: u64,
    failed: u64,
    errors: BTreeMap<String, u64>,
    order: OrderReport,
    latency_us: BTreeMap<&'static str, LatencySummary>,
    spent: Usage,
}

#[derive(Serialize)]
struct OrderReport {
    /// Whether all grants were first come, first served.
    exact: bool,
    grants: u64,
    fault_count: u64,
    faults: Vec<String>,
    /// The error that ended the watch early.
    unwatched: Option<String>,
}

struct HandoverClient {
    client: Client,
    resource: ResourceName,
    holder: Holder,
    ttl: Ttl,
    wait: Duration,
    window: Window,
    stats: Arc<Mutex<HandoverStats>>,
}

pub(super) async fn run(args: &Args, options: &connection::Options) -> exit::CommandResult {
    let fleet = Fleet::open(options, args.streams).await?;
    let client = &fleet.caller.client;
    // Each run uses its own resource, because leftovers of an earlier run would disturb the check.
    let name = format!(
        "{}/handover/{}",
        args.common_args.prefix,
        std::process::id()
    );
    let resource = ResourceName::new(name).map_err(invalid_prefix)?;
    let stats = Arc::new(Mutex::new(HandoverStats::default()));
    let watching = tokio::spawn(watch(
        open_watch(&fleet, &resource).await?,
        Arc::clone(&stats),
    ));
    let before = args.common_args.sample().await?;
    let started = client.now();
    let window = Window::after(started, args.warm_up, args.duration);
    run_clients(args, &fleet, &resource, window, &stats).await?;
    let now = client.now();
    let spent = args
        .common_args
        .usage_since(&before, now.since(started))
        .await?;
    wait_for_watch(&stats).await;
    watching.abort();
    let report = report(
        args,
        &fleet,
        window.measured_until(now),
        spent,
        &mut lock(&stats),
    );
    fleet.caller.print(&report.to_string(), &report)?;
    match report.handovers {
        _ if !report.order.exact => Err(Failure::new(
            UNEXPECTED,
            "the order of the queue could not be confirmed; see above",
        )),
        0 => Err(Failure::new(UNAVAILABLE, "there was no hand-over")),
        _ => Ok(()),
    }
}

/// Opens the watch and waits until it is active.
async fn open_watch(fleet: &Fleet, resource: &ResourceName) -> Result<Watch, Failure> {
    let mut watch = fleet.caller.client.watch(WatchOptions::resource(resource));
    match watch.next().await {
        Some(Ok(_)) => Ok(watch),
        Some(Err(error)) => Err(fleet.caller.report_error(&error, &NextStep::none())),
        None => Err(Failure::new(UNEXPECTED, "the watch ended immediately")),
    }
}

async fn watch(mut watch: Watch, stats: Arc<Mutex<HandoverStats>>) {
    while let Some(batch) = watch.next().await {
        match batch {
            Ok(batch) => check_events(&batch, &mut lock(&stats).order),
            Err(error) if error.may_retry() => {}
            Err(error) => lock(&stats).unwatched = Some(error.to_string()),
        }
    }
}

fn check_events(batch: &EventBatch, order: &mut OrderChecker) {
    for event in &batch.events {
        let holder = event.holder.as_str();
        let queue_event = match event.change {
            Change::Queued { position } => QueueEvent::Queued { holder, position },
            Change::Granted {
                token, after_wait, ..
            } => QueueEvent::Granted {
                holder,
                token: token.value().get(),
                after_wait,
            },
            Change::Ended { token, .. } => QueueEvent::Ended {
                token: token.value().get(),
            },
            Change::LeftQueue { .. } => QueueEvent::Left { holder },
            // There are no renewals, and other events do not affect the order.
            _ => continue,
        };
        order.add_event(queue_event);
    }
}

async fn run_clients(
    args: &Args,
    fleet: &Fleet,
    resource: &ResourceName,
    window: Window,
    stats: &Arc<Mutex<HandoverStats>>,
) -> exit::CommandResult {
    let mut tasks = JoinSet::new();
    for (number, client) in (0..args.clients).zip(fleet.clients.iter().cycle()) {
        let holder =
            Holder::new(format!("{}-{number}", args.common_args.prefix)).map_err(invalid_prefix)?;
        let handover_client = HandoverClient {
            client: client.clone(),
            resource: resource.clone(),
            holder,
            ttl: args.ttl,
            wait: args.wait,
            window,
            stats: Arc::clone(stats),
        };
        tasks.spawn(handover_client.run());
    }
    let mut last = 0;
    let all = async { while tasks.join_next().await.is_some() {} };
    with_progress(Duration::from_secs(1), all, || {
        let (count, failed) = {
            let stats = lock(stats);
            (stats.all, stats.errors.count())
        };
        if let Some((phase, left)) = window.phase(fleet.caller.client.now()) {
            let rate = count.saturating_sub(last);
            print(format_args!(
                "{phase}, {left} s left: {rate} hand-overs/s, {failed} failed"
            ));
        }
        last = count;
    })
    .await?;
    Ok(())
}

impl HandoverClient {
    async fn run(self) {
        let mut now = self.client.now();
        while now < self.window.end {
            let request =
                self.client
                    .acquire_request(self.resource.clone(), self.holder.clone(), self.ttl);
            let mut request = request.wait(self.wait);
            let outcome = self.client.acquire_with(&mut request).await;
            let granted_at = self.client.now();
            match outcome {
                Ok(AcquireOutcome::Granted(grant)) => {
                    self.record_turn(&grant, now, granted_at);
                    self.release(&grant, granted_at).await;
                }
                Ok(_) => lock(&self.stats).refused += 1,
                Err(error) => self.count_error(&error),
            }
            now = self.client.now();
        }
    }

    /// Counts a turn by the time of its grant, because the request may have waited for a long time.
    fn record_turn(
        &self,
        grant: &AcquiredGrant,
        requested_at: BootInstant,
        granted_at: BootInstant,
    ) {
        let mut stats = lock(&self.stats);
        let token = grant.token.value().get();
        stats.order.add_client_grant(self.holder.as_str(), token);
        let handed_over = u64::from(grant.after_wait);
        stats.all += handed_over;
        if self.window.begin <= granted_at && granted_at < self.window.end {
            stats.handovers += handed_over;
            stats.turns.record(granted_at.since(requested_at));
        }
    }

    async fn release(&self, grant: &AcquiredGrant, granted_at: BootInstant) {
        let token = grant.token.value();
        let released = self.client.release(&self.resource, &self.holder, token);
        match released.await {
            Ok(ReleaseOutcome::Released) => {
                let took = self.client.now().since(granted_at);
                lock(&self.stats).releases.record(took);
            }
            // The lease expired before the release arrived.
            Ok(_) => lock(&self.stats).refused += 1,
            Err(error) => self.count_error(&error),
        }
    }

    fn count_error(&self, error: &Error) {
        lock(&self.stats).errors.add(error);
    }
}

/// Waits until the watch has reported every grant that the clients received.
async fn wait_for_watch(stats: &Mutex<HandoverStats>) {
    let settled = async {
        while !lock(stats).order.is_complete() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    // After the timeout the checker reports the missing events as faults.
    let _ = tokio::time::timeout(SETTLE_MAX, settled).await;
}

fn lock(stats: &Mutex<HandoverStats>) -> MutexGuard<'_, HandoverStats> {
    stats.lock().unwrap_or_else(PoisonError::into_inner)
}

fn report(
    args: &Args,
    fleet: &Fleet,
    took: Duration,
    spent: Usage,
    stats: &mut HandoverStats,
) -> HandoverReport {
    let OrderResult {
        grants,
        fault_count,
        faults,
    } = std::mem::take(&mut stats.order).finish();
    let unwatched = stats.unwatched.take();
    HandoverReport {
        operation: "handover",
        clients: args.clients,
        streams: args.streams,
        ttl_ms: args.ttl.as_ms(),
        wait_ms: millis(args.wait),
        duration_ms: millis(took),
        cluster_id: fleet.status.cluster_id.clone(),
        version: fleet.status.version.clone(),
        handovers: stats.handovers,
        per_second: rate(stats.handovers, took),
        refused: stats.refused,
        failed: stats.errors.count(),
        errors: stats.errors.by_kind().clone(),
        order: OrderReport {
            exact: fault_count == 0 && unwatched.is_none(),
            grants,
            fault_count,
            faults,
            unwatched,
        },
        latency_us: BTreeMap::from([
            ("turn", stats.turns.summary()),
            ("release", stats.releases.summary()),
        ]),
        spent: spent.for_operations(stats.all),
    }
}

impl fmt::Display for HandoverReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: {} of one resource, {}, {:.1} s",
            self.operation,
            pluralize(self.clients, "client"),
            pluralize(self.streams, "connection"),
            Duration::from_millis(self.duration_ms).as_secs_f64(),
        )?;
        writeln!(
            f,
            "\n  {:.0} hand-overs per second ({} in total)",
            self.per_second, self.handovers
        )?;
        writeln!(f, "  {} refused, {} failed", self.refused, self.failed)?;
        write_errors(f, &self.errors)?;
        let order = &self.order;
        match (order.exact, &order.unwatched) {
            (true, _) => writeln!(f, "  in order, {} grants checked", order.grants)?,
            (false, Some(error)) => writeln!(f, "  order not checked, the watch ended: {error}")?,
            (false, None) => writeln!(f, "  not in order: {} faults", order.fault_count)?,
        }
        for fault in &order.faults {
            writeln!(f, "    {fault}")?;
        }
        self.spent.write_to(f)?;
        writeln!(f, "\n{TABLE_HEADER}")?;
        for (call, latency) in &self.latency_us {
            writeln!(f, "{}", TableRow(call, latency))?;
        }
        Ok(())
    }
}
