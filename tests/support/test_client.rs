//! A client without the client library: it retries over several nodes and records each operation.
//!
//! Once an attempt may have had an effect, only a response to the same request id determines the outcome. A
//! later error without effect does not make the operation *failed*.

use std::time::{Duration, Instant};

use fencepost_proto::v1::{
    AcquireRequest, AdmitRequest, AskedAt, EndedHow, InspectRequest, ReleaseRequest, RenewItem,
    RenewRequest, ResponseHeader, ResumeRequest, RevokeRequest, WithdrawRequest, acquire_response,
    admit_response, release_response, renew_outcome, resume_response, revoke_response,
    withdraw_response,
};
use tokio::task::JoinHandle;
use tonic::Status;

use crate::{
    history::{
        GrantResponse, Invocation, Outcome, Timestamp,
        applied::EndReason,
        calls::{self, CallFailure, Request},
        recorder::{OpenCall, PendingOperation, Recorder},
    },
    nodes::client::NodeClient,
    rng::Rng,
};

/// A client that calls the nodes itself.
pub struct TestClient {
    pub id: u32,
    pub recorder: Recorder,
    /// The nodes, in the order of their ids from 1.
    pub nodes: Vec<NodeClient>,
    /// The index in `nodes` of the node to call next: the leader, as far as the client knows.
    pub preferred_node: usize,
    last_seen: Option<AskedAt>,
    pub rng: Rng,
    /// The deadline of each attempt of an acquire. With `None`, the deadline of all other calls applies, and a
    /// waiter reconnects often.
    pub attempt_timeout: Option<Duration>,
}

pub type SendResult = Result<Outcome, Status>;

/// An acquire or a resume that can be sent several times with the same request id.
#[derive(Clone, Debug)]
pub struct LockRequest {
    message: AcquireRequest,
    ttl: Duration,
    /// For a resume, the token of its ticket.
    ticket: Option<u64>,
    /// When [`TestClient::spawn_send`] first sent a copy, or when a resume was first sent.
    first_sent_at: Option<Timestamp>,
}

impl LockRequest {
    pub fn attempts(&self) -> u32 {
        self.message.attempt
    }
}

impl TestClient {
    pub fn new(id: u32, nodes: Vec<NodeClient>, recorder: Recorder, rng: Rng) -> Self {
        let preferred_node = id as usize % nodes.len();
        Self {
            id,
            recorder,
            nodes,
            preferred_node,
            last_seen: None,
            rng,
            attempt_timeout: None,
        }
    }

    /// Sends the next call to the node with this id.
    pub fn prefer(&mut self, node: u64) -> &mut Self {
        self.preferred_node = usize::try_from(node - 1).unwrap() % self.nodes.len();
        self
    }

    /// Creates a request that does not wait.
    pub fn request(&mut self, resource: &str, holder: &str, ttl: Duration) -> LockRequest {
        self.waiting_request(resource, holder, ttl, Duration::ZERO)
    }

    /// Creates a request that waits in the queue for up to `wait`.
    pub fn waiting_request(
        &mut self,
        resource: &str,
        holder: &str,
        ttl: Duration,
        wait: Duration,
    ) -> LockRequest {
        let id = [self.rng.next().to_be_bytes(), self.rng.next().to_be_bytes()].concat();
        let message = AcquireRequest {
            resource: resource.into(),
            holder: holder.into(),
            ttl_ms: u64::try_from(ttl.as_millis()).unwrap(),
            request_id: id.into(),
            attempt: 0,
            asked_at: self.last_seen.clone(),
            wait_ms: u64::try_from(wait.as_millis()).unwrap(),
            accepts_uncommitted: false,
        };
        LockRequest {
            message,
            ttl,
            ticket: None,
            first_sent_at: None,
        }
    }

    /// Creates a request that resumes the grant `token` of the request `sender`, with the same TTL.
    pub fn resume_request(&mut self, sender: &LockRequest, token: u64) -> LockRequest {
        LockRequest {
            ticket: Some(token),
            ..self.request(&sender.message.resource, &sender.message.holder, sender.ttl)
        }
    }

