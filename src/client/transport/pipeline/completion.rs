//! When a stream or a connection has last [completed](crate::routing::slow_nodes) a call. The address of a node does
//! not say that: behind a load balancer, one stream may be stuck while another works.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::base::clock::{BootInstant, Clock};

/// How long a connection counts as one to a load balancer, after another node has answered on it.
const BALANCED_FOR: Duration = Duration::from_secs(60);

/// A completed call excuses timeouts for this long.
const EXCUSED_FOR: Duration = Duration::from_millis(500);

/// Returns whether a call that has completed `at` this time excuses the timeout of an attempt that was `sent` before.
pub(crate) fn excuses(at: BootInstant, sent: BootInstant, now: BootInstant) -> bool {
    sent < at && now.since(at) <= EXCUSED_FOR
}

pub(super) struct LastCompletion {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    at: Option<BootInstant>,
    node_id: Option<u64>,
    balanced_until: Option<BootInstant>,
}

impl LastCompletion {
    pub(super) fn new(clock: &Arc<dyn Clock>) -> Self {
        Self {
            clock: Arc::clone(clock),
            state: Mutex::default(),
        }
    }

    pub(super) fn record(&self) {
        self.lock().at = Some(self.clock.now());
    }

    /// For a single call. Its node may not be that of the other calls on the connection.
    pub(super) fn record_from(&self, node_id: u64) {
        let (now, mut state) = (self.clock.now(), self.lock());
        state.at = Some(now);
        if state
            .node_id
            .replace(node_id)
            .is_some_and(|last| last != node_id)
        {
            state.balanced_until = Some(now.plus(BALANCED_FOR));
        }
    }

    /// Returns whether a timeout after `waited` is excused.
    pub(super) fn excuses(&self, waited: Duration) -> bool {
        let (now, state) = (self.clock.now(), self.lock());
        state.balanced_until.is_none_or(|until| now >= until)
            && state
                .at
                .is_some_and(|at| excuses(at, now.minus(waited), now))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clock::BootClock;

    #[test]
    fn calls_that_different_nodes_complete_excuse_nothing() {
        let clock: Arc<dyn Clock> = Arc::new(BootClock);
        let completion = LastCompletion::new(&clock);
        completion.record_from(1);
        assert!(completion.lock().balanced_until.is_none());
        completion.record_from(2);
        assert!(!completion.excuses(Duration::from_secs(1)));
    }
}
