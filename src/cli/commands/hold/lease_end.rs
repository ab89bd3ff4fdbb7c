//! What happens to a lease after the command has ended.

use std::{mem::ManuallyDrop, time::Duration};

use fencepost::{Client, HeldLock, Renewal};
use fencepost_core::{
    grant::Ttl,
    limits::{TTL_MS_MAX, TTL_MS_MIN},
};

use super::print_notice;
use crate::text::duration;

/// Releases the resource immediately.
pub(super) async fn release(held: HeldLock) {
    let (resource, remaining) = (held.resource().clone(), held.remaining());
    if held.check().is_err() {
        return;
    }
    // The exit code of the command counts, so errors are only printed. After the end of the lease there is
    // nothing to release.
    if let Ok(Err(error)) = tokio::time::timeout(remaining, held.release()).await {
        print_notice(&format!(
            "cannot release {resource}, whose lease ends within {}: {error}",
            duration::human(remaining)
        ));
    }
}

/// Sets the lease to `rest`, and leaves the resource locked until then.
pub(super) async fn release_after(rest: Duration, client: &Client, held: HeldLock) {
    // Dropping the handle would release it, also after a loss, or if a signal cancels this future.
    let held = ManuallyDrop::new(held);
    if held.check().is_err() {
        return;
    }
    let rest_ms = u64::try_from(rest.as_millis()).unwrap_or(u64::MAX);
    let renewal = Renewal {
        ttl: Ttl::from_ms(rest_ms.clamp(TTL_MS_MIN, TTL_MS_MAX)).ok(),
        ..held.grant().renewal()
    };
    let remaining = held.remaining();
    let renewals = [renewal];
    let renewed = tokio::time::timeout(remaining, client.renew(&renewals)).await;
    if let Ok(Err(error)) = renewed {
        print_notice(&format!(
            "{} stays locked for up to {}, because its lease could not be shortened: {error}",
            held.resource(),
            duration::human(remaining)
        ));
    }
}

/// Leaves the lease to run out. Dropping the handle would release it. This process exits next, and its renewals
/// end with it.
pub(super) fn leave(held: HeldLock) {
    let _unreleased = ManuallyDrop::new(held);
}
