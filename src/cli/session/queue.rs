//! Waits in the queue of a resource. Prints the position on a terminal, leaves the queue on a signal, and finds the
//! holder if the wait was in vain.

use std::io::{self, IsTerminal, Write};
use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;

use fencepost::{AcquireOutcome, AcquireRequest, Error, LiveGrant};
use fencepost_core::grant::{LeftHow, Ttl};
use fencepost_core::resource::{Holder, ResourceName};

use super::caller::Caller;
use super::parts;
use super::shared_lock::{SharedGrants, Side};
use crate::os::stop_signals::StopSignals;
use crate::output::exit::{Failure, UNAVAILABLE};
use crate::output::{OutputFormat, console, stage};
use crate::text::duration;
use crate::text::shell::quote;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A new client needs a few attempts to find the leader. They are no outage, even if a short wait ends meanwhile.
const LEADER_SEARCH_TIME: Duration = Duration::from_secs(1);

/// How long a command that has given up looks for the holder. The holder is only information.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct QueuedAcquire<'a> {
    pub(crate) caller: &'a Caller,
    pub(crate) resource: &'a ResourceName,
    pub(crate) holder: &'a Holder,
    pub(crate) ttl: Ttl,
    /// The time limit of the whole wait.
    pub(crate) wait: Duration,
    pub(crate) quiet: bool,
}

impl QueuedAcquire<'_> {
    /// Sends `request` and waits for its outcome. If the cluster has dropped the request because the node of this
    /// command was unreachable, joins the end of the queue again for the rest of the time.
    ///
    /// If the request had to be sent again after the end of its wait, the cluster did not answer at that time. A refusal is
    /// then reported as that outage, because the holder may have finished and only failed to release the lock.
    pub(crate) async fn acquire(
        &self,
        request: &mut AcquireRequest,
    ) -> Result<Result<AcquireOutcome, Error>, Failure> {
        let client = &self.caller.client;
        let mut stop = StopSignals::listen()?;
        let start = client.now();
        let resends_at_end = OnceLock::new();
        let mut end_of_wait = pin!(async {
            tokio::time::sleep(self.wait.max(LEADER_SEARCH_TIME)).await;
            resends_at_end.get_or_init(|| client.resends());
            std::future::pending::<!>().await
        });
        loop {
            let exit_code = tokio::select! {
                outcome = client.acquire_with(request) => {
                    let remaining = self.wait.saturating_sub(client.now().since(start));
                    let was_outage = resends_at_end.get().is_some_and(|at_end| client.resends() > *at_end);
                    match outcome {
                        Ok(AcquireOutcome::HeldByOther(_) | AcquireOutcome::LeftQueue(LeftHow::WaitedOut)) if was_outage => {
                            return Err(report_outage(self.caller, self.resource));
                        }
                        Ok(outcome) if outcome.has_missed_turn() && remaining >= POLL_INTERVAL => {
                            self.rejoin(request, remaining);
                            continue;
                        }
                        outcome => return Ok(outcome),
                    }
                }
                never = &mut end_of_wait => never,
                code = stop.recv() => code,
                never = print_position(self.caller, std::slice::from_ref(self.resource), self.holder), if !self.quiet => {
                    never
                }
            };
            // Dropping the future withdraws the request in the background.
            self.caller.withdraw_interrupted().await;
            let name = quote(self.resource.as_str());
            let message = format!("interrupted; left the queue for {name}");
            return Err(Failure::new(exit_code, message));
        }
    }

    fn rejoin(&self, request: &mut AcquireRequest, remaining: Duration) {
        let remaining = Duration::from_millis(remaining.as_millis().try_into().unwrap_or(u64::MAX));
        *request = self
            .caller
            .client
            .acquire_request(self.resource.clone(), self.holder.clone(), self.ttl)
            .wait(remaining);
        if !self.quiet && is_interactive(self.caller) {
            print(format_args!(
                "The position in the queue is lost, because the cluster could not reach the node of this command \
                 for 2 s. Waiting again from the end of the queue, for up to {}.",
                duration::human(remaining)
            ));
        }
    }
}

/// Reports a request that an outage has cost its position, its turn or the end of its wait. Such a result says nothing about
/// whether the resource is busy.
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
