//! `fencepost watch`: prints events as they happen, one per line.

use std::io::Write;

use fencepost::{Cause, Change, Cursor, Error, EventBatch, WatchEvent, WatchOptions};
use fencepost_core::resource::ResourceName;
use serde::Serialize;

use crate::os::stop_signals::StopSignals;
use crate::output::json::to_json;
use crate::output::{OutputFormat, console, exit, stage};
use crate::session::caller::{Caller, NextStep};
use crate::text::duration::{self, millis};
use crate::text::shell::quote;
use crate::text::time::utc;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints every event once, in order. If a node fails, the watch continues at another node. The nodes keep \
recent events in memory (--history-size of `fencepost serve`). If the watch has missed events, it ends with \
exit code 6. Then start a new watch, and run `fencepost list` after that to see the current grants. If most \
nodes refuse the certificate until --timeout is over, the watch ends with exit code 2.

Ctrl-C ends the watch with exit code 0 and prints a cursor; pass it to --after to continue from there.

Examples:
  fencepost watch
  fencepost watch jobs/
  fencepost watch --exact nightly-report --renewals
  fencepost watch jobs/ --output json | jq -r 'select(.event == \"expired\") | .resource'")]
pub(crate) struct Args {
    /// Print only events of resources whose names start with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,

    /// Treat PREFIX as the full name of one resource
    #[arg(long)]
    exact: bool,

    /// Also print renewals, which are frequent
    #[arg(long)]
    renewals: bool,

    /// Continue after this cursor, as printed by an earlier watch [default: start now]
    #[arg(long, value_name = "CURSOR")]
    after: Option<Cursor>,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let mut stop = StopSignals::listen()?;
    let mut watch = caller.client.watch(watch_options(&args)?);
    let (mut has_started, mut is_interrupted) = (false, false);
    loop {
        let next = tokio::select! {
            next = watch.next() => next,
            _ = stop.recv() => break,
        };
        match next {
            Some(Ok(batch)) => {
                (has_started, is_interrupted) = (true, false);
                print(&caller, &batch)?;
            }
            // Retry only after a first response: the endpoints may be wrong, and retrying would hide that.
            Some(Err(error)) if error.may_retry() && has_started => {
                if !is_interrupted {
                    warn(&error);
                }
                is_interrupted = true;
            }
            Some(Err(error)) => {
                let failure = caller.report_error(&error, &NextStep::none());
                return Err(match (error.last_cause(), watch.cursor()) {
                    (Some(Cause::TlsFailed { .. }), Some(cursor)) => {
                        failure.hint(format_args!("To continue from here: --after {cursor}"))
                    }
                    _ => failure,
                });
            }
            None => break,
        }
    }
    if let (OutputFormat::Human, Some(cursor)) = (caller.output, watch.cursor()) {
        writeln!(console::stderr(), "To continue from here: --after {cursor}")?;
    }
    Ok(())
}

fn watch_options(args: &Args) -> Result<WatchOptions, exit::Failure> {
    let options = if args.exact {
        let name = ResourceName::new(args.prefix.as_str());
        WatchOptions::resource(&name.map_err(|error| exit::Failure::new(exit::USAGE, error))?)
    } else {
        WatchOptions::prefix(args.prefix.as_str())
    };
    let options = options.renewals(args.renewals).pending_revocations(true);
    Ok(match args.after {
        Some(cursor) => options.after(cursor),
        None => options,
    })
}

fn warn(error: &Error) {
    let _ = writeln!(console::stderr(), "fencepost: {error}; retrying");
}

/// Prints the events of one log entry and flushes them, because readers must not wait for the next ones.
fn print(caller: &Caller, batch: &EventBatch) -> exit::CommandResult {
    let mut stdout = console::stdout(caller.output);
    match caller.output {
        OutputFormat::Human => {
            for event in &batch.events {
                writeln!(stdout, "{}", describe(event))?;
            }
        }
        OutputFormat::Json if batch.events.is_empty() => {
            let progress = EventJson {
                event: "progress",
                cursor: batch.cursor.to_string(),
                ..EventJson::default()
            };
            writeln!(stdout, "{}", to_json(&progress)?)?;
        }
        OutputFormat::Json => {
            for event in &batch.events {
                writeln!(stdout, "{}", to_json(&EventJson::new(event, batch.cursor))?)?;
            }
        }
    }
    stdout.flush()?;
    Ok(())
}

fn describe(event: &WatchEvent) -> String {
    let detail = match &event.change {
        Change::Granted {
            token,
            lease,
            after_wait,
        } => {
            let suffix = if *after_wait { ", after waiting" } else { "" };
            format!("token {token}, lease {}{suffix}", duration::human(*lease))
        }
        Change::Renewed { token, lease } => {
            format!(
                "token {token}, lease {}",
                duration::human(lease.as_duration())
            )
        }
        Change::Ended { token, .. } | Change::RevocationPending { token, .. } => {
            let details = stage::attribution(event.operator.as_deref(), reason(&event.change));
            format!("token {token}{details}")
        }
        Change::Queued { position } => format!("position {position} in the queue"),
        Change::LeftQueue { .. } => "left the queue".to_owned(),
        _ => String::new(),
    };
    format!(
        "{}  {:<18}  {}  {}  {detail}",
        utc(event.at_unix_ms),
        event.change.as_str().replace('_', " "),
        quote(event.resource.as_str()),
        event.holder
    )
}

fn reason(change: &Change) -> Option<&str> {
    match change {
        Change::Ended { reason, .. } | Change::RevocationPending { reason, .. } => {
            reason.as_deref()
        }
        _ => None,
    }
}

/// An event, or a progress mark. Fields that an event does not have are omitted.
#[derive(Default, Serialize)]
struct EventJson<'a> {
    event: &'static str,
    cursor: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    resource: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    after_wait: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    operator: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    at_unix_ms: Option<u64>,
}

impl<'a> EventJson<'a> {
    fn new(event: &'a WatchEvent, cursor: Cursor) -> Self {
        let mut json = Self {
            event: event.change.as_str(),
            cursor: cursor.to_string(),
            resource: Some(event.resource.as_str()),
            holder: Some(event.holder.as_str()),
            token: event.change.token().map(|token| token.to_string()),
            reason: reason(&event.change),
            operator: event.operator.as_deref(),
            at_unix_ms: Some(event.at_unix_ms),
            ..Self::default()
        };
        match &event.change {
            Change::Granted {
                lease, after_wait, ..
            } => {
                json.lease_ms = Some(millis(*lease));
                json.after_wait = Some(*after_wait);
            }
            Change::Renewed { lease, .. } => json.lease_ms = Some(lease.as_ms()),
            Change::Queued { position } => json.position = Some(*position),
            _ => {}
        }
        json
    }
}
