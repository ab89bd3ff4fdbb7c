//! Holds locks through the client library and records them in the history.
//!
//! The calls and request ids of the library are not visible here. Each lock therefore has its own holder name,
//! which identifies the request id in the applied log. The lease that the library reports is recorded as a
//! lease check.

use std::time::Duration;

use fencepost::{Client, HeldLock};
use fencepost_core::{
    grant::Ttl,
    resource::{Holder, ResourceName},
};

use crate::history::{GrantResponse, Invocation, Outcome, recorder::Recorder};

/// The resource for the holder with this number.
pub fn resource_name(number: u32) -> String {
    format!("ledger-{number}")
}

/// Acquires a free resource. The library renews the lease in the background.
pub async fn hold_lock(
    client: &Client,
    recorder: &Recorder,
    number: u32,
    ttl: Duration,
) -> HeldLock {
    let (name, holder) = (resource_name(number), format!("library-{number}"));
    let invocation = Invocation::Acquire {
        holder: holder.clone(),
        request_id: String::new(),
        ttl,
        wait: Duration::ZERO,
        ticket: None,
    };
    let pending = recorder.invoke(number, &name, invocation);
    let resource = ResourceName::new(name.as_str()).unwrap();
    let holder = Holder::new(holder.as_str()).unwrap();
    let hold = client.hold(&resource).take_over(&holder);
    let ttl = Ttl::from_ms(u64::try_from(ttl.as_millis()).unwrap()).unwrap();
    let held = hold.ttl(ttl).await.unwrap();
    pending.complete(Outcome::Granted(GrantResponse {
        token: held.token().value().get(),
        index: held.token().index(),
        start_unknown: held.grant().replayed,
        after_wait: false,
    }));
    held
}

/// Records until when the lease is valid according to the library.
pub fn record_lease_check(recorder: &Recorder, client_id: u32, held: &HeldLock) {
    // The clock is read first, so that the recorded time is never later than the reported one.
    let (now, remaining) = (recorder.now(), held.remaining());
    let (token, until) = (held.token().value().get(), now + remaining);
    if remaining > Duration::ZERO {
        let name = held.resource().as_str();
        let pending = recorder.invoke(client_id, name, Invocation::LeaseCheck { token, until });
        pending.complete(Outcome::Renewed);
    }
}
