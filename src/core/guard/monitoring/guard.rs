//! Monitoring of guards.

use std::sync::Arc;

use crate::{resource::ResourceName, sequencer::Sequencer};

use super::{Mode, Monitor};
use crate::guard::{Guard, GuardError, Mark, TokenProblem};

/// A [`Guard`] or [`FencedResource`](crate::guard::fenced::FencedResource) whose verdicts are recorded in a
/// [`Monitor`].
#[derive(Debug, Clone)]
pub struct Monitored<G> {
    pub(super) inner: G,
    pub(super) monitor: Arc<Monitor>,
}

impl<G> Monitored<G> {
    /// Adds a monitor to a guard. Several guards may share one.
    #[must_use]
    pub fn new(inner: G, monitor: Arc<Monitor>) -> Self {
        Self { inner, monitor }
    }

    /// Returns the monitor.
    #[must_use]
    pub fn monitor(&self) -> &Arc<Monitor> {
        &self.monitor
    }

    /// Returns the guard itself, without monitoring.
    #[must_use]
    pub fn inner(&self) -> &G {
        &self.inner
    }
}

impl<G: Guard + Sync> Guard for Monitored<G> {
    type Error = G::Error;

    /// In enforce mode returns the guard's result. In observe mode admits everything, even if the guard
    /// failed; only tokens that the rules admit raise the mark.
    async fn admit(&self, sequencer: &Sequencer) -> Result<(), GuardError<G::Error>> {
        let Err(error) = self.inner.admit(sequencer).await else {
            self.monitor.record_admitted(sequencer);
            return Ok(());
        };
        let mode = match &error {
            GuardError::Refused(refusal) => self.monitor.record_refusal(sequencer, refusal),
            GuardError::Failed(failure) if self.monitor.mode() == Mode::Observe => {
                self.monitor.record_ignored_error(sequencer, failure);
                Mode::Observe
            }
            GuardError::Failed(_) => {
                self.monitor.record_error();
                Mode::Enforce
            }
        };
        match mode {
            Mode::Observe => Ok(()),
            Mode::Enforce => Err(error),
        }
    }

    async fn high_water(&self, resource: &ResourceName) -> Result<Option<Mark>, G::Error> {
        self.inner.high_water(resource).await
    }

    fn allows_unfenced(&self, problem: &TokenProblem) -> bool {
        // Calls both, because each may count the request.
        let inner = self.inner.allows_unfenced(problem);
        self.monitor.allows_unfenced(problem) || inner
    }
}
