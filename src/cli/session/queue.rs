//! What a command says while it waits for a lock: its position, on a terminal, and the holder if the wait was in vain.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use fencepost::{Error, LiveGrant};
use fencepost_core::resource::{Holder, ResourceName};

use super::caller::Caller;
use super::parts;
use super::shared_lock::{SharedGrants, Side};
use crate::output::exit::{Failure, UNAVAILABLE};
use crate::output::{OutputFormat, console, stage};
use crate::text::shell::quote;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long a command that has given up looks for the holder. The holder is only information.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Reports a request that an outage has cost its position or its turn. Such a result says nothing about whether
/// the resource is busy.
pub(crate) fn report_outage(caller: &Caller, resource: &ResourceName) -> Failure {
    let message = format!(
        "{} was not granted, because the cluster had no contact with this command in time",
        quote(resource.as_str())
    );
    let failure = Failure::new(UNAVAILABLE, message).hint("It is safe to try again.");
    caller.report_failure("unavailable", failure)
}

/// Prints the position of `holder` whenever it changes, if a person reads the messages. The holder waits for one of
/// `resources` at a time.
pub(crate) async fn print_position(
    caller: &Caller,
    resources: &[ResourceName],
    holder: &Holder,
) -> ! {
    if !is_interactive(caller) {
        std::future::pending::<!>().await;
    }
    let mut last = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let awaited = last.map(|(resource, _)| resource);
        let others = resources.iter().filter(|other| Some(*other) != awaited);
        for resource in awaited.into_iter().chain(others) {
            // The position is only information, so errors are ignored.
            let Ok(inspection) = caller.client.position(resource, holder).await else {
                break;
            };
            let Some(position) = inspection.position else {
                continue;
            };
            if last.replace((resource, position)) != Some((resource, position)) {
                let (name, queue) = (quote(resource.as_str()), inspection.queue);
                let grant = inspection.grant;
                let held_by = grant.map(|grant| format!(", held by {}", grant.holder));
                let held_by = held_by.unwrap_or_default();
                print(format_args!(
                    "Waiting for {name}: position {position} of {queue}{held_by}."
                ));
            }
            break;
        }
    }
}

/// Prints once who has the slots of the semaphore `name`, if a person reads the messages.
pub(crate) async fn print_slot_holders(caller: &Caller, name: &ResourceName) -> ! {
    while is_interactive(caller) {
        tokio::time::sleep(POLL_INTERVAL).await;
        let grants = find_slot_holders(caller, name).await;
        let holders: Vec<_> = grants.iter().map(|grant| grant.holder.as_str()).collect();
        if !holders.is_empty() {
            let (name, holders) = (quote(name.as_str()), holders.join(", "));
            print(format_args!(
                "Waiting for a slot of {name}, held by {holders}."
            ));
            break;
        }
    }
    std::future::pending().await
}

/// Prints which holders of the shared lock `name` are ahead of a caller of `side`, whenever this changes, if a person
/// reads the messages.
pub(crate) async fn print_holders_ahead(caller: &Caller, name: &ResourceName, side: Side) -> ! {
    let mut progress = console::ProgressLine::default();
    while is_interactive(caller) {
        tokio::time::sleep(POLL_INTERVAL).await;
        let SharedGrants {
            exclusive,
            mut shared,
        } = find_shared_grants(caller, name).await;
        if let Some(exclusive) = &exclusive {
            shared.retain(|grant| side == Side::Exclusive && grant.token < exclusive.token);
        }
        let ahead = match (shared.as_slice(), exclusive) {
            ([], None) => continue,
            ([], Some(grant)) => format!("the exclusive holder {}", grant.holder),
            ([only], _) => format!("the shared holder {}", only.holder),
            ([oldest, ..], _) => format!(
                "{} shared holders; the oldest is {}",
                shared.len(),
                oldest.holder
            ),
        };
        let name = quote(name.as_str());
        progress.show(format!("Waiting for {name} behind {ahead}."));
    }
    std::future::pending().await
}

/// Returns the current grant of `resource`; `None` if it is free, or if the cluster does not say so in time.
pub(crate) async fn find_holder(caller: &Caller, resource: &ResourceName) -> Option<LiveGrant> {
    let inspection = tokio::time::timeout(LOOKUP_TIMEOUT, caller.client.inspect(resource));
    inspection.await.ok()?.ok()?.grant
}

/// As [`find_holder`], for the slots of the semaphore `name`.
pub(crate) async fn find_slot_holders(caller: &Caller, name: &ResourceName) -> Vec<LiveGrant> {
    match tokio::time::timeout(LOOKUP_TIMEOUT, list_slot_holders(caller, name)).await {
        Ok(Ok(holders)) => holders,
        _ => Vec::new(),
    }
}

/// As [`find_holder`], for both sides of the shared lock `name`.
pub(crate) async fn find_shared_grants(caller: &Caller, name: &ResourceName) -> SharedGrants {
    match tokio::time::timeout(LOOKUP_TIMEOUT, SharedGrants::read(&caller.client, name)).await {
        Ok(Ok(grants)) => grants,
        _ => SharedGrants::default(),
    }
}

/// Like [`find_slot_holders`], for commands that need the result.
pub(crate) async fn list_slot_holders(
    caller: &Caller,
    name: &ResourceName,
) -> Result<Vec<LiveGrant>, Error> {
    parts::list_slots(&caller.client, name).await
}

/// A sentence about one slot of a semaphore.
pub(crate) fn slot_held_by(grant: &LiveGrant) -> String {
    format!(
        "{} is held by {}{}",
        quote(grant.resource.as_str()),
        grant.holder,
        stage::remark(grant)
    )
}

/// The end of a message that names the holder, if it is known.
pub(crate) fn held_by(grant: Option<&LiveGrant>) -> String {
    let text =
        grant.map(|grant| format!(": it is held by {}{}", grant.holder, stage::remark(grant)));
    text.unwrap_or_default()
}

fn is_interactive(caller: &Caller) -> bool {
    caller.output == OutputFormat::Human && io::stderr().is_terminal()
}

fn print(line: std::fmt::Arguments<'_>) {
    let _ = writeln!(console::stderr(), "{line}");
}