    /// Sends one attempt through the connection `other`, on its own task. Later attempts of `request` have
    /// higher numbers.
    pub fn spawn_send(
        &mut self,
        request: &mut LockRequest,
        other: NodeClient,
    ) -> JoinHandle<SendResult> {
        let mut other_client = TestClient {
            nodes: vec![other],
            preferred_node: 0,
            recorder: self.recorder.clone(),
            last_seen: None,
            rng: self.rng.clone(),
            id: self.id,
            attempt_timeout: None,
        };
        request.first_sent_at.get_or_insert(self.recorder.now());
        let mut copy = request.clone();
        request.message.attempt += 1;
        tokio::spawn(async move { other_client.send(&mut copy).await })
    }

    /// Sends an acquire until its outcome is known or `timeout` has passed. Records one operation.
    pub async fn acquire(&mut self, request: &mut LockRequest, timeout: Duration) -> Outcome {
        let invocation = Invocation::Acquire {
            holder: request.message.holder.clone(),
            request_id: request_key(&request.message),
            ttl: request.ttl,
            wait: Duration::from_millis(request.message.wait_ms),
            ticket: request.ticket,
        };
        let pending = self
            .recorder
            .invoke(self.id, &request.message.resource, invocation);
        let mut retry = RetryState::new(timeout);
        if let Some(first) = request.first_sent_at {
            pending.include_earlier_attempt(first);
            retry.unknown_effect = Some("an earlier attempt was sent separately".into());
        }
        let outcome = loop {
            match self.send(request).await {
                Ok(outcome) => break outcome,
                Err(status) if retry.gives_up_after(&status) => break retry.outcome(&status),
                Err(_) => self.switch_node().await,
            }
        };
        self.complete(pending, &outcome);
        outcome
    }

    pub async fn send(&mut self, request: &mut LockRequest) -> SendResult {
        request.message.attempt += 1;
        let mut node = self.nodes[self.preferred_node].clone();
        if let Some(attempt_timeout) = self.attempt_timeout {
            node = node.with_deadline(attempt_timeout);
        }
        if let Some(ticket) = request.ticket {
            request.first_sent_at.get_or_insert(self.recorder.now());
            return self.send_resume(&node, &request.message, ticket).await;
        }
        let call = self.open_call(request.message.clone());
        let response = node.acquire(request.message.clone()).await;
        call.complete(&response);
        let response = response?;
        self.record_header(response.header);
        use acquire_response::Outcome as Response;
        let granted = |token: Option<fencepost_proto::v1::Token>, start_unknown, after_wait| {
            let token = token.expect("a grant has a token");
            Outcome::Granted(GrantResponse {
                token: token.value,
                index: token.index,
                start_unknown,
                after_wait,
            })
        };
        Ok(match response.outcome.expect("a response has an outcome") {
            Response::Granted(grant) => {
                let start_unknown = grant.after_wait || grant.replayed;
                granted(grant.token, start_unknown, grant.after_wait)
            }
            // A replayed refusal names the current holder, not the one that caused the refusal.
            Response::Held(held) if held.replayed => Outcome::Refused("held, replayed".into()),
            Response::Held(held) => Outcome::HeldByOther(held.token.map_or(0, |token| token.value)),
            // An earlier attempt was granted, its response was lost, and the grant has ended since. The
            // acquire counts as granted, but the client has no lease.
            Response::Ended(ended) => granted(ended.token, true, false),
            Response::Left(left) => Outcome::LeftQueue(left.how().as_str_name().to_owned()),
        })
    }

    async fn send_resume(
        &mut self,
        node: &NodeClient,
        request: &AcquireRequest,
        token: u64,
    ) -> SendResult {
        let message = ResumeRequest {
            resource: request.resource.clone(),
            holder: request.holder.clone(),
            token,
            issuer: "fencepost".into(),
            ttl_ms: request.ttl_ms,
            request_id: request.request_id.clone(),
            attempt: request.attempt,
        };
        let call = self.open_call(message.clone());
        let response = node.resume(message).await;
        call.complete(&response);
        let response = response?;
        self.record_header(response.header);
        let outcome = response.outcome.expect("a response has an outcome");
        Ok(resume_outcome(outcome, request.attempt > 1))
    }

