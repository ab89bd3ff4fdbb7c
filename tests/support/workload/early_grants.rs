//! A client that aims at early grants. Four waiters ask for them, and claim them. Just before the holder's release, other
//! calls may end its grant or change the first waiter.
//!
//! It has its own resources, because only the checks of single calls can judge it.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_proto::v1::{self, acquire_response::Outcome, renew_outcome::Outcome::Renewed};
use tokio::{join, task::JoinSet, time::sleep};

use super::{caller::Caller, client::RunState};
use crate::{
    history::calls::{Request, Response},
    rng::Rng,
};

/// Longer than the first lease of a grant from the queue, so each such grant needs a claim.
const TTL_MS: u64 = 2_500;

/// Runs until [`RunState::stop`] is set. `callers` has one for each node.
pub async fn run(callers: Vec<Caller>, mut rng: Rng, call_time: Duration, state: RunState) {
    while !state.stop.load(Ordering::Relaxed) {
        let race = Race {
            callers: &callers,
            resource: format!("early/{}", rng.next()),
            call_time,
        };
        race.run(&mut rng).await;
        sleep(rng.millis(10, 100)).await;
    }
}

struct Race<'a> {
    callers: &'a [Caller],
    resource: String,
    call_time: Duration,
}

impl Race<'_> {
    /// Returns `None` if it could not set up the race.
    async fn run(&self, rng: &mut Rng) -> Option<()> {
        let any = rng.pick(self.callers);
        let sent_at = any.recorder.now();
        let response = self.call(any, self.request("holder", 1, 0).into()).await?;
        let commit_time = any.recorder.now() - sent_at;
        let token = granted(&response)?.token?.value;
        // Only a call that waits at the leader gets an early grant.
        let leader = response.header()?.leader.as_ref()?.node_id;
        let leader = self.callers.iter().find(|it| it.node == leader)?;
        let rivals = self.rivals(token, rng);
        let delay = commit_time * u32::try_from(rng.below(4)).unwrap() / 4;
        let others = [(); 4].map(|()| rng.pick(self.callers));
        join!(
            self.wait("first", leader, others[0]),
            self.wait("second", leader, others[1]),
            self.wait("third", leader, others[2]),
            self.wait("fourth", leader, others[3]),
            async {
                sleep(2 * commit_time).await;
                let rivals = JoinSet::from_iter(rivals.into_iter().map(|it| self.call(leader, it)));
                sleep(delay).await;
                self.release(leader, "holder", token).await;
                rivals.join_all().await;
            },
        );
        Some(())
    }

    /// The calls that race with the release of `token`.
    fn rivals(&self, token: u64, rng: &mut Rng) -> Vec<Request> {
        let (resource, reason) = (self.resource.clone(), String::new());
        let waiter = *rng.pick(&["first", "first", "second"]);
        let begin_revocation = Request::BeginRevocation(v1::BeginRevocationRequest {
            resource: resource.clone(),
            token,
            reason: reason.clone(),
        });
        let finish = Request::Renew(v1::RenewRequest {
            items: vec![v1::RenewItem {
                finished: true,
                ..self.renewal("holder", token)
            }],
        });
        match rng.below(10) {
            0 | 1 => vec![Request::Withdraw(v1::WithdrawRequest {
                resource,
                holder: waiter.into(),
                request_id: vec![1].into(),
                attempt: 1,
                asked_at: None,
            })],
            2 => vec![self.request(waiter, 2, TTL_MS).into()],
            3 => vec![self.request("holder", 2, 0).into()],
            4 => vec![Request::Revoke(v1::RevokeRequest {
                resource,
                token,
                reason,
            })],
            5 => vec![begin_revocation, finish],
            6 => vec![finish, begin_revocation],
            _ => Vec::new(),
        }
    }

    /// Waits for the lock, and releases it at once. After a failure, it continues at the node `other`.
    async fn wait(&self, holder: &str, leader: &Caller, other: &Caller) -> Option<()> {
        let mut request = self.request(holder, 1, TTL_MS);
        for caller in [leader, other, other] {
            if let Some(response) = self.call(caller, request.clone().into()).await {
                let granted = granted(&response)?;
                let token = granted.token?.value;
                if !granted.uncommitted || self.claim([caller, other], holder, token).await {
                    self.release(caller, holder, token).await;
                    break;
                }
            }
            request.attempt += 1;
        }
        Some(())
    }

    async fn claim(&self, callers: [&Caller; 2], holder: &str, token: u64) -> bool {
        for caller in callers {
            let items = vec![self.renewal(holder, token)];
            let claim = Request::Renew(v1::RenewRequest { items });
            if let Some(Response::Renew(got)) = self.call(caller, claim).await {
                return matches!(got.outcomes[0].outcome, Some(Renewed(_)));
            }
        }
        false
    }

    async fn release(&self, caller: &Caller, holder: &str, token: u64) {
        let release = v1::ReleaseRequest {
            resource: self.resource.clone(),
            holder: holder.into(),
            token,
        };
        self.call(caller, release.into()).await;
    }

    fn call(
        &self,
        caller: &Caller,
        request: Request,
    ) -> impl Future<Output = Option<Response>> + use<> {
        let (caller, limit) = (caller.clone(), 2 * self.call_time);
        async move { caller.call(request, limit).await }
    }

    fn request(&self, holder: &str, id: u8, wait_ms: u64) -> v1::AcquireRequest {
        v1::AcquireRequest {
            resource: self.resource.clone(),
            holder: holder.into(),
            request_id: vec![id].into(),
            ttl_ms: TTL_MS,
            wait_ms,
            attempt: 1,
            asked_at: None,
            accepts_uncommitted: true,
        }
    }

    fn renewal(&self, holder: &str, token: u64) -> v1::RenewItem {
        v1::RenewItem {
            resource: self.resource.clone(),
            holder: holder.into(),
            token,
            ttl_ms: 0,
            finished: false,
        }
    }
}

fn granted(response: &Response) -> Option<v1::Granted> {
    match response {
        Response::Acquire(v1::AcquireResponse {
            outcome: Some(Outcome::Granted(granted)),
            ..
        }) => Some(*granted),
        _ => None,
    }
}
