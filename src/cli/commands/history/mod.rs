//! `fencepost history`: shows who held a resource, from the recent events of the leader or from audit logs.
//!
//! Both sources fill the same [`report`], which [`output`] prints. [`audit`] reads the logs, and [`time`] says how well the
//! time of an event is known.

mod audit;
mod output;
mod report;
mod time;

use std::ops::RangeInclusive;
use std::path::PathBuf;

use fencepost::{GrantRecord, GrantStart};
use fencepost_core::resource::ResourceName;

use crate::output::exit::{self, Failure, USAGE};
use crate::session::caller::{self, Caller, NextStep};
use crate::session::connection::Options;
use report::{Ending, HistoryReport, PastGrant, Source};
use time::Time;

/// Keeps the memory below 50 MiB, also with the longest holder names.
const LIMIT_MAX: i64 = 20_000;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The leader keeps only recent events (--history-size of `serve`). For older grants, give the audit logs of one \
or more nodes, in any order; rotated files may be compressed with gzip. The last lines of the output say how far \
back the result is complete.

Examples:
  fencepost history nightly-report --since 12h
  fencepost history nightly-report --since 2026-03-01T02:00:00Z --until 2026-03-01T04:00:00Z
  fencepost history nightly-report --since 7d --audit-log /var/log/fencepost/*")]
pub(crate) struct Args {
    /// Name of the resource
    resource: ResourceName,

    /// Leave out grants that ended earlier: a duration before now, or a time such as 2026-03-01T02:00:00Z or 2026-03-01T03:00:00+01:00
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    since: Option<u64>,

    /// Leave out grants that started later; written as --since
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    until: Option<u64>,

    /// Show at most this many grants, the newest ones; up to 20000
    #[arg(long, value_name = "COUNT", default_value = "1000")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=LIMIT_MAX))]
    limit: u16,

    /// Read these audit logs, and do not connect to a cluster
    #[arg(long, value_name = "FILE", num_args = 1..)]
    audit_log: Vec<PathBuf>,
}

/// The grants that a user asks for.
struct Query {
    resource: ResourceName,
    /// Milliseconds since 1970.
    period: RangeInclusive<u64>,
    limit: usize,
}

pub(crate) fn run(args: Args, options: &Options) -> exit::CommandResult {
    let query = Query {
        resource: args.resource,
        period: args.since.unwrap_or(0)..=args.until.unwrap_or(u64::MAX),
        limit: args.limit.into(),
    };
    if query.period.is_empty() {
        return Err(Failure::new(
            USAGE,
            "--since must not be later than --until",
        ));
    }
    if args.audit_log.is_empty() {
        return caller::run(options, |caller| from_cluster(&query, caller));
    }
    output::print(&audit::read(&args.audit_log, &query)?, options.output)
}

async fn from_cluster(query: &Query, caller: Caller) -> exit::CommandResult {
    let history = caller
        .client
        .history_during(&query.resource, query.period.clone(), query.limit);
    let history = history
        .await
        .map_err(|error| caller.report_error(&error, &NextStep::none()))?;
    let report = HistoryReport {
        resource: query.resource.to_string(),
        grants: history.grants.into_iter().rev().map(past_grant).collect(),
        more: history.more,
        complete_since_unix_ms: history.complete_since_unix_ms,
        source: Source::Cluster {
            node_id: history.node_id,
        },
    };
    output::print(&report, caller.output)
}

fn past_grant(record: GrantRecord) -> PastGrant {
    let (end, pending) = (record.end, record.pending_revocation);
    let revocation_pending = pending.is_some();
    let (reason, operator) = match (&end, pending) {
        (Some(end), _) => (end.reason.clone(), end.operator.clone()),
        (None, Some(pending)) => (pending.reason, pending.operator),
        (None, None) => (None, None),
    };
    PastGrant {
        holder: record.holder.to_string(),
        token: record.token.to_string(),
        from: match record.from {
            GrantStart::At(ms) => Time::At(ms),
            GrantStart::Before(ms) => Time::Before(ms),
        },
        to: end.as_ref().map(|end| Time::At(end.at_unix_ms)),
        how: end
            .as_ref()
            .map_or(Ending::Held, |end| Ending::Ended(end.how)),
        revocation_pending,
        reason,
        operator,
    }
}
