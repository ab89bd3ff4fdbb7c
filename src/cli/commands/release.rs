//! `fencepost release`: ends a grant for its holder.

use std::time::Duration;

use fencepost::{Error, ReleaseOutcome, Ticket};
use fencepost_core::grant::EndedHow;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::TokenValue;

use crate::output::exit::{self, Failure, REFUSED};
use crate::session::caller::{Caller, NextStep};
use crate::session::target_grant::{REPEAT_ADVICE, TargetGrant};
use crate::session::{holder, tickets};

#[derive(Debug, clap::Args)]
#[command(override_usage = "fencepost release [OPTIONS] <RESOURCE> <TOKEN>
       fencepost release [OPTIONS] --ticket <TICKET>")]
#[command(after_help = "\
Ends the lease, so that another holder can acquire the resource at once.

Examples:
  fencepost release nightly-report 65547
  fencepost release nightly-report 65547 --holder worker-7
  fencepost release --ticket \"$TICKET\"")]
pub(crate) struct Args {
    /// Name of the resource
    #[arg(required_unless_present = "ticket")]
    resource: Option<ResourceName>,
    /// Token of the grant, as printed by `fencepost acquire`
    #[arg(required_unless_present = "ticket")]
    token: Option<TokenValue>,
    #[command(flatten)]
    holder: holder::HolderOptions,
    /// Release the lock of this ticket from `fencepost detach`, unless the ticket was already resumed; - reads
    /// the ticket from standard input
    #[arg(long, conflicts_with_all = ["resource", "token"])]
    ticket: Option<String>,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let (Some(resource), Some(token)) = (&args.resource, args.token) else {
        let ticket = args.ticket.expect("clap requires a grant or a ticket");
        return release_ticket(&tickets::read(&ticket)?, &caller).await;
    };
    let (holder, note) = args.holder.for_grant(&caller, resource, token).await?;
    let grant = TargetGrant { resource, token };
    if let Some(note) = note.as_ref().filter(|note| note.is_detached) {
        // Another cluster may have issued the same token. This makes the client learn its own.
        let _ = caller.client.status().await;
        if caller
            .client
            .cluster_id()
            .is_none_or(|id| id == note.cluster)
        {
            return refuse_detached(&caller, &grant);
        }
    }
    let outcome = caller.client.release(resource, &holder, token).await;
    if let (Some(note), Ok(ReleaseOutcome::Released | ReleaseOutcome::Ended(_))) = (note, &outcome)
    {
        // A script may release again, in a trap, and then needs the name.
        note.set_lease(Duration::ZERO);
    }
    report(&caller, grant, Some(&holder), outcome).await
}

/// A trap that releases the grant at the end of a script must not give up the ticket that the script has passed on.
fn refuse_detached(caller: &Caller, grant: &TargetGrant<'_>) -> exit::CommandResult {
    let message = format!(
        "the grant of {} with token {} was detached, so this command leaves it alone",
        grant.name(),
        grant.token
    );
    let failure = Failure::new(REFUSED, message)
        .hint("To give the ticket up, use `fencepost release --ticket \"$TICKET\"`.");
    caller.refuse(failure, &grant.json("ticket_kept"))
}

async fn release_ticket(ticket: &Ticket, caller: &Caller) -> exit::CommandResult {
    let (resource, token) = (&ticket.sequencer.resource, ticket.sequencer.token);
    let text = ticket.to_string();
    let outcome = caller.client.release_ticket_with_outcome(&text).await;
    report(caller, TargetGrant { resource, token }, None, outcome).await
}

/// `holder` is `None` for a ticket, where --holder could not correct it.
async fn report(
    caller: &Caller,
    grant: TargetGrant<'_>,
    holder: Option<&Holder>,
    outcome: Result<ReleaseOutcome, Error>,
) -> exit::CommandResult {
    match outcome.map_err(|error| caller.report_error(&error, &NextStep::repeat(REPEAT_ADVICE)))? {
        ReleaseOutcome::Released => caller.print(
            &format!("Released {}.", grant.name()),
            &grant.json("released"),
        ),
        ReleaseOutcome::Ended(ended) => {
            let next = match ended.how {
                // This call may have ended a pending revocation.
                EndedHow::Revoked => "The grant has ended, so the next holder can begin.",
                _ => "There was nothing to release.",
            };
            grant.refuse_ended(caller, &ended, next)
        }
        ReleaseOutcome::Unknown => {
            grant
                .refuse_unknown(caller, holder.map(Holder::as_str))
                .await
        }
    }
}
