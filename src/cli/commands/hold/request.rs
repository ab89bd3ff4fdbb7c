//! Acquires what the arguments of `hold` name, and reports a refusal.

use std::time::Duration;

use fencepost::{Client, HeldBy, HoldError, ResumeError, TicketRefusedReason};
use fencepost_core::{
    grant::{EndedHow, LeftHow, Ttl},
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

impl Args {
    /// The name under which this command acquires the resource.
    pub(super) fn holder(&self, client: &Client) -> Holder {
        match &self.holder {
            Some(name) if self.take_over => name.clone(),
            name => client.unique_holder(name.as_ref()),
        }
    }

    /// The name of the semaphore and the number of its slots, if the command holds a slot.
    pub(super) fn semaphore(&self) -> Option<(&ResourceName, u32)> {
        self.resources.first().zip(self.slots)
    }

    pub(super) fn side(&self) -> Option<Side> {
        match (self.shared, self.exclusive) {
            (true, _) => Some(Side::Shared),
            (_, true) => Some(Side::Exclusive),
            _ => None,
        }
    }

    /// The name of the shared lock and the side, if the command holds one.
    pub(super) fn shared_lock(&self) -> Option<(&ResourceName, Side)> {
        self.resources.first().zip(self.side())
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
    let holder = args.holder(&caller.client);
    let result = match (args.shared_lock(), args.semaphore()) {
        (Some((name, side)), _) => tokio::select! {
            result = shared_lock::acquire(name, side, args, &caller.client) => result,
            never = queue::print_holders_ahead(caller, name, side), if args.wait.is_some() => never,
        },
        (None, Some((name, slots))) => tokio::select! {
            result = acquire_slot(name, slots, args, &caller.client) => result,
            never = queue::print_slot_holders(caller, name), if args.wait.is_some() => never,
        },
        (None, None) => tokio::select! {
            result = acquire_as(&holder, args, &caller.client) => result,
            never = queue::print_position(caller, &args.resources, &holder), if args.wait.is_some() => never,
        },
    };
    if let (Some(_), Err(error)) = (args.side(), &result) {
        shared_lock::wait_for_release(args, &caller.client, error).await;
    }
    let refused = match result {
        Ok(locks) => return Ok(Ok(locks)),
        Err(HoldError::LeftQueue {
            resource,
            how: LeftHow::Detached,
        }) => return Err(report_outage(caller, &resource).await),
        Err(HoldError::Ended { resource, grant }) if grant.how == EndedHow::Expired => {
            return Err(report_outage(caller, &resource).await);
        }
        Err(HoldError::HeldByOther { resource, by }) if args.side().is_some() => {
            refuse_behind(args, caller, &resource, &by)
        }
        Err(HoldError::HeldByOther { resource, by }) => {
            refuse_held(args, caller, &resource, &by).await
        }
        Err(HoldError::LeftQueue { resource, how }) => {
            refuse_queued(args, caller, &resource, how).await
        }
        Err(ended @ HoldError::Ended { .. }) => Failure::new(NOT_HELD, ended).hint(DID_NOT_RUN),
        Err(HoldError::Failed(error)) => {
            caller.withdraw_interrupted().await;
            let next = NextStep::repeat(format!(
                "{DID_NOT_RUN} If the request takes effect after all, the resource is locked for {}. Then try again:",
                duration::human(args.lease().as_duration())
            ));
            return Err(caller.report_error(&error, &next));
        }
    };
    // A hold of several resources may still be releasing its grants.
    caller.finish(Duration::MAX).await;
    Ok(Err(refused))
}

async fn report_outage(caller: &Caller, resource: &ResourceName) -> Failure {
    caller.finish(Duration::MAX).await;
    queue::report_outage(caller, resource).hint(DID_NOT_RUN)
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
    let error = match caller.client.resume(ticket).ttl(args.lease()).await {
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

async fn acquire_slot(
    name: &ResourceName,
    slots: u32,
    args: &Args,
    client: &Client,
) -> Result<Locks, HoldError> {
    let mut hold = client.hold_slot(name, slots).ttl(args.lease());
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
    let (ttl, start) = (args.lease(), client.now());
    let attempt = async |wait| match args.resources.as_slice() {
        [resource] => {
            let hold = client.hold(resource).take_over(holder).ttl(ttl);
            hold.wait(wait).await.map(Locks::Single)
        }
        resources => {
            let hold = client.hold_all(resources).take_over(holder).ttl(ttl);
            Ok(Locks::Several(hold.wait(wait).await?.into_locks()))
        }
    };
    let unknown = match attempt(args.wait.unwrap_or_default()).await {
        Err(HoldError::Failed(error)) if error.can_have_had_effect() && error.may_retry() => error,
        result => return result,
    };
    let limit = match args
        .at_least
        .filter(|_| args.wait.unwrap_or_default().is_zero())
    {
        Some(minimum) => start.plus(minimum.as_duration()).since(client.now()),
        None => ttl.as_duration(),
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
            match attempt(Duration::ZERO).await {
                Err(HoldError::Failed(error)) if error.may_retry() => {}
                result => return result,
            }
        }
    };
    match tokio::time::timeout(limit, retries).await {
        // The outage has used up the wait. It may also have swallowed the release of the holder, whose job has ended.
        Ok(Err(HoldError::HeldByOther { .. })) if args.wait.is_some() => Err(unknown.into()),
        Ok(result) => result,
        Err(_) => Err(unknown.into()),
    }
}

async fn refuse_held(
    args: &Args,
    caller: &Caller,
    resource: &ResourceName,
    by: &HeldBy,
) -> Failure {
    let (failure, wanted) = match args.semaphore() {
        Some((name, _)) => {
            let message = format!("no slot of {} is available", quote(name.as_str()));
            // The refusal names only one slot, or the first waiter.
            let holders = queue::find_slot_holders(caller, name).await;
            let holders = holders.iter().map(queue::slot_held_by);
            (
                holders.fold(Failure::new(NOT_HELD, message), Failure::hint),
                "a slot",
            )
        }
        None => {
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
    if args.slots.is_none() {
        let holder = match args.side() {
            None => queue::find_holder(caller, resource).await,
            Some(Side::Exclusive) => queue::find_shared_grants(caller, resource).await.exclusive,
            Some(Side::Shared) => {
                let grants = queue::find_shared_grants(caller, resource).await;
                grants.shared.into_iter().next()
            }
        };
        let held_by = queue::held_by(holder.as_ref());
        let message = format!("{name} did not become free in time{held_by}");
        let failure = Failure::new(NOT_HELD, message).hint(DID_NOT_RUN);
        let failure = match args.side() {
            Some(_) => explain_shared(failure, resource),
            None => explain_nesting(failure, resource, holder.as_ref().map(|grant| grant.token)),
        };
        return conflict(args, caller.refuse(failure, &left(holder.as_ref())));
    }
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
    let left = left(None);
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
