//! When a stream or a connection has last [completed](crate::slow_nodes) a call. The address of a node does not say that:
//! behind a load balancer, one stream may be stuck while another works.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::clock::{BootInstant, Clock};
use crate::slow_nodes::excuses;

pub(super) struct LastCompletion {
    clock: Arc<dyn Clock>,
    at: Mutex<Option<BootInstant>>,
}

impl LastCompletion {
    pub(super) fn new(clock: &Arc<dyn Clock>) -> Self {
        Self {
            clock: Arc::clone(clock),
            at: Mutex::default(),
        }
    }

    pub(super) fn record(&self) {
        *self.at.lock().unwrap_or_else(PoisonError::into_inner) = Some(self.clock.now());
    }

    /// Returns whether a timeout after `waited` is excused.
    pub(super) fn excuses(&self, waited: Duration) -> bool {
        let at = *self.at.lock().unwrap_or_else(PoisonError::into_inner);
        let now = self.clock.now();
        at.is_some_and(|at| excuses(at, now.minus(waited), now))
    }
}
