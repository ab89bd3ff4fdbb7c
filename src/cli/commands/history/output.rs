//! Prints the grants, and what is known about the time that they cover.

use std::io::{self, Write};

use fencepost::SharedLockNames;

use super::report::{Ending, Gap, HistoryReport, PastGrant, Source};
use super::time::Time;
use crate::output::console::{self, pluralize};
use crate::output::table::{Align, Columns};
use crate::output::{OutputFormat, exit};
use crate::session::shared_lock::lock_of;
use crate::text::shell::quote;
use crate::text::time::utc;

/// People get this many gaps, and programs all of them.
const GAPS_SHOWN_MAX: usize = 10;

pub(super) fn print(report: &HistoryReport, format: OutputFormat) -> exit::CommandResult {
    let mut out = console::stdout(format).buffered();
    match format {
        OutputFormat::Json => {
            serde_json::to_writer(&mut out, report).map_err(io::Error::from)?;
            writeln!(out)?;
        }
        OutputFormat::Human => {
            write_grants(&mut out, report)?;
            writeln!(out)?;
            write_notes(&mut out, report)?;
        }
    }
    Ok(out.flush()?)
}

fn write_grants(out: &mut impl Write, report: &HistoryReport) -> io::Result<()> {
    if report.grants.is_empty() {
        writeln!(out, "No grant of {} was found.", quote(&report.resource))?;
        let note = shared_lock_note(&report.resource);
        return note.map_or(Ok(()), |note| writeln!(out, "{note}"));
    }
    let header = ["TOKEN", "FROM", "TO", "ENDED", "HOLDER"].map(str::to_owned);
    let rows = [header].into_iter().chain(report.grants.iter().map(cells));
    let rows: Vec<_> = rows.collect();
    let columns = Columns::fit([Align::Left; 5], &rows);
    writeln!(out, "{}", columns.row(&rows[0]))?;
    for (row, grant) in rows[1..].iter().zip(&report.grants) {
        writeln!(out, "{}", columns.row(row))?;
        if grant.revocation_pending {
            writeln!(out, "  revocation pending")?;
        }
        if let Some(operator) = &grant.operator {
            writeln!(out, "  operator: {operator}")?;
        }
        if let Some(reason) = &grant.reason {
            writeln!(out, "  reason: {reason}")?;
        }
    }
    Ok(())
}

/// Nothing shows that a name is that of a shared lock, once its holders have left.
fn shared_lock_note(resource: &str) -> Option<String> {
    let name = resource.parse().ok()?;
    if lock_of(&name).is_some() {
        return None;
    }
    let names = SharedLockNames::new(&name).ok()?;
    let slot = |number: u8| quote(&format!("{}{number}", names.slots_prefix()));
    Some(format!(
        "If it is a shared lock, ask for its resources: {}, and {} to {}.",
        quote(names.exclusive().as_str()),
        slot(0),
        slot(255)
    ))
}

fn cells(grant: &PastGrant) -> [String; 5] {
    let how = match (grant.how, grant.to) {
        (Ending::Held, _) => "still held",
        (Ending::Unknown, None) => "not in the logs",
        (how, _) => how.as_str(),
    };
    [
        grant.token.clone(),
        grant.from.to_string(),
        grant.to.map_or_else(|| "-".to_owned(), |to| to.to_string()),
        how.to_owned(),
        grant.holder.clone(),
    ]
}

fn write_notes(out: &mut impl Write, report: &HistoryReport) -> io::Result<()> {
    if report.more {
        writeln!(out, "Older grants are left out: see --limit and --until.")?;
    }
    let since = report.complete_since_unix_ms.map(utc);
    let start = since.as_deref().unwrap_or("the start of the cluster");
    match &report.source {
        Source::Cluster { node_id } => {
            writeln!(out, "The events of node {node_id} reach back to {start}.")?;
            if since.is_some() {
                writeln!(out, "For older grants, give audit logs with --audit-log.")?;
            }
        }
        Source::AuditLogs {
            last_entry,
            gaps,
            damaged_lines,
            more_undated,
        } => {
            if *more_undated {
                writeln!(
                    out,
                    "Newer grants of unknown times are left out: omit --until to see them."
                )?;
            }
            writeln!(out, "The logs reach from {start} to {last_entry}.")?;
            if since.is_some() {
                writeln!(
                    out,
                    "An earlier grant is missing if it was neither renewed nor ended in them."
                )?;
            }
            write_gaps(out, gaps.as_deref())?;
            if *damaged_lines > 0 {
                writeln!(
                    out,
                    "Skipped {}.",
                    pluralize(*damaged_lines, "damaged line")
                )?;
            }
            let times = report
                .grants
                .iter()
                .flat_map(|grant| [Some(grant.from), grant.to]);
            let mut times = times.flatten().chain([*last_entry]);
            if times.any(|time| matches!(time, Time::Logged(_))) {
                writeln!(
                    out,
                    "~ is when a node wrote the line. If this node was behind, the event was earlier."
                )?;
            }
        }
    }
    Ok(())
}

fn write_gaps(out: &mut impl Write, gaps: Option<&[Gap]>) -> io::Result<()> {
    let Some(gaps) = gaps else {
        return writeln!(
            out,
            "Entries may be missing: the files are from several clusters, or were filtered."
        );
    };
    for Gap { entries, from, to } in gaps.iter().take(GAPS_SHOWN_MAX) {
        let lines = pluralize(*entries, "line");
        writeln!(out, "They lack {lines} between {from} and {to}.")?;
    }
    if gaps.len() > GAPS_SHOWN_MAX {
        let others = pluralize(gaps.len() - GAPS_SHOWN_MAX, "more gap");
        writeln!(out, "They have {others}.")?;
    }
    Ok(())
}
