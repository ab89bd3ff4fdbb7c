//! The results of single calls, as text and JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use fencepost::NodeStatus;
use serde::Serialize;

use super::super::acquire::millis;
use super::super::console::pluralize;
use super::latency::{LatencySummary, TABLE_HEADER, TableRow, rate};
use super::load::{CallArgs, Load};
use super::stats::{Operation, Stats, write_errors};
use super::usage::Usage;

/// The results. The field names are stable; latencies are in microseconds.
#[derive(Serialize)]
pub(super) struct CallsReport {
    operation: &'static str,
    concurrency: u32,
    connections: u32,
    resources: u32,
    ttl_ms: u64,
    warm_up_ms: u64,
    duration_ms: u64,
    cluster_id: String,
    nodes: usize,
    version: String,
    operations: u64,
    per_second: f64,
    refused: u64,
    failed: u64,
    /// The number of retries, including those in the warm-up.
    resends: u64,
    errors: BTreeMap<String, u64>,
    latency_us: BTreeMap<&'static str, LatencySummary>,
    spent: Usage,
}

impl CallsReport {
    pub(super) fn new(
        args: &CallArgs,
        load: &Load,
        status: &NodeStatus,
        took: Duration,
        stats: &Stats,
    ) -> Self {
        let operations = stats.count();
        Self {
            operation: Operation::as_str(load.operation),
            concurrency: load.concurrency,
            connections: args.connections,
            resources: load.resources,
            ttl_ms: load.ttl.as_ms(),
            warm_up_ms: millis(args.warm_up),
            duration_ms: millis(took),
            cluster_id: status.cluster_id.clone(),
            nodes: status.members.iter().filter(|member| member.voter).count(),
            version: status.version.clone(),
            operations,
            per_second: rate(operations, took),
            refused: stats.refused,
            failed: stats.errors.count(),
            resends: 0,
            errors: stats.errors.by_kind().clone(),
            latency_us: stats.latencies(),
            spent: Usage::default(),
        }
    }

    pub(super) fn resends(mut self, resends: u64) -> Self {
        self.resends = resends;
        self
    }

    pub(super) fn spent(mut self, spent: Usage) -> Self {
        self.spent = spent;
        self
    }

    pub(super) fn is_empty(&self) -> bool {
        self.operations == 0
    }
}

impl fmt::Display for CallsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = Duration::from_millis(self.duration_ms).as_secs_f64();
        writeln!(
            f,
            "{}: {}, {}, {}, {seconds:.1} s, {}",
            self.operation,
            pluralize(self.concurrency, "worker"),
            pluralize(self.resources, "resource"),
            pluralize(self.connections, "connection"),
            pluralize(self.nodes, "node")
        )?;
        writeln!(
            f,
            "\n  {:.0} operations per second ({} in total)",
            self.per_second, self.operations
        )?;
        writeln!(
            f,
            "  {} refused, {} failed, {} retries",
            self.refused, self.failed, self.resends
        )?;
        write_errors(f, &self.errors)?;
        self.spent.write_to(f)?;
        writeln!(f, "\n{TABLE_HEADER}")?;
        for (call, latency) in &self.latency_us {
            writeln!(f, "{}", TableRow(call, latency))?;
        }
        Ok(())
    }
}