    /// Sends one renewal with the same TTL.
    pub async fn renew(&mut self, request: &LockRequest, token: u64) -> Outcome {
        self.renew_for(request, token, request.ttl).await
    }

    /// Sends one renewal with the given TTL.
    pub async fn renew_for(&mut self, request: &LockRequest, token: u64, ttl: Duration) -> Outcome {
        let (resource, holder) = (
            request.message.resource.clone(),
            request.message.holder.clone(),
        );
        let pending = self
            .recorder
            .invoke(self.id, &resource, Invocation::Renew { token, ttl });
        // An unchanged TTL is omitted, so that the tests cover both forms.
        let ttl_ms = if ttl == request.ttl {
            0
        } else {
            u64::try_from(ttl.as_millis()).unwrap()
        };
        let item = RenewItem {
            resource,
            holder,
            token,
            ttl_ms,
            finished: false,
        };
        let items = vec![item.clone()];
        let call = self.open_call(RenewRequest { items });
        let response = self.nodes[self.preferred_node].renew(item).await;
        call.complete(&response);
        let outcome = match response {
            Ok(response) => {
                self.record_header(response.header);
                let outcome = response
                    .outcomes
                    .into_iter()
                    .next()
                    .and_then(|renewal| renewal.outcome);
                match outcome.expect("one renewal has one outcome") {
                    renew_outcome::Outcome::Renewed(_) => Outcome::Renewed,
                    renew_outcome::Outcome::Ended(_) => Outcome::Refused("ended".into()),
                    renew_outcome::Outcome::Unknown(_) => Outcome::Refused("unknown".into()),
                }
            }
            Err(status) => {
                self.switch_node().await;
                error_outcome(&status)
            }
        };
        self.complete(pending, &outcome);
        outcome
    }

    /// Sends a release until its outcome is known or `timeout` has passed.
    pub async fn release(
        &mut self,
        request: &LockRequest,
        token: u64,
        timeout: Duration,
    ) -> Outcome {
        let (resource, holder) = (
            request.message.resource.clone(),
            request.message.holder.clone(),
        );
        let pending = self
            .recorder
            .invoke(self.id, &resource, Invocation::Release { token });
        let message = ReleaseRequest {
            resource,
            holder,
            token,
        };
        let mut retry = RetryState::new(timeout);
        let outcome = loop {
            let call = self.open_call(message.clone());
            let response = self.nodes[self.preferred_node]
                .release(message.clone())
                .await;
            call.complete(&response);
            match response {
                Ok(response) => {
                    self.record_header(response.header);
                    break match response.outcome.expect("a response has an outcome") {
                        release_response::Outcome::Released(_) => Outcome::Released,
                        release_response::Outcome::Ended(_) => Outcome::Refused("ended".into()),
                        release_response::Outcome::Unknown(_) => Outcome::Refused("unknown".into()),
                    };
                }
                Err(status) if retry.gives_up_after(&status) => break retry.outcome(&status),
                Err(_) => self.switch_node().await,
            }
        };
        self.complete(pending, &outcome);
        outcome
    }

    /// Withdraws an acquire from the queue, with the number of its last attempt.
    pub async fn withdraw(&mut self, request: &LockRequest, timeout: Duration) -> Outcome {
        let invocation = Invocation::Withdraw {
            request_id: request_key(&request.message),
        };
        let AcquireRequest {
            resource,
            holder,
            request_id,
            attempt,
            asked_at,
            ..
        } = request.message.clone();
        let pending = self.recorder.invoke(self.id, &resource, invocation);
        let message = WithdrawRequest {
            resource,
            holder,
            request_id,
            attempt,
            asked_at,
        };
        let mut retry = RetryState::new(timeout);
        let outcome = loop {
            let call = self.open_call(message.clone());
            let response = self.nodes[self.preferred_node]
                .withdraw(message.clone())
                .await;
            call.complete(&response);
            match response {
                Ok(response) => {
                    self.record_header(response.header);
                    break withdraw_outcome(response.outcome.expect("a response has an outcome"));
                }
                Err(status) if retry.gives_up_after(&status) => break retry.outcome(&status),
                Err(_) => self.switch_node().await,
            }
        };
        self.complete(pending, &outcome);
        outcome
    }

