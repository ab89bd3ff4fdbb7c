//! The steps of `revoke --prefix` and `--caller`: list, ask, revoke, wait, and look at what remains.

use std::cell::Cell;
use std::io::{self, Write};
use std::pin::pin;
use std::time::Duration;

use fencepost::{Client, Error};
use fencepost_core::limits::LIVE_GRANTS_MAX;

use super::listed::ListedGrants;
use super::report::{Ending, Report};
use super::revoker::{Revoker, refuse_unfinalized};
use super::scan::{self, Scan};
use super::selection::Selection;
use super::survey::Survey;
use super::sweep::{Stop, Sweep, Tally};
use super::wait::{self, Pending};
use super::waiters;
use crate::os::stop_signals::StopSignals;
use crate::output::console::{self, ProgressLine, pluralize};
use crate::output::exit::{self, Failure, REFUSED, USAGE};
use crate::session::caller::{Caller, NextStep};
use crate::text::duration;

/// The most calls in flight: enough to fill group commits, and few enough that other callers wait little behind them.
const CALLS_MAX: usize = 128;

/// The command takes at most one in this many of a node's `--max-calls`, because renewals need the same capacity.
const CALLS_SHARE: u64 = 4;

/// The first pass gives up when it has read this many grants that were made after it began.
const LISTED_NEWER_MAX: usize = 100_000;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    DryRun,
    Ask,
    Confirmed,
}

pub(super) async fn run(
    caller: &Caller,
    selection: &Selection,
    mode: Mode,
    revoker: Revoker<'_>,
) -> exit::CommandResult {
    if mode == Mode::Ask && !console::is_interactive() {
        let message =
            "cannot ask for confirmation: standard input or standard error is not a terminal";
        return Err(Failure::new(USAGE, message)
            .hint("Add --dry-run to see what would be revoked, or --yes to revoke it."));
    }
    let mut signals = StopSignals::listen()?;
    let mut report = Report::new(selection);
    let plan = tokio::select! {
        plan = list(caller, mode, revoker, &mut report) => plan?,
        code = signals.recv() => return report.print(caller, Ending::Stopped(Stop::Signal(code))),
    };
    let ending = match mode {
        Mode::DryRun => Ending::DryRun,
        _ if report.survey.listed == 0 && report.survey.is_complete => Ending::NoMatch,
        _ if report.survey.listed == 0 => Ending::Stopped(Stop::CutShort),
        _ => match confirm(&report, mode, &mut signals).await? {
            Some(ending) => ending,
            None => match revoke(&caller.client, &plan, revoker, &mut report, &mut signals).await {
                Ok(()) => Ending::Revoked,
                Err(stop) => Ending::Stopped(stop),
            },
        },
    };
    report.print(caller, ending)
}

/// What all passes have in common.
struct Plan {
    bound: u64,
    calls_max: usize,
}

/// Checks the permission and the level, and makes the first pass.
async fn list(
    caller: &Caller,
    mode: Mode,
    revoker: Revoker<'_>,
    report: &mut Report<'_>,
) -> Result<Plan, Failure> {
    let (client, selection) = (&caller.client, report.selection);
    let failed = |error: Error| caller.report_error(&error, &NextStep::none());
    let identity = client.who_am_i().await.map_err(failed)?;
    report.has_access_file = identity.is_some();
    if let Some(identity) = identity.filter(|identity| !identity.operate && mode != Mode::DryRun) {
        let message = format!(
            "`{}` may not revoke locks: its section of the access file lacks `operate = true`",
            identity.name
        );
        let failure = Failure::new(REFUSED, message).hint("Nothing was revoked.");
        return Err(caller.report_failure("denied", failure));
    }
    let found = scan::find_bound(client, selection.prefix()).await;
    let (bound, status) = found.map_err(failed)?;
    if status.level == 0 && !revoker.now && mode != Mode::DryRun {
        return Err(refuse_unfinalized(caller));
    }
    let share = usize::try_from(status.calls_max / CALLS_SHARE).unwrap_or(usize::MAX);
    let plan = Plan {
        bound,
        calls_max: share.clamp(1, CALLS_MAX),
    };
    let counted = count(client, selection, &plan, LISTED_NEWER_MAX).await;
    (report.survey, report.waiters) = counted.map_err(failed)?;
    report.newer = Some(report.survey.newer);
    report.tally = Tally::new(report.survey.listed);
    Ok(plan)
}

/// Counts the selected grants and waiters. The waiters are only for information, so their count may fail.
async fn count(
    client: &Client,
    selection: &Selection,
    plan: &Plan,
    newer_max: usize,
) -> Result<(Survey, Option<u64>), Error> {
    let read = Cell::new(0);
    let work = async {
        // In this order, a waiter that gets its grant meanwhile is not missed.
        let waiters = waiters::count(client, selection, plan.calls_max).await;
        let scan = Scan::new(selection.prefix(), plan.bound, newer_max);
        let survey = Survey::take(client, selection, scan, &read).await?;
        Ok((survey, waiters.ok()))
    };
    let line = || format!("Listing: read {} so far.", pluralize(read.get(), "grant"));
    with_progress(work, line).await
}

