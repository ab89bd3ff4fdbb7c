//! `fencepost release`: ends a grant for its holder.

use fencepost::ReleaseOutcome;
use fencepost_core::resource::ResourceName;
use fencepost_core::token::TokenValue;

use crate::output::exit;
use crate::session::caller::{Caller, NextStep};
use crate::session::holder;
use crate::session::target_grant::{REPEAT_ADVICE, TargetGrant};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Ends the lease, so that another holder can acquire the resource at once.

Examples:
  fencepost release nightly-report 65547
  fencepost release nightly-report 65547 --holder worker-7")]
pub(crate) struct Args {
    /// Name of the resource
    resource: ResourceName,
    /// Token of the grant, as printed by `fencepost acquire`
    token: TokenValue,
    #[command(flatten)]
    holder: holder::HolderOptions,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let (holder, note) = args
        .holder
        .for_grant(&caller.client, &args.resource, args.token)
        .await;
    let outcome = caller
        .client
        .release(&args.resource, &holder, args.token)
        .await;
    if let (Some(note), Ok(ReleaseOutcome::Released | ReleaseOutcome::Ended(_))) = (note, &outcome)
    {
        note.remove();
    }
    let grant = TargetGrant {
        resource: &args.resource,
        token: args.token,
    };
    match outcome.map_err(|error| caller.report_error(&error, &NextStep::repeat(REPEAT_ADVICE)))? {
        ReleaseOutcome::Released => caller.print(
            &format!("Released {}.", grant.name()),
            &grant.json("released"),
        ),
        ReleaseOutcome::Ended(ended) => {
            grant.refuse_ended(&caller, &ended, "There was nothing to release.")
        }
        ReleaseOutcome::Unknown => grant.refuse_unknown(&caller, Some(holder.as_str())).await,
    }
}
