//! `Issuer.Withdraw`: removes a request from its queue. Never ends a grant.

use std::time::Instant;

use fencepost_core::grant::LeftHow;
use fencepost_issuer::{Command, Outcome, Replica, WithdrawOutcome, Withdrawal};
use fencepost_proto::{
    failure::{Effect, Failure},
    v1::{self, withdraw_response::Outcome as Wire},
};

use crate::{
    api::{
        base::{
            CallError, Priority,
            validate::{self, ValidatedWithdraw},
        },
        methods::{Backend, Execution, Method, propose::outcome_mismatch},
    },
    clock,
};

use super::outcome::forgotten_request;

#[derive(Debug)]
pub(in crate::api) struct Withdraw;

impl Method for Withdraw {
    const PRIORITY: Priority = Priority::High;
    type Request = v1::WithdrawRequest;
    type Response = v1::WithdrawResponse;
    type Validated = ValidatedWithdraw;

    fn validate(request: &Self::Request) -> Result<ValidatedWithdraw, Failure> {
        validate::withdraw(request)
    }

    async fn execute(
        backend: &Backend,
        withdraw: &ValidatedWithdraw,
        Execution { caller, deadline }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let ValidatedWithdraw {
            leaving,
            resource,
            id,
        } = withdraw;
        let (mut outcome, mut header) = match backend.idle_withdrawal(*leaving, deadline).await? {
            Some(outcome) => (outcome, backend.node.current_header()),
            None => {
                let (outcome, applied) = backend.withdraw(*leaving, deadline).await?;
                (outcome, backend.node.header(applied))
            }
        };
        if outcome == WithdrawOutcome::Marked {
            let resumed =
                backend.resumed_older_grant(caller, resource, id, leaving.request, deadline);
            // The withdrawal has left its mark already.
            let resumed = resumed.await.map_err(|error| Failure {
                effect: Effect::Unknown,
                ..error.into_failure()
            })?;
            if let Some(token) = resumed {
                outcome = WithdrawOutcome::Granted { token };
                header = backend.node.current_header();
            }
        }
        let left = |how: LeftHow| {
            Wire::Left(v1::Left {
                how: v1::LeftHow::from(how).into(),
            })
        };
        let outcome = match outcome {
            WithdrawOutcome::Left { how } => left(how),
            WithdrawOutcome::Marked => left(LeftHow::Withdrawn),
            WithdrawOutcome::Granted { token } => Wire::Granted(backend.existing_grant(token)),
            WithdrawOutcome::Ended { token, how } => Wire::Ended(v1::Ended {
                token: Some(token.into()),
                how: v1::EndedHow::from(how).into(),
            }),
            WithdrawOutcome::Refused => Wire::Refused(v1::Refused {}),
            WithdrawOutcome::Stale => Wire::Stale(v1::Stale {}),
            WithdrawOutcome::Unknown => return Err(forgotten_request().into()),
        };
        Ok(v1::WithdrawResponse {
            header: Some(header),
            outcome: Some(outcome),
        })
    }
}

impl Backend {
    /// Returns the outcome of a withdrawal that changes nothing, and so needs no log entry. It is current
    /// as of the call.
    async fn idle_withdrawal(
        &self,
        leaving: Withdrawal,
        deadline: Instant,
    ) -> Result<Option<WithdrawOutcome>, CallError> {
        let look = |replica: &Replica| {
            let machine = replica.machine();
            machine.no_op_withdrawal(leaving, LeftHow::Withdrawn)
        };
        if self.node.read_applied(look).flatten().is_none() {
            return Ok(None);
        }
        self.node.read_barrier(deadline).await?;
        Ok(self.node.read_applied(look).flatten())
    }

    /// Returns the outcome and its log index.
    async fn withdraw(
        &self,
        leaving: Withdrawal,
        deadline: Instant,
    ) -> Result<(WithdrawOutcome, u64), CallError> {
        let command = Command::Withdraw(fencepost_issuer::Withdraw {
            withdrawals: vec![leaving],
            how: LeftHow::Withdrawn,
            stamped_at_ms: clock::wall_ms(),
        });
        let committed = self.proposer.propose(&command, deadline).await?;
        let outcome = match &committed.outcome {
            Outcome::Withdraw(each) => each.first().copied(),
            _ => None,
        };
        let outcome = outcome.ok_or_else(|| outcome_mismatch(&committed.outcome))?;
        Ok((outcome, committed.at.index))
    }
}
