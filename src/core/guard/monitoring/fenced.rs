//! Monitoring of fenced resources.

use crate::{resource::ResourceName, sequencer::Sequencer, token::TokenValue};

use super::{Mode, Monitored};
use crate::guard::{
    EqualTokens, GuardError, Mark,
    fenced::{ApplyError, ConditionalStore, CurrentMark, FencedResource, Update},
};

/// Limits the retries of a write while other holders keep raising the mark.
const ATTEMPTS_MAX: u32 = 32;

impl<S: ConditionalStore + Sync> Monitored<FencedResource<S>> {
    /// As [`FencedResource::apply`]. In observe mode a mutation that the rules reject is applied too, and the
    /// mark does not change.
    pub async fn apply(
        &self,
        resource: &ResourceName,
        mutation: &S::Mutation,
        sequencer: &Sequencer,
    ) -> Result<(), GuardError<ApplyError<S::Error>>> {
        let applied = self.inner.apply(resource, mutation, sequencer).await;
        let mode = match &applied {
            Ok(()) => {
                self.monitor.record_admitted(sequencer);
                return applied;
            }
            Err(GuardError::Refused(refusal)) => self.monitor.record_refusal(sequencer, refusal),
            Err(GuardError::Failed(_)) => {
                self.monitor.record_error();
                return applied;
            }
        };
        if mode == Mode::Enforce {
            return applied;
        }
        let written = self
            .write_under_current_mark(resource, mutation, sequencer)
            .await;
        Ok(written.inspect_err(|_| self.monitor.record_error())?)
    }

    /// Writes with the token of the current mark, so that the mark does not change.
    async fn write_under_current_mark(
        &self,
        resource: &ResourceName,
        mutation: &S::Mutation,
        refused: &Sequencer,
    ) -> Result<(), ApplyError<S::Error>> {
        let mut found = None;
        for _ in 0..ATTEMPTS_MAX {
            found = self.inner.mark(resource).await?;
            let mark = found.clone().unwrap_or_else(|| self.lowest_mark(refused));
            let update = Update {
                resource,
                sequencer: &Sequencer {
                    issuer: mark.issuer,
                    resource: resource.clone(),
                    token: mark.token,
                },
                mutation,
                equal: EqualTokens::MayWriteAgain,
            };
            if self.inner.store().conditional_update(&update).await? {
                return Ok(());
            }
            // A newer holder raised the mark in the meantime.
        }
        Err(ApplyError::Unexplained {
            sequencer: Box::new(refused.clone()),
            mark: CurrentMark(found),
        })
    }

    /// Returns the lowest possible mark, for a foreign mutation of a resource without one. It blocks no
    /// holder and binds the resource to the configured issuer.
    fn lowest_mark(&self, refused: &Sequencer) -> Mark {
        let configured = self.inner.rules().issuer();
        Mark {
            issuer: configured.unwrap_or(&refused.issuer).clone(),
            token: TokenValue::MIN,
        }
    }
}
