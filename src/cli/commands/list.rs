//! `fencepost list`: shows the held resources, and how many wait for each.

use std::io::Write;
use std::time::Duration;

use fencepost::{Client, Error, LiveGrant, Lock};
use serde::Serialize;

use crate::output::json::{GrantJson, to_json};
use crate::output::table::{Align, Columns};
use crate::output::{OutputFormat, console, exit, stage};
use crate::session::caller::{Caller, NextStep};
use crate::session::page_size;
use crate::text::duration;
use crate::text::shell::quote;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The column AGE shows how long ago the lock was granted. LEFT shows how soon its lease expires unless the holder \
renews it. A remark after the holder says if a revocation is pending, or if only a minimum hold remains.

Examples:
  fencepost list
  fencepost list --contended
  fencepost list jobs/ --older-than 2h
  fencepost list jobs/ --output json | jq -r '.grants[].token'")]
pub(crate) struct Args {
    /// List only resources whose names start with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,

    /// List only resources that have waiters, the longest queue first
    #[arg(long)]
    contended: bool,

    /// List only locks that have been held for longer than this, such as 30m or 2h, except those of which only a
    /// minimum hold remains
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    older_than: Option<Duration>,
}

struct ListedGrant {
    grant: LiveGrant,
    queue: u32,
    /// By the leader's clock.
    age: Duration,
}

#[derive(Serialize)]
struct ListedJson<'a> {
    #[serde(flatten)]
    grant: GrantJson<'a>,
    queue: u32,
    age_ms: u64,
}

/// Prints each page as it arrives. A long list needs little memory, and `| head` ends it early.
pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let mut token = None;
    let (mut columns, mut count, mut finished) = (None, 0_u64, 0);
    let mut stdout = console::stdout(caller.output).buffered();
    loop {
        let page = read_page(&caller.client, &args, token.as_deref()).await;
        let (mut page, next) =
            page.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
        if let Some(min) = args.older_than {
            page.retain(|listed| listed.age > min);
            finished += page
                .extract_if(.., |listed| listed.grant.is_finished)
                .count();
        }
        for listed in &page {
            // The widths of the first page apply to the whole table.
            let columns = columns.get_or_insert_with(|| fit_columns(&page));
            match (caller.output, count) {
                (OutputFormat::Json, 0) => write!(stdout, "{{\"grants\":[")?,
                (OutputFormat::Json, _) => write!(stdout, ",")?,
                (OutputFormat::Human, 0) => writeln!(stdout, "{}", columns.row(&header()))?,
                (OutputFormat::Human, _) => {}
            }
            match caller.output {
                OutputFormat::Json => write!(stdout, "{}", to_json(&listed.json())?)?,
                OutputFormat::Human => writeln!(stdout, "{}", columns.row(&listed.cells()))?,
            }
            count += 1;
        }
        token = next;
        if token.is_none() {
            break;
        }
    }
    match (caller.output, count) {
        (OutputFormat::Json, 0) => writeln!(stdout, "{{\"grants\":[]}}")?,
        (OutputFormat::Json, _) => writeln!(stdout, "]}}")?,
        (OutputFormat::Human, 0) => writeln!(stdout, "{}", nothing_found(&args, finished))?,
        (OutputFormat::Human, _) => {}
    }
    stdout.flush()?;
    Ok(())
}

/// Returns the grants of one page, and the token of the next page.
async fn read_page(
    client: &Client,
    args: &Args,
    token: Option<&str>,
) -> Result<(Vec<ListedGrant>, Option<String>), Error> {
    if args.contended {
        let page = client.contended(&args.prefix, page_size(), token).await?;
        Ok((held(page.locks, page.now_unix_ms), page.next))
    } else {
        let page = client.locks(&args.prefix, page_size(), token).await?;
        Ok((held(page.locks, page.now_unix_ms), page.next))
    }
}

/// Leaves out a resource that is between two holders.
fn held(locks: Vec<Lock>, now_unix_ms: u64) -> Vec<ListedGrant> {
    let listed = |lock: Lock| {
        let grant = lock.grant?;
        let age_ms = now_unix_ms.saturating_sub(grant.granted_at_unix_ms);
        Some(ListedGrant {
            grant,
            age: Duration::from_millis(age_ms),
            queue: lock.queue,
        })
    };
    locks.into_iter().filter_map(listed).collect()
}

/// `finished` is the number of locks that `--older-than` has left out.
fn nothing_found(args: &Args, finished: usize) -> String {
    let state = match (args.contended, args.older_than.map(duration::human)) {
        (false, None) => "is held".to_owned(),
        (true, None) => "has waiters".to_owned(),
        (false, Some(age)) => format!("has been held for longer than {age}"),
        (true, Some(age)) => format!("has waiters and has been held for longer than {age}"),
    };
    let note = match finished {
        0 => String::new(),
        count => format!(
            "\nLeft out: {} of which only a minimum hold remains.",
            console::pluralize(count, "lock")
        ),
    };
    match args.prefix.as_str() {
        "" => format!("Nothing {state}.{note}"),
        prefix => format!("Nothing that begins with {} {state}.{note}", quote(prefix)),
    }
}

fn header() -> [String; 6] {
    ["RESOURCE", "TOKEN", "AGE", "LEFT", "QUEUE", "HOLDER"].map(str::to_owned)
}

impl ListedGrant {
    fn cells(&self) -> [String; 6] {
        [
            self.grant.resource.to_string(),
            self.grant.token.to_string(),
            duration::short(self.age),
            duration::human(self.grant.remaining),
            self.queue.to_string(),
            format!("{}{}", self.grant.holder, stage::remark(&self.grant)),
        ]
    }

    fn json(&self) -> ListedJson<'_> {
        ListedJson {
            grant: GrantJson::new(&self.grant),
            queue: self.queue,
            age_ms: duration::millis(self.age),
        }
    }
}

fn fit_columns(grants: &[ListedGrant]) -> Columns<6> {
    let rows = grants.iter().map(ListedGrant::cells);
    let rows: Vec<_> = [header()].into_iter().chain(rows).collect();
    let (left, right) = (Align::Left, Align::Right);
    Columns::fit([left, right, right, right, right, left], &rows)
}
