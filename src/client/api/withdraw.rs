//! Withdrawing an acquire: explicitly, or when its future is dropped.

use std::time::Duration;

use fencepost_core::grant::LeftHow;
use fencepost_proto::v1::{self, withdraw_response::Outcome};
use tokio::runtime::Handle;

use super::{Client, convert};
use crate::base::error::{Error, ErrorKind};
use crate::base::outcome::{Renewal, WithdrawOutcome};
use crate::base::request::{AcquireRequest, Withdrawal};
use crate::call::attempts::Attempts;
use crate::leases::cleanup::{Job, Request};
use crate::transport::method::Withdraw;

impl Client {
    /// Withdraws `request`: leaves the queue if it waits there. A grant is not changed; if there is one
    /// already, the outcome contains it, and the caller can [release](Self::release) it.
    ///
    /// Attempts that arrive later have no effect. Dropping the future of [`acquire_with`](Self::acquire_with)
    /// does the same in the background. Use this method for requests that another process began
    /// ([`AcquireRequest::resume`]), or whose outcome is unknown.
    ///
    /// # Errors
    ///
    /// The call is safe to repeat.
    pub async fn withdraw(&self, request: &mut AcquireRequest) -> Result<WithdrawOutcome, Error> {
        if request.key.attempts == 0 {
            return Ok(WithdrawOutcome::LeftQueue(LeftHow::Withdrawn));
        }
        let decode = |response: v1::WithdrawResponse| {
            Ok(match convert::required(response.outcome, "outcome")? {
                Outcome::Left(left) => WithdrawOutcome::LeftQueue(convert::left(left)?),
                Outcome::Granted(granted) => {
                    // It is not known here when the lease began.
                    let granted = v1::Granted {
                        replayed: true,
                        ..granted
                    };
                    WithdrawOutcome::Granted(self.decode_grant(request, granted)?)
                }
                Outcome::Ended(ended) => WithdrawOutcome::Ended(convert::ended(ended)?),
                Outcome::Stale(_) => WithdrawOutcome::Stale,
                Outcome::Refused(_) => WithdrawOutcome::Refused,
            })
        };
        let outcome = self
            .call::<Withdraw, _>(request.withdrawal().to_message(), decode)
            .await?;
        if !matches!(
            outcome,
            WithdrawOutcome::Granted(_) | WithdrawOutcome::Stale
        ) {
            request.reset(self.new_request_id(), None);
            request.outcome_unknown = false;
        }
        Ok(outcome)
    }

    /// Withdraws `request` without waiting for the outcome.
    pub(crate) fn withdraw_in_background(&self, request: &mut AcquireRequest, runtime: &Handle) {
        let withdrawal = request.withdrawal();
        let lifetime = request.ttl.as_duration().saturating_add(request.wait);
        // The withdrawal uses up the request id, so the next call needs a new one.
        request.reset(self.new_request_id(), None);
        request.outcome_unknown = false;
        let job = Job::new(Request::Withdraw(withdrawal), lifetime);
        self.clean_up(job, Some(runtime));
    }

    /// Leaves the queue, and releases the grant if there is one already. Each of the two calls may take `timeout`.
    pub(super) async fn withdraw_and_release(
        &self,
        withdrawal: &Withdrawal,
        timeout: Duration,
    ) -> Result<(), Error> {
        let decode = |response: v1::WithdrawResponse| match response.outcome {
            Some(Outcome::Granted(granted)) => {
                Ok(Some(fencepost_proto::convert::token(granted.token)?))
            }
            _ => Ok(None),
        };
        match self
            .call_within::<Withdraw, _>(timeout, withdrawal.to_message(), decode)
            .await
        {
            Ok(Some(token)) => {
                let grant = Renewal {
                    resource: withdrawal.resource.clone(),
                    holder: withdrawal.holder.clone(),
                    token: token.value(),
                    ttl: None,
                };
                self.release_within(&grant, timeout).await.map(drop)
            }
            // The cluster remembers the id of each live grant.
            Err(error) if *error.kind() == ErrorKind::TooOld => Ok(()),
            result => result.map(drop),
        }
    }
}

/// Withdraws a request if the future that sends it is dropped.
pub(crate) struct WithdrawOnDrop<'a> {
    client: &'a Client,
    /// `None` once disarmed.
    request: Option<&'a mut AcquireRequest>,
    attempts: &'a mut Attempts,
    /// A future may be dropped outside a runtime, so the withdrawal runs on the one that polled it.
    runtime: Handle,
}

impl<'a> WithdrawOnDrop<'a> {
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    pub(crate) fn new(
        client: &'a Client,
        request: &'a mut AcquireRequest,
        attempts: &'a mut Attempts,
    ) -> Self {
        Self {
            client,
            attempts,
            request: Some(request),
            runtime: Handle::current(),
        }
    }

    pub(crate) fn parts(&mut self) -> (&mut Attempts, &mut AcquireRequest) {
        let request = self.request.as_mut();
        (
            self.attempts,
            request.expect("only disarm and drop take the request"),
        )
    }

    /// The call has ended, so there is nothing to withdraw.
    pub(crate) fn disarm(mut self) -> &'a mut AcquireRequest {
        self.request
            .take()
            .expect("only disarm and drop take the request")
    }
}

impl Drop for WithdrawOnDrop<'_> {
    fn drop(&mut self) {
        let Some(request) = self.request.take() else {
            return;
        };
        // Without an attempt of this call, the caller still decides about an unknown outcome of an earlier one.
        let attempts = &self.attempts;
        if attempts.count > 0 && (attempts.is_in_flight || attempts.outcome_unknown) {
            self.client.withdraw_in_background(request, &self.runtime);
        }
    }
}
