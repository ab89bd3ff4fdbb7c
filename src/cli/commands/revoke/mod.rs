//! `fencepost revoke`: takes one resource away from its holder, or all that a prefix or a caller selects.
//!
//! [`bulk`] has the steps for many grants. [`selection`] says which match, [`scan`] reads them, [`survey`] and [`waiters`]
//! count, [`sweep`] revokes, and [`report`] has the text and the JSON.

mod bulk;
mod report;
mod scan;
mod selection;
mod survey;
mod sweep;
mod waiters;

use fencepost::{ErrorKind, RevokeOutcome};
use fencepost_core::resource::{ResourceName, RevokeReason};
use fencepost_core::token::TokenValue;

use self::bulk::Mode;
use self::selection::Selection;
use crate::output::exit::{self, Failure};
use crate::session::caller::{Caller, NextStep};
use crate::session::queue;
use crate::session::target_grant::{REPEAT_ADVICE, TargetGrant};
use crate::text::shell::quote;

#[derive(Debug, clap::Args)]
#[command(override_usage = "fencepost revoke [OPTIONS] <RESOURCE> <TOKEN>
       fencepost revoke [OPTIONS] --prefix <PREFIX>
       fencepost revoke [OPTIONS] --caller <NAME>")]
#[command(after_help = "\
For operators, when a holder hangs or misbehaves. `fencepost hold` kills its command immediately. Other \
holders notice the revocation at their next renewal. The resource accepts the revoked token until it has seen \
a higher one.

With --prefix or --caller, the command lists the grants, shows a summary and asks. It revokes only those that \
it has listed: later grants stay, and so do waiters. So stop a program that leaks locks first. After Ctrl-C or \
a failure, run the command again.

Examples:
  fencepost inspect nightly-report            # shows the holder and the token
  fencepost revoke nightly-report 65547 --reason \"worker-7 hangs\"
  fencepost revoke --caller billing --dry-run
  fencepost revoke --caller billing --prefix invoices/ --reason \"leaked locks\"
  fencepost revoke --prefix tests/ --yes      # in a script")]
pub(crate) struct Args {
    /// Name of the resource
    #[arg(required_unless_present_any = ["prefix", "caller"])]
    #[arg(conflicts_with_all = ["prefix", "caller", "yes", "dry_run"])]
    resource: Option<ResourceName>,
    /// Token of the grant, as printed by `fencepost inspect`; later grants are not affected
    #[arg(required_unless_present_any = ["prefix", "caller"])]
    token: Option<TokenValue>,
    #[command(flatten)]
    selection: Selection,
    /// Reason, shown in events and audit logs; up to 200 characters
    #[arg(long)]
    reason: Option<RevokeReason>,
    /// With --prefix or --caller: do not ask; required without a terminal
    #[arg(long, short)]
    yes: bool,
    /// With --prefix or --caller: show what would be revoked, and change nothing
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let reason = args.reason.as_ref();
    if let (Some(resource), Some(token)) = (&args.resource, args.token) {
        return revoke_one(&caller, resource, token, reason).await;
    }
    let mode = match (args.dry_run, args.yes) {
        (true, _) => Mode::DryRun,
        (false, true) => Mode::Confirmed,
        (false, false) => Mode::Ask,
    };
    bulk::run(&caller, &args.selection, mode, reason).await
}

async fn revoke_one(
    caller: &Caller,
    resource: &ResourceName,
    token: TokenValue,
    reason: Option<&RevokeReason>,
) -> exit::CommandResult {
    let outcome = caller.client.revoke(resource, token, reason).await;
    let grant = TargetGrant { resource, token };
    let outcome = match outcome {
        Ok(outcome) => outcome,
        Err(error) => {
            let failure = caller.report_error(&error, &NextStep::repeat(REPEAT_ADVICE));
            return Err(match error.kind() {
                ErrorKind::Refused => explain_shared(failure, caller, &grant).await,
                _ => failure,
            });
        }
    };
    match outcome {
        RevokeOutcome::Revoked => {
            let human = format!("Revoked the grant of {} with token {token}.", grant.name());
            caller.print(&human, &grant.json("revoked"))
        }
        RevokeOutcome::Ended(ended) => {
            grant.refuse_ended(caller, &ended, "There was nothing to revoke.")
        }
        RevokeOutcome::Unknown => grant.refuse_unknown(caller, None).await,
    }
}

/// Adds the right command if the token belongs to a shared lock, which `inspect` shows under the name of the lock.
async fn explain_shared(failure: Failure, caller: &Caller, target: &TargetGrant<'_>) -> Failure {
    let grants = queue::find_shared_grants(caller, target.resource).await;
    let (name, token) = (target.name(), target.token);
    match grants.all().find(|grant| grant.token.value() == token) {
        Some(grant) => failure.hint(format_args!(
            "{name} is a shared lock, so name the holder's resource: fencepost revoke {} {token}",
            quote(grant.resource.as_str())
        )),
        None => failure,
    }
}
