//! Reads the grants of one resource from audit logs, in one pass and in limited memory.
//!
//! The same log entry may appear many times: in the files of several nodes, and again after a restart. Tokens are unique
//! and increase, so the grants are collected by token, and the order of files and lines does not matter.

mod coverage;
mod files;
mod grants;
mod line;

use std::io::{self, BufRead};
use std::path::{Path, PathBuf};

use fencepost_core::audit::Event;
use fencepost_core::grant::{EndedHow, Revocation};
use fencepost_core::resource::Holder;

use super::Query;
use super::report::{HistoryReport, Source};
use super::time::Time;
use crate::output::exit::{Failure, USAGE};
use coverage::{Coverage, IndexRun};
use files::Progress;
use grants::{GrantFact, Grants};
use line::{AuditLine, LineError, LineFilter, LineKind, LogLine};

/// For how long after a start or a snapshot a node may be applying old entries. Old nodes write only the time of the
/// line, and do not mark where this ends.
const CATCH_UP_MS: u64 = 60_000;

pub(super) fn read(paths: &[PathBuf], query: &Query) -> Result<HistoryReport, Failure> {
    let mut progress = Progress::of(paths)?;
    let mut scan = AuditScan::new(query);
    for path in paths {
        let file = files::open(path, &mut progress);
        scan.read_file(path, file.map_err(|error| files::unreadable(path, &error))?)?;
    }
    scan.finish()
}

/// What was found in all files so far.
struct AuditScan<'a> {
    query: &'a Query,
    filter: LineFilter,
    grants: Grants<'a>,
    coverage: Coverage,
    damaged_lines: u64,
}

/// The state within one file.
#[derive(Default)]
struct FileScan {
    run: Option<IndexRun>,
    /// The last line of `run`, if it was not parsed.
    unparsed: Vec<u8>,
    catching_up_until_ms: u64,
    has_valid_lines: bool,
}

impl<'a> AuditScan<'a> {
    fn new(query: &'a Query) -> Self {
        Self {
            query,
            filter: LineFilter::new(&query.resource),
            grants: Grants::new(query),
            coverage: Coverage::default(),
            damaged_lines: 0,
        }
    }

