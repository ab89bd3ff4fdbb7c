//! `fencepost renew`, `release` and `revoke`: commands that act on one grant, identified by its token.

use std::io::Write as _;

use fencepost::{EndedGrant, ReleaseOutcome, RenewOutcome, Renewal, RevokeOutcome};
use fencepost_core::grant::Ttl;
use fencepost_core::resource::{ResourceName, RevokeReason};
use fencepost_core::token::TokenValue;
use serde::Serialize;

use super::acquire::{EndedJson, millis};
use super::caller::{Caller, NextStep};
use super::connection::OutputFormat;
use super::console;
use super::duration;
use super::exit::{self, Failure, REFUSED};
use super::holder;
use super::shell::quote;

const REPEAT_ADVICE: &str =
    "It is safe to repeat this command; it affects only the grant with this token:";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
After a renewal the lease lasts for the whole TTL again. The token does not change. Renew after a third of \
the TTL, to leave time for retries.

Rely only on the shortest --ttl of all renewals of a grant, even of those that failed: a delayed renewal can \
arrive after a later one, and shorten the lease again.

Examples:
  fencepost renew nightly-report 65547
  fencepost renew nightly-report 65547 --holder worker-7 --ttl 10m")]
pub(crate) struct RenewArgs {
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

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Ends the lease, so that another holder can acquire the resource at once.

Examples:
  fencepost release nightly-report 65547
  fencepost release nightly-report 65547 --holder worker-7")]
pub(crate) struct ReleaseArgs {
    /// Name of the resource
    resource: ResourceName,
    /// Token of the grant, as printed by `fencepost acquire`
    token: TokenValue,
    #[command(flatten)]
    holder: holder::HolderOptions,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
For operators, when a holder hangs or misbehaves. `fencepost hold` kills its command immediately. Other \
holders notice the revocation at their next renewal. The resource accepts the revoked token until it has seen \
a higher one.

Examples:
  fencepost inspect nightly-report            # shows the holder and the token
  fencepost revoke nightly-report 65547 --reason \"worker-7 hangs\"")]
pub(crate) struct RevokeArgs {
    /// Name of the resource
    resource: ResourceName,
    /// Token of the grant, as printed by `fencepost inspect`; later grants are not affected
    token: TokenValue,
    /// Reason, shown in events and audit logs; up to 200 characters
    #[arg(long)]
    reason: Option<RevokeReason>,
}

pub(crate) async fn renew(args: RenewArgs, caller: Caller) -> exit::CommandResult {
    let (holder, note) = args
        .holder
        .for_grant(&caller.client, &args.resource, args.token)
        .await;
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
                note.extend(lease);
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
        RenewOutcome::Ended(ended) => grant.refuse_ended(
            &caller,
            &ended,
            "Stop using the resource, and acquire it again.",
        ),
        RenewOutcome::Unknown => grant.refuse_unknown(&caller, Some(holder.as_str())).await,
    }
}

pub(crate) async fn release(args: ReleaseArgs, caller: Caller) -> exit::CommandResult {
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

pub(crate) async fn revoke(args: RevokeArgs, caller: Caller) -> exit::CommandResult {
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

/// The grant that a command acts on.
struct TargetGrant<'a> {
    resource: &'a ResourceName,
    token: TokenValue,
}

impl<'a> TargetGrant<'a> {
    fn name(&self) -> String {
        quote(self.resource.as_str())
    }

    fn json(&self, outcome: &'static str) -> ActionJson<'a> {
        ActionJson {
            outcome,
            resource: self.resource.as_str(),
            token: self.token.to_string(),
            lease_ms: None,
        }
    }

    fn refuse_ended(&self, caller: &Caller, ended: &EndedGrant, next: &str) -> exit::CommandResult {
        let message = format!(
            "the grant of {} with token {} has already {}",
            self.name(),
            ended.token,
            past_participle(ended)
        );
        let failure = Failure::new(REFUSED, message).hint(next);
        caller.refuse(failure, &EndedJson::new(self.resource.as_str(), ended))
    }

    async fn refuse_unknown(&self, caller: &Caller, holder: Option<&str>) -> exit::CommandResult {
        let to_holder = holder
            .map(|holder| format!(" to {holder}"))
            .unwrap_or_default();
        let message = format!(
            "there is no grant of {} with token {}{to_holder}",
            self.name(),
            self.token
        );
        let failure = Failure::new(REFUSED, message);
        let failure = match self.current_holder(caller).await {
            Some(other) if holder.is_some() => failure.hint(format_args!(
                "The grant with this token belongs to {other}: add --holder {}",
                quote(&other)
            )),
            _ => failure.hint(format_args!(
                "It ended long ago, or resource, holder and token do not match: see `fencepost inspect {}`.",
                self.name()
            )),
        };
        caller.refuse(failure, &self.json("unknown"))
    }

    /// Returns the holder of the current grant, if that has this token. The result is only used for advice,
    /// so errors are ignored.
    async fn current_holder(&self, caller: &Caller) -> Option<String> {
        let current = caller.client.inspect(self.resource).await.ok()?.grant?;
        (current.token.value() == self.token).then(|| current.holder.to_string())
    }
}

fn past_participle(ended: &EndedGrant) -> &'static str {
    use fencepost_core::grant::EndedHow;
    match ended.how {
        EndedHow::Released => "been released",
        EndedHow::Expired => "expired",
        EndedHow::Revoked => "been revoked",
        EndedHow::Superseded => "been superseded by a new grant to the same holder",
    }
}

#[derive(Serialize)]
struct ActionJson<'a> {
    outcome: &'static str,
    resource: &'a str,
    token: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_ms: Option<u64>,
}
