//! The time for the response to a probe. A congested leader gets longer. Otherwise,
//! all of its waiters would repeat their requests at other nodes, which would only forward them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::PROBE_TIMEOUT;
use crate::base::clock::{BootInstant, Clock};

/// All streams and single calls of a connection share one.
pub(super) struct ProbeTimeout {
    clock: Arc<dyn Clock>,
    /// A longer timeout than the usual one, and until when it applies.
    extension: Mutex<Option<(Duration, BootInstant)>>,
}

impl ProbeTimeout {
    pub(super) fn new(clock: &Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            clock: Arc::clone(clock),
            extension: Mutex::default(),
        })
    }

    /// Replaces an earlier extension.
    pub(super) fn extend(&self, timeout: Duration, until: BootInstant) {
        *self.lock() = (timeout > PROBE_TIMEOUT).then_some((timeout, until));
    }

    /// The timeout, if it is longer than the usual one.
    pub(super) fn extended(&self) -> Option<Duration> {
        let (timeout, until) = (*self.lock())?;
        (self.clock.now() < until).then_some(timeout)
    }

    pub(super) fn get(&self) -> Duration {
        self.extended().unwrap_or(PROBE_TIMEOUT)
    }

    fn lock(&self) -> MutexGuard<'_, Option<(Duration, BootInstant)>> {
        self.extension
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
