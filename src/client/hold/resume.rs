//! Holds that begin with a ticket.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use fencepost_core::grant::{EndedHow, Ttl};
use fencepost_core::resource::ResourceName;
use fencepost_proto::v1::{self, resume_response::Outcome};
use tokio::runtime::Handle;

use super::error::{ClaimError, unclaimed};
use super::queue::{claim, keep};
use super::{HeldLock, PendingHold};
use crate::api::Client;
use crate::api::convert::DecodeError;
use crate::api::ticket::Ticket;
use crate::api::withdraw::WithdrawOnDrop;
use crate::base::error::{Cause, Error, ErrorKind};
use crate::base::loss_reason::LossReason;
use crate::base::outcome::{AcquiredGrant, RenewOutcome};
use crate::base::request::AcquireRequest;
use crate::call::attempts::Attempts;
use crate::leases::limits::HoldLimits;
use crate::transport::method::{Renew, ResumeTicket};

/// A request to resume a ticket; see [`Client::resume`]. Await it.
#[derive(Clone)]
#[must_use = "a hold does nothing unless awaited"]
pub struct Resume {
    client: Client,
    ticket: String,
    pub(super) limits: HoldLimits,
}

/// Why a [`Resume`] did not result in a lock, or why a ticket was not [renewed](Client::renew_ticket).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ResumeError {
    /// The ticket is no longer valid.
    #[error(transparent)]
    Refused(#[from] TicketRefused),
    /// The ticket is damaged, or the call has failed. If a resume [can have had an effect](Error::can_have_had_effect), the
    /// ticket may be used up, and the client releases that grant in the background.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// The cluster has refused a ticket, and will never accept it again. The work may be undone: the process that resumed the
/// ticket may have crashed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the ticket for {resource} {}; this does not mean that its work is done",
    .reason.predicate()
)]
#[non_exhaustive]
pub struct TicketRefused {
    /// The resource.
    pub resource: ResourceName,
    /// How the ticket has ended.
    pub reason: TicketRefusedReason,
}

/// How a [refused ticket](TicketRefused) has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum TicketRefusedReason {
    /// It was resumed before, or its holder has acquired the resource again.
    Used,
    /// It was released.
    Released,
    /// It was not resumed in time.
    Expired,
    /// An operator has revoked it.
    Revoked,
    /// It has ended so long ago that the cluster has forgotten how, or it was never valid.
    Unknown,
}

impl TicketRefusedReason {
    /// The name in all languages, such as `used`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Used => "used",
            Self::Released => "released",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
            Self::Unknown => "unknown",
        }
    }

    const fn predicate(self) -> &'static str {
        match self {
            Self::Used => "was already used",
            Self::Released => "was released",
            Self::Expired => "has expired",
            Self::Revoked => "was revoked",
            Self::Unknown => "is unknown to the cluster",
        }
    }
}

impl ResumeError {
    /// Returns whether the same ticket may be accepted later. That is never the case after a refusal; see
    /// [`Error::is_temporary`] for failed calls.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Failed(error) if error.is_temporary())
    }

    fn refused(resource: &ResourceName, how: Option<EndedHow>) -> Self {
        let reason = match how {
            Some(EndedHow::Superseded) => TicketRefusedReason::Used,
            Some(EndedHow::Released) => TicketRefusedReason::Released,
            Some(EndedHow::Expired) => TicketRefusedReason::Expired,
            Some(EndedHow::Revoked) => TicketRefusedReason::Revoked,
            None => TicketRefusedReason::Unknown,
        };
        let resource = resource.clone();
        TicketRefused { resource, reason }.into()
    }
}

