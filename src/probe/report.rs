//! The report: text for people during the run, and one JSON object for scripts.

use std::io::{self, Write};

use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};

use super::check::{Check, Finding, RunError};

/// The maximum number of findings of a check in the text. The JSON report has all.
const SHOWN_MAX: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CheckOutcome {
    /// No mistake was found. May have an observation that is more precise than the promise.
    Held(Option<String>),
    Broken(Vec<Finding>),
    /// The check could not run, for this reason.
    NotTried(String),
    /// The user excluded the check.
    LeftOut(&'static str),
}

#[derive(Serialize)]
pub(super) struct CheckReport {
    #[serde(flatten)]
    pub(super) check: Check,
    #[serde(flatten)]
    pub(super) outcome: CheckOutcome,
}

/// The field names are part of the JSON report.
impl Serialize for CheckOutcome {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("outcome", self.label())?;
        match self {
            Self::Held(None) => {}
            Self::Held(Some(observation)) => map.serialize_entry("seen", observation)?,
            Self::Broken(findings) => map.serialize_entry("findings", findings)?,
            Self::NotTried(why) => map.serialize_entry("not_tried_because", why)?,
            Self::LeftOut(why) => map.serialize_entry("not_tried_because", why)?,
        }
        map.end()
    }
}

/// The JSON report of a run.
#[derive(Serialize)]
pub(super) struct Report<'a> {
    url: &'a str,
    outcome: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    stopped_because: Option<String>,
    requests: u64,
    pub(super) summary: Summary,
    checks: &'a [CheckReport],
}

impl<'a> Report<'a> {
    /// `stopped` is the error that ended the run early, if any.
    pub(super) fn new(
        url: &'a str,
        checks: &'a [CheckReport],
        stopped: Option<&RunError>,
        requests: u64,
        strict: bool,
    ) -> Self {
        let summary = Summary::of(checks);
        Self {
            url,
            outcome: match stopped {
                _ if summary.is_broken() => "broken",
                Some(_) => "stopped",
                None if summary.fails(strict) => "incomplete",
                None => "kept",
            },
            stopped_because: stopped.map(ToString::to_string),
            requests,
            summary,
            checks,
        }
    }
}

/// The number of checks with each outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub(super) struct Summary {
    held: usize,
    broken: usize,
    not_tried: usize,
    /// The part of `not_tried` that the user excluded.
    left_out: usize,
}

impl Summary {
    pub(super) fn of(reports: &[CheckReport]) -> Self {
        let mut summary = Self::default();
        for one in reports {
            match one.outcome {
                CheckOutcome::Held(_) => summary.held += 1,
                CheckOutcome::Broken(_) => summary.broken += 1,
                CheckOutcome::NotTried(_) => summary.not_tried += 1,
                CheckOutcome::LeftOut(_) => {
                    summary.not_tried += 1;
                    summary.left_out += 1;
                }
            }
        }
        summary
    }

    /// Whether a check found a mistake.
    pub(super) fn is_broken(self) -> bool {
        self.broken > 0
    }

    /// Whether a check could not run although the user did not exclude it.
    fn is_incomplete(self) -> bool {
        self.not_tried > self.left_out
    }

    pub(super) fn fails(self, strict: bool) -> bool {
        self.is_broken() || (strict && self.is_incomplete())
    }
}

impl CheckOutcome {
    fn label(&self) -> &'static str {
        match self {
            Self::Held(_) => "held",
            Self::Broken(_) => "broken",
            Self::NotTried(_) | Self::LeftOut(_) => "not tried",
        }
    }
}

pub(super) fn write_check(out: &mut dyn Write, report: &CheckReport) -> io::Result<()> {
    let CheckReport { check, outcome } = report;
    let (word, name) = (outcome.label(), check.name);
    match outcome {
        CheckOutcome::Held(observation) => {
            let shown = observation.as_deref().unwrap_or(check.promise);
            writeln!(out, "{word:<10} {name:<25} {shown}")
        }
        // Excluded checks are only counted in the summary.
        CheckOutcome::LeftOut(_) => Ok(()),
        CheckOutcome::NotTried(why) => writeln!(out, "{word:<10} {name:<25} {why}"),
        CheckOutcome::Broken(findings) => {
            writeln!(out, "{:<10} {name:<25} {}", "BROKEN", check.promise)?;
            for finding in findings.iter().take(SHOWN_MAX) {
                write_finding(out, finding)?;
            }
            if findings.len() > SHOWN_MAX {
                let more = findings.len() - SHOWN_MAX;
                writeln!(out, "    and {more} more; --output json has them all")?;
            }
            writeln!(out, "    why it matters: {}", check.why)?;
            writeln!(out)
        }
    }
}

fn write_finding(out: &mut dyn Write, finding: &Finding) -> io::Result<()> {
    for line in &finding.story {
        writeln!(out, "    {line}")?;
    }
    writeln!(
        out,
        "    sent:      {}",
        finding.exchange.describe_request()
    )?;
    writeln!(
        out,
        "    came back: {}",
        finding.exchange.describe_response()
    )?;
    writeln!(out, "    expected:  {}", finding.expected)
}

pub(super) fn write_summary(
    out: &mut dyn Write,
    report: &Report<'_>,
    strict: bool,
) -> io::Result<()> {
    let (summary, reports) = (report.summary, report.checks);
    let stopped = report.stopped_because.is_some();
    let verdict = match (summary.is_broken(), summary.held) {
        (true, _) => "The contract is broken.",
        _ if stopped => "The run ended early.",
        (false, 0) => "Nothing was tried.",
        (false, _) => "The contract is kept, as far as it was tried.",
    };
    let Summary {
        held,
        broken,
        not_tried,
        left_out,
    } = summary;
    let wish = match left_out {
        0 => String::new(),
        count => format!(" ({count} of them excluded by --only or --skip)"),
    };
    writeln!(
        out,
        "\n{held} held, {broken} broken, {not_tried} not tried{wish}, with {requests} requests. {verdict}",
        requests = report.requests
    )?;
    let names: Vec<&str> = reports
        .iter()
        .filter(|one| matches!(one.outcome, CheckOutcome::Broken(_)))
        .map(|one| one.check.name)
        .collect();
    if !names.is_empty() {
        return writeln!(out, "Broken: {}", names.join(", "));
    }
    // If the run ended early, the error message gives the reason.
    if summary.is_incomplete() && !stopped {
        write_not_tried(out, reports, strict)?;
    }
    Ok(())
}

/// Lists the checks that did not run, because a successful run says nothing about them.
fn write_not_tried(out: &mut dyn Write, reports: &[CheckReport], strict: bool) -> io::Result<()> {
    writeln!(out, "\nNOT TRIED, so the service may break it:")?;
    for CheckReport { check, outcome } in reports {
        if let CheckOutcome::NotTried(why) = outcome {
            writeln!(out, "  {:<25} {}: {why}", check.name, check.promise)?;
            writeln!(out, "  {:<25} why it matters: {}", "", check.why)?;
        }
    }
    let end = if strict {
        "The run fails because of --strict. Exclude checks that do not apply with --skip."
    } else {
        "With --strict, the run fails. Exclude checks that do not apply with --skip."
    };
    writeln!(out, "{end}")
}
