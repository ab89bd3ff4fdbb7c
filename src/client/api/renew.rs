//! Renewing and releasing grants.

use std::time::Duration;

use fencepost_core::grant::Ttl;
use fencepost_core::limits::{TTL_MS_MAX, TTL_MS_MIN};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::TokenValue;
use fencepost_proto::v1::{self, release_response, renew_outcome};

use super::Client;
use super::convert::{self, DecodeError};
use crate::base::clock::BootInstant;
use crate::base::error::Error;
use crate::base::outcome::{ReleaseOutcome, RenewOutcome, Renewal};
use crate::call::attempts::Attempts;
use crate::call::retry::Answer;
use crate::routing::window::Lane;
use crate::transport::method::{Release, Renew};

impl Client {
    /// Renews 1 to 400 grants. Each has its own outcome, in the order of `renewals`. To change a TTL, see
    /// the rule at [`Renewal::ttl`].
    ///
    /// # Errors
    ///
    /// A failure says nothing about any of the grants. Renew them again: the call is safe to repeat.
    pub async fn renew(&self, renewals: &[Renewal]) -> Result<Vec<RenewOutcome>, Error> {
        self.renew_with(self.attempts::<Renew>(), renewals).await
    }

    /// Renews a grant whose work has ended for good, so that its lease only keeps the work from running again too soon.
    /// The lock then does not count as stuck, and a revocation ends it at once. A hold with
    /// [`at_least`](crate::Hold::at_least) does this by itself.
    ///
    /// # Errors
    ///
    /// As for [`renew`](Self::renew).
    pub async fn renew_finished(&self, renewal: &Renewal) -> Result<RenewOutcome, Error> {
        let (attempts, renewals) = (self.attempts::<Renew>(), std::slice::from_ref(renewal));
        let outcomes = self.send_renewals(attempts, renewals, true);
        Ok(outcomes.await?.remove(0))
    }

    pub(crate) async fn renew_with(
        &self,
        attempts: Attempts,
        renewals: &[Renewal],
    ) -> Result<Vec<RenewOutcome>, Error> {
        self.send_renewals(attempts, renewals, false).await
    }

    async fn send_renewals(
        &self,
        mut attempts: Attempts,
        renewals: &[Renewal],
        finished: bool,
    ) -> Result<Vec<RenewOutcome>, Error> {
        self.renewer.record_ttls(self.now(), renewals);
        let request = |_| renew_request(renewals, finished);
        let answer = self.state.call::<Renew>(&mut attempts, request).await?;
        let mut outcomes = self.decode_renewals(&attempts, renewals, answer)?;
        self.renewer
            .limit_deadlines(self.now(), renewals, &mut outcomes);
        Ok(outcomes)
    }

    /// As [`renew`](Self::renew), but asks only one node, and waits for its answer for `timeout`. If there is none
    /// after `patience`, this calls `on_silence`, and further renewals avoid the node.
    pub(crate) async fn renew_once(
        &self,
        renewals: &[Renewal],
        patience: Duration,
        timeout: Duration,
        on_silence: impl FnOnce(Error) + Send,
    ) -> Result<Vec<RenewOutcome>, Error> {
        let mut attempts = self.state.attempts_for::<Renew>(timeout);
        let request = renew_request(renewals, false);
        let call = self
            .state
            .call_once::<Renew>(&mut attempts, request, patience, on_silence);
        let answer = call.await?;
        self.decode_renewals(&attempts, renewals, answer)
    }

    /// The last renewal of a grant. Each attempt asks for the time that is left until `end`.
    pub(super) async fn renew_until(
        &self,
        grant: &Renewal,
        end: BootInstant,
        timeout: Duration,
    ) -> Result<RenewOutcome, Error> {
        let attempts = self.state.attempts_for::<Renew>(timeout);
        let mut attempts = attempts.with_lane(Some(Lane::Cleanup));
        let finished = self.state.cleanup.minimum_holds.is_finished(grant.token);
        let request = |now| {
            let rest = u64::try_from(end.since(now).as_nanos().div_ceil(1_000_000));
            let ttl_ms = rest.unwrap_or(u64::MAX).clamp(TTL_MS_MIN, TTL_MS_MAX);
            let items = vec![v1::RenewItem {
                ttl_ms,
                ..renew_item(grant, finished)
            }];
            v1::RenewRequest { items }
        };
        let answer = self.state.call::<Renew>(&mut attempts, request).await?;
        let mut outcomes = self.decode_renewals(&attempts, std::slice::from_ref(grant), answer)?;
        Ok(outcomes.remove(0))
    }

