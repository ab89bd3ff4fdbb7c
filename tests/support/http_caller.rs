//! A caller of the JSON API: it repeats a failed call at the next node, and records each operation.
//!
//! Each `valid_ms` is recorded as a lease check. A node may renew a grant before it answers an acquire, and the response
//! does not say so. Each attempt of a granted acquire is therefore also recorded as a renewal with an unknown outcome.

use std::{net::SocketAddr, time::Duration};

use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{
    history::{
        GrantResponse, Invocation, Outcome, Timestamp,
        calls::request_key,
        recorder::{PendingOperation, Recorder},
    },
    json_api::JsonConnection,
    rng::Rng,
};

pub struct HttpCaller {
    id: u32,
    pub recorder: Recorder,
    pub rng: Rng,
    /// The first one gets the next call.
    nodes: Vec<SocketAddr>,
    /// The time limit of an attempt, in addition to its wait.
    attempt_timeout: Duration,
    /// Otherwise each call has its own connection, as with curl.
    pub keeps_alive: bool,
    connection: Option<JsonConnection>,
}

/// An acquire that has no outcome yet.
pub struct HttpAcquire {
    resource: String,
    holder: String,
    ttl: Duration,
    wait: Duration,
    body: Value,
    pending: PendingOperation,
    /// When the attempts that may have had an effect were sent.
    attempts: Vec<Timestamp>,
}

pub struct HttpLease {
    pub resource: String,
    pub token: u64,
    /// The caller holds the lock until then.
    pub valid_until: Timestamp,
    /// An earlier attempt of the acquire may have reached a node.
    pub was_repeated: bool,
    ttl: Duration,
    body: Value,
}

/// The body of a response with status 200 or 409, or else the outcome *failed* or *unknown*.
type Reply = Result<Verdict, Outcome>;

enum Verdict {
    Accepted(Value),
    Refused(Value),
}

impl HttpCaller {
    pub fn new(
        id: u32,
        nodes: Vec<SocketAddr>,
        attempt_timeout: Duration,
        recorder: Recorder,
        rng: Rng,
    ) -> Self {
        Self {
            id,
            recorder,
            rng,
            nodes,
            attempt_timeout,
            keeps_alive: false,
            connection: None,
        }
    }

    /// Records the invocation of an acquire with a new request id.
    pub fn request(&mut self, resource: &str, ttl: Duration, wait: Duration) -> HttpAcquire {
        let id = u128::from(self.rng.next()) << 64 | u128::from(self.rng.next());
        // All callers use the default name. The checks need the holder also if no response arrives.
        let hash = blake3::hash(&id.to_be_bytes()).to_hex();
        let holder = format!("http:{}", &hash[..16]);
        let invocation = Invocation::Acquire {
            holder: holder.clone(),
            request_id: request_key(resource, &holder, &id.to_be_bytes()),
            ttl,
            wait,
            ticket: None,
        };
        HttpAcquire {
            resource: resource.into(),
            holder,
            ttl,
            wait,
            body: json!({
                "resource": resource,
                "ttl_ms": ttl.as_millis(),
                "wait_ms": wait.as_millis(),
                "request_id": format!("{id:032x}"),
            }),
            pending: self.recorder.invoke(self.id, resource, invocation),
            attempts: Vec::new(),
        }
    }

    /// Sends an attempt whose response is lost, and closes its connection after at most `limit`.
    pub async fn lose_response(&mut self, request: &mut HttpAcquire, limit: Duration) {
        if self.send_acquire(request, limit).await.is_ok() {
            self.switch_node().await;
        }
    }

    /// Sends an acquire until a node answers it, or `timeout` has passed.
    pub async fn acquire(
        &mut self,
        mut request: HttpAcquire,
        timeout: Duration,
    ) -> Option<HttpLease> {
        let deadline = self.recorder.now() + timeout;
        let limit = request.wait + self.attempt_timeout;
        let outcome = loop {
            match self.send_acquire(&mut request, limit).await {
                Ok(Verdict::Accepted(body)) => return Some(self.record_grant(request, body)),
                Ok(Verdict::Refused(body)) => match text(&body, "outcome") {
                    "held" => break Outcome::Refused("held".into()),
                    "left" => break Outcome::LeftQueue(text(&body, "how").into()),
                    // There was a grant, but only the log has its token.
                    "ended" => break Outcome::Unknown("ended".into()),
                    _ => panic!("an acquire was refused with {body}"),
                },
                Err(_) if self.recorder.now() < deadline => {}
                Err(failure) if request.attempts.is_empty() => break failure,
                Err(failure) => break Outcome::Unknown(format!("last attempt: {failure:?}")),
            }
        };
        request.pending.complete(outcome);
        None
    }

    async fn send_acquire(&mut self, request: &mut HttpAcquire, limit: Duration) -> Reply {
        let sent_at = self.recorder.now();
        let reply = self.send("acquire", &request.body, limit).await;
        if !matches!(reply, Err(Outcome::Failed(_))) {
            request.attempts.push(sent_at);
        }
        reply
    }

    fn record_grant(&self, request: HttpAcquire, body: Value) -> HttpLease {
        assert_eq!(text(&body, "holder"), request.holder);
        let (token, ttl) = (token(&body, "token"), request.ttl);
        request.pending.complete(Outcome::Granted(GrantResponse {
            token,
            index: 0,
            // The lease check has the lease.
            start_unknown: true,
            after_wait: false,
        }));
        for sent_at in &request.attempts {
            let claim = self.invoke(&request.resource, Invocation::Renew { token, ttl });
            claim.include_earlier_attempt(*sent_at);
            claim.complete(Outcome::Unknown("the node may have renewed".into()));
        }
        let mut lease = HttpLease {
            resource: request.resource,
            token,
            valid_until: Timestamp::ZERO,
            was_repeated: request.attempts.len() > 1,
            ttl,
            body: Value::Null,
        };
        self.trust(&mut lease, body, *request.attempts.last().unwrap());
        lease
    }

