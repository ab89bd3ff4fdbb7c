//! Measures how long a free slot of a semaphore takes to reach the first waiter.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use fencepost::{BootInstant, Client, HeldLock, HoldError};
use fencepost_core::resource::ResourceName;
use serde::Serialize;
use tokio::task::JoinSet;

use super::super::console::pluralize;
use super::super::exit::{self, Failure, UNAVAILABLE};
use super::super::{connection, duration};
use super::fleet::{Fleet, SetupError, acquire_failed};
use super::latency::{LatencyHistogram, LatencySummary, TABLE_HEADER, TableRow};
use super::load::invalid_prefix;
use super::progress::{print, with_progress};

/// Longer than a queue of any allowed length takes.
const WAIT: Duration = Duration::from_secs(3_600);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
All slots are held, and more clients wait. One holder at a time releases its slot and joins the queue. A \
hand-over lasts from the start of the release until the next client holds the slot. The releases are spread \
evenly over the 100 ms between two lists of the first waiter.

Examples:
  fencepost bench slots
  fencepost bench slots --slots 64 --waiters 100 --duration 1m")]
pub(super) struct Args {
    /// Number of slots
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=64))]
    slots: u32,

    /// Number of waiting clients, each with its own connection
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    waiters: u32,

    /// Duration of the measurement
    #[arg(long, short, value_name = "DURATION", value_parser = duration::parse, default_value = "20s")]
    duration: Duration,

    /// Prefix of the name of the semaphore
    #[arg(long, default_value = "bench")]
    prefix: String,
}

/// The results. The field names are stable; latencies are in microseconds.
#[derive(Serialize)]
struct SlotsReport {
    operation: &'static str,
    slots: u32,
    waiters: u32,
    cluster_id: String,
    version: String,
    handover_us: LatencySummary,
}

struct Semaphore {
    name: ResourceName,
    slots: u32,
    held: VecDeque<(Client, HeldLock)>,
    waiting: JoinSet<(Client, Result<HeldLock, HoldError>, BootInstant)>,
}

pub(super) async fn run(args: &Args, options: &connection::Options) -> exit::CommandResult {
    let fleet = Fleet::open(options, args.slots + args.waiters).await?;
    let name = format!("{}/semaphore/{}", args.prefix, std::process::id());
    let mut semaphore = Semaphore {
        name: ResourceName::new(name).map_err(invalid_prefix)?,
        slots: args.slots,
        held: VecDeque::new(),
        waiting: JoinSet::new(),
    };
    let (clock, mut handovers) = (&fleet.caller.client, LatencyHistogram::default());
    let end = clock.now().plus(args.duration);
    let measurement = semaphore.measure(&fleet, end, &mut handovers);
    let progress = || print(format_args!("{} s left", end.since(clock.now()).as_secs()));
    let result = with_progress(Duration::from_secs(1), measurement, progress).await?;
    semaphore.waiting.shutdown().await;
    drop(semaphore);
    for client in &fleet.clients {
        client.finish().await;
    }
    let result = result.unwrap_or(Ok(()));
    result.map_err(|error| fleet.setup_failure(error))?;
    let report = SlotsReport {
        operation: "slots",
        slots: args.slots,
        waiters: args.waiters,
        cluster_id: fleet.status.cluster_id.clone(),
        version: fleet.status.version.clone(),
        handover_us: handovers.summary(),
    };
    fleet.caller.print(&report.to_string(), &report)?;
    match handovers.count() {
        0 => Err(Failure::new(UNAVAILABLE, "there was no hand-over")),
        _ => Ok(()),
    }
}

impl Semaphore {
    /// Hands slots over until `end`, at least once.
    async fn measure(
        &mut self,
        fleet: &Fleet,
        end: BootInstant,
        handovers: &mut LatencyHistogram,
    ) -> Result<(), SetupError> {
        for client in &fleet.clients {
            self.request(client.clone());
        }
        for _ in 0..self.slots {
            self.next_grant().await?;
        }
        while let Some((client, slot)) = self.held.pop_front() {
            // 37 and 100 have no common divisor, so each offset within the poll interval occurs equally often.
            tokio::time::sleep(Duration::from_millis(100 + handovers.count() * 37 % 100)).await;
            let released_at = client.now();
            slot.release().await?;
            let granted_at = self.next_grant().await?;
            handovers.record(granted_at.since(released_at));
            if granted_at >= end {
                break;
            }
            self.request(client);
        }
        Ok(())
    }

    fn request(&mut self, client: Client) {
        let hold = client.hold_slot(&self.name, self.slots).wait(WAIT);
        self.waiting.spawn(async move {
            let result = hold.await;
            let granted_at = client.now();
            (client, result, granted_at)
        });
    }

    /// Waits until a waiter holds a slot, and returns when it got it.
    async fn next_grant(&mut self) -> Result<BootInstant, SetupError> {
        let joined = self.waiting.join_next().await.expect("a client waits");
        let (client, result, granted_at) =
            joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()));
        match result {
            Ok(slot) => self.held.push_back((client, slot)),
            Err(HoldError::Failed(error)) => return Err(error.into()),
            Err(refused) => return Err(acquire_failed(&self.name, refused).into()),
        }
        Ok(granted_at)
    }
}

impl fmt::Display for SlotsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slots = pluralize(self.slots, "slot");
        let waiters = pluralize(self.waiters, "waiter");
        writeln!(f, "{}: {slots}, {waiters}", self.operation)?;
        writeln!(f, "\n{TABLE_HEADER}")?;
        writeln!(f, "{}", TableRow("hand-over", &self.handover_us))
    }
}
