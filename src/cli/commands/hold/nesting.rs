//! Warns if a nested `hold` waits for an enclosing one, which keeps its lock until the nested one has ended.

use fencepost::{Error, LiveGrant};
use fencepost_core::resource::ResourceName;

use super::request::Kind;
use super::{Args, print_warning};
use crate::session::caller::Caller;
use crate::session::shared_lock::{SharedGrants, Side, is_inside};
use crate::session::{outer_hold, queue};
use crate::text::shell::quote;

/// The wait goes on, because the outer `hold` may have started this one as a daemon.
pub(super) async fn warn_if_blocked(args: &Args, caller: &Caller) -> ! {
    if args.wait.is_some_and(|wait| !wait.is_zero()) {
        for name in &args.resources {
            // The request itself reports a failure of the cluster.
            if is_blocked(name, args, caller).await.unwrap_or(false) {
                print_warning(format!(
                    "this command waits for {}, which an outer `fencepost hold` already holds\n  \
                     Holds are not reentrant, so it cannot get the lock before the outer command has ended.",
                    quote(name.as_str())
                ));
                break;
            }
        }
    }
    std::future::pending().await
}

/// Asks the cluster only if the environment names the lock. That alone proves nothing, because the outer lease may have
/// ended, or belong to another cluster.
async fn is_blocked(name: &ResourceName, args: &Args, caller: &Caller) -> Result<bool, Error> {
    match args.kind() {
        Kind::SharedLock(_, side) => is_side_blocked(name, side, caller).await,
        Kind::Slot(_, slots) => is_slot_blocked(name, slots, caller).await,
        Kind::Plain(_) => is_plain_blocked(name, args, caller).await,
    }
}

async fn is_slot_blocked(name: &ResourceName, slots: u32, caller: &Caller) -> Result<bool, Error> {
    let prefix = format!("{name}/slots/");
    if !outer_hold::known_leases().any(|it| it.resource.as_str().starts_with(&prefix)) {
        return Ok(false);
    }
    let grants = queue::list_slot_holders(caller, name).await?;
    let is_outer_slot = |slot| {
        let resource = format!("{prefix}{slot}");
        let mut grants = grants.iter();
        grants.any(|grant| grant.resource.as_str() == resource && is_outer(grant))
    };
    Ok((0..slots).all(is_outer_slot))
}

async fn is_plain_blocked(
    name: &ResourceName,
    args: &Args,
    caller: &Caller,
) -> Result<bool, Error> {
    if !outer_hold::known_leases().any(|lease| lease.resource == *name) {
        return Ok(false);
    }
    let grant = caller.client.inspect(name).await?.grant;
    let takes_over =
        |grant: &LiveGrant| args.take_over && args.holder.as_ref() == Some(&grant.holder);
    Ok(grant.is_some_and(|grant| is_outer(&grant) && !takes_over(&grant)))
}

async fn is_side_blocked(name: &ResourceName, side: Side, caller: &Caller) -> Result<bool, Error> {
    if !is_inside(name) {
        return Ok(false);
    }
    let grants = SharedGrants::read(&caller.client, name).await?;
    let mut outer = grants.all().filter(|grant| is_outer(grant));
    Ok(match (side, &grants.exclusive) {
        (Side::Exclusive, _) => outer.next().is_some(),
        // The exclusive holder is the outer command, or waits for it.
        (Side::Shared, Some(exclusive)) => outer.any(|grant| grant.token <= exclusive.token),
        (Side::Shared, None) => false,
    })
}

fn is_outer(grant: &LiveGrant) -> bool {
    outer_hold::is_held_by_outer(&grant.resource, grant.token.value())
}