    /// Takes over the lease from the response to a request that was sent at `sent_at`.
    fn trust(&self, lease: &mut HttpLease, body: Value, sent_at: Timestamp) {
        assert_eq!(token(&body, "token"), lease.token);
        let until = sent_at + Duration::from_millis(body["valid_ms"].as_u64().unwrap());
        (lease.valid_until, lease.body) = (until, body);
        let token = lease.token;
        let check = self.invoke(&lease.resource, Invocation::LeaseCheck { token, until });
        check.complete(Outcome::Renewed);
    }

    /// Sends one renewal.
    pub async fn renew(&mut self, lease: &mut HttpLease) -> Outcome {
        let (token, ttl) = (lease.token, lease.ttl);
        let pending = self.invoke(&lease.resource, Invocation::Renew { token, ttl });
        let sent_at = self.recorder.now();
        let outcome = match self.send("renew", &lease.body, self.attempt_timeout).await {
            Ok(Verdict::Accepted(body)) => {
                self.trust(lease, body, sent_at);
                Outcome::Renewed
            }
            Ok(Verdict::Refused(body)) => Outcome::Refused(text(&body, "outcome").into()),
            Err(failure) => failure,
        };
        complete(pending, outcome)
    }

    /// Sends a release until a node answers it, or `timeout` has passed.
    pub async fn release(&mut self, lease: &HttpLease, timeout: Duration) -> Outcome {
        let pending = self.invoke(&lease.resource, Invocation::Release { token: lease.token });
        let (deadline, limit) = (self.recorder.now() + timeout, self.attempt_timeout);
        let mut unknown = None;
        let outcome = loop {
            match self.send("release", &lease.body, limit).await {
                Ok(Verdict::Accepted(_)) => break Outcome::Released,
                Ok(Verdict::Refused(body)) => {
                    break Outcome::Refused(text(&body, "outcome").into());
                }
                Err(failure) => {
                    if matches!(failure, Outcome::Unknown(_)) {
                        unknown = Some(failure.clone());
                    }
                    if self.recorder.now() >= deadline {
                        break unknown.unwrap_or(failure);
                    }
                }
            }
        };
        complete(pending, outcome)
    }

    /// Presents the lease to the cluster's guard register, in one attempt.
    pub async fn admit(&mut self, lease: &HttpLease) -> Outcome {
        let pending = self.invoke(&lease.resource, Invocation::Admit { token: lease.token });
        let outcome = match self.send("admit", &lease.body, self.attempt_timeout).await {
            Ok(Verdict::Accepted(_)) => Outcome::Admitted,
            Ok(Verdict::Refused(body)) => match text(&body, "outcome") {
                "stale" => Outcome::Stale(token(&body, "required")),
                "ahead" => Outcome::NeverIssued,
                _ => panic!("a lease of this cluster was refused with {body}"),
            },
            Err(failure) => failure,
        };
        complete(pending, outcome)
    }

    /// Sends one inspection. Returns the body of its response.
    pub async fn inspect(&mut self, resource: &str) -> Option<Value> {
        let pending = self.invoke(resource, Invocation::Inspect);
        let request = json!({ "resource": resource });
        match self.send("inspect", &request, self.attempt_timeout).await {
            Ok(Verdict::Accepted(body)) => {
                let current = (body["free"] != true).then(|| token(&body["grant"], "token"));
                pending.complete(Outcome::Inspected(current));
                Some(body)
            }
            Ok(Verdict::Refused(body)) => panic!("an inspection was refused with {body}"),
            Err(failure) => {
                pending.complete(failure);
                None
            }
        }
    }

    fn invoke(&self, resource: &str, invocation: Invocation) -> PendingOperation {
        self.recorder.invoke(self.id, resource, invocation)
    }

    /// Makes one attempt. After a failure, the next one goes to the next node.
    async fn send(&mut self, call: &str, body: &Value, limit: Duration) -> Reply {
        let reply = self.exchange(call, body, limit).await;
        if reply.is_err() {
            self.switch_node().await;
        }
        reply
    }

    async fn exchange(&mut self, call: &str, body: &Value, limit: Duration) -> Reply {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => timeout(self.attempt_timeout, JsonConnection::open(self.nodes[0]))
                .await
                .unwrap_or_else(|elapsed| Err(elapsed.into()))
                .map_err(|error| Outcome::Failed(format!("no connection: {error}")))?,
        };
        let response = timeout(limit, connection.call(call, body))
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|error| Outcome::Unknown(format!("no response: {error}")))?;
        self.connection = self.keeps_alive.then_some(connection);
        let body = response.body;
        match response.status {
            200 => Ok(Verdict::Accepted(body)),
            409 => Ok(Verdict::Refused(body)),
            429 | 503 if body["effect"] == "none" => Err(Outcome::Failed(body.to_string())),
            429 | 503 => Err(Outcome::Unknown(body.to_string())),
            status => panic!("a valid call of {call} got status {status}: {body}"),
        }
    }

    async fn switch_node(&mut self) {
        self.connection = None;
        self.nodes.rotate_left(1);
        tokio::time::sleep(self.rng.millis(20, 60)).await;
    }
}

fn complete(pending: PendingOperation, outcome: Outcome) -> Outcome {
    pending.complete(outcome.clone());
    outcome
}

fn text<'a>(body: &'a Value, field: &str) -> &'a str {
    let text = body[field].as_str();
    text.unwrap_or_else(|| panic!("{field} is not a string in {body}"))
}

fn token(body: &Value, field: &str) -> u64 {
    text(body, field).parse().unwrap()
}
