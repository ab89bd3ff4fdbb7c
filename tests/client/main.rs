//! Tests of the client against fake nodes that follow a script.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test reads clocks to bound its waiting, and a panic is its failure"
)]

mod cancellation;
mod congestion;
mod deadlines;
mod discovery;
mod effects;
mod hold;
mod lookups;
mod members;
mod memory;
mod one_effect;
mod pipeline;
mod register;
mod router;
mod single_calls;
mod slow_nodes;
mod variables;
mod waiting;
mod watching;

use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::{AcquireOutcome, AcquireRequest, AcquiredGrant, Client, Error};

/// Long enough for any test on a busy machine. A call that gets a response does not use it up.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(20);

/// For calls that are expected to time out. Allows for several attempts on a busy machine.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Acquires "jobs" for "me".
pub(crate) async fn acquire(client: &Client) -> Result<AcquireOutcome, Error> {
    let (resource, holder) = ("jobs".parse().unwrap(), "me".parse().unwrap());
    client.acquire(&resource, &holder, Ttl::default()).await
}

/// Acquires "jobs" for "me" and expects a grant.
pub(crate) async fn acquire_grant(client: &Client) -> AcquiredGrant {
    match acquire(client).await.unwrap() {
        AcquireOutcome::Granted(grant) => grant,
        other => panic!("expected a grant, got {other:?}"),
    }
}

/// A request for "jobs" by "me" that waits in the queue for at most `wait`.
pub(crate) fn waiting_request(client: &Client, wait: Duration) -> AcquireRequest {
    let (resource, holder) = ("jobs".parse().unwrap(), "me".parse().unwrap());
    client
        .acquire_request(resource, holder, Ttl::default())
        .wait(wait)
}
