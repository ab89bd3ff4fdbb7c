//! The path of every call: the node that receives it validates it, and the leader executes it.
//!
//! A follower forwards the encoded request. If the receiver is not the leader, nothing has happened, and the
//! follower looks for the leader again until the caller's deadline. A call that may have taken effect ends
//! immediately with an unknown outcome: only the caller can repeat it, with the same request id.
//!
//! Generic functions are compiled once for each method. Steps that do not need its types are separate functions.
//! Every call allocates and copies the future of its method, so large steps that most calls skip are boxed.

use std::{
    future::Future,
    net::IpAddr,
    pin::pin,
    time::{Duration, Instant},
};

use bytes::Bytes;
use fencepost_proto::{
    failure::{Effect, Failure, Reason},
    v1::ResponseHeader,
};
use prost::Message;
use tonic::{Extensions, Request, Response, Status};

use crate::{
    access::CallOrigin,
    clock,
    limit::Permit,
    port::ConnectionInfo,
    raft::{ClusterContact, ForwardError, ForwardResult, ForwardStatus, ForwardedCall, LeaderHint},
    waits::{WaitHandle, WaitOutcome},
};

use super::{
    Api,
    access::ControlledRequest,
    call_limit::{Priority, TurnRequest},
    deadline,
    turns::{Step, Turn},
};

#[derive(Clone, Debug)]
pub(super) enum CallError {
    /// This node is not the leader, and nothing was done.
    NotLeader(Option<LeaderHint>),
    Failed(Failure),
}

impl From<Failure> for CallError {
    fn from(failure: Failure) -> Self {
        CallError::Failed(failure)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct CallContext<'a> {
    pub(super) received_at: Instant,
    pub(super) timeout: Option<Duration>,
    pub(super) origin: &'a CallOrigin,
    /// The name of the caller. Empty without access control.
    pub(super) caller: &'a str,
}

/// The names of a [`Method`]. Only the table in `services.rs` implements this, so a method that is missing there does
/// not compile.
#[diagnostic::on_unimplemented(note = "add `{Self}` to the table in api/services.rs")]
pub(super) trait Declared {
    /// The name in the protocol, in metrics and in the audit log, such as `Acquire`.
    const NAME: &'static str;
    /// The gRPC path, such as `/fencepost.v1.Issuer/Acquire`.
    const PATH: &'static str;
}

/// A method of the API, which the leader executes.
pub(super) trait Method: Declared + Send + Sync + 'static {
    /// How long a forwarded call may take before its outcome counts as unknown.
    const FORWARD_TIMEOUT: Duration = Duration::from_secs(5);
    const PRIORITY: Priority = Priority::Normal;
    type Request: ControlledRequest + Message + Default + 'static;
    type Response: Message + Default + 'static;
    type Validated: Send + Sync;

    /// Fills in fields that the caller left empty, so that all forwarded copies are the same.
    fn fill_defaults(_api: &Api, _request: &mut Self::Request) {}

    /// How long the request may wait in a queue.
    fn max_wait(_request: &Self::Request) -> Duration {
        Duration::ZERO
    }

    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure>;

    /// Returns the response if this node can give it without the leader. No entry that is applied elsewhere
    /// may be able to change it.
    fn answer_locally(
        _api: &Api,
        _validated: &Self::Validated,
    ) -> Result<Option<Self::Response>, Failure> {
        Ok(None)
    }

    fn execute(
        api: &Api,
        validated: &Self::Validated,
        deadline: Instant,
    ) -> impl Future<Output = Result<Self::Response, CallError>> + Send;

    /// The priority of the call's turn, and as how many calls it counts there.
    fn turn(_api: &Api, _validated: &Self::Validated) -> (Priority, usize) {
        (Self::PRIORITY, 1)
    }

    /// Executes the call within the limits of `caller`, which is empty without access control.
    fn execute_for(
        api: &Api,
        _caller: &str,
        validated: &Self::Validated,
        deadline: Instant,
    ) -> impl Future<Output = Result<Self::Response, CallError>> + Send {
        Self::execute(api, validated, deadline)
    }

    /// Registers a wait before the leader is asked, so that its result in the log is not missed.
    fn register_wait(
        _api: &Api,
        _validated: &Self::Validated,
        _client: Option<IpAddr>,
    ) -> Result<Option<WaitHandle>, Failure> {
        Ok(None)
    }

