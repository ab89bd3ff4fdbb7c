//! `Issuer.Acquire`: one proposal, and for a request that waits, the result from the log.
//!
//! If a request has to wait, the leader responds without an outcome. The node that received the call
//! registers the wait before it asks the leader, and answers when its own log shows how the wait ended: see
//! [`waits`](crate::waits).

use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use fencepost_core::{limits::WAIT_MS_MAX, resource::ResourceName, token::Token};
use fencepost_issuer::{AcquireOutcome, Command, Outcome, Replica, RequestStatus};
use fencepost_proto::{
    failure::{Failure, Reason},
    v1::{self, acquire_response::Outcome as Wire},
};

use crate::{
    api::{
        base::{CallError, Priority, leader_message, node_stopping, validate},
        methods::{Backend, Execution, Method, propose::outcome_mismatch},
    },
    clock,
    raft::{OpenCall, OpenCallsHandler},
    waits::{Recallable, WaitError, WaitHandle, WaitOutcome, WaitingClient},
};

use super::outcome::too_old;

const ENQUEUE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(in crate::api) struct Acquire;

#[derive(Debug)]
pub(in crate::api) struct ValidatedAcquire {
    acquire: fencepost_issuer::Acquire,
    /// No other copy of the request was sent before. A client that does not count its attempts may have sent one.
    is_first_copy: bool,
    accepts_uncommitted: bool,
}

impl ValidatedAcquire {
    /// How long the call must have waited before its grant needs a claim. Only then does an early grant save time.
    fn claim_needed_after(&self) -> Duration {
        let ttl = self.acquire.ttl;
        match ttl.unclaimed_lease() == ttl {
            true => ttl.as_duration() / 3,
            false => Duration::ZERO,
        }
    }
}

impl Method for Acquire {
    type Request = v1::AcquireRequest;
    type Response = v1::AcquireResponse;
    type Validated = ValidatedAcquire;

    fn fill_defaults(backend: &Backend, request: &mut Self::Request) {
        if request.request_id.is_empty() {
            request.request_id = backend.new_request_id();
            request.attempt = request.attempt.max(1);
        }
    }

    fn max_wait(request: &Self::Request) -> Duration {
        // Validation rejects longer waits.
        Duration::from_millis(request.wait_ms.min(WAIT_MS_MAX))
    }

    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure> {
        Ok(ValidatedAcquire {
            acquire: validate::acquire(request)?,
            is_first_copy: request.attempt == 1,
            accepts_uncommitted: request.accepts_uncommitted,
        })
    }

    /// After a failover, thousands of waiters repeat their requests. Each may have a grant by now, whose lease runs.
    fn priority_and_weight(backend: &Backend, validated: &Self::Validated) -> (Priority, usize) {
        match backend.is_returning_waiter(validated) {
            true => (Priority::Renewal, 1),
            false => (Self::PRIORITY, 1),
        }
    }

    fn register_wait(
        backend: &Backend,
        validated: &Self::Validated,
        client: Option<IpAddr>,
    ) -> Result<Option<WaitHandle>, Failure> {
        let early_after = (validated.accepts_uncommitted).then(|| validated.claim_needed_after());
        let validated = &validated.acquire;
        if validated.wait_ms == 0 {
            return Ok(None);
        }
        let status = backend.request_status(validated);
        let is_queued = !matches!(status, RequestStatus::Unknown);
        let client = client.map(|address| WaitingClient {
            address,
            resource: validated.resource.clone(),
            nodes: backend.node.raft().membership().members.len(),
            is_queued,
            is_free: backend.is_free(&validated.resource),
        });
        let calls = backend.waits.calls();
        let waiting = calls.register(validated.request, validated.attempt, client, clock::now());
        if is_queued {
            // The forwarded call may first need a connection or a turn, so a report may reach the leader sooner.
            backend.waits.call_retried.notify_one();
        }
        let mut waiting = waiting.map_err(|why| match why {
            WaitError::Stopping => node_stopping(),
            WaitError::TooMany { .. } | WaitError::TooManyFromClient { .. } => {
                Failure::new(Reason::Limit, why.to_string())
            }
        })?;
        // Only a caller that retries has a use for `asked_at`. Others, such as scripts with JSON, may give up after a recall.
        if validated.asked_at.is_some() {
            waiting.allow_recall(Recallable {
                resource: validated.resource.clone(),
                holder: validated.holder.clone(),
                // A proxy that retries sends the same attempt again, also for a frozen caller.
                is_repeated: matches!(status, RequestStatus::Waiting { attempt, .. } if attempt < validated.attempt),
            });
        }
        if let Some(age) = early_after {
            waiting.allow_early_grant(clock::now() + age);
        }
        Ok(Some(waiting))
    }

