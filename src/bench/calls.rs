//! Measures single calls: many workers, each with one call in progress.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::super::caller::{Caller, NextStep};
use super::super::connection;
use super::super::exit::{self, Failure, UNAVAILABLE};
use super::load::{self, CallArgs, Load, SharedStats, Window};
use super::progress::{print, with_progress};
use super::report::CallsReport;
use super::stats::{Operation, Stats};

pub(super) async fn run(
    operation: Operation,
    args: &CallArgs,
    options: &connection::Options,
) -> exit::CommandResult {
    let connections = usize::try_from(args.connections).unwrap_or(1);
    let caller = Caller::open(options, connections)?;
    // The first call finds the leader, and fails early if the cluster is unavailable.
    let status = caller.client.status().await;
    let status = status.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
    let load = Load {
        operation,
        concurrency: args.concurrency,
        resources: args.resources.unwrap_or(args.concurrency),
        ttl: args.ttl,
        prefix: args.common_args.prefix.clone(),
    };
    let before = args.common_args.sample().await?;
    let started = caller.client.now();
    let window = Window::after(started, args.warm_up, args.duration);
    let stats = Arc::new(Mutex::new(Stats::new(operation)));
    run_load(&caller, &load, window, &stats).await?;
    let now = caller.client.now();
    // The usage includes the warm-up.
    let spent = args
        .common_args
        .usage_since(&before, now.since(started))
        .await?;
    let stats = load::lock(&stats);
    let report = CallsReport::new(args, &load, &status, window.measured_until(now), &stats)
        .resends(caller.client.resends())
        .spent(spent.for_operations(stats.completed));
    caller.print(&report.to_string(), &report)?;
    if report.is_empty() {
        let message = "no call succeeded; see the errors above";
        return Err(Failure::new(UNAVAILABLE, message));
    }
    Ok(())
}

/// Runs `load` until the window ends, all workers have ended, or Ctrl-C. Prints the progress once a second.
pub(super) async fn run_load(
    caller: &Caller,
    load: &Load,
    window: Window,
    stats: &SharedStats,
) -> exit::CommandResult {
    let client = &caller.client;
    let mut workers = load::start(load, client, window, stats)?;
    let mut last = 0;
    let workers_done = async { while workers.join_next().await.is_some() {} };
    with_progress(Duration::from_secs(1), workers_done, || {
        let (count, failed) = {
            let stats = load::lock(stats);
            (stats.completed, stats.errors.count())
        };
        if let Some((phase, left)) = window.phase(client.now()) {
            let rate = count.saturating_sub(last);
            print(format_args!(
                "{phase}, {left} s left: {rate}/s, {failed} failed"
            ));
        }
        last = count;
    })
    .await?;
    Ok(())
}