    /// Completes the leader's response. If the request waits in a queue, this node takes the result from
    /// its own log.
    fn finish(
        _api: &Api,
        response: Self::Response,
        _waiting: Option<WaitHandle>,
        _deadline: Instant,
    ) -> impl Future<Output = Result<Self::Response, Failure>> + Send {
        std::future::ready(Ok(response))
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader>;
}

/// How long a call waits until a leader is known. After that, the caller should try another node, which may
/// know one.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(2);

const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How long a waiting call still expects the leader's response after this node has stopped reporting it. The report
/// may have failed before this leader was elected. The caller has the rest of a second to keep its position.
const UNACKNOWLEDGED_RESPONSE_TIMEOUT: Duration = Duration::from_millis(250);

impl Api {
    pub(super) async fn call<M: Method>(
        &self,
        request: Request<M::Request>,
    ) -> Result<Response<M::Response>, Status> {
        let origin = CallOrigin::of(&request);
        let context = CallContext {
            received_at: clock::now(),
            timeout: deadline::grpc_timeout(request.metadata()),
            origin: &origin,
            caller: "",
        };
        let wait = M::max_wait(request.get_ref());
        let _permit = self.waiting_call_permit(wait, request.extensions())?;
        let mut request = request.into_inner();
        let answer = self.handle::<M>(&mut request, context).await;
        answer.map(Response::new)
    }

    /// Limits the waiting calls of a connection. Each occupies an HTTP/2 stream for a long time, and the other
    /// calls need some too.
    pub(super) fn waiting_call_permit(
        &self,
        wait: Duration,
        extensions: &Extensions,
    ) -> Result<Option<Permit>, Status> {
        if wait.is_zero() {
            return Ok(None);
        }
        // Programs that embed the services without `port` set no such limit.
        let Some(connection) = extensions.get::<ConnectionInfo>() else {
            return Ok(None);
        };
        let limit = connection.waiting_calls();
        let limit_reached = || {
            let message = format!(
                "{} calls wait on this connection, its limit: use a Pipeline or another connection",
                limit.max()
            );
            self.failure_status(Failure::new(Reason::Limit, message))
        };
        let call = limit.try_acquire().ok_or_else(limit_reached)?;
        Ok(Some(call))
    }

    fn call_permit(&self, wait: Duration, priority: Priority) -> Result<Option<Permit>, Status> {
        let permit = match wait.is_zero() {
            true => self.call_limit.start(priority).map(Some),
            // `waits` limits these calls.
            false => Ok(None),
        };
        permit.map_err(|failure| self.failure_status(failure))
    }

    /// Handles a unary call or an operation of a `Pipeline`.
    pub(super) async fn handle<M: Method>(
        &self,
        request: &mut M::Request,
        context: CallContext<'_>,
    ) -> Result<M::Response, Status> {
        let CallContext {
            received_at,
            timeout,
            ..
        } = context;
        let wait = M::max_wait(request);
        let deadline = deadline::for_call(timeout, wait, received_at);
        let _permit = self.call_permit(wait, M::PRIORITY)?;
        let result = match self.authorize(context.origin, M::NAME, request) {
            Ok(caller) => {
                let caller = caller.as_deref().map_or("", |caller| &caller.name);
                let context = CallContext { caller, ..context };
                self.respond::<M>(request, context, deadline).await
            }
            Err(refusal) => Err(self.failure_status(refusal)),
        };
        self.record_call(M::NAME, clock::now().saturating_duration_since(received_at));
        result
    }

    pub(super) async fn respond<M: Method>(
        &self,
        request: &mut M::Request,
        context: CallContext<'_>,
        deadline: Instant,
    ) -> Result<M::Response, Status> {
        M::fill_defaults(self, request);
        let validated = M::validate(request).map_err(|failure| self.failure_status(failure))?;
        let response =
            M::answer_locally(self, &validated).map_err(|failure| self.failure_status(failure))?;
        if let Some(response) = response {
            return Ok(response);
        }
        let mut waiting = M::register_wait(self, &validated, context.origin.client)
            .map_err(|failure| self.failure_status(failure))?;
        let response = self
            .execute_on_leader::<M>(request, &validated, context, &mut waiting, deadline)
            .await?;
        let is_waiting = waiting.is_some();
        let answer = M::finish(self, response, waiting, deadline);
        let answer = if is_waiting {
            tokio::select! {
                biased;
                answer = answer => answer,
                refusal = self.wait_for_refusal(M::NAME, &*request, context.origin) => Err(refusal),
                () = context.origin.input_ended() => Err(caller_left()),
            }
        } else {
            answer.await
        };
        answer.map_err(|failure| self.failure_status(failure))
    }

    /// Completes if the caller of a waiting request loses its permission.
    async fn wait_for_refusal(
        &self,
        method: &'static str,
        request: &(dyn ControlledRequest + Sync),
        origin: &CallOrigin,
    ) -> Failure {
        let Some(access) = &self.access else {
            return std::future::pending().await;
        };
        let needed = request.permissions();
        let refusal = access.wait_for_refusal(origin, method, &needed).await;
        // The request stays in its queue for a moment, and may be granted in the meantime.
        let effect = Effect::Unknown;
        Failure { effect, ..refusal }
    }