/// Shows what would be revoked, and asks if necessary. Returns how the command ends if it must not continue.
async fn confirm(
    report: &Report<'_>,
    mode: Mode,
    signals: &mut StopSignals,
) -> io::Result<Option<Ending>> {
    let shown = writeln!(console::stderr(), "{}\n", report.preview().trim_end());
    if mode == Mode::Confirmed {
        return Ok(None);
    }
    shown?;
    let grants = pluralize(report.survey.listed, "grant");
    write!(console::stderr(), "Revoke {grants}? [y/N] ")?;
    // The runtime must keep serving the connections, however long the user takes.
    let line = tokio::task::spawn_blocking(|| io::stdin().lines().next());
    let ending = tokio::select! {
        biased;
        code = signals.recv() => Ending::Stopped(Stop::Signal(code)),
        line = line => match line {
            Ok(Some(Ok(line))) => {
                let is_yes = matches!(line.trim().to_lowercase().as_str(), "y" | "yes");
                return Ok((!is_yes).then_some(Ending::Declined));
            }
            _ => Ending::Declined,
        },
    };
    // The user has not ended the line. The terminal may be gone.
    let _ = writeln!(console::stderr());
    Ok(Some(ending))
}

/// Makes the second pass, waits for the holders, and then counts what the selection has gained meanwhile.
async fn revoke(
    client: &Client,
    plan: &Plan,
    revoker: Revoker<'_>,
    report: &mut Report<'_>,
    signals: &mut StopSignals,
) -> Result<(), Stop> {
    let (selection, listed) = (report.selection, report.survey.listed);
    (report.newer, report.waiters) = (None, None);
    let tally = Cell::new(report.tally);
    let sweep = Sweep {
        client,
        revoker,
        calls_max: plan.calls_max,
        tally: &tally,
    };
    let line = || {
        let done = tally.get().revoked + tally.get().already_ended;
        format!("Revoking: {done} of {listed} ({} %).", done * 100 / listed)
    };
    let grants = ListedGrants::new(selection, &report.survey, plan.bound);
    let swept = with_progress(sweep.run(grants, signals), line).await;
    report.tally = tally.get();
    swept?;
    if !report.survey.is_complete {
        return Err(Stop::CutShort);
    }
    if report.tally.pending.count > 0 {
        wait_for_holders(client, plan, report, signals).await?;
    }
    tokio::select! {
        code = signals.recv() => return Err(Stop::Signal(code)),
        // The work is done, even if this fails.
        counted = count(client, selection, plan, LIVE_GRANTS_MAX) => if let Ok((survey, waiters)) = counted {
            let is_known = survey.is_complete || survey.newer > 0;
            (report.newer, report.waiters) = (is_known.then_some(survey.newer), waiters);
        },
    }
    Ok(())
}

/// Waits until the revoked grants have ended, and prints their number whenever it has changed.
async fn wait_for_holders(
    client: &Client,
    plan: &Plan,
    report: &mut Report<'_>,
    signals: &mut StopSignals,
) -> Result<(), Stop> {
    let first = report.tally.pending;
    let mut progress = ProgressLine::default();
    progress.show(format!(
        "The revocation of {} is pending.\n{}",
        pluralize(first.count, "grant"),
        first.announcement("the holders", "--pending --now")
    ));
    let (mut shown_count, mut shown_at) = (first.count, client.now());
    let read = async || -> Result<Pending, Error> {
        let mut listed = ListedGrants::new(report.selection, &report.survey, plan.bound);
        let mut left = Pending::default();
        while let Some(grants) = listed.next(client).await? {
            left = grants
                .iter()
                .fold(left, |left, grant| left.and(grant.remaining));
        }
        if listed.is_cut_short() {
            // The unread pages may have all the others.
            left.count = report.tally.pending.count;
        }
        report.tally.pending = left;
        let is_due = client.now().since(shown_at) >= PROGRESS_INTERVAL;
        if is_due && left.count > 0 && left.count != shown_count {
            (shown_count, shown_at) = (left.count, client.now());
            let (all, remaining) = (first.count, duration::human(left.remaining));
            progress.show(format!(
                "Waiting for {shown_count} of {all}, for up to {remaining}."
            ));
        }
        Ok(left)
    };
    let waited = wait::until_ended(client, first, signals, read).await;
    waited.map_err(Stop::Waiting)
}

/// Runs `work`, and prints `line` at intervals.
async fn with_progress<T>(work: impl Future<Output = T>, line: impl Fn() -> String) -> T {
    let (mut work, mut progress) = (pin!(work), ProgressLine::default());
    loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, &mut work).await {
            Ok(result) => return result,
            Err(_) => progress.show(line()),
        }
    }
}
