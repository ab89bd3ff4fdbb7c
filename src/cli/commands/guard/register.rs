//! `fencepost guard admit` and `fencepost guard high-water`: use the guard register of the cluster.

use fencepost::{AheadToken, GuardRegisterError};
use fencepost_core::guard::{EqualTokens, Foreign, GuardError, Refusal};
use fencepost_core::resource::{IssuerName, ResourceName};
use fencepost_core::sequencer::Sequencer;
use fencepost_core::token::TokenValue;
use serde::Serialize;

use crate::output::exit::{self, Failure, REFUSED};
use crate::session::caller::{Caller, NextStep};
use crate::text::shell::quote;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
For resources that cannot store the highest token themselves: a device, an external service, a job to be \
started. Run this command right before the action, and act only on exit code 0.

A newer holder can still write between this check and the action. If the data is in a store, keep the mark \
there, because then the check and the write are one atomic step (`fencepost guard sql --help`).

The cluster refuses every token that is lower than one it has admitted. The same token is admitted again, so \
the command is safe to repeat; with --once each token is admitted only once. The cluster keeps the marks \
forever, so do not use a new resource name for each action.

Examples:
  TOKEN=$(fencepost acquire door-7 --quiet)
  fencepost guard admit door-7 \"$TOKEN\" && open-door
  fencepost hold nightly -- sh -c 'fencepost guard admit nightly $FENCEPOST_TOKEN --once && start-batch'")]
pub(crate) struct AdmitArgs {
    /// Name of the resource
    resource: ResourceName,
    /// Token to check
    token: TokenValue,
    /// Issuer of the token [default: this cluster]
    #[arg(long, value_name = "NAME")]
    issuer: Option<IssuerName>,
    /// Admit each token only once. Use the same setting in all calls for a resource
    #[arg(long)]
    once: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
For information only: the mark can increase before you act on the result. The exit code is 0 even if no token \
has been admitted yet.

Example:
  fencepost guard high-water door-7")]
pub(crate) struct HighWaterArgs {
    /// Name of the resource
    resource: ResourceName,
}

pub(crate) async fn admit(args: &AdmitArgs, caller: Caller) -> exit::CommandResult {
    let sequencer = Sequencer {
        issuer: issuer(args.issuer.as_ref(), &caller).await?,
        resource: args.resource.clone(),
        token: args.token,
    };
    let equal = match args.once {
        true => EqualTokens::Once,
        false => EqualTokens::MayWriteAgain,
    };
    let outcome = caller.client.admit(&sequencer, equal).await;
    let presented = PresentedToken(&sequencer);
    match outcome {
        Ok(()) => {
            let human = format!(
                "Admitted token {} for {}. Lower tokens are now refused.",
                sequencer.token,
                presented.name()
            );
            caller.print(&human, &presented.json("admitted"))
        }
        Err(GuardError::Refused(Refusal::Stale { required, .. })) => {
            let message = format!(
                "token {} is stale for {}: {required} is required",
                sequencer.token,
                presented.name()
            );
            let hint = match args.once && required.get() == sequencer.token.get() + 1 {
                true => "The token was admitted before, and --once admits it only once.",
                false => "A newer holder has used the resource. Stop, and acquire it again.",
            };
            let json = PresentedJson {
                required: Some(required.to_string()),
                ..presented.json("stale")
            };
            caller.refuse(Failure::new(REFUSED, message).hint(hint), &json)
        }
        Err(GuardError::Refused(Refusal::Foreign(Foreign::Issuer { expected, .. }))) => {
            presented.refuse_foreign(&caller, &expected)
        }
        Err(GuardError::Refused(refusal)) => Err(Failure::new(REFUSED, refusal)),
        Err(GuardError::Failed(GuardRegisterError::Ahead(ahead))) => {
            presented.refuse_ahead(&caller, &ahead)
        }
        Err(GuardError::Failed(GuardRegisterError::Call(error))) => {
            Err(caller.report_error(&error, &next_step(args)))
        }
    }
}

fn next_step(args: &AdmitArgs) -> NextStep {
    if !args.once {
        return NextStep::repeat("It is safe to repeat this command; marks never go down:");
    }
    NextStep::new(
        "If the mark equals the token, the token was admitted, perhaps by this command:",
        format!(
            "fencepost guard high-water {}",
            quote(args.resource.as_str())
        ),
    )
}

pub(crate) async fn high_water(args: &HighWaterArgs, caller: Caller) -> exit::CommandResult {
    let mark = caller.client.high_water(&args.resource).await;
    let mark = mark.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
    let name = quote(args.resource.as_str());
    let human = match &mark {
        None => format!("No token was admitted for {name} yet."),
        Some(mark) => format!(
            "The highest token admitted for {name} is {}, of issuer {}.",
            mark.token, mark.issuer
        ),
    };
    let json = MarkJson {
        resource: args.resource.as_str(),
        issuer: mark.as_ref().map(|mark| mark.issuer.to_string()),
        mark: mark.as_ref().map(|mark| mark.token.to_string()),
    };
    caller.print(&human, &json)
}

/// The issuer of a token: the given name, or that of the cluster.
pub(super) async fn issuer(
    named: Option<&IssuerName>,
    caller: &Caller,
) -> Result<IssuerName, Failure> {
    if let Some(named) = named {
        return Ok(named.clone());
    }
    let status = caller.client.status().await;
    let status = status.map_err(|error| caller.report_error(&error, &NextStep::none()))?;
    IssuerName::new(status.issuer).map_err(|error| Failure::new(exit::UNEXPECTED, error))
}

/// A token that was checked or reported, and the messages about it.
pub(super) struct PresentedToken<'a>(pub(super) &'a Sequencer);

