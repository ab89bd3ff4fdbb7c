//! Acquires what the arguments of `hold` name, and reports a refusal.

use std::time::Duration;

use fencepost::{Client, HeldBy, HoldError, LiveGrant, ResumeError, TicketRefusedReason};
use fencepost_core::{
    grant::{LeftHow, Ttl},
    resource::{Holder, ResourceName},
    token::Token,
};
use serde::Serialize;

use super::locks::Locks;
use super::{Args, maximum, print_notice, shared_lock};
use crate::output::exit::{self, Failure, NOT_HELD};
use crate::output::json::{HeldJson, HolderJson, LeftJson};
use crate::session::caller::{Caller, NextStep};
use crate::session::outer_hold::is_held_by_outer;
use crate::session::shared_lock::{Side, is_inside};
use crate::session::{queue, tickets};
use crate::text::duration;
use crate::text::shell::quote;

/// The delay before another attempt if the outcome of the first one is unknown.
const RETRY_DELAY: Duration = Duration::from_secs(1);

const DID_NOT_RUN: &str = "The command did not run.";

/// The kind of lock that the arguments name.
#[derive(Clone, Copy)]
pub(super) enum Kind<'a> {
    /// One resource or several. It has none with `--resume`.
    Plain(&'a [ResourceName]),
    /// A semaphore, and the number of its slots.
    Slot(&'a ResourceName, u32),
    SharedLock(&'a ResourceName, Side),
}

/// Gives a hold of any kind its TTL and its minimum. [`end_leases`](super::lease_end::end_leases) calls `mark_failed`.
macro_rules! with_lease {
    ($hold:expr, $args:expr) => {{
        let hold = $hold.ttl($args.lease());
        match $args.at_least {
            Some(minimum) if $args.keep_after_failure => {
                hold.at_least(minimum).keep_after_failure()
            }
            Some(minimum) => hold.at_least(minimum).release_on_mark_failed(),
            None => hold,
        }
    }};
}

impl Args {
    /// The name under which this command acquires the resource.
    fn holder(&self, client: &Client) -> Holder {
        match &self.holder {
            Some(name) if self.take_over => name.clone(),
            name => client.unique_holder(name.as_ref()),
        }
    }

    pub(super) fn side(&self) -> Option<Side> {
        match (self.shared, self.exclusive) {
            (true, _) => Some(Side::Shared),
            (_, true) => Some(Side::Exclusive),
            _ => None,
        }
    }

    pub(super) fn kind(&self) -> Kind<'_> {
        match (self.resources.as_slice(), self.side(), self.slots) {
            ([name], Some(side), _) => Kind::SharedLock(name, side),
            ([name], None, Some(slots)) => Kind::Slot(name, slots),
            (resources, ..) => Kind::Plain(resources),
        }
    }

    /// The TTL of the lease. It covers `--at-least` from the start, in case this machine crashes.
    pub(super) fn lease(&self) -> Ttl {
        let ttl = self.ttl.unwrap_or(maximum::default_ttl(self.at_most));
        self.at_least.map_or(ttl, |at_least| at_least.max(ttl))
    }
}

/// Acquires the resources. The inner error is a refusal, and has the exit code of `hold`.
pub(super) async fn acquire(
    args: &Args,
    caller: &Caller,
) -> Result<Result<Locks, Failure>, Failure> {
    if let Some(ticket) = &args.resume {
        return resume(ticket, args, caller).await;
    }
    let (kind, client) = (args.kind(), &caller.client);
    let result = match kind {
        Kind::SharedLock(name, side) => {
            let result = tokio::select! {
                result = acquire_side(name, side, args, client) => result,
                never = queue::print_holders_ahead(caller, name, side), if args.wait.is_some() => never,
            };
            if let Err(error) = &result {
                shared_lock::wait_for_release(args, client, error).await;
            }
            result
        }
        Kind::Slot(name, slots) => tokio::select! {
            result = acquire_slot(name, slots, args, client) => result,
            never = queue::print_slot_holders(caller, name), if args.wait.is_some() => never,
        },
        Kind::Plain(resources) => {
            let holder = args.holder(client);
            tokio::select! {
                result = acquire_as(&holder, args, client) => result,
                never = queue::print_position(caller, resources, &holder), if args.wait.is_some() => never,
            }
        }
    };
    let error = match result {
        Ok(locks) => return Ok(Ok(locks)),
        Err(error) => error,
    };
    let refused = match &error {
        HoldError::LeftQueue { resource, .. } | HoldError::Ended { resource, .. }
            if error.has_missed_turn() =>
        {
            caller.finish(Duration::MAX).await;
            return Err(queue::report_outage(caller, resource).hint(DID_NOT_RUN));
        }
        HoldError::HeldByOther { resource, by } => {
            refuse_held(kind, args, caller, resource, by).await
        }
        HoldError::LeftQueue { resource, how } => {
            refuse_queued(kind, args, caller, resource, *how).await
        }
        HoldError::Ended { .. } => Failure::new(NOT_HELD, &error).hint(DID_NOT_RUN),
        HoldError::Failed(error) => {
            caller.withdraw_interrupted().await;
            let next = NextStep::repeat(format!(
                "{DID_NOT_RUN} If the request takes effect after all, the resource is locked for {}. Then try again:",
                duration::human(args.lease().as_duration())
            ));
            return Err(caller.report_error(error, &next));
        }
    };
    // A hold of several resources may still be releasing its grants.
    caller.finish(Duration::MAX).await;
    Ok(Err(refused))
}

/// Withdraws the request after a signal, and returns the failure with the exit code `code`.
pub(super) async fn interrupt(args: &Args, caller: &Caller, code: u8) -> Failure {
    caller.withdraw_interrupted().await;
    let failure = Failure::new(code, "interrupted before the command started");
    if caller.client.unreleased().is_empty() {
        return failure;
    }
    // The minimum hold raises the TTL, which a user who gave no --ttl would not expect.
    failure.hint(format_args!(
        "The TTL is {}. If the grant remains, `fencepost revoke` ends it earlier.",
        duration::human(args.lease().as_duration())
    ))
}

async fn resume(
    ticket: &str,
    args: &Args,
    caller: &Caller,
) -> Result<Result<Locks, Failure>, Failure> {
    let error = match with_lease!(caller.client.resume(ticket), args).await {
        Ok(lock) => return Ok(Ok(Locks::Single(lock))),
        Err(error) => error,
    };
    // A script expects duplicates. A ticket that has ended otherwise leaves its work undone.
    let is_used =
        matches!(&error, ResumeError::Refused(it) if it.reason == TicketRefusedReason::Used);
    let failure = tickets::report(caller, error).await;
    match is_used && args.conflict_exit_code.is_some() {
        true => Ok(Err(conflict(args, Err(failure)))),
        false if failure.is_silent() => Err(failure),
        false => Err(failure.hint(DID_NOT_RUN)),
    }
}

async fn acquire_side(
    name: &ResourceName,
    side: Side,
    args: &Args,
    client: &Client,
) -> Result<Locks, HoldError> {
    let wait = args.wait.unwrap_or_default();
    match side {
        Side::Shared => {
            let mut hold = client.hold_shared(name).ttl(args.lease()).wait(wait);
            if let Some(holder) = &args.holder {
                hold = hold.named(holder);
            }
            hold.await.map(Locks::Single)
        }
        Side::Exclusive => {
            let mut hold = with_lease!(client.hold_exclusive(name), args).wait(wait);
            if let Some(holder) = &args.holder {
                hold = hold.named(holder);
            }
            let (lock, sequencers) = hold.await?.into_parts();
            Ok(Locks::Exclusive(lock, sequencers))
        }
    }
}

async fn acquire_slot(
    name: &ResourceName,
    slots: u32,
    args: &Args,
    client: &Client,
) -> Result<Locks, HoldError> {
    let mut hold = with_lease!(client.hold_slot(name, slots), args);
    if let Some(holder) = &args.holder {
        hold = hold.named(holder);
    }
    let hold = hold.on_excess_slot(move |slot| {
        print_notice(&format!(
            "{} is held, so another client uses more than --slots {slots}: the largest number is the limit",
            quote(slot.as_str())
        ));
    });
    let wait = args.wait.unwrap_or_default();
    hold.wait(wait).await.map(Locks::Single)
}

/// Acquires the resources as `holder`.
///
/// A request whose outcome is unknown may have left a grant, which would make the next `hold` fail or skip its
/// command. In this case, retries as the same holder, which takes over such a grant, until its lease would have ended.
/// A scheduled job stops at its minimum hold, because it may have run elsewhere by then.
async fn acquire_as(holder: &Holder, args: &Args, client: &Client) -> Result<Locks, HoldError> {
    let (wait, start) = (args.wait.unwrap_or_default(), client.now());
    let attempt = async |wait| match args.resources.as_slice() {
        [resource] => {
            let hold = with_lease!(client.hold(resource), args).take_over(holder);
            hold.wait(wait).await.map(Locks::Single)
        }
        resources => {
            let hold = with_lease!(client.hold_all(resources), args).take_over(holder);
            Ok(Locks::Several(hold.wait(wait).await?.into_locks()))
        }
    };
    let attempts = async {
        let unknown = match attempt(wait).await {
            Err(HoldError::Failed(error)) if error.can_have_had_effect() && error.may_retry() => {
                error
            }
            result => return result,
        };
        let limit = match args.at_least.filter(|_| wait.is_zero()) {
            Some(minimum) => start.plus(minimum.as_duration()).since(client.now()),
            None => args.lease().as_duration(),
        };
        if limit.is_zero() {
            return Err(unknown.into());
        }
        print_notice(&format!(
            "the resource may have been granted; trying again for up to {} ({unknown})",
            duration::human(limit)
        ));
        let retries = async {
            loop {
                tokio::time::sleep(RETRY_DELAY).await;
                match attempt(start.plus(wait).since(client.now())).await {
                    Err(HoldError::Failed(error)) if error.may_retry() => {}
                    result => return result,
                }
            }
        };
        let result = tokio::time::timeout(limit, retries).await;
        result.unwrap_or(Err(unknown.into()))
    };
    client.unless_in_outage(start.plus(wait), attempts).await
}

async fn refuse_held(
    kind: Kind<'_>,
    args: &Args,
    caller: &Caller,
    resource: &ResourceName,
    by: &HeldBy,
) -> Failure {
    let (failure, wanted) = match kind {
        Kind::SharedLock(name, _) => return refuse_behind(args, caller, name, by),
        Kind::Slot(name, _) => {
            let message = format!("no slot of {} is available", quote(name.as_str()));
            // The refusal names only one slot, or the first waiter.
            let holders = queue::find_slot_holders(caller, name).await;
            let holders = holders.iter().map(queue::slot_held_by);
            (
                holders.fold(Failure::new(NOT_HELD, message), Failure::hint),
                "a slot",
            )
        }
        Kind::Plain(_) => {
            let holder = by.holder.as_ref().map(Holder::as_str);
            let holder = holder.unwrap_or("a holder that has released it in the meantime");
            let message = format!("{} is held by {holder}", quote(resource.as_str()));
            (Failure::new(NOT_HELD, message), "the resource")
        }
    };
    let failure = failure.hint(format_args!(
        "{DID_NOT_RUN} Use --wait to wait for {wanted}."
    ));
    let failure = explain_nesting(failure, resource, by.token);
    let json = HeldJson::new(resource.as_str(), by);
    conflict(args, caller.refuse(failure, &json))
}

/// Reports the holder of the shared lock `name` that is still ahead. That holder may itself be waiting.
fn refuse_behind(args: &Args, caller: &Caller, name: &ResourceName, by: &HeldBy) -> Failure {
    let lock = quote(name.as_str());
    let holder = by.holder.as_ref().map_or("another holder", Holder::as_str);
    let refused = if args.wait.is_some() {
        let message = format!("{lock} did not become free in time: it is held by {holder}");
        let failure = Failure::new(NOT_HELD, message).hint(DID_NOT_RUN);
        let json = LeftJson::behind(name.as_str(), by);
        caller.refuse(explain_shared(failure, name), &json)
    } else {
        let failure = Failure::new(NOT_HELD, format!("{lock} is held by {holder}")).hint(
            format_args!("{DID_NOT_RUN} Use --wait to wait for the lock."),
        );
        let json = HeldJson::new(name.as_str(), by);
        caller.refuse(explain_shared(failure, name), &json)
    };
    conflict(args, refused)
}

async fn refuse_queued(
    kind: Kind<'_>,
    args: &Args,
    caller: &Caller,
    resource: &ResourceName,
    how: LeftHow,
) -> Failure {
    let name = quote(resource.as_str());
    let left = |holder| LeftJson::new(resource.as_str(), how, holder);
    if how != LeftHow::WaitedOut {
        let message = format!("the queued request for {name} was {how}");
        let refused = caller.refuse(
            Failure::new(NOT_HELD, message).hint(DID_NOT_RUN),
            &left(None),
        );
        return refused.err().unwrap_or_else(|| Failure::silent(NOT_HELD));
    }
    let late = |holder: Option<&LiveGrant>| {
        let message = format!(
            "{name} did not become free in time{}",
            queue::held_by(holder)
        );
        Failure::new(NOT_HELD, message).hint(DID_NOT_RUN)
    };
    let (failure, holder) = match kind {
        Kind::Slot(..) => return refuse_without_slot(args, caller, resource).await,
        Kind::Plain(_) => {
            let holder = queue::find_holder(caller, resource).await;
            let token = holder.as_ref().map(|grant| grant.token);
            (
                explain_nesting(late(holder.as_ref()), resource, token),
                holder,
            )
        }
        Kind::SharedLock(_, side) => {
            let grants = queue::find_shared_grants(caller, resource).await;
            let holder = match side {
                Side::Exclusive => grants.exclusive,
                Side::Shared => grants.shared.into_iter().next(),
            };
            (explain_shared(late(holder.as_ref()), resource), holder)
        }
    };
    conflict(args, caller.refuse(failure, &left(holder.as_ref())))
}

/// Reports a wait for the semaphore `resource` that has ended.
async fn refuse_without_slot(args: &Args, caller: &Caller, resource: &ResourceName) -> Failure {
    let name = quote(resource.as_str());
    let holders = queue::find_slot_holders(caller, resource).await;
    let mut failure = Failure::new(NOT_HELD, format!("no slot of {name} became free in time"));
    let mut slots = Vec::new();
    for grant in &holders {
        let resource = grant.resource.as_str();
        failure = failure.hint(queue::slot_held_by(grant));
        failure = explain_nesting(failure, &grant.resource, Some(grant.token));
        let holder = HolderJson::new(Some(grant));
        slots.push(SlotJson { resource, holder });
    }
    let left = LeftJson::new(resource.as_str(), LeftHow::WaitedOut, None);
    let json = NoSlotJson { left, slots };
    conflict(args, caller.refuse(failure.hint(DID_NOT_RUN), &json))
}

/// Adds a hint if the grant with `token`, which is in the way, belongs to the `hold` that runs this one.
fn explain_nesting(failure: Failure, resource: &ResourceName, token: Option<Token>) -> Failure {
    if !token.is_some_and(|token| is_held_by_outer(resource, token.value())) {
        return failure;
    }
    failure.hint(format_args!(
        "An outer `fencepost hold` already holds {}; holds are not reentrant.",
        quote(resource.as_str())
    ))
}

/// Adds the next step to a refusal of the shared lock `name`.
fn explain_shared(failure: Failure, name: &ResourceName) -> Failure {
    let lock = quote(name.as_str());
    failure.hint(match is_inside(name) {
        true => format!("An outer `fencepost hold` already holds {lock}; holds are not reentrant, and cannot change sides."),
        false => format!("`fencepost inspect {lock}` shows who works and who waits."),
    })
}

/// The failure if another holder has the resource. Scripts that expect this choose its code, and want no message.
fn conflict(args: &Args, refused: exit::CommandResult) -> Failure {
    let failure = refused.err().unwrap_or_else(|| Failure::silent(NOT_HELD));
    match args.conflict_exit_code {
        Some(code) => failure.map_code(|_| code).without_message(),
        None => failure,
    }
}

#[derive(Serialize)]
struct NoSlotJson<'a> {
    #[serde(flatten)]
    left: LeftJson<'a>,
    slots: Vec<SlotJson<'a>>,
}

#[derive(Serialize)]
struct SlotJson<'a> {
    resource: &'a str,
    #[serde(flatten)]
    holder: HolderJson,
}