    pub async fn inspect(&mut self, resource: &str) -> Outcome {
        let pending = self.recorder.invoke(self.id, resource, Invocation::Inspect);
        let call = self.open_call(InspectRequest {
            resource: resource.into(),
            ..InspectRequest::default()
        });
        let response = self.nodes[self.preferred_node].inspect(resource).await;
        call.complete(&response);
        let outcome = match response {
            Ok(response) => {
                self.record_header(response.header);
                let token = response.grant.and_then(|grant| grant.token);
                Outcome::Inspected(token.map(|token| token.value))
            }
            Err(status) => {
                self.switch_node().await;
                error_outcome(&status)
            }
        };
        self.complete(pending, &outcome);
        outcome
    }

    /// Presents a token to the cluster's guard register, in one attempt.
    pub async fn admit(&self, resource: &str, token: u64) -> Outcome {
        use admit_response::Outcome as Response;
        let invocation = Invocation::Admit { token };
        let pending = self.recorder.invoke(self.id, resource, invocation);
        let request = AdmitRequest {
            issuer: "fencepost".into(),
            resource: resource.into(),
            token,
            once: false,
        };
        let call = self.open_call(request.clone());
        let response = self.nodes[self.preferred_node].admit(request).await;
        call.complete(&response);
        let outcome = match response {
            Ok(response) => match response.outcome.expect("a response has an outcome") {
                Response::Admitted(_) => Outcome::Admitted,
                Response::Stale(stale) => Outcome::Stale(stale.required),
                Response::Ahead(_) => Outcome::NeverIssued,
                Response::Foreign(_) => Outcome::Refused("foreign".into()),
            },
            Err(status) => error_outcome(&status),
        };
        self.complete(pending, &outcome);
        outcome
    }

    /// Revokes a grant, until the outcome is known or `timeout` has passed.
    pub async fn revoke(&mut self, resource: &str, token: u64, timeout: Duration) -> Outcome {
        let pending = self
            .recorder
            .invoke(self.id, resource, Invocation::Revoke { token });
        let message = RevokeRequest {
            resource: resource.into(),
            token,
            reason: "test".into(),
        };
        let mut retry = RetryState::new(timeout);
        let outcome = loop {
            let call = self.open_call(message.clone());
            let response = self.nodes[self.preferred_node]
                .revoke(message.clone())
                .await;
            call.complete(&response);
            match response {
                Ok(response) => {
                    self.record_header(response.header);
                    break match response.outcome.expect("a response has an outcome") {
                        revoke_response::Outcome::Revoked(_) => Outcome::Revoked,
                        revoke_response::Outcome::Ended(_) => Outcome::Refused("ended".into()),
                        revoke_response::Outcome::Unknown(_) => Outcome::Refused("unknown".into()),
                    };
                }
                Err(status) if retry.gives_up_after(&status) => break retry.outcome(&status),
                Err(_) => self.switch_node().await,
            }
        };
        self.complete(pending, &outcome);
        outcome
    }

    fn open_call(&self, request: impl Into<Request>) -> OpenCall {
        let node = self.preferred_node as u64 + 1;
        self.recorder.open_call(self.id, node, request.into(), None)
    }

    /// Records the outcome, and the applied index that the client has seen.
    fn complete(&self, pending: PendingOperation, outcome: &Outcome) {
        if let Some(last_seen) = &self.last_seen {
            pending.set_applied_index(last_seen.applied_index);
        }
        pending.complete(outcome.clone());
    }

