//! What `revoke --prefix` and `--caller` print: the summary before the question, and the account at the end.

use std::cmp::Reverse;

use fencepost::LiveGrant;
use serde::Serialize;

use super::selection::Selection;
use super::survey::Survey;
use super::sweep::{Stop, Tally};
use crate::output::OutputFormat;
use crate::output::console::pluralize;
use crate::output::exit::{self, Failure, REFUSED, UNAVAILABLE, UNKNOWN_OUTCOME};
use crate::output::json::GrantJson;
use crate::output::stage;
use crate::output::table::{Align, Columns};
use crate::session::caller::{Caller, NextStep};
use crate::text::duration;

/// How many callers the text names.
const CALLERS_SHOWN_MAX: usize = 10;

const CONTINUE_ADVICE: &str =
    "To continue, repeat the command. It makes a new list, which includes newer grants:";

const CUT_SHORT: &str = "grants are made faster than they can be listed";

pub(super) enum Ending {
    DryRun,
    NoMatch,
    Declined,
    Revoked,
    Stopped(Stop),
}

/// Everything that the command has found and done so far.
pub(super) struct Report<'a> {
    pub(super) selection: &'a Selection,
    pub(super) has_access_file: bool,
    /// The result of the first pass.
    pub(super) survey: Survey,
    pub(super) tally: Tally,
    /// The selected grants that were made after the listing began; `None` if they were not counted.
    pub(super) newer: Option<u64>,
    /// The selected requests in queues; `None` if they were not counted.
    pub(super) waiters: Option<u64>,
}

#[derive(Serialize)]
struct ReportJson<'a> {
    /// A failure has its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<&'static str>,
    #[serde(flatten)]
    selection: &'a Selection,
    listed: u64,
    complete: bool,
    sample: Vec<GrantJson<'a>>,
    #[serde(flatten)]
    tally: Tally,
    pending: u64,
    newer: Option<u64>,
    waiters: Option<u64>,
}

impl<'a> Report<'a> {
    pub(super) fn new(selection: &'a Selection) -> Self {
        Self {
            selection,
            has_access_file: false,
            survey: Survey::default(),
            tally: Tally::default(),
            newer: None,
            waiters: None,
        }
    }

    /// Prints the result, and returns the failure that belongs to it.
    pub(super) fn print(&self, caller: &Caller, ending: Ending) -> exit::CommandResult {
        let (outcome, text) = match ending {
            Ending::DryRun => (
                "dry_run",
                self.preview() + "This is a dry run: nothing was revoked.",
            ),
            Ending::NoMatch => ("no_match", self.preview()),
            Ending::Revoked => ("revoked", self.account() + &self.remaining()),
            Ending::Declined => {
                let failure = Failure::new(REFUSED, "not confirmed, so nothing was revoked");
                return caller.refuse(failure, &self.json(Some("declined")));
            }
            Ending::Stopped(stop) => return Err(self.print_stop(caller, stop)),
        };
        caller.print(&text, &self.json(Some(outcome)))
    }

    /// Ignores write errors: the exit code must say why the command has stopped, also if Ctrl-C has ended its reader.
    fn print_stop(&self, caller: &Caller, stop: Stop) -> Failure {
        let next = NextStep::repeat(CONTINUE_ADVICE);
        let had_effect = self.tally.may_have_had_effect();
        let (outcome, failure) = match stop {
            Stop::Signal(code) => ("interrupted", Failure::new(code, "interrupted")),
            Stop::CutShort => {
                let code = if had_effect {
                    UNKNOWN_OUTCOME
                } else {
                    UNAVAILABLE
                };
                let failure =
                    Failure::new(code, format_args!("{CUT_SHORT}, so older ones may remain"));
                (
                    "incomplete",
                    failure.hint("Stop the program that takes them."),
                )
            }
            Stop::Waiting(end) => {
                let next =
                    NextStep::repeat("To wait again, and leave the next holders alone, run:");
                let (outcome, failure) = end.into_failure(&next.with_option("--pending"));
                let _ = caller.print(&self.account(), &self.json(Some(outcome)));
                return failure;
            }
            Stop::Failed(error) => {
                if caller.output == OutputFormat::Human {
                    let _ = caller.print(&self.account(), &());
                }
                return caller.report_unfinished(&error, had_effect, &next, &self.json(None));
            }
        };
        let _ = caller.print(&self.account(), &self.json(Some(outcome)));
        next.add_to(failure)
    }

