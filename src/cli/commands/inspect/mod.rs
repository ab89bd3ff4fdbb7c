//! `fencepost inspect`: shows who holds a resource, and who waits for it.

mod parts;

use std::time::Duration;

use fencepost::{CallerIdentity, LiveGrant, Waiter};
use fencepost_core::resource::ResourceName;
use parts::{SemaphoreJson, SharedLockJson};
use serde::Serialize;

use crate::output::json::GrantJson;
use crate::output::table::{Align, Columns};
use crate::output::{OutputFormat, exit, stage};
use crate::session::caller::{Caller, NextStep};
use crate::session::parts::{Parts, QueuedLock, may_read_only_parts, unreadable_note};
use crate::session::permissions::{self, may_read};
use crate::text::duration::{self, millis};
use crate::text::shell::quote;
use crate::text::time::utc;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The read is linearizable: it reflects every change that the cluster confirmed before this command started. The \
exit code is 0 whether the resource is held or free.

If a semaphore or a shared lock of this name is in use, the command also shows its holders and waiters. This \
takes several reads, and needs the right to read RESOURCE/.

A lock that was passed to another process with a ticket keeps the name of its first holder. So the lock may \
still be in use although the process in that name has exited: check whether its lease is still being renewed.

Example:
  fencepost inspect nightly-report")]
pub(crate) struct Args {
    /// Name of the resource
    resource: ResourceName,
}

pub(crate) async fn run(args: Args, caller: Caller) -> exit::CommandResult {
    let report = |error| caller.report_error(&error, &NextStep::none());
    let (client, name) = (&caller.client, &args.resource);
    // The rights decide what to ask for.
    let identity = permissions::identity(client, caller.has_tls).await;
    let identity = identity.map_err(report)?;
    let identity = identity.as_ref();
    if may_read_only_parts(identity, name) && caller.output == OutputFormat::Human {
        let parts = Parts::read(client, identity, name).await.map_err(report)?;
        return caller.print(&parts_alone(identity, name, &parts), &());
    }
    let lock = QueuedLock::read(client, name).await.map_err(report)?;
    let parts = Parts::read(client, identity, name).await.map_err(report)?;
    let unexplained = parts.others_in_use(lock.parts_in_use);
    let note = unreadable_note(identity, name, unexplained);
    let has_hidden_part = note.is_some() && unexplained == Some(true);
    let json = InspectJson {
        resource: name.as_str(),
        free: lock.grant.is_none() && parts.busy_resource().is_none() && !has_hidden_part,
        queue: lock.waiters.len(),
        grant: lock.grant.as_ref().map(GrantJson::new),
        waiters: lock.waiters.iter().map(WaiterJson::new).collect(),
        semaphore: parts.semaphore.as_ref().map(SemaphoreJson::new),
        shared_lock: parts.shared_lock.as_ref().map(SharedLockJson::new),
    };
    let mut sections = parts::sections(&parts);
    sections.push(match sections.is_empty() && !has_hidden_part {
        true => lock.summary(name),
        false => format!("The ordinary lock {}", lock.summary(name)),
    });
    let mut details = lock.queue_table();
    if lock.grant.is_none() {
        details.extend(note);
    }
    sections.push(details);
    caller.print(&sections.join("\n\n"), &json)
}

/// The text for a caller that may read parts of `name`, but not the ordinary lock.
fn parts_alone(identity: Option<&CallerIdentity>, name: &ResourceName, parts: &Parts) -> String {
    let mut sections = parts::sections(parts);
    if sections.is_empty() {
        if may_read(identity, &format!("{name}/")) {
            sections.push("If it is a shared lock, it is not in use.".to_owned());
        }
        sections.push("If it is a semaphore, all its slots are free.".to_owned());
    }
    let (name, sections) = (quote(name.as_str()), sections.join("\n\n"));
    format!("You may not read {name} itself.\n\n{sections}")
}

