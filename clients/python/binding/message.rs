//! The events and log records that Python reads from an inbox.

use fencepost::resource::ResourceName;
use fencepost::{Error, Event, EventKind, HoldError, LockLost, NotAcquiredReason, TicketRefused};
use pyo3::prelude::*;

use crate::failure::Failure;

#[derive(IntoPyObject)]
pub(crate) enum Message {
    Event(EventFields),
    /// With a level of Python's `logging`.
    Log(u8, String),
}

/// Becomes a dictionary with the fields of Python's `Event`.
#[derive(IntoPyObject)]
pub(crate) struct EventFields {
    kind: &'static str,
    resource: Option<String>,
    token: Option<u64>,
    duration: f64,
    ttl: f64,
    node: Option<String>,
    error: Option<Failure>,
    reason: Option<&'static str>,
}

impl Message {
    /// A hold that `is_closing` ends is dropped like a cancelled one.
    pub(crate) fn event(event: &Event, is_closing: bool) -> Self {
        let error = event.error.as_ref().map(|_| match &event.resource {
            _ if let Some(failure) = failure_of(event) => failure,
            Some(resource) if !is_closing => Failure::cancelled_hold(resource),
            _ => Failure::Closed { has_effect: true },
        });
        Self::Event(EventFields {
            kind: event.kind.as_str(),
            resource: event.resource.as_ref().map(ToString::to_string),
            token: event.token.map(|token| token.value().get()),
            duration: event.duration.as_secs_f64(),
            ttl: event.ttl.as_secs_f64(),
            node: event.node.as_ref().map(ToString::to_string),
            error,
            reason: event.reason().map(NotAcquiredReason::as_str),
        })
    }

    /// The event of a hold that was cancelled before the Rust client has seen it.
    pub(crate) fn never_started(resource: &ResourceName) -> Self {
        Self::Event(EventFields {
            kind: EventKind::NotAcquired.as_str(),
            resource: Some(resource.to_string()),
            token: None,
            duration: 0.0,
            ttl: 0.0,
            node: None,
            error: Some(Failure::never_started(resource)),
            reason: Some(NotAcquiredReason::Other.as_str()),
        })
    }
}

/// Returns `None` for a cancellation.
fn failure_of(event: &Event) -> Option<Failure> {
    let source = event.source()?;
    Some(match () {
        () if let Some(error) = source.downcast_ref::<Error>() => error.into(),
        () if let Some(lost) = source.downcast_ref::<LockLost>() => lost.into(),
        () if let Some(refusal) = source.downcast_ref::<TicketRefused>() => refusal.into(),
        () => Failure::temporary(source.downcast_ref::<HoldError>()?),
    })
}
