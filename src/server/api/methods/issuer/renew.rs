//! `Issuer.Renew`: each item has its own outcome, so stale items do not fail the others.

use std::time::Instant;

use fencepost_core::token::TokenValue;
use fencepost_issuer::{Command, Finish, Outcome, RenewOutcome, Renewal, Replica};
use fencepost_proto::{
    failure::{Effect, Failure, Reason},
    v1::{self, renew_outcome::Outcome as Wire},
};
use futures_util::future::join_all;

use crate::api::{
    base::{
        CallError, Priority,
        validate::{self, GrantKey, ValidatedRenewal},
    },
    methods::{Backend, Execution, Method, propose::outcome_mismatch},
};
use crate::clock;

use super::{ended_message, grant_state::GrantState};

#[derive(Debug)]
pub(in crate::api) struct Renew;

impl Method for Renew {
    const PRIORITY: Priority = Priority::Renewal;
    type Request = v1::RenewRequest;
    type Response = v1::RenewResponse;
    type Validated = Vec<ValidatedRenewal>;

    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure> {
        validate::renew(request)
    }

    /// Large calls count as several, or one caller could fill many entries before the renewal of another.
    fn priority_and_weight(_backend: &Backend, validated: &Self::Validated) -> (Priority, usize) {
        (Self::PRIORITY, 1 + validated.len() / 2)
    }

    /// An item has no outcome for a TTL above the caller's limit, because clients would take it for a lost lease. So
    /// the call fails, but only after the other items are renewed.
    async fn execute(
        backend: &Backend,
        validated: &Self::Validated,
        Execution { caller, deadline }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        if validated.iter().any(|one| one.renewal.ttl.is_some())
            && let Some(quota) = backend.admission.quota(caller)
            && let Some((refused, failure)) =
                Box::pin(quota.check_renewals(validated, deadline)).await?
        {
            let others = validated.iter().enumerate();
            let others = others.filter(|(n, _)| !refused.contains(n));
            let others: Vec<_> = others.map(|(_, one)| one.clone()).collect();
            Box::pin(backend.renew(&others, deadline)).await?;
            return Err(failure.into());
        }
        backend.renew(validated, deadline).await
    }
}

impl Backend {
    async fn renew(
        &self,
        validated: &[ValidatedRenewal],
        deadline: Instant,
    ) -> Result<v1::RenewResponse, CallError> {
        let states = self.check_renewed_grants(validated, deadline).await?;
        // Before the cluster is finalized, a last renewal is an ordinary one.
        let can_finish = validated.iter().any(|one| one.is_finished) && self.has_grant_stages();
        let is_last = |one: &ValidatedRenewal| one.is_finished && can_finish;
        let live = |last: bool| -> Vec<_> {
            let items = validated.iter().zip(&states);
            let items = items.filter(|(one, state)| state.needs_entry() && is_last(one) == last);
            items.map(|(one, _)| one.renewal).collect()
        };
        let ordinary = live(false);
        let has_ordinary = !ordinary.is_empty();
        let mut renewed = if ordinary.is_empty() {
            Vec::new().into_iter()
        } else {
            let has_claim = states.contains(&GrantState::Forecast) || self.has_claim(&ordinary);
            self.renewals
                .renew(ordinary, has_claim, deadline)
                .await?
                .into_iter()
        };
        let mut finished = match can_finish {
            true => Box::pin(self.finish(live(true), has_ordinary, deadline))
                .await?
                .into_iter(),
            false => Vec::new().into_iter(),
        };
        let outcomes = validated.iter().zip(&states).map(|(one, state)| {
            let outcome = match *state {
                GrantState::Live if is_last(one) => {
                    finished.next().unwrap_or(RenewOutcome::Unknown)
                }
                GrantState::Live => renewed.next().unwrap_or(RenewOutcome::Unknown),
                GrantState::Forecast => {
                    self.verify_claim(&one.key, renewed.next().unwrap_or(RenewOutcome::Unknown))
                }
                GrantState::Ended(how) => RenewOutcome::Ended { how },
                GrantState::Unknown => RenewOutcome::Unknown,
            };
            self.renew_outcome(one.key.token, outcome)
        });
        Ok(v1::RenewResponse {
            outcomes: outcomes.collect(),
            header: Some(self.node.current_header()),
        })
    }

    /// The entry of a claim names only the token. So a wrong forecast would make two holders, if the claim did not also
    /// need an applied grant with its resource and holder.
    fn verify_claim(&self, key: &GrantKey, outcome: RenewOutcome) -> RenewOutcome {
        match self.grant_state(key) {
            GrantState::Live => outcome,
            GrantState::Ended(how) => RenewOutcome::Ended { how },
            GrantState::Forecast | GrantState::Unknown => RenewOutcome::Unknown,
        }
    }

    /// Proposes each last renewal as an entry, because it may pass its lock on. `has_renewed` says whether the other items
    /// of the call are in the log.
    async fn finish(
        &self,
        renewals: Vec<Renewal>,
        has_renewed: bool,
        deadline: Instant,
    ) -> Result<Vec<RenewOutcome>, CallError> {
        let proposals = renewals.into_iter().map(async |renewal| {
            let stamped_at_ms = clock::wall_ms();
            let command = Command::Finish(Finish {
                renewal,
                stamped_at_ms,
            });
            match self.proposer.propose(&command, deadline).await?.outcome {
                Outcome::Finish(outcome) => Ok(outcome),
                other => Err(outcome_mismatch(&other)),
            }
        });
        let results = join_all(proposals).await;
        let is_refused = |result: &Result<_, CallError>| match result {
            Ok(_) => false,
            Err(CallError::NotLeader(_)) => true,
            Err(CallError::Failed(failure)) => failure.effect == Effect::None,
        };
        // The error of one item must not claim that the whole call had no effect.
        if results.iter().any(is_refused) && (has_renewed || !results.iter().all(is_refused)) {
            let message = "the leader refused some of the renewals, but the others may have taken effect: retry";
            return Err(Failure::new(Reason::UnknownOutcome, message).into());
        }
        results.into_iter().collect()
    }

    /// Returns whether one of the renewals is the first of a grant from the queue.
    fn has_claim(&self, renewals: &[Renewal]) -> bool {
        let look = |replica: &Replica| {
            let machine = replica.machine();
            let mut tokens = renewals.iter().map(|renewal| renewal.token);
            tokens.any(|token| machine.unclaimed_queued_at_index(token).is_some())
        };
        self.node.read_applied(look).unwrap_or(false)
    }

    fn renew_outcome(&self, token: TokenValue, outcome: RenewOutcome) -> v1::RenewOutcome {
        let counters = &self.counters.renewals;
        let outcome = match outcome {
            RenewOutcome::Renewed { lease, .. } => {
                counters.succeeded.inc();
                Wire::Renewed(v1::Renewed {
                    lease_ms: lease.as_ms(),
                })
            }
            RenewOutcome::Ended { how } => {
                counters.ended.inc();
                Wire::Ended(ended_message(token, how))
            }
            RenewOutcome::Unknown => {
                counters.unknown.inc();
                Wire::Unknown(v1::Unknown {})
            }
        };
        v1::RenewOutcome {
            outcome: Some(outcome),
        }
    }
}
