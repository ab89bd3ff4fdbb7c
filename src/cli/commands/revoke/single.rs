//! Revokes the grant with one token, and waits until it has ended.

use std::fmt::Write as _;

use fencepost::{Error, ErrorKind, PendingRevocation, RevokeOutcome, RevokeReport};
use serde::Serialize;

use super::revoker::Revoker;
use super::wait::{self, Pending};
use crate::os::stop_signals::StopSignals;
use crate::output::console::ProgressLine;
use crate::output::exit::{self, Failure};
use crate::output::json::GrantJson;
use crate::output::{OutputFormat, stage};
use crate::session::caller::{Caller, NextStep};
use crate::session::queue;
use crate::session::target_grant::{ActionJson, REPEAT_ADVICE, TargetGrant};
use crate::text::shell::quote;

#[derive(Serialize)]
struct RevokedJson<'a> {
    #[serde(flatten)]
    action: ActionJson<'a>,
    already: bool,
    /// The grant that has the resource after the revoked one.
    successor: Option<GrantJson<'a>>,
}

pub(super) async fn run(
    caller: &Caller,
    grant: &TargetGrant<'_>,
    revoker: Revoker<'_>,
) -> exit::CommandResult {
    let report = revoke(caller, grant, revoker).await?;
    if let Some(pending) = &report.pending {
        wait_for_end(caller, grant, pending, report.already).await?;
    }
    if report.outcome == RevokeOutcome::Unknown {
        return grant.refuse_unknown(caller, None).await;
    }
    let (name, token) = (grant.name(), grant.token);
    let successor = queue::find_holder(caller, grant.resource).await;
    let successor = successor.filter(|other| other.token.value() != token);
    let mut held = String::new();
    if let Some(other) = &successor {
        let (holder, remark) = (&other.holder, stage::remark(other));
        // Writing to a string cannot fail.
        let _ = write!(
            held,
            "\n{name} is now held by {holder}{remark}, with token {}.",
            other.token
        );
    }
    if let RevokeOutcome::Ended(ended) = &report.outcome {
        let next = format!("There was nothing to revoke.{held}");
        return grant.refuse_ended(caller, ended, &next);
    }
    let human = match (&report.pending, report.already) {
        (Some(_), _) => format!("Revoked the grant of {name} with token {token}. It has ended."),
        (None, false) => format!("Revoked the grant of {name} with token {token}."),
        // The cluster knows only the token of an ended grant, and not its resource.
        (None, true) => format!("The grant with token {token} was already revoked."),
    };
    let json = RevokedJson {
        action: grant.json("revoked"),
        already: report.already,
        successor: successor.as_ref().map(GrantJson::new),
    };
    caller.print(&(human + &held), &json)
}

async fn revoke(
    caller: &Caller,
    grant: &TargetGrant<'_>,
    revoker: Revoker<'_>,
) -> Result<RevokeReport, Failure> {
    let client = &caller.client;
    let error = match revoker.revoke(client, grant.resource, grant.token).await {
        Ok(report) => return Ok(report),
        Err(error) => error,
    };
    let failure = caller.report_error(&error, &NextStep::repeat(REPEAT_ADVICE));
    Err(match error.kind() {
        ErrorKind::Refused => explain_part(failure, caller, grant, revoker).await,
        _ => failure,
    })
}

async fn wait_for_end(
    caller: &Caller,
    grant: &TargetGrant<'_>,
    revocation: &PendingRevocation,
    already: bool,
) -> exit::CommandResult {
    let mut signals = StopSignals::listen()?;
    let pending = Pending::default().and(revocation.remaining);
    ProgressLine::default().show(format!(
        "The revocation of {} with token {} {}.\n{}",
        grant.name(),
        grant.token,
        if already {
            "was already pending"
        } else {
            "is pending"
        },
        pending.announcement(revocation.holder.as_str(), "--now")
    ));
    let read = async || -> Result<Pending, Error> {
        let live = caller.client.inspect(grant.resource).await?.grant;
        let live = live.filter(|live| live.token.value() == grant.token);
        let none = Pending::default();
        Ok(live.map_or(none, |live| none.and(live.remaining)))
    };
    let waited = wait::until_ended(&caller.client, pending, &mut signals, read).await;
    waited.map_err(|end| {
        let next = NextStep::repeat("To wait again, repeat the command:");
        let (outcome, failure) = end.into_failure(&next);
        if caller.output == OutputFormat::Json {
            // The exit code must say why the wait has ended, also if Ctrl-C has ended the reader.
            let _ = caller.print("", &grant.json(outcome));
        }
        failure
    })
}

/// Adds the right command if the token belongs to a shared lock or a semaphore, which `inspect` shows under its name.
async fn explain_part(
    failure: Failure,
    caller: &Caller,
    target: &TargetGrant<'_>,
    revoker: Revoker<'_>,
) -> Failure {
    let shared = queue::find_shared_grants(caller, target.resource).await;
    let slots = queue::find_slot_holders(caller, target.resource).await;
    let shared = shared.all().map(|grant| ("a shared lock", grant));
    let mut parts = shared.chain(slots.iter().map(|grant| ("a semaphore", grant)));
    let (name, token) = (target.name(), target.token);
    let now = if revoker.now { " --now" } else { "" };
    match parts.find(|(_, grant)| grant.token.value() == token) {
        Some((kind, grant)) => failure.hint(format_args!(
            "{name} is {kind}, so name the holder's resource: fencepost revoke {} {token}{now}",
            quote(grant.resource.as_str())
        )),
        None => failure,
    }
}