    /// Follows the leader that a response names, and keeps the applied index for `asked_at`.
    fn record_header(&mut self, header: Option<ResponseHeader>) {
        let header = header.expect("a response has a header");
        if let Some(leader) = header.leader {
            // A node that has replaced another one has that one's address, but a new id.
            let address = leader.address.parse().ok();
            let found = (1..)
                .zip(&self.nodes)
                .find(|(_, node)| Some(node.address) == address);
            self.prefer(found.map_or(leader.node_id, |(number, _)| number));
        }
        self.last_seen = Some(AskedAt {
            cluster_id: header.cluster_id,
            applied_index: header.applied_index,
        });
    }

    pub(crate) async fn switch_node(&mut self) {
        self.preferred_node = (self.preferred_node + 1) % self.nodes.len();
        tokio::time::sleep(self.rng.millis(20, 60)).await;
    }
}

fn resume_outcome(response: resume_response::Outcome, is_repeat: bool) -> Outcome {
    use resume_response::Outcome as Response;
    match response {
        Response::Granted(grant) => {
            let token = grant.token.expect("a grant has a token");
            Outcome::Granted(GrantResponse {
                token: token.value,
                index: token.index,
                start_unknown: grant.replayed,
                after_wait: grant.after_wait,
            })
        }
        Response::Refused(refused) => {
            let how = match refused.how() {
                EndedHow::Released => Some(EndReason::Released),
                EndedHow::Expired => Some(EndReason::Expired),
                EndedHow::Revoked => Some(EndReason::Revoked),
                EndedHow::Superseded => Some(EndReason::Superseded),
                EndedHow::Unspecified => None,
            };
            Outcome::TicketRefused { how, is_repeat }
        }
        Response::Left(left) => Outcome::LeftQueue(left.how().as_str_name().to_owned()),
    }
}

/// Converts the response to a withdrawal. It can contain a grant, which the client must release.
fn withdraw_outcome(response: withdraw_response::Outcome) -> Outcome {
    use withdraw_response::Outcome as Response;
    match response {
        Response::Left(left) => Outcome::LeftQueue(left.how().as_str_name().to_owned()),
        Response::Granted(grant) => {
            let token = grant.token.expect("a grant has a token");
            Outcome::Granted(GrantResponse {
                token: token.value,
                index: token.index,
                start_unknown: true,
                after_wait: grant.after_wait,
            })
        }
        Response::Ended(_) => Outcome::Refused("ended".into()),
        Response::Stale(_) => Outcome::Refused("a later attempt exists".into()),
        Response::Refused(_) => Outcome::Refused("the acquire was refused".into()),
    }
}

/// The state of an operation whose attempts have failed so far.
struct RetryState {
    deadline: Instant,
    /// The error of an attempt that may have had an effect.
    unknown_effect: Option<String>,
}

impl RetryState {
    fn new(timeout: Duration) -> Self {
        Self {
            deadline: Instant::now() + timeout,
            unknown_effect: None,
        }
    }

    /// Records a failed attempt. Returns whether the time is up.
    fn gives_up_after(&mut self, status: &Status) -> bool {
        if let (true, why) = classify_error(status) {
            self.unknown_effect = Some(why);
        }
        Instant::now() >= self.deadline
    }

    fn outcome(self, last: &Status) -> Outcome {
        self.unknown_effect
            .map_or_else(|| error_outcome(last), Outcome::Unknown)
    }
}

pub fn error_outcome(status: &Status) -> Outcome {
    match classify_error(status) {
        (true, why) => Outcome::Unknown(why),
        (false, why) => Outcome::Failed(why),
    }
}

/// Returns whether a failed call may have had an effect, and a description.
fn classify_error(status: &Status) -> (bool, String) {
    let failure = CallFailure::from(status);
    let why = format!("{:?} {}: {}", failure.code, failure.reason, failure.message);
    (!failure.has_no_effect, why)
}

fn request_key(message: &AcquireRequest) -> String {
    calls::request_key(&message.resource, &message.holder, &message.request_id)
}
