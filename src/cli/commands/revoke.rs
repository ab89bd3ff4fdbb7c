//! `fencepost revoke`: takes a resource away from its holder.

use fencepost::RevokeOutcome;
use fencepost_core::resource::{ResourceName, RevokeReason};
use fencepost_core::token::TokenValue;

use crate::output::exit;
use crate::session::caller::{Caller, NextStep};
use crate::session::target_grant::{REPEAT_ADVICE, TargetGrant};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
For operators, when a holder hangs or misbehaves. `fencepost hold` kills its command immediately. Other \
holders notice the revocation at their next renewal. The resource accepts the revoked token until it has seen \
a higher one.

Examples:
  fencepost inspect nightly-report            # shows the holder and the token
  fencepost revoke nightly-report 65547 --reason \"worker-7 hangs\"")]
pub(crate) struct Args {
    /// Name of the resource
    resource: ResourceName,
    /// Token of the grant, as printed by `fencepost inspect`; later grants are not affected
    token: TokenValue,
    /// Reason, shown in events and audit logs; up to 200 characters
    #[arg(long)]
    reason: Option<RevokeReason>,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let outcome = caller
        .client
        .revoke(&args.resource, args.token, args.reason.as_ref())
        .await;
    let grant = TargetGrant {
        resource: &args.resource,
        token: args.token,
    };
    match outcome.map_err(|error| caller.report_error(&error, &NextStep::repeat(REPEAT_ADVICE)))? {
        RevokeOutcome::Revoked => {
            let human = format!(
                "Revoked the grant of {} with token {}.",
                grant.name(),
                args.token
            );
            caller.print(&human, &grant.json("revoked"))
        }
        RevokeOutcome::Ended(ended) => {
            grant.refuse_ended(&caller, &ended, "There was nothing to revoke.")
        }
        RevokeOutcome::Unknown => grant.refuse_unknown(&caller, None).await,
    }
}