    async fn execute_on_leader<M: Method>(
        &self,
        request: &M::Request,
        validated: &M::Validated,
        context: CallContext<'_>,
        waiting: &mut Option<WaitHandle>,
        deadline: Instant,
    ) -> Result<M::Response, Status> {
        let leader_deadline = deadline.min(context.received_at + LEADER_WAIT_MAX);
        let (priority, weight) = M::turn(self, validated);
        let call = TurnRequest {
            caller: context.caller,
            client: context.origin.client,
            priority,
            received_at: context.received_at,
            deadline,
        };
        loop {
            let error = if self.is_leader() {
                let executed = pin!(self.execute_in_turn::<M>(validated, &call, weight));
                match self.unless_unacknowledged(waiting, executed).await? {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                }
            } else if let Some(why) = self.raft.why_stuck() {
                let leader = self.leadership.borrow().leader.clone();
                return Err(self.failure_status(no_leader(leader, Some(why))));
            } else {
                let forwarded = self.forward_to_leader::<M>(request, &call);
                let forwarded = Box::pin(forwarded);
                match self.unless_unacknowledged(waiting, forwarded).await? {
                    Ok(response) => return Ok(response),
                    Err(ForwardedCallError::Call(error)) => error,
                    Err(ForwardedCallError::Status(status)) => return Err(status),
                }
            };
            self.wait_to_retry(error, leader_deadline).await?;
            if context.origin.has_input_ended() {
                // The caller may have given up, and would never release its lock.
                return Err(self.failure_status(no_leader(None, self.why_no_leader())));
            }
        }
    }

    async fn execute_in_turn<M: Method>(
        &self,
        validated: &M::Validated,
        call: &TurnRequest<'_>,
        weight: usize,
    ) -> Result<M::Response, CallError> {
        let mut turn = self.call_limit.turn(call, Step::Execute { weight }).await?;
        // The caller may cancel the call.
        turn.is_unfinished = true;
        let result = M::execute_for(self, call.caller, validated, call.deadline).await;
        turn.is_unfinished = matches!(&result, Err(CallError::Failed(failure)) if failure.reason == Reason::UnknownOutcome);
        result
    }

