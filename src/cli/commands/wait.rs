//! `fencepost wait`: waits until a resource is free, without acquiring it.

use std::time::Duration;

use fencepost::Error;
use fencepost_core::resource::ResourceName;
use serde::Serialize;

use crate::output::exit::{self, Failure, REFUSED, UNAVAILABLE};
use crate::session::caller::{Caller, NextStep};
use crate::session::parts::{Parts, unreadable_note};
use crate::session::permissions;
use crate::text::duration;
use crate::text::shell::quote;

/// The delay before another lookup during an outage, or while there is nothing that the caller may watch.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// How long the cluster may take to answer the last lookup, after the time is up.
const LAST_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A resource is free when it has no holder and no waiters. This command does not acquire it, so another client \
may have it again when the command returns. To get the resource yourself, use `fencepost acquire --wait`.

The command also waits until a semaphore or a shared lock of this name has no holders and no waiters.

Once the cluster has answered, the command keeps waiting through elections and outages. Exit code 3: the \
resource was not free within the given time. Exit code 4: the cluster did not answer at the start, or within 2 s \
after that time.

Examples:
  fencepost wait nightly-report
  fencepost wait nightly-report --within 10m && start-the-next-step")]
pub(crate) struct Args {
    /// Name of the resource
    resource: ResourceName,

    /// Give up after this long [default: wait forever]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    within: Option<Duration>,
}

/// What one lookup has found.
enum Lookup {
    /// The note says what the caller may not read, if the nodes are too old to report parts in use.
    Free { note: Option<String> },
    /// This resource has a holder or a waiter: the name itself, or one of its parts.
    Busy(ResourceName),
    /// A part is in use that the caller may not read.
    Hidden,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let (resource, within) = (&args.resource, args.within.unwrap_or(Duration::MAX));
    let mut has_answered = false;
    let waiting = wait(&caller, resource, &mut has_answered);
    let mut result = tokio::time::timeout(within, waiting).await.ok();
    if result.is_none() && has_answered {
        // The wait hears nothing from a busy lock, and nothing during an outage.
        let last = tokio::time::timeout(LAST_LOOKUP_TIMEOUT, look_up(&caller, resource));
        result = match last.await {
            Ok(Err(error)) if error.may_retry() => None,
            last => last.ok(),
        };
    }
    let (name, within) = (quote(resource.as_str()), duration::human(within));
    let answer = |outcome| WaitJson {
        outcome,
        resource: resource.as_str(),
    };
    match result {
        Some(Ok(Lookup::Free { note })) => {
            let text = format!("{name} is free.\n\n{}", note.unwrap_or_default());
            caller.print(&text, &answer("free"))
        }
        Some(Ok(lookup)) => {
            let hint = match lookup {
                Lookup::Hidden => format!(
                    "A semaphore or a shared lock of this name is in use. You may not read {name}/, which has its holders."
                ),
                _ => format!("`fencepost inspect {name}` shows who holds it."),
            };
            let failure =
                Failure::new(REFUSED, format!("{name} was not free within {within}")).hint(hint);
            caller.refuse(failure, &answer("not_free"))
        }
        Some(Err(error)) => Err(caller.report_error(&error, &NextStep::none())),
        None => {
            let message = match has_answered {
                true => format!(
                    "the cluster did not answer when the wait of {within} ended, so {name} may be held or free"
                ),
                false => format!("the cluster did not answer within {within}"),
            };
            let failure = Failure::new(UNAVAILABLE, message)
                .hint("`fencepost cluster status` shows which nodes answer.");
            caller.refuse(failure, &answer("no_answer"))
        }
    }
}

/// Waits for one busy resource after another, and returns the first lookup that finds none.
async fn wait(
    caller: &Caller,
    name: &ResourceName,
    has_answered: &mut bool,
) -> Result<Lookup, Error> {
    loop {
        let waited = match look_up(caller, name).await {
            Ok(Lookup::Busy(resource)) => {
                *has_answered = true;
                caller.client.wait_until_free(&resource).await
            }
            Ok(Lookup::Hidden) => {
                *has_answered = true;
                tokio::time::sleep(RETRY_DELAY).await;
                Ok(())
            }
            Ok(free) => return Ok(free),
            Err(error) => Err(error),
        };
        match waited {
            Ok(()) => {}
            Err(error) if *has_answered && error.may_retry() => {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(error) => return Err(error),
        }
    }
}

async fn look_up(caller: &Caller, name: &ResourceName) -> Result<Lookup, Error> {
    let details = caller.client.describe(name, 1, None).await?;
    if details.lock.grant.is_some() || details.lock.queue > 0 {
        return Ok(Lookup::Busy(name.clone()));
    }
    if details.parts_in_use == Some(false) {
        return Ok(Lookup::Free { note: None });
    }
    let identity = permissions::identity(&caller.client, caller.has_tls).await?;
    let parts = Parts::read(&caller.client, identity.as_ref(), name).await?;
    Ok(match (parts.busy_resource(), details.parts_in_use) {
        (Some(part), _) => Lookup::Busy(part.clone()),
        (None, Some(_)) => Lookup::Hidden,
        (None, None) => Lookup::Free {
            note: unreadable_note(identity.as_ref(), name, None),
        },
    })
}

#[derive(Serialize)]
struct WaitJson<'a> {
    outcome: &'static str,
    resource: &'a str,
}
