//! The token of a write: from the options, or from the variables that `fencepost hold` sets.

use fencepost::SharedLockNames;
use fencepost_core::resource::{IssuerName, ResourceName};
use fencepost_core::{sequencer::Sequencer, token::TokenValue};

use super::super::held::held_locks;
use crate::output::console;
use crate::output::exit::{Failure, USAGE};
use crate::session::shared_lock::{self, Side};
use crate::text::shell::quote;

// The options do not override single variables, because that would present one lock's token as that of another.
#[derive(Debug, clap::Args)]
pub(super) struct TokenArgs {
    /// Resource that the token must be for. It selects one of several locks of `hold`
    #[arg(long, value_name = "NAME")]
    resource: Option<ResourceName>,
    /// Issuer that the token must be from
    #[arg(long, value_name = "NAME")]
    issuer: Option<IssuerName>,
    /// Token to use instead of that of `hold`. It needs --resource and --issuer
    #[arg(long, requires_all = ["resource", "issuer"])]
    token: Option<TokenValue>,
}

impl TokenArgs {
    pub(super) fn sequencer(&self) -> Result<Sequencer, Failure> {
        let (issuer, resource) = (self.issuer.as_ref(), self.resource.as_ref());
        if let (Some(issuer), Some(resource), Some(token)) = (issuer, resource, self.token) {
            return Ok(Sequencer {
                issuer: issuer.clone(),
                resource: resource.clone(),
                token,
            });
        }
        let mut held = held_locks().map_err(|failure| {
            failure.hint("Run this under `fencepost hold RESOURCE --`, or pass --issuer, --resource and --token.")
        })?;
        if let Some(exclusive) = exclusive_resource(&held) {
            if resource != Some(&exclusive) {
                return Err(one_side_only(&exclusive));
            }
            held.retain(|lock| lock.resource == exclusive);
        }
        let mut matching = held.iter().filter(|lock| {
            issuer.is_none_or(|name| *name == lock.issuer)
                && resource.is_none_or(|name| *name == lock.resource)
        });
        let problem = match (matching.next(), matching.next()) {
            (Some(lock), None) => {
                warn_if_slot(&lock.resource);
                return Ok(lock.clone());
            }
            (Some(_), Some(_)) => "`hold` has several locks: select one with --resource",
            (None, _) => "no lock of `hold` matches --resource and --issuer",
        };
        let held: Vec<_> = held.iter().map(Sequencer::to_string).collect();
        Err(Failure::new(USAGE, problem).hint(format!("It holds {}.", held.join(", "))))
    }
}

/// Returns `NAME/exclusive` if these are the fences of `hold NAME --exclusive`.
fn exclusive_resource(held: &[Sequencer]) -> Option<ResourceName> {
    let (name, _) = shared_lock::lock_of(&held.first()?.resource)?;
    let names = SharedLockNames::new(&name).ok()?;
    let resources = held.iter().map(|lock| lock.resource.clone());
    resources.eq(names.all()).then(|| names.exclusive())
}

fn one_side_only(exclusive: &ResourceName) -> Failure {
    let message = "a file has one mark, so it fences only one side of a shared lock";
    Failure::new(USAGE, message)
        .hint("To refuse stale holders of both sides, use a fenced transaction in a database.")
        .hint(format_args!(
            "If only exclusive holders write this file, add --resource {}",
            quote(exclusive.as_str())
        ))
}

/// This is no error, because an ordinary lock may have the name of a slot.
fn warn_if_slot(resource: &ResourceName) {
    if let Some((_, Side::Shared)) = shared_lock::lock_of(resource) {
        let _ = console::warn([format!(
            "a file fences only one side of a shared lock, and here only the slot {}\n  \
             It refuses all other slots and the exclusive holder. Hold an ordinary lock for the file.",
            quote(resource.as_str())
        )]);
    }
}