    /// Waits for a turn to call the current leader. If the leader changes meanwhile, the call looks for it again.
    async fn turn_to_forward(&self, call: &TurnRequest<'_>) -> Result<Turn<'_>, CallError> {
        let mut leadership = self.leadership.clone();
        let term = leadership.borrow_and_update().term;
        tokio::select! {
            biased;
            turn = self.call_limit.turn(call, Step::Forward { term }) => Ok(turn?),
            _ = leadership.changed() => Err(CallError::NotLeader(None)),
        }
    }

    /// Waits for the leader's response. Fails if this node no longer reports the waiting call: its request may be in
    /// the queue already, and would lose its position while the caller is still connected.
    async fn unless_unacknowledged<T>(
        &self,
        waiting: &mut Option<WaitHandle>,
        mut response: impl Future<Output = T> + Unpin,
    ) -> Result<T, Status> {
        let Some(waiting) = waiting else {
            return Ok(response.await);
        };
        let outcome = tokio::select! {
            biased;
            response = &mut response => return Ok(response),
            outcome = waiting.outcome() => outcome,
        };
        if outcome != WaitOutcome::Unacknowledged {
            return Ok(response.await);
        }
        let response = tokio::time::timeout(UNACKNOWLEDGED_RESPONSE_TIMEOUT, response);
        Box::pin(response).await.map_err(|_| {
            let what = "this node lost contact with the leader while the call entered the queue";
            self.failure_status(self.retry_elsewhere(what))
        })
    }

    fn why_no_leader(&self) -> Option<String> {
        let leader_failure = self.raft.why_leader_fails();
        let advice = leader_failure.map(|why| format!("{why}: retry, or use another node"));
        self.raft.why_no_part().or(advice)
    }

    /// Waits until there may be another leader. Fails if the call must end with `error` instead.
    async fn wait_to_retry(
        &self,
        error: CallError,
        leader_deadline: Instant,
    ) -> Result<(), Status> {
        let hint = match error {
            CallError::Failed(failure) => return Err(self.failure_status(failure)),
            CallError::NotLeader(hint) => hint,
        };
        let now = clock::now();
        if now >= leader_deadline {
            return Err(self.failure_status(no_leader(hint, self.why_no_leader())));
        }
        let next = (now + LEADER_CHECK_INTERVAL).min(leader_deadline);
        let mut leadership = self.raft.leadership();
        leadership.mark_unchanged();
        let changed = tokio::time::timeout_at(next.into(), leadership.changed()).await;
        if let Ok(Err(_)) = changed {
            return Err(self.failure_status(node_stopping()));
        }
        Ok(())
    }

    async fn forward_to_leader<M: Method>(
        &self,
        request: &M::Request,
        call: &TurnRequest<'_>,
    ) -> Result<M::Response, ForwardedCallError> {
        let turn = self.turn_to_forward(call).await;
        let _turn = turn.map_err(ForwardedCallError::Call)?;
        let now = clock::now();
        if self.raft.contact(now) != ClusterContact::InTouch {
            // This node is isolated: the forwarded call would be lost, and its outcome unknown.
            return Err(ForwardedCallError::Call(CallError::NotLeader(None)));
        }
        let deadline = call.deadline.min(now + M::FORWARD_TIMEOUT);
        let call = ForwardedCall {
            method: M::PATH.to_owned(),
            body: request.encode_to_vec().into(),
            caller: call.caller.to_owned(),
        };
        self.metrics.forwarded.inc();
        match self.raft.forward(call, deadline).await {
            Ok(body) => {
                let mut response = M::Response::decode(body).map_err(|error| {
                    let message = format!("cannot decode the leader's response: {error}");
                    ForwardedCallError::Call(Failure::new(Reason::UnknownOutcome, message).into())
                })?;
                if let Some(header) = M::header(&mut response) {
                    header.node_id = self.node_id;
                }
                Ok(response)
            }
            Err(error) => Err(forwarded_call_error(error)),
        }
    }

    /// Answers a call that another node forwarded. It is not forwarded again.
    pub(super) async fn handle_forwarded<M: Method>(
        &self,
        caller: &str,
        body: Bytes,
        remaining: Duration,
    ) -> ForwardResult {
        self.metrics.forwarded_in.inc();
        let received_at = clock::now();
        let deadline = deadline::for_forwarded_call(remaining, received_at);
        let request = match M::Request::decode(body) {
            Ok(request) => request,
            Err(error) => {
                let status = Status::internal(format!("cannot decode the request: {error}"));
                return ForwardResult::Status(forward_status(&status));
            }
        };
        let result = async {
            let _permit = self.call_limit.start(M::PRIORITY)?;
            let validated = M::validate(&request)?;
            let (priority, weight) = M::turn(self, &validated);
            let call = TurnRequest {
                caller,
                client: None,
                priority,
                received_at,
                deadline,
            };
            self.execute_in_turn::<M>(&validated, &call, weight).await
        };
        match result.await {
            Ok(response) => ForwardResult::Response(response.encode_to_vec().into()),
            Err(CallError::NotLeader(hint)) => ForwardResult::NotLeader {
                leader: hint.map(|hint| hint.node_id),
            },
            Err(CallError::Failed(failure)) => {
                ForwardResult::Status(forward_status(&failure.into_status()))
            }
        }
    }
}

enum ForwardedCallError {
    Call(CallError),
    /// Returned unchanged.
    Status(Status),
}

fn forwarded_call_error(error: ForwardError) -> ForwardedCallError {
    ForwardedCallError::Call(match error {
        ForwardError::NotLeader { hint } => CallError::NotLeader(hint),
        // This node has become the leader meanwhile: check again.
        ForwardError::IsLeader => CallError::NotLeader(None),
        // Nothing was sent, and another node may be the leader by now.
        ForwardError::Unreachable(_) => CallError::NotLeader(None),
        ForwardError::Unknown(why) => {
            let message = format!(
                "the call was forwarded to the leader and no response came ({why}): it may have \
                 taken effect"
            );
            Failure::new(Reason::UnknownOutcome, message).into()
        }
        ForwardError::Status(status) => {
            let code = tonic::Code::from_i32(status.code);
            return ForwardedCallError::Status(Status::with_details(
                code,
                status.message,
                status.details,
            ));
        }
    })
}

pub(super) fn forward_status(status: &Status) -> ForwardStatus {
    ForwardStatus {
        code: status.code().into(),
        message: status.message().to_owned(),
        details: Bytes::copy_from_slice(status.details()),
    }
}

pub(super) fn node_stopping() -> Failure {
    Failure::new(
        Reason::Stopping,
        "this node is stopping and did not execute the call: use another node",
    )
}

/// A node cannot tell a caller that has gone from one that has closed only its sending side.
pub(super) fn caller_left() -> Failure {
    Failure::new(
        Reason::UnknownOutcome,
        "the caller has closed its side of the connection, which ends a wait in the queue: keep the connection open until \
         the response arrives",
    )
}

fn no_leader(hint: Option<LeaderHint>, why: Option<String>) -> Failure {
    let default = "no leader could be reached in time: an election is in progress, or a majority \
                   of the nodes is unreachable; retry, or use another node";
    let message = why.unwrap_or_else(|| default.to_owned());
    let leader = hint
        .map(|hint| hint.client_address)
        .filter(|address| !address.is_empty());
    Failure::new(Reason::NoLeader, message)
        .leader(leader)
        .retry_after(LEADER_CHECK_INTERVAL)
}
