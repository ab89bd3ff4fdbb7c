//! Reports whether a hold gets its lock.

use std::convert::identity;
use std::sync::Arc;
use std::time::Duration;

use fencepost_core::grant::LeftHow;
use fencepost_core::resource::ResourceName;

use super::{HeldLock, HoldError, TicketRefused};
use crate::api::Client;
use crate::base::clock::BootInstant;
use crate::base::error::{Error, ErrorKind};
use crate::base::events::NotAcquiredReason::{self, Busy, Other, Unavailable};
use crate::base::events::{Event, EventKind, EventQueue};

/// The shortest pause before a waiting hold checks whether the cluster answers. A free resource is granted earlier.
const OUTAGE_CHECK_DELAY: Duration = Duration::from_millis(100);

/// A hold of the application that has no result yet. Dropping it reports a cancellation.
pub(super) struct PendingHold<'a> {
    resource: &'a ResourceName,
    /// With the start of the hold. `None` without a listener, and after the report.
    events: Option<(&'a Arc<EventQueue>, BootInstant)>,
}

impl<'a> PendingHold<'a> {
    pub(super) fn new(
        client: &'a Client,
        resource: &'a ResourceName,
        start: impl FnOnce() -> BootInstant,
    ) -> Self {
        let events = client.state.events.as_ref();
        Self {
            resource,
            events: events.map(|events| (events, start())),
        }
    }

    pub(super) fn end(mut self, result: &Result<HeldLock, HoldError>) {
        match result {
            Ok(lock) => self.acquired(lock),
            Err(HoldError::Failed(error)) => self.failed(error),
            Err(HoldError::Ended { resource, grant }) => self.not_acquired(Other, |event| {
                let (resource, grant) = (resource.clone(), *grant);
                event.because(HoldError::Ended { resource, grant })
            }),
            Err(HoldError::LeftQueue {
                how: LeftHow::Withdrawn | LeftHow::Superseded,
                ..
            }) => self.not_acquired(Other, identity),
            // A detached request is reported only after a last attempt has found the resource held.
            Err(_) => self.not_acquired(Busy, identity),
        }
    }

    pub(super) fn acquired(mut self, lock: &HeldLock) {
        if let Some((events, start)) = self.events.take() {
            lock.lease.report_to(events, start);
        }
    }

    pub(super) fn failed(mut self, error: &Error) {
        match error.kind() {
            ErrorKind::Invalid { .. } => self.events = None,
            ErrorKind::Unavailable | ErrorKind::UnknownOutcome => {
                self.not_acquired(Unavailable, |event| event.because(error.clone()));
            }
            _ => self.not_acquired(Other, |event| event.because(error.clone())),
        }
    }

    pub(super) fn refused(mut self, refusal: &TicketRefused) {
        self.not_acquired(Other, |event| event.because(refusal.clone()));
    }

    /// Reports each timeout in which the cluster does not answer, for a hold that goes on waiting. Its own call cannot tell:
    /// it gets no response in the queue either.
    pub(super) async fn report_outages(&self, client: &Client) -> ! {
        if self.events.is_none() {
            std::future::pending::<!>().await;
        }
        let mut pause = OUTAGE_CHECK_DELAY;
        loop {
            tokio::time::sleep(pause).await;
            let next = client.now().plus(client.timeout);
            if let Err(error) = client.inspect(self.resource).await
                && *error.kind() == ErrorKind::Unavailable
            {
                let error = error.for_operation("acquire", false);
                self.report(Unavailable, |event| event.because(error));
            }
            pause = next.since(client.now()).max(OUTAGE_CHECK_DELAY);
        }
    }

    fn not_acquired(&mut self, reason: NotAcquiredReason, explain: impl FnOnce(Event) -> Event) {
        self.report(reason, explain);
        self.events = None;
    }

    fn report(&self, reason: NotAcquiredReason, explain: impl FnOnce(Event) -> Event) {
        if let Some((events, start)) = self.events {
            events.send(explain(Event {
                resource: Some(self.resource.clone()),
                reason: Some(reason),
                ..Event::new(EventKind::NotAcquired, events.clock.now().since(start))
            }));
        }
    }
}

impl Drop for PendingHold<'_> {
    fn drop(&mut self) {
        self.not_acquired(Other, Event::cancelled);
    }
}
