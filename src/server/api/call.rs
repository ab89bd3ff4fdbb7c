//! The one path of a call at the node that receives it, whether it arrives by gRPC, on a stream or as JSON.
//!
//! [`CallPath::handle`] takes these steps, and the first failure ends the call:
//!
//! 1. It counts the call against the capacity of the node or, if the call may wait in a queue, of its connection.
//! 2. It checks the caller's rights, and puts the caller's name before holder names.
//! 3. It fills in defaults and validates the request. From here on, each copy of the request is the same.
//! 4. It answers without the leader, if the method can.
//! 5. It registers a wait, and has the leader execute the call.
//! 6. If the leader has queued the request, it waits for the result in this node's own log.
//!
//! Generic functions are compiled once for each method. Steps that do not need its types are separate functions.
//! Every call allocates and copies the future of its method, so large steps that most calls skip are boxed.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use fencepost_proto::failure::{Failure, Reason};
use tonic::Status;

use super::{
    admission::{CallerKey, ControlledRequest},
    base::{Priority, caller_left, deadline},
    methods::Method,
    routing::{CallContext, LeaderRouter},
};
use crate::{
    access::{CallOrigin, Caller},
    clock,
    limit::{Limit, Permit},
    telemetry::CallMetrics,
};

/// What a transport knows about a call, besides its request.
#[derive(Clone, Copy)]
pub(super) struct Arrival<'a> {
    pub(super) received_at: Instant,
    /// `None` selects the default.
    pub(super) timeout: Option<Duration>,
    pub(super) origin: &'a CallOrigin,
    /// The connection's limit on calls that wait in a queue. `None` on a stream, which has a separate one.
    pub(super) waiting_calls: Option<&'a Limit>,
}

/// Takes calls through admission and routing, and measures them.
pub(super) struct CallPath {
    pub(super) router: LeaderRouter,
    metrics: Vec<(&'static str, CallMetrics)>,
}

impl CallPath {
    /// The metrics of the `measured` methods exist before their first call.
    pub(super) fn new(router: LeaderRouter, measured: &[&'static str]) -> Self {
        let node = &router.node;
        // Create these counters at 0, so that the first failure shows as an increase.
        for reason in Reason::all() {
            node.metrics().failures(reason.name());
        }
        let metrics = measured
            .iter()
            .map(|name| (*name, node.metrics().call(name)));
        CallPath {
            metrics: metrics.collect(),
            router,
        }
    }

    /// Takes a call through all steps. Afterwards, `request` has its defaults, and the full names of its holders.
    pub(super) async fn handle<M: Method>(
        &self,
        request: &mut M::Request,
        arrival: Arrival<'_>,
    ) -> Result<M::Response, Status> {
        let wait = M::max_wait(request);
        let _permit = self.permit(wait, M::PRIORITY, arrival.waiting_calls)?;
        let result = match self.authorize(arrival.origin, M::NAME, request) {
            Ok(caller) => {
                let context = arrival.context(caller.as_deref(), wait);
                self.respond::<M>(request, &context).await
            }
            Err(refusal) => Err(refusal),
        };
        self.record_call(M::NAME, arrival.received_at);
        result.map(|mut response| {
            if let Some(header) = M::header(&mut response) {
                header.congested = self.router.node.is_congested(arrival.origin.load());
            }
            response
        })
    }

    /// Step 1.
    fn permit(
        &self,
        wait: Duration,
        priority: Priority,
        waiting_calls: Option<&Limit>,
    ) -> Result<Option<Permit>, Status> {
        let permit = match wait.is_zero() {
            true => self.router.admission.capacity().start(priority).map(Some),
            // `waits` limits these calls for the whole node.
            false => waiting_calls.map(waiting_call_permit).transpose(),
        };
        permit.map_err(|failure| self.router.node.failure_status(failure))
    }

    /// Step 2. Streams, and methods that must answer at an overloaded node, begin here. Returns `None` without access control.
    pub(super) fn authorize(
        &self,
        origin: &CallOrigin,
        method: &'static str,
        request: &mut dyn ControlledRequest,
    ) -> Result<Option<Arc<Caller>>, Status> {
        let caller = self.router.admission.authorize(origin, method, request);
        let caller = caller.map_err(|refusal| self.router.node.failure_status(refusal))?;
        if let Some(load) = origin.load() {
            let name = caller.as_ref().map_or("", |caller| &caller.name);
            load.record_caller(CallerKey::new(name, origin.client).into());
        }
        Ok(caller)
    }

    /// Steps 3 to 6.
    pub(super) async fn respond<M: Method>(
        &self,
        request: &mut M::Request,
        context: &CallContext<'_>,
    ) -> Result<M::Response, Status> {
        let (backend, origin) = (&*self.router.backend, context.origin);
        let failed = |failure| self.router.node.failure_status(failure);
        M::fill_defaults(backend, request);
        let validated = M::validate(request).map_err(failed)?;
        // After the validation, which limits its texts, and before any effect.
        if let Some(change) = request.change() {
            change.log(M::NAME, context.caller, origin);
        }
        let answer = M::answer_locally(backend, &validated, context.deadline);
        if let Some(response) = answer.await.map_err(failed)? {
            return Ok(response);
        }
        let mut waiting = M::register_wait(backend, &validated, origin.client).map_err(failed)?;
        let response = self
            .router
            .execute_on_leader::<M>(request, &validated, context, &mut waiting)
            .await?;
        let is_waiting = waiting.is_some();
        let answer = M::finish(backend, response, waiting, context.deadline);
        let answer = if is_waiting {
            tokio::select! {
                biased;
                answer = answer => answer,
                refusal = self.router.admission.wait_for_refusal(origin, M::NAME, &*request) => Err(refusal),
                () = origin.input_ended() => Err(caller_left()),
            }
        } else {
            answer.await
        };
        answer.map_err(failed)
    }

    /// Counts a call that has ended now, with its duration.
    pub(super) fn record_call(&self, method: &'static str, received_at: Instant) {
        let took = clock::now().saturating_duration_since(received_at);
        match self.metrics.iter().find(|(name, _)| *name == method) {
            Some((_, call)) => call.observe(took),
            None => self.router.node.metrics().call(method).observe(took),
        }
    }
}

impl<'a> Arrival<'a> {
    /// The call once its caller is known. It may wait in a queue for `wait`.
    pub(super) fn context(&self, caller: Option<&'a Caller>, wait: Duration) -> CallContext<'a> {
        CallContext {
            caller: caller.map_or("", |caller| &caller.name),
            origin: self.origin,
            received_at: self.received_at,
            deadline: deadline::for_call(self.timeout, wait, self.received_at),
        }
    }
}

/// Limits the waiting calls of a connection. Each occupies an HTTP/2 stream for a long time, and the other calls need some too.
fn waiting_call_permit(limit: &Limit) -> Result<Permit, Failure> {
    limit.try_acquire().ok_or_else(|| {
        let message = format!(
            "{} calls wait on this connection, its limit: upgrade the client library, or open another connection",
            limit.max()
        );
        Failure::new(Reason::Limit, message)
    })
}
