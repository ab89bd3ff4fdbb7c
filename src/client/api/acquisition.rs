//! Acquiring a resource, with or without a wait in the queue.

use std::time::Duration;

use fencepost_core::grant::{RequestId, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::sequencer::Sequencer;
use fencepost_proto::v1::{self, acquire_response};

use super::Client;
use super::convert::{self, DecodeError};
use super::withdraw::WithdrawOnDrop;
use crate::base::error::{Error, ErrorKind};
use crate::base::outcome::{AcquireOutcome, AcquiredGrant, RenewOutcome, Renewal};
use crate::base::request::AcquireRequest;
use crate::call::attempts::Attempts;
use crate::call::retry::Answer;
use crate::routing::known_cluster::KnownCluster;
use crate::transport::method::{Acquire, Inspect};

/// No node reports a waiter while it claims an early grant. So it soon repeats its request, which keeps its position.
const EARLY_CLAIM_TIMEOUT: Duration = Duration::from_millis(500);

impl Client {
    /// Acquires `resource` for `holder`, without waiting if another holder has it.
    ///
    /// All retries have the same request id, so the call takes effect at most once. It is safe to drop the
    /// future. To wait in the queue, or to continue after a failure, use [`acquire_with`](Self::acquire_with).
    ///
    /// # Errors
    ///
    /// See [`Error::may_retry`] and [`Error::can_have_had_effect`].
    pub async fn acquire(
        &self,
        resource: &ResourceName,
        holder: &Holder,
        ttl: Ttl,
    ) -> Result<AcquireOutcome, Error> {
        let mut request = self.acquire_request(resource.clone(), holder.clone(), ttl);
        self.acquire_with(&mut request).await
    }

    /// Creates a request for [`acquire_with`](Self::acquire_with), with a new request id.
    #[must_use]
    pub fn acquire_request(
        &self,
        resource: ResourceName,
        holder: Holder,
        ttl: Ttl,
    ) -> AcquireRequest {
        AcquireRequest::new(resource, holder, ttl, self.new_request_id())
    }

    /// Sends `request`, or continues one that was sent before. All attempts of one [`AcquireRequest`] have a
    /// single effect.
    ///
    /// With a [wait](AcquireRequest::wait), the request joins the queue, first come first served. After a lost
    /// connection or an election, the client continues at another node under the same request id. It keeps its
    /// position in the queue if it returns within 1.5 s. Without a quorum it retries until the wait and the
    /// [timeout](crate::Options::timeout) are over.
    ///
    /// This method never rejoins the queue by itself, unlike [`hold`](Self::hold). If the cluster had no contact with
    /// this call for 2 s, the outcome is `LeftQueue(Detached)`, or `Ended` as expired if it was the request's turn. To
    /// join the queue again, at its end, call this method again with the same `request`, which then has a new request
    /// id.
    ///
    /// **Dropping the future** cancels the request. In the background, the client leaves the queue, or releases
    /// the grant if there is one already ([`finish`](Self::finish) waits for that). If no node can be reached, the
    /// client goes on trying for the TTL plus the wait. Do not resume a copy of a cancelled request, or its key: the client
    /// may still release its grant.
    ///
    /// ```no_run
    /// # use fencepost::{AcquireOutcome, Client};
    /// # use fencepost::grant::Ttl;
    /// # use std::time::Duration;
    /// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut request = client
    ///     .acquire_request("nightly-report".parse()?, "worker-7".parse()?, Ttl::default())
    ///     .wait(Duration::from_secs(60));
    /// match client.acquire_with(&mut request).await? {
    ///     AcquireOutcome::Granted(grant) => {
    ///         // The lease of a grant from the queue lasts at most 2 s until its first renewal.
    ///         if grant.safe_until().is_none() {
    ///             client.renew(&[grant.renewal()]).await?;
    ///         }
    ///     }
    ///     AcquireOutcome::LeftQueue(how) => println!("not granted within a minute: {how}"),
    ///     other => println!("{other:?}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Error::may_retry`] and [`Error::can_have_had_effect`]. The same `request` may be passed again.
    pub async fn acquire_with(
        &self,
        request: &mut AcquireRequest,
    ) -> Result<AcquireOutcome, Error> {
        let acquire = Box::pin(self.send_acquire(request));
        self.unless_closed("acquire", acquire).await
    }

    /// As [`acquire_with`](Self::acquire_with), for a hold, which itself ends when the client is closed.
    pub(crate) async fn send_acquire(
        &self,
        request: &mut AcquireRequest,
    ) -> Result<AcquireOutcome, Error> {
        let mut attempts = self
            .attempts::<Acquire>()
            .with_wait(request.wait)
            .with_latest(self.latest);
        // The outcome of an earlier call may be unknown, and no failure of this one changes that.
        attempts.outcome_unknown = request.outcome_unknown;
        let mut on_drop = WithdrawOnDrop::new(self, request, &mut attempts);
        let (attempts, request) = on_drop.parts();
        let outcome = self.acquire_attempts(attempts, request).await;
        let request = on_drop.disarm();
        if is_request_id_used_up(&outcome) {
            request.reset(self.new_request_id(), None);
        }
        request.outcome_unknown = outcome.as_ref().is_err_and(Error::can_have_had_effect);
        outcome
    }

    async fn acquire_attempts(
        &self,
        attempts: &mut Attempts,
        request: &mut AcquireRequest,
    ) -> Result<AcquireOutcome, Error> {
        loop {
            let answer = self
                .state
                .call::<Acquire>(attempts, |now| {
                    // Only now, because it could become too old while the call waits for the congestion window.
                    if request.key.asked_at.is_none() {
                        request.key.asked_at = self.with_cluster(KnownCluster::asked_at);
                    }
                    request.count_send(now);
                    request.to_message()
                })
                .await;
            match answer {
                Ok(answer) => match answer.response.outcome {
                    Some(acquire_response::Outcome::Granted(early)) if early.uncommitted => {
                        attempts.record_early_grant();
                        let claim = Box::pin(self.claim_early(request, early, attempts));
                        if let Some(grant) = claim.await? {
                            return Ok(AcquireOutcome::Granted(grant));
                        }
                    }
                    _ => return self.decode_outcome(request, answer, attempts),
                },
                Err(error) if *error.kind() == ErrorKind::TooOld => {
                    self.restart_with_new_id(request, attempts).await?
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Claims a grant that is not committed yet. Returns `None` if only a repeated request can show what has become of it.
    async fn claim_early(
        &self,
        request: &AcquireRequest,
        early: v1::Granted,
        attempts: &Attempts,
    ) -> Result<Option<AcquiredGrant>, Error> {
        let bad_answer = |error: DecodeError| self.bad_answer(attempts, error);
        let token = fencepost_proto::convert::token(early.token);
        let claim = [Renewal {
            resource: request.resource.clone(),
            holder: request.holder.clone(),
            token: token.map_err(|error| bad_answer(error.into()))?.value(),
            ttl: None,
        }];
        // As the deadline of the call, this limit would count against a node whose commits are only slow.
        let claimed = tokio::time::timeout(EARLY_CLAIM_TIMEOUT, self.renew(&claim)).await;
        let outcome = claimed.ok().and_then(|outcomes| outcomes.ok()?.pop());
        let Some(RenewOutcome::Renewed { lease, safe_until }) = outcome else {
            return Ok(None);
        };
        Ok(Some(AcquiredGrant {
            lease,
            replayed: false,
            safe_until: Some(safe_until),
            ..self.decode_grant(request, early).map_err(bad_answer)?
        }))
    }

    /// Continues under a new request id, because the cluster may have forgotten the old one. It is not known
    /// what earlier attempts did. The new request supersedes their grant or takes over their position in the
    /// queue, for the rest of the wait. It needs a current `asked_at`, which the inspection provides.
    async fn restart_with_new_id(
        &self,
        request: &mut AcquireRequest,
        attempts: &mut Attempts,
    ) -> Result<(), Error> {
        attempts.round.forget_tried();
        let mut inspect = self.state.attempts_within::<Inspect>(attempts);
        let resource = request.resource.to_string();
        self.state
            .call::<Inspect>(&mut inspect, |_| v1::InspectRequest {
                resource: resource.clone(),
                ..v1::InspectRequest::default()
            })
            .await
            .map_err(|error| error.for_operation(attempts.operation, true))?;
        request.reset(
            self.new_request_id(),
            self.with_cluster(KnownCluster::asked_at),
        );
        // The attempts allow more time than the request, whose wait may be the longest one.
        let remaining = attempts.remaining_wait(self.state.clock.now());
        request.sent_wait = remaining.min(request.wait);
        Ok(())
    }

    fn decode_outcome(
        &self,
        request: &AcquireRequest,
        answer: Answer<v1::AcquireResponse>,
        attempts: &Attempts,
    ) -> Result<AcquireOutcome, Error> {
        use acquire_response::Outcome;
        let decode = || -> Result<AcquireOutcome, DecodeError> {
            Ok(
                match convert::required(answer.response.outcome, "outcome")? {
                    Outcome::Granted(granted) => {
                        AcquireOutcome::Granted(self.decode_grant(request, granted)?)
                    }
                    Outcome::Held(held) => AcquireOutcome::HeldByOther(convert::held(held)?),
                    Outcome::Ended(ended) => AcquireOutcome::Ended(convert::ended(ended)?),
                    Outcome::Left(left) => AcquireOutcome::LeftQueue(convert::left(left)?),
                },
            )
        };
        decode().map_err(|error| self.bad_answer(attempts, error))
    }

    pub(crate) fn decode_grant(
        &self,
        request: &AcquireRequest,
        granted: v1::Granted,
    ) -> Result<AcquiredGrant, DecodeError> {
        let token = fencepost_proto::convert::token(granted.token)?;
        self.state.record_token(token.value().get());
        let lease = Duration::from_millis(granted.lease_ms);
        let issuer = convert::required(self.issuer(), "issuer")?;
        // A grant from the queue needs no claim if it already has its whole TTL, and most of that is certainly left.
        let needs_claim = |start| {
            granted.after_wait
                && (lease != request.ttl.as_duration() || self.now().since(start) >= lease / 3)
        };
        // A repeated answer may show a lease that began at any time.
        let start = request.known_start();
        let start = start.filter(|start| !granted.replayed && !needs_claim(*start));
        Ok(AcquiredGrant {
            resource: request.resource.clone(),
            holder: request.holder.clone(),
            token,
            sequencer: Sequencer {
                issuer,
                resource: request.resource.clone(),
                token: token.value(),
            },
            lease,
            after_wait: granted.after_wait,
            replayed: granted.replayed,
            granted_at_unix_ms: granted.granted_at_unix_ms,
            safe_until: start.map(|start| start.plus(lease)),
        })
    }

    pub(crate) fn new_request_id(&self) -> RequestId {
        RequestId::from(self.state.rng.request_id())
    }
}

/// Returns whether the request id can no longer lead to a grant, so that the next call needs a new one. The
/// cluster remembers refusals, including those by its limits.
fn is_request_id_used_up(outcome: &Result<AcquireOutcome, Error>) -> bool {
    match outcome {
        Ok(AcquireOutcome::Granted(_)) => false,
        Ok(
            AcquireOutcome::HeldByOther(_)
            | AcquireOutcome::Ended(_)
            | AcquireOutcome::LeftQueue(_),
        ) => true,
        Err(error) => *error.kind() == ErrorKind::Exhausted && !error.can_have_had_effect(),
    }
}