impl<'a> PresentedToken<'a> {
    fn name(&self) -> String {
        quote(self.0.resource.as_str())
    }

    pub(super) fn json(&self, outcome: &'static str) -> PresentedJson<'a> {
        PresentedJson {
            outcome,
            issuer: self.0.issuer.as_str(),
            resource: self.0.resource.as_str(),
            presented: self.0.token.to_string(),
            ..PresentedJson::default()
        }
    }

    pub(super) fn ahead_json(&self, ahead: &AheadToken) -> PresentedJson<'a> {
        PresentedJson {
            last_token: Some(ahead.last_token.map_or(0, TokenValue::get).to_string()),
            advice: Some(ahead.advice.clone()),
            ..self.json("ahead")
        }
    }

    pub(super) fn foreign_json(&self, expected: &IssuerName) -> PresentedJson<'a> {
        PresentedJson {
            expected_issuer: Some(expected.to_string()),
            ..self.json("foreign")
        }
    }

    pub(super) fn refuse_ahead(&self, caller: &Caller, ahead: &AheadToken) -> exit::CommandResult {
        let last = match ahead.last_token {
            Some(last) => format!("the last one was {last}"),
            None => "it has issued none yet".to_owned(),
        };
        let message = format!(
            "token {} for {} was never issued by {}: {last}",
            self.0.token,
            self.name(),
            self.0.issuer
        );
        let failure = Failure::new(REFUSED, message).hint(&ahead.advice);
        caller.refuse(failure, &self.ahead_json(ahead))
    }

    pub(super) fn refuse_foreign(
        &self,
        caller: &Caller,
        expected: &IssuerName,
    ) -> exit::CommandResult {
        let message = format!(
            "token {} for {} belongs to issuer {}, but the issuer of this cluster is {expected}",
            self.0.token,
            self.name(),
            self.0.issuer
        );
        let failure = Failure::new(REFUSED, message).hint(
            "Tokens of different issuers are not comparable. Ask the cluster that issued the token.",
        );
        caller.refuse(failure, &self.foreign_json(expected))
    }
}

/// The result for one token. Fields that do not apply are omitted.
#[derive(Debug, Default, Serialize)]
pub(super) struct PresentedJson<'a> {
    outcome: &'static str,
    issuer: &'a str,
    resource: &'a str,
    presented: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    required: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expected_issuer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    advice: Option<String>,
}

#[derive(Serialize)]
struct MarkJson<'a> {
    resource: &'a str,
    issuer: Option<String>,
    mark: Option<String>,
}
