//! `fencepost detach`: turns a grant into a ticket for another process.

use std::env;

use fencepost::{RenewOutcome, Renewal, Ticket};
use fencepost_core::grant::Ttl;
use fencepost_core::resource::ResourceName;
use fencepost_core::sequencer::Sequencer;
use fencepost_core::token::TokenValue;
use serde::Serialize;

use crate::output::console;
use crate::output::exit::{self, Failure, USAGE};
use crate::session::caller::{Caller, NextStep};
use crate::session::grant_notes::GrantNotes;
use crate::session::holder;
use crate::session::outer_hold::{HOLD_VARIABLE, is_held_by_parent};
use crate::session::shared_lock;
use crate::session::target_grant::{ActionJson, REPEAT_ADVICE, TargetGrant};
use crate::text::duration::{self, millis};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints a ticket: one line of text, with which another process takes the lock over. That process calls \
`fencepost resume`, `fencepost hold --resume`, or resume in a client library. Waiters keep their positions. The \
ticket contains no credentials.

Finish your writes first. Afterwards, do not release the grant. On this machine, `fencepost release` \
refuses it with code 3, so that a trap does not give the ticket up; `fencepost release --ticket` does that. \
`fencepost renew` without --ttl keeps the ticket valid for another --keep.

Examples:
  TICKET=$(fencepost detach datasets/7 65547 --keep 10m)
  fencepost detach datasets/7 65547 --keep 1h > ticket")]
pub(crate) struct Args {
    /// Name of the resource
    resource: ResourceName,
    /// Token of the grant, as printed by `fencepost acquire` or `fencepost resume`
    token: TokenValue,
    #[command(flatten)]
    holder: holder::HolderOptions,
    /// How long the ticket keeps the lock, 100ms to 24h; the lock expires unless it is resumed within this time
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    keep: Ttl,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let (resource, token, client) = (&args.resource, args.token, &caller.client);
    let grant = TargetGrant { resource, token };
    if env::var_os(HOLD_VARIABLE).is_some() && is_held_by_parent(resource, token) {
        let message =
            "this grant belongs to `fencepost hold`, which releases it when its command ends";
        let hint = match shared_lock::lock_of(resource) {
            Some(_) => {
                "A shared lock cannot move, because a new token would lose its position in the order."
            }
            None => "Take the lock with `fencepost acquire` or `fencepost resume` instead.",
        };
        return Err(Failure::new(USAGE, message).hint(hint));
    }
    let (holder, note) = args.holder.for_grant(&caller, resource, token).await?;
    let renewal = Renewal {
        resource: resource.clone(),
        holder: holder.clone(),
        token,
        ttl: Some(args.keep),
    };
    let outcomes = client.renew(&[renewal]).await;
    let outcomes =
        outcomes.map_err(|error| caller.report_error(&error, &NextStep::repeat(REPEAT_ADVICE)))?;
    let lease = match outcomes[0] {
        RenewOutcome::Renewed { lease, .. } => lease,
        RenewOutcome::Ended(ended) => {
            return grant.refuse_ended(&caller, &ended, "There is no lock to pass on.");
        }
        RenewOutcome::Unknown => return grant.refuse_unknown(&caller, Some(holder.as_str())).await,
    };
    let sequencer = Sequencer {
        issuer: client.issuer().expect("a node has answered"),
        resource: resource.clone(),
        token,
    };
    let ticket = Ticket::new(sequencer, holder.clone()).to_string();
    let json = DetachedJson {
        action: ActionJson {
            lease_ms: Some(millis(lease)),
            ..grant.json("detached")
        },
        ticket: &ticket,
    };
    // If the ticket cannot be printed, the script must still be able to release the grant.
    caller.print(&console::escape_json(&ticket), &json)?;
    let cluster = client.cluster_id().expect("a node has answered");
    let notes = GrantNotes::new(resource, token);
    if let Err(error) = notes.record_detached(cluster, &holder, lease, note) {
        let _ = console::warn([format!(
            "a release of this grant would give the ticket up, because {error}"
        )]);
    }
    Ok(())
}

#[derive(Serialize)]
struct DetachedJson<'a> {
    #[serde(flatten)]
    action: ActionJson<'a>,
    ticket: &'a str,
}