    async fn execute(
        backend: &Backend,
        validated: &Self::Validated,
        Execution { caller, deadline }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let acquire = &validated.acquire;
        if backend.is_returning_waiter(validated) {
            // A caller that does not count its attempts changes nothing in the queue, so its retry must count as a report.
            let (request, attempt) = (acquire.request, acquire.attempt);
            backend
                .waits
                .record_open_calls(&[OpenCall { request, attempt }]);
        }
        backend.check_space_for(acquire)?;
        // A wait may last for hours, but entering the queue may not.
        let proposal_deadline = match acquire.wait_ms {
            0 => deadline,
            _ => deadline.min(clock::now() + ENQUEUE_TIMEOUT),
        };
        let admission = &backend.admission;
        admission
            .check_shared_lock(acquire, proposal_deadline)
            .await?;
        let reservation = match admission.quota(caller) {
            Some(quota) => {
                Box::pin(quota.admit(acquire, validated.is_first_copy, proposal_deadline)).await?
            }
            None => None,
        };
        let stamped_at_ms = clock::wall_ms();
        let command = Command::Acquire(fencepost_issuer::Acquire {
            stamped_at_ms,
            ..acquire.clone()
        });
        let committed = match reservation {
            Some(reservation) => {
                let proposer = &backend.proposer;
                Box::pin(proposer.propose_reserved(command, reservation, proposal_deadline)).await
            }
            None => backend.proposer.propose(&command, proposal_deadline).await,
        };
        let committed = committed.map_err(|error| clear_early_deadline(error, deadline))?;
        let Outcome::Acquire(outcome) = committed.outcome else {
            return Err(outcome_mismatch(&committed.outcome));
        };
        let outcome = match outcome {
            AcquireOutcome::Queued { .. } => None,
            AcquireOutcome::TooOld => {
                return Err(too_old(backend, acquire.asked_at, committed.at).into());
            }
            other => Some(backend.acquire_outcome(other, stamped_at_ms)?),
        };
        Ok(v1::AcquireResponse {
            header: Some(backend.node.header(committed.at.index)),
            outcome,
        })
    }

    async fn finish(
        backend: &Backend,
        response: Self::Response,
        waiting: Option<WaitHandle>,
        deadline: Instant,
    ) -> Result<Self::Response, Failure> {
        if response.outcome.is_some() {
            return Ok(response);
        }
        let Some(waiting) = waiting else {
            let message = "the leader queued a request that did not ask to wait";
            return Err(Failure::new(Reason::UnknownOutcome, message));
        };
        let queued_at = response.header.map_or(0, |header| header.applied_index);
        match tokio::time::timeout_at(deadline.into(), waiting.wait_in_queue(clock::now())).await {
            Ok(Some(outcome)) => backend.wait_response(outcome, queued_at),
            Ok(None) => Err(backend.recalled()),
            Err(_) => Err(Failure::deadline(
                "the call's deadline passed while it waited in the queue: to keep its position, send \
                 the same request id again within 1.5 s, with a higher attempt",
            )),
        }
    }
}

/// The proposal may have timed out before the caller's deadline.
fn clear_early_deadline(error: CallError, deadline: Instant) -> CallError {
    match error {
        CallError::Failed(failure) => CallError::Failed(Failure {
            deadline: failure.deadline && clock::now() >= deadline,
            ..failure
        }),
        CallError::NotLeader(hint) => CallError::NotLeader(hint),
    }
}

impl Backend {
    /// Lets a request through that waits or has a grant already: it takes no new space.
    fn check_space_for(&self, validated: &fencepost_issuer::Acquire) -> Result<(), Failure> {
        match self.node.check_space() {
            Err(_) if self.knows_request(validated) => Ok(()),
            checked => checked,
        }
    }

