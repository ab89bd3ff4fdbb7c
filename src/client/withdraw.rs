//! Withdrawing an acquire: explicitly, or when its future is dropped.

use std::time::Duration;

use fencepost_core::grant::LeftHow;
use fencepost_proto::v1::{self, withdraw_response::Outcome};
use tokio::runtime::Handle;

use super::Client;
use super::convert;
use super::error::{Error, ErrorKind};
use super::hold::LeaseKeeper;
use super::method::Withdraw;
use super::outcome::{Renewal, WithdrawOutcome};
use super::request::{AcquireRequest, Withdrawal};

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

    /// Waits until every dropped lock is released, and every acquire whose future was dropped is withdrawn. Call it
    /// before the program exits. Otherwise, these resources stay locked until their leases expire.
    ///
    /// It waits at most for the [timeout](super::Options::timeout), and only 2 s for calls that have already failed for
    /// this long. It then logs a warning for each resource that is left. The client goes on trying while its runtime runs.
    ///
    /// ```no_run
    /// # async fn example(client: fencepost::Client, lock: fencepost::HeldLock) {
    /// drop(lock);
    /// client.finish().await;
    /// # }
    /// ```
    pub async fn finish(&self) {
        self.keeper
            .finish(self.now(), self.shared.options.timeout)
            .await;
    }

    /// Withdraws `request` without waiting for the outcome.
    pub(super) fn withdraw_in_background(&self, request: &mut AcquireRequest, runtime: &Handle) {
        let withdrawal = request.withdrawal();
        // The withdrawal uses up the request id, so the next call needs a new one.
        request.reset(self.new_request_id(), None);
        request.outcome_unknown = false;
        LeaseKeeper::withdraw(self, withdrawal, runtime);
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
pub(super) struct WithdrawOnDrop<'a> {
    client: &'a Client,
    /// `None` once disarmed.
    request: Option<&'a mut AcquireRequest>,
    /// The number of attempts before this call.
    attempts: u32,
    /// A future may be dropped outside a runtime, so the withdrawal runs on the one that polled it.
    runtime: Handle,
}

impl<'a> WithdrawOnDrop<'a> {
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    pub(super) fn new(client: &'a Client, request: &'a mut AcquireRequest) -> Self {
        Self {
            client,
            attempts: request.key.attempts,
            request: Some(request),
            runtime: Handle::current(),
        }
    }

    pub(super) fn request(&mut self) -> &mut AcquireRequest {
        self.request
            .as_mut()
            .expect("only disarm and drop take the request")
    }

    /// The call has ended, so there is nothing to withdraw.
    pub(super) fn disarm(mut self) -> &'a mut AcquireRequest {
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
        if request.key.attempts == self.attempts {
            return;
        }
        self.client.withdraw_in_background(request, &self.runtime);
    }
}
