//! `fencepost bench handover`.

mod measure;
mod order;

use std::fmt::{self, Write as _};
use std::time::Duration;

use fencepost_core::grant::Ttl;

use self::measure::HandoverReport;
use super::common_args::CommonArgs;
use super::runner::Runner;
use super::text::{TABLE_HEADER, TableRow, write_errors, write_usage};
use crate::output::console::pluralize;
use crate::output::exit::{self, Failure, UNAVAILABLE, UNEXPECTED};
use crate::session::connection;
use crate::text::duration;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each client acquires the same resource with a wait, releases it immediately, and starts again. A hand-over \
is a grant after waiting. A watch checks that the queue is served in the order in which the cluster accepted \
the requests, that grants do not overlap, that tokens increase, and that each client received the grant in the \
events. If a check fails, the exit code is 1.

The clients do not claim their grants. A real holder claims a grant from the queue with a renewal before it \
starts its work. That is a second commit, so expect about half this rate if the disks or the CPU decide. Between \
distant nodes, the two commits share a round trip. A holder with a TTL of at most 2s that has waited for less than a \
third of it needs no claim.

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

pub(super) async fn run(args: &Args, options: &connection::Options) -> exit::CommandResult {
    let runner = Runner::open(options, args.streams, args.common_args.metrics()).await?;
    let report = measure::run(args, &runner.fleet).await;
    let report = report.map_err(|error| runner.failure(error))?;
    runner.print(&report, write_report)?;
    match report.handovers {
        _ if !report.order.exact => Err(Failure::new(
            UNEXPECTED,
            "the order of the queue could not be confirmed; see above",
        )),
        0 => Err(Failure::new(UNAVAILABLE, "there was no hand-over")),
        _ => Ok(()),
    }
}

fn write_report(f: &mut String, report: &HandoverReport) -> fmt::Result {
    writeln!(
        f,
        "{}: {} of one resource, {}, {:.1} s",
        report.operation,
        pluralize(report.clients, "client"),
        pluralize(report.streams, "connection"),
        Duration::from_millis(report.duration_ms).as_secs_f64(),
    )?;
    writeln!(
        f,
        "\n  {:.0} hand-overs per second ({} in total)",
        report.per_second, report.handovers
    )?;
    writeln!(
        f,
        "  grants are not claimed: with a TTL above 2s, real holders renew first, and reach about half this rate"
    )?;
    writeln!(f, "  {} refused, {} failed", report.refused, report.failed)?;
    write_errors(f, &report.errors)?;
    let order = &report.order;
    match (order.exact, &order.unwatched) {
        (true, _) => writeln!(f, "  in order, {} grants checked", order.grants)?,
        (false, Some(error)) => writeln!(f, "  order not checked, the watch ended: {error}")?,
        (false, None) => writeln!(f, "  not in order: {} faults", order.fault_count)?,
    }
    for fault in &order.faults {
        writeln!(f, "    {fault}")?;
    }
    write_usage(f, &report.spent)?;
    writeln!(f, "\n{TABLE_HEADER}")?;
    for (call, latency) in &report.latency_us {
        writeln!(f, "{}", TableRow(call, latency))?;
    }
    Ok(())
}