/// Returns the lines that follow the holder's name, or nothing if the holder works.
fn explain_stage(grant: &LiveGrant) -> String {
    match &grant.revocation {
        Some(it) => format!(
            "\nIts revocation is pending{}.\nThe lock passes on when the holder releases it, or when the lease ends.",
            stage::attribution(it.operator.as_deref(), it.reason.as_deref())
        ),
        None if grant.is_finished => {
            "\nIts work has finished. Only a minimum hold remains, which keeps it from running again too soon.".to_owned()
        }
        None => String::new(),
    }
}

impl QueuedLock {
    fn summary(&self, resource: &ResourceName) -> String {
        let (name, queue) = (quote(resource.as_str()), self.waiters.len());
        let Some(grant) = &self.grant else {
            return match queue {
                0 => format!("{name} is free."),
                _ => format!(
                    "{name} is free, and is about to be granted to the first of {queue} waiters."
                ),
            };
        };
        let renewals = match grant.renewals {
            0 => "0".to_owned(),
            count => {
                // Each renewal sets the expiry to its own time plus the TTL.
                let last = grant.expires_at_unix_ms.saturating_sub(grant.ttl.as_ms());
                format!("{count}, the last at {}", self.time_with_age(last))
            }
        };
        let explanation = explain_stage(grant);
        let unless = if explanation.is_empty() {
            ", unless renewed"
        } else {
            ""
        };
        format!(
            "{name} is held by {}.{explanation}\n\n  token     {}\n  since     {}\n  lease     {} of {} left{unless}\n  \
             renewals  {renewals}\n  waiting   {queue}",
            grant.holder,
            grant.token,
            self.time_with_age(grant.granted_at_unix_ms),
            duration::human(grant.remaining),
            duration::human(grant.ttl.as_duration()),
        )
    }

    fn queue_table(&self) -> String {
        if self.waiters.is_empty() {
            return String::new();
        }
        let header = ["POSITION", "WAITED", "GIVES UP IN", "HOLDER"].map(str::to_owned);
        let cells = |waiter: &Waiter| {
            [
                waiter.position.to_string(),
                self.age(waiter.queued_at_unix_ms),
                duration::short(waiter.remaining),
                waiter.holder.to_string(),
            ]
        };
        let rows = [header].into_iter().chain(self.waiters.iter().map(cells));
        let rows: Vec<_> = rows.collect();
        let align = [Align::Right, Align::Right, Align::Right, Align::Left];
        let columns = Columns::fit(align, &rows);
        let lines = rows.iter().map(|row| format!("  {}\n", columns.row(row)));
        lines.collect()
    }

    fn time_with_age(&self, unix_ms: u64) -> String {
        format!("{} ({} ago)", utc(unix_ms), self.age(unix_ms))
    }

    fn age(&self, unix_ms: u64) -> String {
        let ms = self.now_unix_ms.saturating_sub(unix_ms);
        duration::short(Duration::from_millis(ms))
    }
}

#[derive(Serialize)]
struct InspectJson<'a> {
    resource: &'a str,
    free: bool,
    queue: usize,
    grant: Option<GrantJson<'a>>,
    waiters: Vec<WaiterJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    semaphore: Option<SemaphoreJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shared_lock: Option<SharedLockJson<'a>>,
}

#[derive(Serialize)]
struct WaiterJson<'a> {
    position: u32,
    holder: &'a str,
    ttl_ms: u64,
    remaining_ms: u64,
    queued_at_unix_ms: u64,
}

impl<'a> WaiterJson<'a> {
    fn new(waiter: &'a Waiter) -> Self {
        Self {
            position: waiter.position,
            holder: waiter.holder.as_str(),
            ttl_ms: waiter.ttl.as_ms(),
            remaining_ms: millis(waiter.remaining),
            queued_at_unix_ms: waiter.queued_at_unix_ms,
        }
    }
}
