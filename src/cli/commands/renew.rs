//! `fencepost renew`: extends the lease of a grant.

use std::io::Write as _;

use fencepost::{RenewOutcome, Renewal};
use fencepost_core::grant::{EndedHow, Ttl};
use fencepost_core::resource::ResourceName;
use fencepost_core::token::TokenValue;

use crate::output::exit;
use crate::output::{OutputFormat, console};
use crate::session::caller::{Caller, NextStep};
use crate::session::holder;
use crate::session::target_grant::{ActionJson, REPEAT_ADVICE, TargetGrant};
use crate::text::duration::{self, millis};
use crate::text::shell::quote;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Restarts the lease, so that it lasts for the whole TTL again. The token does not change. Renew when a third of \
the TTL has passed, to leave time for retries.

If you renew a lock with different values of --ttl, assume that the shortest one applies, even if that renewal \
reported a failure. A delayed request can arrive after a later one, and shorten the lease again.

Examples:
  fencepost renew nightly-report 65547
  fencepost renew nightly-report 65547 --holder worker-7 --ttl 10m")]
pub(crate) struct Args {
    /// Name of the resource
    resource: ResourceName,
    /// Token of the grant, as printed by `fencepost acquire`
    token: TokenValue,
    #[command(flatten)]
    holder: holder::HolderOptions,
    /// New lease duration, 100ms to 24h [default: unchanged]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    ttl: Option<Ttl>,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let (holder, note) = args
        .holder
        .for_grant(&caller, &args.resource, args.token)
        .await?;
    let renewal = Renewal {
        resource: args.resource.clone(),
        holder: holder.clone(),
        token: args.token,
        ttl: args.ttl,
    };
    let outcomes = caller.client.renew(&[renewal]).await;
    let may_arrive_later = match &outcomes {
        Ok(outcomes) => {
            matches!(outcomes[..], [RenewOutcome::Renewed { .. }]) && caller.client.resends() > 0
        }
        Err(error) => error.can_have_had_effect(),
    };
    // The next command cannot know about this one, so the user must.
    if let Some(ttl) = args.ttl
        && may_arrive_later
        && caller.output == OutputFormat::Human
    {
        let _ = writeln!(
            console::stderr(),
            "fencepost: a copy of this renewal may still arrive, so do not rely on a longer TTL than {} for this grant",
            duration::human(ttl.as_duration())
        );
    }
    let outcomes =
        outcomes.map_err(|error| caller.report_error(&error, &NextStep::repeat(REPEAT_ADVICE)))?;
    let grant = TargetGrant {
        resource: &args.resource,
        token: args.token,
    };
    match outcomes.into_iter().next().unwrap_or(RenewOutcome::Unknown) {
        RenewOutcome::Renewed { lease, .. } => {
            if let Some(note) = note {
                note.set_lease(lease);
            }
            let duration = duration::human(lease);
            let human = format!(
                "Renewed {}: the lease of token {} now lasts {duration}.",
                grant.name(),
                args.token
            );
            let json = ActionJson {
                lease_ms: Some(millis(lease)),
                ..grant.json("renewed")
            };
            caller.print(&human, &json)
        }
        RenewOutcome::Ended(ended) if ended.how == EndedHow::Revoked => {
            let next = format!(
                "Stop using the resource. Then release it, because the next holder may wait for that:\n  \
                 fencepost release {} {} --holder {}",
                grant.name(),
                args.token,
                quote(holder.as_str())
            );
            grant.refuse_ended(&caller, &ended, &next)
        }
        RenewOutcome::Ended(ended) => grant.refuse_ended(
            &caller,
            &ended,
            "Stop using the resource, and acquire it again.",
        ),
        RenewOutcome::Unknown => grant.refuse_unknown(&caller, Some(holder.as_str())).await,
    }
}