impl Client {
    /// Takes over the lock of a [ticket](HeldLock::detach), with a higher token, and holds it like [`hold`](Self::hold).
    /// Of all calls for one ticket, at most one succeeds. It never waits for the resource.
    ///
    /// ```no_run
    /// # use fencepost::{Client, ResumeError};
    /// # async fn work(_: fencepost::token::Token) {}
    /// # async fn example(client: Client, ticket: &str) -> Result<(), Box<dyn std::error::Error>> {
    /// let lock = match client.resume(ticket).await {
    ///     // The ticket is used or has ended, but its work may be undone. So `work` must skip what is done.
    ///     Err(ResumeError::Refused(refusal)) => client.hold(&refusal.resource).await?,
    ///     result => result?,
    /// };
    /// lock.while_held(work(lock.token())).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// This uses the ticket up. To keep the lock for a retry of the work, detach it again and pass the new ticket on.
    ///
    /// The holder name stays, so with access control the sender and the receiver must be the same caller.
    pub fn resume(&self, ticket: &str) -> Resume {
        Resume {
            client: self.clone(),
            ticket: ticket.to_owned(),
            limits: HoldLimits::default(),
        }
    }

    /// Keeps a [ticket](crate::HeldLock::detach) valid for another `keep`, counted from now. The ticket stays the same, so
    /// the call is safe to repeat. Neither a failure nor dropping the future releases the lock.
    ///
    /// # Errors
    ///
    /// As for [`resume`](Self::resume): [`ResumeError::Refused`] if the ticket was used or has ended, and
    /// [`ResumeError::Failed`] if it is damaged or from another issuer, or if no node answers.
    pub async fn renew_ticket(&self, ticket: &str) -> Result<(), ResumeError> {
        let mut attempts = self.attempts::<Renew>();
        let ticket = Ticket::from_argument(attempts.operation, ticket)?;
        self.check_issuer(&ticket, &mut attempts).await?;
        let how = match self.renew_with(attempts, &[ticket.renewal()]).await?[0] {
            RenewOutcome::Renewed { .. } => return Ok(()),
            RenewOutcome::Ended(ended) => Some(ended.how),
            RenewOutcome::Unknown => None,
        };
        Err(ResumeError::refused(&ticket.sequencer.resource, how))
    }
}