    /// Clients recognize a recall by its `retry_after` of 0, so no other unknown outcome may have that. Clients that do
    /// not know this rule leave this node, and follow the hint to the leader.
    fn recalled(&self) -> Failure {
        let message = "this node is healthy, but a grant of this lock was abandoned, so this waiter must show that it is not \
                       frozen: to keep its position, send the same request id again immediately, with a higher attempt";
        let leader = leader_message(&self.node.leadership().borrow()).map(|leader| leader.address);
        Failure::new(Reason::UnknownOutcome, message)
            .retry_after(Duration::ZERO)
            .leader(leader.filter(|address| !address.is_empty()))
    }

    fn is_returning_waiter(&self, validated: &ValidatedAcquire) -> bool {
        let acquire = &validated.acquire;
        acquire.wait_ms > 0 && !validated.is_first_copy && self.knows_request(acquire)
    }

    fn is_free(&self, resource: &ResourceName) -> bool {
        let is_free = |replica: &Replica| replica.machine().inspect(resource).is_none();
        self.node.read_applied(is_free).unwrap_or(false)
    }

    fn knows_request(&self, acquire: &fencepost_issuer::Acquire) -> bool {
        !matches!(self.request_status(acquire), RequestStatus::Unknown)
    }

    fn request_status(&self, acquire: &fencepost_issuer::Acquire) -> RequestStatus {
        let status = |replica: &Replica| replica.machine().request_status(&acquire.request);
        let status = self.node.read_applied(status);
        status.unwrap_or(RequestStatus::Unknown)
    }

    /// `queued_at` is the index of the entry of this call.
    fn wait_response(
        &self,
        outcome: WaitOutcome,
        queued_at: u64,
    ) -> Result<v1::AcquireResponse, Failure> {
        let (at, outcome) = match outcome {
            WaitOutcome::Granted {
                at,
                token,
                lease,
                after_wait,
            } => (
                at,
                Wire::Granted(v1::Granted {
                    granted_at_unix_ms: self.granted_at_ms(token),
                    ..waiter_grant(token, lease.as_ms(), after_wait, queued_at)
                }),
            ),
            WaitOutcome::Uncommitted {
                token,
                lease,
                granted_at_ms,
            } => {
                return Ok(v1::AcquireResponse {
                    // It must name an applied entry, because clients use it as `asked_at`.
                    header: Some(self.node.current_header()),
                    outcome: Some(Wire::Granted(v1::Granted {
                        token: Some(token.into()),
                        lease_ms: lease.as_ms(),
                        after_wait: true,
                        replayed: true,
                        granted_at_unix_ms: granted_at_ms,
                        uncommitted: true,
                    })),
                });
            }
            WaitOutcome::Ended { at, token, how } => (
                at,
                Wire::Ended(v1::Ended {
                    token: Some(token.into()),
                    how: v1::EndedHow::from(how).into(),
                }),
            ),
            WaitOutcome::Left { at, how } => (
                at,
                Wire::Left(v1::Left {
                    how: v1::LeftHow::from(how).into(),
                }),
            ),
            WaitOutcome::Unacknowledged => {
                return Err(self.node.retry_elsewhere(
                    "this node lost contact with the leader while the call waited in the queue",
                ));
            }
            WaitOutcome::Stopping => {
                return Err(self
                    .node
                    .retry_elsewhere("this node is stopping while the call waits in the queue"));
            }
        };
        Ok(v1::AcquireResponse {
            header: Some(self.node.header(at.index)),
            outcome: Some(outcome),
        })
    }
}

/// Returns the message for a waiter's grant, without the time of the grant.
///
/// A grant that is older than the entry that queued this call counts as replayed, because its lease may have begun long ago.
/// A node that lags can find such a grant for a request id that the leader has forgotten and queued again.
fn waiter_grant(token: Token, lease_ms: u64, after_wait: bool, queued_at: u64) -> v1::Granted {
    v1::Granted {
        token: Some(token.into()),
        lease_ms,
        after_wait,
        replayed: token.index() < queued_at,
        granted_at_unix_ms: 0,
        uncommitted: false,
    }
}

#[cfg(test)]
mod tests {
    use fencepost_core::token::{Token, TokenValue};

    use super::waiter_grant;

    #[test]
    fn only_a_grant_from_before_the_call_is_replayed() {
        let replayed = [9, 10, 11].map(|index| {
            let token = Token::new(TokenValue::new(1_000).unwrap(), 2, index);
            waiter_grant(token, 2_000, true, 10).replayed
        });
        assert_eq!(replayed, [true, false, false]);
    }
}