    fn json(&self, outcome: Option<&'static str>) -> ReportJson<'_> {
        ReportJson {
            outcome,
            selection: self.selection,
            listed: self.survey.listed,
            complete: self.survey.is_complete,
            sample: self.survey.sample.iter().map(GrantJson::new).collect(),
            tally: self.tally,
            pending: self.tally.pending.count,
            newer: self.newer,
            waiters: self.waiters,
        }
    }

    /// Returns the lines that say what would be revoked.
    pub(super) fn preview(&self) -> String {
        let (survey, options) = (&self.survey, self.selection.options());
        let mut text = match survey.listed {
            0 => format!("No grant matches {options}.\n"),
            listed => format!(
                "Found {} for {options}:\n\n{}\n",
                pluralize(listed, "grant"),
                sample_table(survey)
            ),
        };
        if survey.listed == 0 && self.selection.prefix().contains('*') {
            text += "A prefix is not a pattern: `*` stands only for itself.\n";
        }
        match self.selection.caller() {
            Some(name) if !self.has_access_file => {
                text += &format!(
                    "This cluster has no access file, so --caller selects the holders that start with `{name}/`.\n"
                );
            }
            Some(_) if survey.listed == 0 => text += &by_caller("Grants of other callers", survey),
            None if self.has_access_file => text += &by_caller("Grants by caller", survey),
            _ => {}
        }
        if !survey.is_complete {
            text += &format!("The list is incomplete, because {CUT_SHORT}.\n");
        }
        text + &self.remaining()
    }

    /// Returns the lines that say what has become of the listed grants.
    fn account(&self) -> String {
        let (tally, listed) = (self.tally, self.survey.listed);
        if listed == 0 {
            return "Nothing was revoked.".to_owned();
        }
        let mut text = format!(
            "Revoked {} of {}.\n",
            tally.revoked,
            pluralize(listed, "grant")
        );
        for (count, what) in [
            (
                tally.pending.count,
                "of the revoked grants may not have ended yet",
            ),
            (tally.already_ended, "had already ended"),
            (tally.unknown, "may or may not have been revoked"),
            (tally.left, "may still be held"),
        ] {
            if count > 0 {
                text += &format!("  {count} {what}.\n");
            }
        }
        text
    }

    /// Returns the lines about grants and waiters that match, but that the command does not end.
    fn remaining(&self) -> String {
        let newer = match self.newer {
            Some(0) => String::new(),
            Some(newer) => format!(
                "Not included: {} made after the listing began. If a program leaks locks, stop it and repeat the command.\n",
                pluralize(newer, "grant")
            ),
            None => return "Newer grants and waiters could not be counted.\n".to_owned(),
        };
        let waiters = match (self.waiters, self.selection.caller()) {
            (Some(0), _) => return newer,
            (Some(count), Some(_)) => format!("{} of this caller", pluralize(count, "waiter")),
            (Some(count), None) => format!("{} for these resources", pluralize(count, "waiter")),
            (None, _) => return newer + "Waiters could not be counted.\n",
        };
        format!("{newer}Not included: {waiters}. A waiter gets a new grant when its turn comes.\n")
    }
}

fn sample_table(survey: &Survey) -> String {
    let header = ["RESOURCE", "TOKEN", "LEFT", "HOLDER"].map(str::to_owned);
    let cells = |grant: &LiveGrant| {
        [
            grant.resource.to_string(),
            grant.token.to_string(),
            duration::human(grant.remaining),
            format!("{}{}", grant.holder, stage::remark(grant)),
        ]
    };
    let mut rows = vec![header];
    rows.extend(survey.sample.iter().map(cells));
    let columns = Columns::fit(
        [Align::Left, Align::Right, Align::Right, Align::Left],
        &rows,
    );
    let mut lines: Vec<_> = rows.iter().map(|row| columns.row(row)).collect();
    let more = survey.listed - survey.sample.len() as u64;
    if let Some(last) = survey.last.as_ref().filter(|_| more > 0) {
        lines.push(format!("... and {more} more, up to {last}"));
    }
    format!("  {}\n", lines.join("\n  "))
}

/// Returns a line with the callers that have most grants, or nothing if there are none.
fn by_caller(title: &str, survey: &Survey) -> String {
    let mut callers: Vec<_> = survey.callers.iter().collect();
    callers.sort_by_key(|(_, count)| Reverse(**count));
    let shown = callers.iter().take(CALLERS_SHOWN_MAX);
    let shown: Vec<_> = shown
        .map(|(name, count)| format!("{name} ({count})"))
        .collect();
    match callers.len() {
        0 => String::new(),
        1..=CALLERS_SHOWN_MAX => format!("{title}: {}.\n", shown.join(", ")),
        _ => format!("{title}: {}, and more.\n", shown.join(", ")),
    }
}
