//! `Issuer.Renew`: each item has its own outcome, so stale items do not fail the others.

use std::time::Instant;

use fencepost_core::token::TokenValue;
use fencepost_issuer::{RenewOutcome, Renewal, Replica};
use fencepost_proto::{
    failure::Failure,
    v1::{self, renew_outcome::Outcome as Wire},
};

use crate::api::{
    base::{
        CallError, Priority,
        validate::{self, ValidatedRenewal},
    },
    methods::{Backend, Execution, Method},
};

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
        let keys: Vec<_> = validated.iter().map(|validated| &validated.key).collect();
        let states = self.check_grants(&keys, deadline).await?;
        let live = validated
            .iter()
            .zip(&states)
            .filter(|(_, state)| **state == GrantState::Live)
            .map(|(validated, _)| validated.renewal)
            .collect::<Vec<_>>();
        let applied = if live.is_empty() {
            Vec::new()
        } else {
            let has_claim = self.has_claim(&live);
            self.renewals.renew(live, has_claim, deadline).await?
        };
        let mut applied = applied.into_iter();
        let outcomes = validated.iter().zip(states).map(|(validated, state)| {
            let outcome = match state {
                GrantState::Live => applied.next().unwrap_or(RenewOutcome::Unknown),
                GrantState::Ended(how) => RenewOutcome::Ended { how },
                GrantState::Unknown => RenewOutcome::Unknown,
            };
            self.renew_outcome(validated.key.token, outcome)
        });
        Ok(v1::RenewResponse {
            outcomes: outcomes.collect(),
            header: Some(self.node.current_header()),
        })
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
