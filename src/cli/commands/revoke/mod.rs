//! `fencepost revoke`: takes one resource away from its holder, or all that a prefix or a caller selects.
//!
//! [`single`] has the steps for one grant, and [`bulk`] those for many. Both call the cluster through [`revoker`], and then
//! [`wait`] for the holders. For many grants, [`selection`] says which match, [`scan`] reads them, [`survey`] and [`waiters`]
//! count, [`listed`] finds them again, [`sweep`] revokes, and [`report`] has the text and the JSON.

mod bulk;
mod listed;
mod report;
mod revoker;
mod scan;
mod selection;
mod single;
mod survey;
mod sweep;
mod wait;
mod waiters;

use fencepost_core::resource::{ResourceName, RevokeReason};
use fencepost_core::token::TokenValue;

use self::bulk::Mode;
use self::revoker::Revoker;
use self::selection::Selection;
use crate::output::exit;
use crate::session::caller::Caller;
use crate::session::target_grant::TargetGrant;

#[derive(Debug, clap::Args)]
#[command(override_usage = "fencepost revoke [OPTIONS] <RESOURCE> <TOKEN>
       fencepost revoke [OPTIONS] --prefix <PREFIX>
       fencepost revoke [OPTIONS] --caller <NAME>")]
#[command(after_help = "\
For operators, when a holder hangs or misbehaves. The holder can no longer renew its lease, and the lock passes on \
when the holder releases it or the lease ends. The command waits for that; Ctrl-C ends only the wait. \
`fencepost hold` ends its command immediately, and other holders notice the revocation at their next renewal. An \
upgraded cluster needs `fencepost cluster finalize` first.

With --now, the lock passes on at once. Use it only if the holder is dead: a live one would work beside the next \
holder, and a guard accepts the revoked token until it has seen a higher one.

With --prefix or --caller, the command lists the grants, shows a summary and asks. It revokes only those that \
it has listed: later grants stay, and so do waiters. So stop a program that leaks locks first. After Ctrl-C or \
a failure, run the command again. The next holders may have the locks by then, and --pending leaves them out.

Examples:
  fencepost inspect nightly-report                # shows the holder and the token
  fencepost revoke nightly-report 65547 --reason \"worker-7 hangs\"
  fencepost revoke nightly-report 65547 --now --reason \"worker-7 is switched off\"
  fencepost revoke --caller billing --dry-run
  fencepost revoke --caller billing --prefix invoices/ --reason \"leaked locks\"
  fencepost revoke --prefix tests/ --yes --now    # in a script")]
pub(crate) struct Args {
    /// Name of the resource
    #[arg(required_unless_present_any = ["prefix", "caller"])]
    #[arg(conflicts_with_all = ["prefix", "caller", "pending", "yes", "dry_run"])]
    resource: Option<ResourceName>,
    /// Token of the grant, as printed by `fencepost inspect`; later grants are not affected
    #[arg(required_unless_present_any = ["prefix", "caller"])]
    token: Option<TokenValue>,
    #[command(flatten)]
    selection: Selection,
    /// End the grant at once, without waiting for its holder to stop
    #[arg(long)]
    now: bool,
    /// Reason, shown by `inspect` and in events and audit logs; up to 200 characters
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
    let revoker = Revoker {
        now: args.now,
        reason: args.reason.as_ref(),
    };
    if let (Some(resource), Some(token)) = (&args.resource, args.token) {
        return single::run(&caller, &TargetGrant { resource, token }, revoker).await;
    }
    let mode = match (args.dry_run, args.yes) {
        (true, _) => Mode::DryRun,
        (false, true) => Mode::Confirmed,
        (false, false) => Mode::Ask,
    };
    bulk::run(&caller, &args.selection, mode, revoker).await
}