    fn decode_renewals(
        &self,
        attempts: &Attempts,
        renewals: &[Renewal],
        answer: Answer<v1::RenewResponse>,
    ) -> Result<Vec<RenewOutcome>, Error> {
        let outcomes = answer.response.outcomes;
        if outcomes.len() != renewals.len() {
            let detail = format!(
                "{} outcomes for {} renewals",
                outcomes.len(),
                renewals.len()
            );
            return Err(self.bad_answer(attempts, DecodeError(detail)));
        }
        let decoded = outcomes
            .into_iter()
            .map(|outcome| decode_outcome(outcome, answer.sent));
        decoded
            .collect::<Result<_, _>>()
            .map_err(|error| self.bad_answer(attempts, error))
    }

    /// Releases the grant of `resource` with `token`. Never changes a grant with another token.
    ///
    /// # Errors
    ///
    /// The call is safe to repeat. If the grant was released before, the outcome is
    /// [`ReleaseOutcome::Released`].
    pub async fn release(
        &self,
        resource: &ResourceName,
        holder: &Holder,
        token: TokenValue,
    ) -> Result<ReleaseOutcome, Error> {
        let grant = Renewal {
            resource: resource.clone(),
            holder: holder.clone(),
            token,
            ttl: None,
        };
        self.release_within(&grant, self.timeout).await
    }

    pub(crate) async fn release_within(
        &self,
        grant: &Renewal,
        timeout: Duration,
    ) -> Result<ReleaseOutcome, Error> {
        use release_response::Outcome;
        let request = v1::ReleaseRequest {
            resource: grant.resource.to_string(),
            holder: grant.holder.to_string(),
            token: grant.token.get(),
        };
        let decode = |response: v1::ReleaseResponse| {
            Ok(match convert::required(response.outcome, "outcome")? {
                Outcome::Released(_) => ReleaseOutcome::Released,
                Outcome::Ended(ended) => ReleaseOutcome::Ended(convert::ended(ended)?),
                Outcome::Unknown(_) => ReleaseOutcome::Unknown,
            })
        };
        let outcome = self
            .call_within::<Release, _>(timeout, request, decode)
            .await?;
        if outcome != ReleaseOutcome::Unknown {
            self.renewer.forget_ttls(grant.token);
        }
        Ok(outcome)
    }
}

fn renew_request(renewals: &[Renewal], finished: bool) -> v1::RenewRequest {
    v1::RenewRequest {
        items: renewals.iter().map(|it| renew_item(it, finished)).collect(),
    }
}

fn renew_item(renewal: &Renewal, finished: bool) -> v1::RenewItem {
    v1::RenewItem {
        resource: renewal.resource.to_string(),
        holder: renewal.holder.to_string(),
        token: renewal.token.get(),
        ttl_ms: renewal.ttl.map_or(0, Ttl::as_ms),
        finished,
    }
}

fn decode_outcome(
    outcome: v1::RenewOutcome,
    sent: BootInstant,
) -> Result<RenewOutcome, DecodeError> {
    use renew_outcome::Outcome;
    Ok(match convert::required(outcome.outcome, "outcome")? {
        Outcome::Renewed(renewed) => {
            let lease = Duration::from_millis(renewed.lease_ms);
            RenewOutcome::Renewed {
                lease,
                safe_until: sent.plus(lease),
            }
        }
        Outcome::Ended(ended) => RenewOutcome::Ended(convert::ended(ended)?),
        Outcome::Unknown(_) => RenewOutcome::Unknown,
    })
}