    fn read_file(&mut self, path: &Path, mut input: impl BufRead) -> Result<(), Failure> {
        let invalid = |why: &str| Failure::new(USAGE, format_args!("{} {why}", path.display()));
        let damaged_before = self.damaged_lines;
        let (mut file, mut text) = (FileScan::default(), Vec::new());
        loop {
            match files::read_line(&mut input, &mut text) {
                Ok(true) => {}
                Ok(false) => break,
                // The compression of this file was interrupted, or is in progress.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    self.damaged_lines += 1;
                    break;
                }
                Err(error) => return Err(files::unreadable(path, &error)),
            }
            if file.skip(&self.filter, &mut text) {
                continue;
            }
            match line::parse(&text) {
                Ok(AuditLine::Log(line)) => self.add_line(&mut file, &line),
                Ok(AuditLine::Other) => file.has_valid_lines = true,
                Err(LineError::Damaged) => self.damaged_lines += 1,
                Err(LineError::Version(version)) => {
                    return Err(invalid(&format!(
                        "has lines of version {version}; this fencepost reads version {}",
                        line::VERSION
                    )));
                }
            }
        }
        // A crash may have torn the only line of a file.
        if !file.has_valid_lines && self.damaged_lines > damaged_before + 1 {
            return Err(invalid(
                "is not an audit log, either plain or compressed with gzip",
            ));
        }
        file.parse_last_line();
        self.coverage.add(file.run);
        Ok(())
    }

    fn add_line(&mut self, file: &mut FileScan, line: &LogLine) {
        file.has_valid_lines = true;
        let is_entry = line.kind == LineKind::Entry;
        if !is_entry {
            file.catching_up_until_ms = line.written_ms.saturating_add(CATCH_UP_MS);
        }
        if let Some(cluster) = line.cluster {
            self.coverage.add_cluster(cluster);
        }
        file.parse_last_line();
        let time = file.time_of(line);
        let run = match &mut file.run {
            Some(run) if is_entry && run.continues_with(line.index) => {
                run.extend(line.index, Some(time));
                run
            }
            run => {
                self.coverage.add(run.take());
                let after = line.index.saturating_sub(is_entry.into());
                run.insert(IndexRun::new(after, line.index, time))
            }
        };
        let events = line.events.iter();
        for event in events.filter(|event| event.resource == self.query.resource.as_str()) {
            let fact = match (event.event.as_str(), ended_how(&event.event)) {
                ("granted", _) => GrantFact::Granted,
                ("revocation_pending", _) => GrantFact::RevocationPending(revocation(event, line)),
                (_, Some(how)) => GrantFact::Ended(how, revocation(event, line)),
                // The grants in a snapshot have no name of an event.
                ("renewed" | "", _) => GrantFact::Held,
                _ => continue,
            };
            match (event.token.parse(), Holder::new(event.holder.as_str())) {
                (Ok(token), Ok(holder)) => {
                    self.grants.add(token, holder, fact, time, run.first_ms())
                }
                _ => self.damaged_lines += 1,
            }
        }
    }

    fn finish(mut self) -> Result<HistoryReport, Failure> {
        if let Some(token) = self.grants.reused_token() {
            let why = format!(
                "the token {token} has two holders, so the files are from several clusters"
            );
            return Err(Failure::new(USAGE, why).hint("Give --audit-log the lines of one cluster."));
        }
        self.coverage.finish();
        let Some((first_ms, last_entry)) = self.coverage.extent() else {
            let why = "the files of --audit-log contain no entries of an audit log";
            return Err(Failure::new(USAGE, why));
        };
        let selection = self.grants.finish();
        Ok(HistoryReport {
            resource: self.query.resource.to_string(),
            grants: selection.grants,
            more: selection.more,
            complete_since_unix_ms: Some(first_ms),
            source: Source::AuditLogs {
                last_entry,
                gaps: self.coverage.gaps(&self.query.period),
                damaged_lines: self.damaged_lines,
                more_undated: selection.more_undated,
            },
        })
    }
}

impl FileScan {
    /// Takes a line without parsing it, if it only continues the run. This is true of nearly all lines.
    fn skip(&mut self, filter: &LineFilter, text: &mut Vec<u8>) -> bool {
        let Some(run) = self.run.as_mut().filter(|run| !run.is_catching_up()) else {
            return false;
        };
        match filter.unrelated_entry(text) {
            Some(index) if run.continues_with(index) => {
                run.extend(index, None);
                std::mem::swap(&mut self.unparsed, text);
                true
            }
            _ => false,
        }
    }

    /// Gives the run the time of its last line.
    fn parse_last_line(&mut self) {
        if !self.unparsed.is_empty()
            && let Ok(AuditLine::Log(line)) = line::parse(&self.unparsed)
        {
            let time = self.time_of(&line);
            if let Some(run) = &mut self.run {
                run.extend(line.index, Some(time));
            }
        }
        self.unparsed.clear();
    }

    fn time_of(&self, line: &LogLine) -> Time {
        match line.proposed_ms {
            Some(ms) => Time::At(ms),
            None if line.written_ms <= self.catching_up_until_ms => Time::Before(line.written_ms),
            None => Time::Logged(line.written_ms),
        }
    }
}

fn revocation(event: &Event, line: &LogLine) -> Revocation {
    let of_command = || line.reason.as_ref()?.parse().ok();
    Revocation {
        reason: event.reason.parse().ok().or_else(of_command),
        operator: event.operator.parse().ok(),
    }
}

fn ended_how(event: &str) -> Option<EndedHow> {
    use EndedHow::{Expired, Released, Revoked, Superseded};
    let all = [Released, Expired, Revoked, Superseded];
    all.into_iter().find(|how| how.as_str() == event)
}
