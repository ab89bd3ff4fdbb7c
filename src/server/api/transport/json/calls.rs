//! Does for the caller what a client library would do.

use std::time::{Duration, Instant};

use bytes::Bytes;
use fencepost_core::limits::LEASE_MARGIN_PER_MILLE;
use fencepost_proto::{
    failure::{Effect, Failure, Reason},
    v1::{
        self, acquire_response::Outcome as Acquired, renew_outcome::Outcome as Renewal,
        resume_response::Outcome as Resumed,
    },
};
use http::Response;
use tokio::time::sleep;
use tonic::{Code, Status};

use super::{abandon::AbandonOnDrop, count, fields::Input, response, wait_limit::WaitLimit};
use crate::{
    access::CallOrigin,
    api::{
        base::caller_left,
        call::Arrival,
        methods::{
            Method,
            guard::Admit,
            issuer::{Acquire, Inspect, List, Release, Renew},
            tickets::Resume,
        },
        transport::Api,
    },
    clock,
    limit::Limit,
    raft::ClusterContact,
};

const CONTACT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Call<'a> {
    pub(super) api: &'a Api,
    pub(super) waits: &'a WaitLimit,
    pub(super) origin: CallOrigin,
    pub(super) waiting_calls: Option<Limit>,
    /// Not before the caller has sent the request.
    pub(super) received_at: Instant,
}

type CallResult = Result<Response<Bytes>, Failure>;

impl Call<'_> {
    pub(super) async fn run(&self, input: Input) -> CallResult {
        match input {
            Input::Acquire(request) => self.acquire(request).await,
            Input::Renew(grant) => self.renew(grant, response::unknown).await,
            Input::Release(grant) => {
                let mut request = v1::ReleaseRequest {
                    resource: grant.resource,
                    holder: grant.holder,
                    token: grant.token,
                };
                let outcome = self.call::<Release>(&mut request).await?.outcome;
                Ok(response::release(present(outcome)?))
            }
            Input::Resume(request) => self.resume(request).await,
            Input::Admit(mut request) => {
                let outcome = self.call::<Admit>(&mut request).await?.outcome;
                Ok(response::admission(present(outcome)?))
            }
            Input::Inspect(mut request) => {
                let found = self.call::<Inspect>(&mut request).await?;
                Ok(response::inspection(&request.resource, &found))
            }
            Input::List(mut request) => Ok(response::page(&self.call::<List>(&mut request).await?)),
        }
    }

    async fn acquire(&self, mut request: v1::AcquireRequest) -> CallResult {
        let permit = (request.wait_ms > 0).then(|| self.waits.try_acquire(self.origin.client));
        let _permit = permit
            .transpose()
            .map_err(|failure| count(self.api, failure))?;
        let response = (self.call::<Acquire>(&mut request).await).map_err(advise_new_id)?;
        let is_early = matches!(response.outcome, Some(Acquired::Granted(it)) if it.uncommitted);
        // A caller's own request counts as attempt 0. Its retry may get the grant through another node.
        let abandon = (is_early && request.attempt > 0)
            .then(|| AbandonOnDrop::new(self.api, &self.origin, &request));
        let answer = self.finish_acquire(request, response).await?;
        if let Some(abandon) = abandon {
            abandon.disarm();
        }
        Ok(answer)
    }

    async fn finish_acquire(
        &self,
        mut request: v1::AcquireRequest,
        mut response: v1::AcquireResponse,
    ) -> CallResult {
        loop {
            let granted = match present(response.outcome)? {
                Acquired::Granted(granted) => granted,
                Acquired::Held(held) => return Ok(response::held(&held)),
                Acquired::Ended(ended) => return Ok(response::ended(ended.how)),
                Acquired::Left(left) => return Ok(response::left(left.how)),
            };
            let mut grant = v1::RenewItem {
                resource: request.resource.clone(),
                // The call has put the name of the caller before it.
                holder: request.holder.clone(),
                token: present(granted.token)?.value,
                ttl_ms: 0,
                finished: false,
            };
            if granted.after_wait && self.origin.has_input_ended() {
                return Err(count(self.api, caller_left()));
            }
            if !granted.uncommitted {
                return self.confirm(grant, &granted, request.ttl_ms).await;
            }
            let claim = tokio::select! {
                biased;
                claim = self.send_renewal(&mut grant) => claim,
                failure = self.loss_of_contact() => return Err(count(self.api, failure)),
                () = self.origin.input_ended() => return Err(count(self.api, caller_left())),
            };
            if let Ok((Renewal::Renewed(renewed), before_ms)) = claim {
                return self.lease(&grant, before_ms + renewed.lease_ms);
            }
            response = self.repeat(&mut request).await?;
        }
    }

    /// No node reports a waiter during its claim. So if this one is cut off, the caller must reach another in time.
    async fn loss_of_contact(&self) -> Failure {
        let node = &self.api.node;
        while node.raft().recent_contact(clock::now()) == ClusterContact::InTouch
            || clock::running::has_just_resumed()
        {
            sleep(CONTACT_CHECK_INTERVAL).await;
        }
        node.retry_elsewhere(
            "this node lost contact with its cluster while the call waited in the queue",
        )
    }

    /// Sends a request again that is in the queue, or has a grant.
    async fn repeat(
        &self,
        request: &mut v1::AcquireRequest,
    ) -> Result<v1::AcquireResponse, Failure> {
        // After a higher attempt, the leader would take the caller's own retry for an outdated one.
        request.attempt = 0;
        let response = self.call::<Acquire>(request).await;
        response.map_err(|failure| Failure {
            effect: Effect::Unknown,
            ..failure
        })
    }

    async fn resume(&self, mut request: v1::ResumeRequest) -> CallResult {
        let granted = match present(self.call::<Resume>(&mut request).await?.outcome)? {
            Resumed::Granted(granted) => granted,
            Resumed::Refused(refused) => return Ok(response::refused_ticket(refused.how)),
            Resumed::Left(left) => return Ok(response::left(left.how)),
        };
        let grant = v1::RenewItem {
            resource: request.resource,
            holder: request.holder,
            token: present(granted.token)?.value,
            ttl_ms: 0,
            finished: false,
        };
        self.confirm(grant, &granted, request.ttl_ms).await
    }

    /// Returns the lease of a grant that has just been received.
    async fn confirm(
        &self,
        grant: v1::RenewItem,
        granted: &v1::Granted,
        ttl_ms: u64,
    ) -> CallResult {
        // Unless it is replayed, the grant was made after this request arrived, even if an earlier copy joined the queue.
        let is_fresh = self.elapsed() < Duration::from_millis(granted.lease_ms / 3);
        let has_whole_ttl = !granted.after_wait || granted.lease_ms == ttl_ms;
        if is_fresh && has_whole_ttl && !granted.replayed {
            return self.lease(&grant, granted.lease_ms);
        }
        // Only a renewal says how long this grant lasts. It also claims one from the queue, which would end after 2 s.
        let forgotten = || response::ended(v1::EndedHow::Unspecified.into());
        let claimed = self.renew(grant, forgotten).await;
        claimed.map_err(|failure| Failure {
            effect: Effect::Unknown,
            message: format!(
                "the lock was granted, but the renewal that confirms it has failed: {failure}"
            ),
            ..failure
        })
    }

    async fn renew(
        &self,
        mut grant: v1::RenewItem,
        unknown: fn() -> Response<Bytes>,
    ) -> CallResult {
        match self.send_renewal(&mut grant).await? {
            (Renewal::Renewed(renewed), before_ms) => {
                self.lease(&grant, before_ms + renewed.lease_ms)
            }
            (Renewal::Ended(ended), _) => Ok(response::ended(ended.how)),
            (Renewal::Unknown(_), _) => Ok(unknown()),
        }
    }

    /// Also returns how much of the caller's time has certainly passed before the lease starts.
    async fn send_renewal(&self, grant: &mut v1::RenewItem) -> Result<(Renewal, u64), Failure> {
        // Like the lease itself, the time before it has a margin for the caller's clock.
        let before_ms = clock::whole_ms(self.elapsed());
        let before_ms = before_ms * (1_000 - LEASE_MARGIN_PER_MILLE) / 1_000;
        let items = vec![grant.clone()];
        let mut request = v1::RenewRequest { items };
        let outcomes = self.call::<Renew>(&mut request).await?.outcomes;
        // The call has put the name of the caller before the holder.
        *grant = request.items.remove(0);
        let outcome = present(outcomes.first().and_then(|first| first.outcome))?;
        Ok((outcome, before_ms))
    }

    /// `valid_ms` counts from when the caller sent its request.
    fn lease(&self, grant: &v1::RenewItem, valid_ms: u64) -> CallResult {
        if self.elapsed() < Duration::from_millis(valid_ms) {
            return Ok(response::lease(grant, self.api.node.issuer(), valid_ms));
        }
        let message = "the cluster took longer than the lease lasts, so it may have ended: retry, or use a longer ttl_ms";
        Err(count(
            self.api,
            Failure::new(Reason::UnknownOutcome, message),
        ))
    }

    fn elapsed(&self) -> Duration {
        clock::now().saturating_duration_since(self.received_at)
    }

    async fn call<M: Method>(&self, request: &mut M::Request) -> Result<M::Response, Failure> {
        call_method::<M>(self.api, &self.origin, self.waiting_calls.as_ref(), request).await
    }
}