impl Resume {
    /// The duration of the new lease; see [`Hold::ttl`](super::Hold::ttl).
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.limits.ttl = Some(ttl);
        self
    }

    /// Keeps the resource for at least this time; see [`Hold::at_least`](super::Hold::at_least).
    pub fn at_least(mut self, minimum: Ttl) -> Self {
        self.limits.at_least = Some(minimum);
        self
    }

    /// Loses the lock after this time; see [`Hold::at_most`](super::Hold::at_most).
    pub fn at_most(mut self, maximum: Duration) -> Self {
        self.limits.at_most = Some(maximum);
        self
    }

    /// Keeps the minimum hold after a failure too; see [`Hold::keep_after_failure`](super::Hold::keep_after_failure).
    pub fn keep_after_failure(mut self) -> Self {
        self.limits.keep_after_failure = true;
        self
    }

    /// Allows an awaited hold to have a minimum; see [`Hold::release_on_mark_failed`](super::Hold::release_on_mark_failed).
    pub fn release_on_mark_failed(mut self) -> Self {
        self.limits.release_on_mark_failed = true;
        self
    }

    /// Replaces the timeout of the client for this hold; see [`Hold::timeout`](super::Hold::timeout).
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.client.set_timeout(timeout);
        self
    }

    async fn acquire(self) -> Result<HeldLock, ResumeError> {
        self.limits.validate("resume")?;
        let ticket = Ticket::from_argument("resume", &self.ticket)?;
        let pending = PendingHold::new(&self.client, &ticket.sequencer.resource, || {
            self.client.now()
        });
        let mut result = self.hold(&ticket).await;
        match &mut result {
            Ok(lock) => {
                pending.acquired(lock);
                lock.start_work(self.limits);
            }
            Err(ResumeError::Refused(refusal)) => pending.refused(refusal),
            Err(ResumeError::Failed(error)) => pending.failed(error),
        }
        result
    }

    async fn hold(&self, ticket: &Ticket) -> Result<HeldLock, ResumeError> {
        let (client, resource) = (&self.client, &ticket.sequencer.resource);
        let ttl = self.limits.lease();
        // The cluster runs a resume as this acquire, so the same withdrawal cancels it.
        let mut request = client.acquire_request(resource.clone(), ticket.holder.clone(), ttl);
        let mut attempts = client.attempts::<ResumeTicket>();
        client.check_issuer(ticket, &mut attempts).await?;
        let mut on_drop = WithdrawOnDrop::new(client, &mut request, &mut attempts);
        let (attempts, request) = on_drop.parts();
        let granted = self.request_grant(ticket, attempts, request).await;
        let request = on_drop.disarm();
        if matches!(&granted, Err(ResumeError::Failed(error)) if error.can_have_had_effect()) {
            client.withdraw_in_background(request, &Handle::current());
        }
        let outage = match claim(client, keep(client, granted?)).await {
            Ok(lock) => return Ok(lock),
            Err(ClaimError::Lost(lost)) => match lost.reason {
                LossReason::Ended(how) => return Err(ResumeError::refused(resource, Some(how))),
                LossReason::Unknown => return Err(ResumeError::refused(resource, None)),
                _ => unclaimed(client, lost.cause()),
            },
            Err(ClaimError::Failed(error)) => error,
        };
        Err(outage.for_operation("resume", true).into())
    }

    async fn request_grant(
        &self,
        ticket: &Ticket,
        attempts: &mut Attempts,
        request: &mut AcquireRequest,
    ) -> Result<AcquiredGrant, ResumeError> {
        let client = &self.client;
        let decoded = match self.send(ticket, attempts, request).await?.outcome {
            Some(Outcome::Granted(granted)) => client.decode_grant(request, granted),
            Some(Outcome::Refused(refusal)) => {
                let how = fencepost_proto::convert::ended_how(refusal.how).ok();
                return Err(ResumeError::refused(&request.resource, how));
            }
            // Only this client knows the request id, and it has not withdrawn the request.
            Some(Outcome::Left(_)) | None => Err(DecodeError(
                "the outcome is neither a grant nor a refusal".to_owned(),
            )),
        };
        Ok(decoded.map_err(|error| client.bad_answer(attempts, error))?)
    }

    /// Sends the request until a node of this cluster answers it.
    async fn send(
        &self,
        ticket: &Ticket,
        attempts: &mut Attempts,
        request: &mut AcquireRequest,
    ) -> Result<v1::ResumeResponse, Error> {
        let state = &self.client.state;
        loop {
            let call = state.call::<ResumeTicket>(attempts, |now| {
                request.count_send(now);
                let acquire = request.to_message();
                v1::ResumeRequest {
                    resource: acquire.resource,
                    holder: acquire.holder,
                    token: ticket.sequencer.token.get(),
                    issuer: ticket.sequencer.issuer.to_string(),
                    ttl_ms: acquire.ttl_ms,
                    request_id: acquire.request_id,
                    attempt: acquire.attempt,
                }
            });
            match call.await {
                Err(error) if self.distrust_other_issuer(&error) => {}
                answer => return Ok(answer?.response),
            }
        }
    }

    /// Returns whether a learned address has refused the issuer, and avoids it from now on. The endpoints have that issuer,
    /// so the node belongs to another cluster. An error has no header that would show this.
    fn distrust_other_issuer(&self, error: &Error) -> bool {
        let (ErrorKind::Invalid { field, .. }, Some(Cause::NodeError { address, .. })) =
            (error.kind(), error.last_cause())
        else {
            return false;
        };
        field == "issuer" && self.client.state.view().router.distrust(address)
    }
}

impl IntoFuture for Resume {
    type Output = Result<HeldLock, ResumeError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Dropping the future cancels the request. If the cluster has already granted it, the ticket is used up, and the client
    /// releases the lock.
    fn into_future(self) -> Self::IntoFuture {
        let client = self.client.clone();
        Box::pin(async move {
            client
                .unless_closed("resume", Box::pin(self.acquire()))
                .await
        })
    }
}

impl fmt::Debug for Resume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resume")
            .field("ticket", &self.ticket)
            .field("ttl", &self.limits.lease())
            .finish_non_exhaustive()
    }
}
