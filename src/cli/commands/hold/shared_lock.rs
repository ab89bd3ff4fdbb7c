//! `--shared` and `--exclusive`: checks the other options, and cleans up after a failed request.

use std::time::Duration;

use fencepost::{Client, HoldError, SharedLockNames};
use fencepost_core::resource::ResourceName;

use super::locks::{self, VARIABLE_BYTES_MAX};
use super::request::Kind;
use super::{Args, print_notice};
use crate::output::exit::{Failure, HOLD_FAILED};
use crate::session::shared_lock::{Side, warn_of_part};
use crate::text::duration;
use crate::text::shell::quote;

/// How often a failed hold checks whether its release has ended. The check makes no call.
const RELEASE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Refuses the arguments that a shared lock cannot honor. The conflicts of clap would give no reason.
pub(super) fn check(args: &Args) -> Result<(), Failure> {
    let Some(side) = args.side() else {
        return Ok(());
    };
    let new_token = "a new token would lose its position in the order of the holders";
    let (other, reason) = match args.resources.as_slice() {
        _ if args.resume.is_some() => ("--resume", new_token),
        _ if args.take_over => ("--take-over", new_token),
        _ if args.slots.is_some() => ("--slots", "a shared lock always has 256 slots"),
        _ if side == Side::Shared && args.at_least.is_some() => (
            "--at-least",
            "other shared holders can start at any time, so a minimum hold cannot stop the job from running again; \
             put the minimum hold on a separate plain lock, and take the shared side in a nested `hold`",
        ),
        [name] => return check_name(name, side),
        _ => (
            "several resources",
            "each shared lock has its own order; take this lock first, and the others in a nested `hold`",
        ),
    };
    let option = side.as_str();
    let message = format!("--{option} cannot be used with {other}, because {reason}");
    Err(Failure::new(HOLD_FAILED, message))
}

fn check_name(name: &ResourceName, side: Side) -> Result<(), Failure> {
    let names = SharedLockNames::new(name).map_err(|error| Failure::new(HOLD_FAILED, error))?;
    if side == Side::Exclusive && locks::variable_bytes(&names.all()) > VARIABLE_BYTES_MAX {
        let message = format!(
            "the name has {} bytes, so FENCEPOST_SEQUENCERS could exceed the limit of 128 KiB for a variable",
            name.as_str().len()
        );
        return Err(Failure::new(HOLD_FAILED, message)
            .hint("The variable repeats the name 257 times. Use a name of at most 300 bytes."));
    }
    Ok(())
}

/// Returns warnings about arguments that work, but probably not as the user expects.
pub(super) fn warnings(args: &Args) -> Vec<String> {
    let (name, side) = match args.kind() {
        Kind::SharedLock(name, side) => (name, side),
        Kind::Slot(..) => return Vec::new(),
        Kind::Plain(resources) => return resources.iter().filter_map(warn_of_part).collect(),
    };
    let mut warnings = Vec::new();
    let lock = quote(name.as_str());
    if side == Side::Exclusive && args.at_least.is_some() {
        warnings.push(format!(
            "--at-least with --exclusive blocks all shared holders of {lock} for that time, even if this process dies \
             while it waits\n  \
             Put the minimum hold on a separate plain lock, and run `fencepost hold {lock} --exclusive` inside it."
        ));
    }
    let without_slash = name.as_str().trim_end_matches('/');
    if without_slash != name.as_str() && !without_slash.is_empty() {
        warnings.push(format!(
            "the shared lock {lock} ends with a slash, so it is a different lock from {}\n  \
             Only access rules need the slash.",
            quote(without_slash)
        ));
    }
    warnings
}

/// Waits until the client has released what a failed or refused hold may have acquired, for at most its lease.
///
/// Such a grant would block the other side, and could make the next run skip its command. A plain `hold` takes it over
/// instead, which a shared lock does not allow.
pub(super) async fn wait_for_release(args: &Args, client: &Client, error: &HoldError) {
    if client.unreleased().is_empty() {
        return;
    }
    let limit = args.lease().as_duration();
    print_notice(&format!(
        "the command will not run ({error}); trying to release its grant for up to {}",
        duration::human(limit)
    ));
    let released = async {
        while !client.unreleased().is_empty() {
            tokio::time::sleep(RELEASE_CHECK_INTERVAL).await;
        }
    };
    // The caller reports what is left.
    let _ = tokio::time::timeout(limit, released).await;
}