/// Calls a method as gRPC does, with the default deadline.
pub(super) async fn call_method<M: Method>(
    api: &Api,
    origin: &CallOrigin,
    waiting_calls: Option<&Limit>,
    request: &mut M::Request,
) -> Result<M::Response, Failure> {
    let arrival = Arrival {
        received_at: clock::now(),
        timeout: None,
        origin,
        waiting_calls,
    };
    let response = api.path.handle::<M>(request, arrival).await;
    response.map_err(|status| failure(&status))
}

/// The cluster remembers a refusal at its limits, and would repeat it for the same request id. That is not so
/// if the refusal asks for a retry.
fn advise_new_id(mut failure: Failure) -> Failure {
    if (failure.reason, failure.effect, failure.retry_after) == (Reason::Limit, Effect::None, None)
    {
        failure
            .message
            .push_str("; if this persists, use a new request_id");
    }
    failure
}

fn failure(status: &Status) -> Failure {
    let foreign = || match status.code() {
        // During an upgrade, the leader may lack a method that this node has.
        Code::Unimplemented => Failure::new(
            Reason::Refused,
            "the leader is too old for this call: upgrade all nodes",
        )
        .retry_after(Duration::from_secs(1)),
        _ => Failure::new(Reason::UnknownOutcome, status.message()),
    };
    Failure::from_status(status).unwrap_or_else(foreign)
}

/// A leader of a later version may send an outcome that this node does not know.
fn present<T>(field: Option<T>) -> Result<T, Failure> {
    let message = "the response of the leader has no outcome that this node knows";
    field.ok_or_else(|| Failure::new(Reason::UnknownOutcome, message))
}
