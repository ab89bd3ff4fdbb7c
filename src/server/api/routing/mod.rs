//! How a call reaches the leader.
//!
//! Callers may call any node, so that they need not know the leader, and may sit behind a load balancer. The leader executes
//! a call when it is its caller's turn. A follower sends the encoded request over the peer port ([`forward`]).
//!
//! Each attempt ends in one of three ways:
//!
//! - It has a response, or a failure from the leader. The caller gets it.
//! - The node was not the leader, or nothing was sent. Then nothing has happened, and this node looks for the leader again,
//!   for at most [`LEADER_WAIT_MAX`].
//! - It may have taken effect. The call then ends immediately with an unknown outcome: only the caller can repeat it, with
//!   the same request id. That is also how a forwarded call ends if its leader is replaced and stays silent.
//!
//! A call is forwarded at most once in each attempt, so it cannot circle between nodes that disagree about the leader.

mod forward;

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use fencepost_proto::failure::Reason;
use tonic::Status;

use super::{
    admission::{Admission, Step, TurnRequest},
    base::{CallError, LEADER_CHECK_INTERVAL, NodeView, no_leader, node_stopping},
    methods::{Backend, Execution, Method},
};
use crate::{
    access::CallOrigin,
    clock::{self, running},
    waits::{UNACKNOWLEDGED_RESPONSE_TIMEOUT, WaitHandle, WaitOutcome},
};
use forward::ForwardedCallError;

pub(super) use forward::forward_status;

/// How long a call waits until a leader is known. After that, the caller should try another node, which may
/// know one.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(2);

/// How often a call looks for the leader just after a suspension of this process. The leader has probably not changed, and its
/// next heartbeat is on its way.
const RESUMED_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// A call whose caller has the right to make it.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallContext<'a> {
    /// The name of the caller. Empty without access control.
    pub(super) caller: &'a str,
    pub(super) origin: &'a CallOrigin,
    pub(super) received_at: Instant,
    pub(super) deadline: Instant,
}

/// Brings calls to the leader, and executes them there.
pub(super) struct LeaderRouter {
    pub(super) node: Arc<NodeView>,
    pub(super) admission: Arc<Admission>,
    pub(super) backend: Arc<Backend>,
}

impl LeaderRouter {
    /// Executes a call here if this node leads, and otherwise forwards it. `waiting` is its registered wait, if it has one.
    pub(super) async fn execute_on_leader<M: Method>(
        &self,
        request: &M::Request,
        validated: &M::Validated,
        context: &CallContext<'_>,
        waiting: &mut Option<WaitHandle>,
    ) -> Result<M::Response, Status> {
        let leader_deadline = context.deadline.min(context.received_at + LEADER_WAIT_MAX);
        let (priority, weight) = M::priority_and_weight(&self.backend, validated);
        let call = TurnRequest {
            caller: context.caller,
            client: context.origin.client,
            connection: context.origin.load(),
            may_wait: waiting.is_some(),
            priority,
            received_at: context.received_at,
            deadline: context.deadline,
        };
        loop {
            let error = if self.node.is_leader() {
                let executed = pin!(self.execute_in_turn::<M>(validated, &call, weight));
                match self.unless_unacknowledged(waiting, executed).await? {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                }
            } else if let Some(why) = self.node.raft().why_stuck()
                && !running::has_just_resumed()
            {
                let leader = self.node.leadership().borrow().leader.clone();
                return Err(self.node.failure_status(no_leader(leader, Some(why))));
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
                return Err(self
                    .node
                    .failure_status(no_leader(None, self.why_no_leader())));
            }
        }
    }

    async fn execute_in_turn<M: Method>(
        &self,
        validated: &M::Validated,
        call: &TurnRequest<'_>,
        weight: usize,
    ) -> Result<M::Response, CallError> {
        let is_overloaded = self.node.raft().overload().is_overloaded(call.received_at);
        let step = Step::Execute {
            weight,
            is_overloaded,
        };
        let mut turn = self.admission.capacity().turn(call, step).await?;
        let execution = Execution {
            caller: call.caller,
            deadline: call.deadline,
        };
        // The caller may cancel the call.
        turn.is_unfinished = true;
        let result = M::execute(&self.backend, validated, execution).await;
        turn.is_unfinished = matches!(&result, Err(CallError::Failed(failure)) if failure.reason == Reason::UnknownOutcome);
        result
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
            self.node.failure_status(self.node.retry_elsewhere(what))
        })
    }

    fn why_no_leader(&self) -> Option<String> {
        let leader_failure = self.node.raft().why_leader_fails();
        let advice = leader_failure.map(|why| format!("{why}: retry, or use another node"));
        self.node.raft().why_no_part().or(advice)
    }

    /// Waits until there may be another leader. Fails if the call must end with `error` instead.
    async fn wait_to_retry(
        &self,
        error: CallError,
        leader_deadline: Instant,
    ) -> Result<(), Status> {
        let hint = match error {
            CallError::Failed(failure) => return Err(self.node.failure_status(failure)),
            CallError::NotLeader(hint) => hint,
        };
        let now = clock::now();
        if now >= leader_deadline {
            return Err(self
                .node
                .failure_status(no_leader(hint, self.why_no_leader())));
        }
        let interval = match running::has_just_resumed() {
            true => RESUMED_CHECK_INTERVAL,
            false => LEADER_CHECK_INTERVAL,
        };
        let next = (now + interval).min(leader_deadline);
        let mut leadership = self.node.raft().leadership();
        leadership.mark_unchanged();
        let changed = tokio::time::timeout_at(next.into(), leadership.changed()).await;
        if let Ok(Err(_)) = changed {
            return Err(self.node.failure_status(node_stopping()));
        }
        Ok(())
    }
}
