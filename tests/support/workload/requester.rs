//! A client that follows no algorithm. It sends random requests to random nodes, without waiting for the responses:
//! new ones, late copies of old ones, withdrawals before and after them, and calls with names that do not belong together.
//!
//! It has its own resources, because only the checks of single calls can judge it.

use std::{
    sync::{Arc, Mutex, atomic::Ordering},
    time::Duration,
};

use fencepost_proto::v1::{self, acquire_response};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    caller::{Caller, to_operation},
    client::RunState,
};
use crate::{
    history::calls::{Request, Response},
    rng::Rng,
};

/// Some are prefixes of others, and one needs escapes in a page token. The first one has long leases and long waits.
pub(super) const RESOURCES: [&str; 4] = ["any/slow", "any/a", "any/a/ü %", "any/b"];

pub(super) const HOLDERS: [&str; 6] = ["ann", "bob", "cy", "di", "ed", "flo"];

/// The guard register admits each token of this resource only once.
const ONCE: &str = "any/b";

pub struct Requester {
    /// One for each node.
    callers: Vec<Caller>,
    rng: Rng,
    call_time: Duration,
    /// Whether to present tokens that were never issued. The nodes log them as errors.
    invents_tokens: bool,
    /// Each with the highest attempt so far.
    requests: Vec<v1::AcquireRequest>,
    /// Requests that were withdrawn before their first copy.
    overtaken: Vec<v1::AcquireRequest>,
    learned: Arc<Mutex<Learned>>,
}

/// What the responses have shown.
#[derive(Default)]
struct Learned {
    grants: Vec<v1::ReleaseRequest>,
    position: Option<v1::AskedAt>,
}

impl Requester {
    pub fn new(callers: Vec<Caller>, rng: Rng, call_time: Duration, invents_tokens: bool) -> Self {
        Self {
            callers,
            rng,
            call_time,
            invents_tokens,
            requests: Vec::new(),
            overtaken: Vec::new(),
            learned: Arc::default(),
        }
    }

    /// Runs until [`RunState::stop`] is set.
    pub async fn run(mut self, state: RunState) {
        let (mut calls, pause_max) = (JoinSet::new(), *self.rng.pick(&[80, 160, 300]));
        while !state.stop.load(Ordering::Relaxed) {
            sleep(self.rng.millis(5, pause_max)).await;
            let mut requests = self.next_requests();
            if self.rng.percent(25) && requests.iter().all(|it| to_operation(it).is_some()) {
                requests.push(self.new_request().into());
                calls.spawn(self.send(requests, true));
            } else {
                for request in requests {
                    calls.spawn(self.send(vec![request], false));
                    sleep(self.rng.millis(0, 20)).await;
                }
            }
            while calls.try_join_next().is_some() {}
        }
        calls.shutdown().await;
    }

    /// Some calls end before their wait: by their deadline, or because the client disappears.
    fn send(
        &mut self,
        requests: Vec<Request>,
        is_pipelined: bool,
    ) -> impl Future<Output = ()> + use<> {
        let (caller, learned) = (
            self.rng.pick(&self.callers).clone(),
            Arc::clone(&self.learned),
        );
        let waits = requests.iter().map(|request| match request {
            Request::Acquire(acquire) => acquire.wait_ms,
            _ => 0,
        });
        let wait = Duration::from_millis(waits.max().unwrap_or(0));
        let limit = match self.rng.below(10) {
            0 => self.rng.millis(5, 100),
            1 => self.call_time + wait / 2,
            _ => 3 * self.call_time + wait,
        };
        let patience = match self.rng.percent(15) {
            true => self.rng.millis(5, 600),
            false => 2 * limit,
        };
        async move {
            let learn = |position: usize, response| {
                learned.lock().unwrap().add(&requests[position], &response);
            };
            let call = async {
                if is_pipelined {
                    caller.pipeline(&requests, limit, learn).await;
                } else if let Some(response) = caller.call(requests[0].clone(), limit).await {
                    learn(0, response);
                }
            };
            let _ = timeout(patience, call).await;
        }
    }

    fn next_requests(&mut self) -> Vec<Request> {
        let Some(mut grant) = self.known_grant().filter(|_| !self.requests.is_empty()) else {
            return vec![self.new_request().into()];
        };
        match self.rng.below(100) {
            0..22 => vec![self.new_request().into()],
            22..24 => vec![self.unusual_request().into()],
            24..38 => vec![self.copy().into()],
            38..43 => self.overtaking_withdrawal(),
            43..50 => vec![withdrawal(self.copy()).into()],
            50..58 => self.request_and_withdrawal(),
            58..72 => vec![self.renewal().into()],
            72..78 => vec![grant.into()],
            78..81 => vec![self.revocation(grant)],
            81..86 => self.revocation_and_escapes(grant),
            86 => {
                // No grant has this token.
                grant.token /= 2;
                vec![grant.clone().into(), self.revocation(grant)]
            }
            87..98 => self.admissions(grant),
            _ => vec![self.floor(grant.token).into()],
        }
    }

    fn new_request(&mut self) -> v1::AcquireRequest {
        let rng = &mut self.rng;
        let resource = *rng.pick(&RESOURCES);
        let (ttl_ms, wait_ms) = match resource == RESOURCES[0] {
            true => (2_100 + rng.below(2_000), 2_000 + rng.below(5_000)),
            false => (100 + rng.below(900), 50 + rng.below(2_000)),
        };
        let position = self.learned.lock().unwrap().position.clone();
        let request = v1::AcquireRequest {
            resource: resource.into(),
            holder: (*rng.pick(&HOLDERS)).into(),
            ttl_ms,
            // Different resources and holders share ids.
            request_id: (self.requests.len() / 2).to_be_bytes().to_vec().into(),
            attempt: u32::from(rng.percent(80)),
            asked_at: position.filter(|_| rng.percent(80)),
            wait_ms: wait_ms * u64::from(rng.percent(75)),
            accepts_uncommitted: false,
        };
        match self.requests.last() {
            Some(last)
                if (&last.resource, &last.holder) == (&request.resource, &request.holder) =>
            {
                self.new_request()
            }
            _ => {
                self.requests.push(request.clone());
                request
            }
        }
    }

    /// One without an id, or with a log position that this cluster has not returned.
    fn unusual_request(&mut self) -> v1::AcquireRequest {
        self.new_request();
        let request = self.requests.last_mut().unwrap();
        match (self.rng.below(3), &mut request.asked_at) {
            (0, Some(asked_at)) => asked_at.cluster_id = "0123456789abcdef".repeat(2),
            (1, Some(asked_at)) => asked_at.applied_index += 1_000_000,
            _ => {
                return v1::AcquireRequest {
                    request_id: Default::default(),
                    wait_ms: 0,
                    ..request.clone()
                };
            }
        }
        request.clone()
    }

    /// The next attempt of an earlier request, or a late copy. A few have other parameters.
    fn copy(&mut self) -> v1::AcquireRequest {
        let position = recent(&mut self.rng, self.requests.len());
        let known = &mut self.requests[position];
        known.attempt = known.attempt.max(1) + u32::from(self.rng.percent(45));
        let mut copy = known.clone();
        copy.attempt -= u32::from(self.rng.percent(25));
        match self.rng.below(25) {
            0 => copy.ttl_ms += 1,
            1 => copy.wait_ms += 1,
            _ => {}
        }
        copy
    }

    /// In any order, so that the withdrawal may overtake the request. Its attempt may be one too low or too high.
    fn request_and_withdrawal(&mut self) -> Vec<Request> {
        let mut request = self.new_request();
        self.requests.last_mut().unwrap().attempt = 2;
        let mut requests = Vec::new();
        for is_acquire in [false, true, self.rng.percent(50)] {
            request.attempt = 1 + u32::from(self.rng.percent(40));
            requests.push(match is_acquire {
                true => request.clone().into(),
                false => withdrawal(request.clone()).into(),
            });
        }
        self.rng.shuffle(&mut requests);
        requests.truncate(*self.rng.pick(&[1, 2, 3, 3]));
        requests
    }

    /// Withdraws a request that was not sent yet, and sends copies of earlier such ones. Snapshots may lie in between.
    fn overtaking_withdrawal(&mut self) -> Vec<Request> {
        let copies = self.overtaken.iter().rev().take(3).cloned();
        let mut requests: Vec<Request> = copies.map(Into::into).collect();
        let request = self.new_request();
        self.overtaken.push(request.clone());
        requests.push(withdrawal(request).into());
        requests
    }

    /// With one TTL for all items, their leases end in the same entry.
    fn renewal(&mut self) -> v1::RenewRequest {
        let ttl_ms = *self.rng.pick(&[0, 0, 150, 400, 1_200]);
        let items = (0..=self.rng.below(6)).filter_map(|_| {
            let grant = self.known_grant()?;
            Some(self.renew_item(grant, ttl_ms))
        });
        v1::RenewRequest {
            items: items.collect(),
        }
    }

    fn renew_item(&mut self, grant: v1::ReleaseRequest, ttl_ms: u64) -> v1::RenewItem {
        v1::RenewItem {
            ttl_ms: ttl_ms * u64::from(grant.resource != RESOURCES[0]),
            resource: grant.resource,
            holder: grant.holder,
            token: grant.token,
            finished: self.rng.percent(15),
        }
    }

    /// One that ends the grant at once, or one that waits for the holder.
    fn revocation(&mut self, grant: v1::ReleaseRequest) -> Request {
        let resource = match self.rng.percent(20) {
            true => (*self.rng.pick(&RESOURCES)).into(),
            false => grant.resource,
        };
        let (token, reason) = (
            grant.token,
            (*self.rng.pick(&["", "stuck", "by mistake"])).into(),
        );
        match self.rng.percent(40) {
            true => v1::RevokeRequest {
                resource,
                token,
                reason,
            }
            .into(),
            false => v1::BeginRevocationRequest {
                resource,
                token,
                reason,
            }
            .into(),
        }
    }

    /// The holder then renews its grant and takes it over, and the operator may try again.
    fn revocation_and_escapes(&mut self, grant: v1::ReleaseRequest) -> Vec<Request> {
        let items = vec![self.renew_item(grant.clone(), 0)];
        let takeover = v1::AcquireRequest {
            resource: grant.resource.clone(),
            holder: grant.holder.clone(),
            // No other request has an id of this length.
            request_id: self.rng.next().to_be_bytes().repeat(2).into(),
            ..self.new_request()
        };
        let mut requests = vec![
            v1::RenewRequest { items }.into(),
            takeover.into(),
            self.revocation(grant.clone()),
        ];
        self.rng.shuffle(&mut requests);
        requests.truncate(2);
        requests.insert(0, self.revocation(grant));
        requests
    }

    /// Up to two guards present the same token.
    fn admissions(&mut self, grant: v1::ReleaseRequest) -> Vec<Request> {
        let offset = match self.rng.below(10) {
            0 => -1_000_000_000,
            1 if self.invents_tokens => 3,
            2 if self.invents_tokens => 1_000_000_000,
            _ => 0,
        };
        let request = v1::AdmitRequest {
            issuer: if self.rng.percent(5) {
                "other"
            } else {
                "fencepost"
            }
            .into(),
            once: grant.resource == ONCE,
            resource: grant.resource,
            token: grant.token.saturating_add_signed(offset).max(1),
        };
        let report = v1::ReportRequest {
            issuer: request.issuer.clone(),
            resource: request.resource.clone(),
            token: request.token,
        };
        match self.rng.below(3) {
            0 => vec![request.into()],
            1 => vec![request.clone().into(), request.into()],
            _ => vec![report.into(), request.into()],
        }
    }

    /// Tokens must stay behind the clocks, so the floor rises only a little. The other number is always refused.
    fn floor(&mut self, token: u64) -> v1::RaiseFloorRequest {
        let near = token + self.rng.below(2_000);
        v1::RaiseFloorRequest {
            above: *self.rng.pick(&[near, near, near, token / 2, 1 << 62]),
            beyond_clock: self.rng.percent(50),
        }
    }

    /// Mostly a recent one. A few name another holder or resource.
    fn known_grant(&mut self) -> Option<v1::ReleaseRequest> {
        let grants = &self.learned.lock().unwrap().grants;
        let mut grant = grants
            .get(recent(&mut self.rng, grants.len().max(1)))?
            .clone();
        match self.rng.below(16) {
            0 => grant.holder = (*self.rng.pick(&HOLDERS)).into(),
            1 => grant.resource = (*self.rng.pick(&RESOURCES)).into(),
            _ => {}
        }
        Some(grant)
    }
}

impl Learned {
    fn add(&mut self, request: &Request, response: &Response) {
        if let Some(header) = response.header().filter(|it| it.applied_index > 0) {
            self.position = Some(v1::AskedAt {
                cluster_id: header.cluster_id.clone(),
                applied_index: header.applied_index,
            });
        }
        if let (Request::Acquire(sent), Response::Acquire(got)) = (request, response)
            && let Some(acquire_response::Outcome::Granted(granted)) = &got.outcome
        {
            self.grants.push(v1::ReleaseRequest {
                resource: sent.resource.clone(),
                holder: sent.holder.clone(),
                token: granted.token.expect("a grant has a token").value,
            });
        }
    }
}

/// Returns a position in a list that is not empty, mostly near its end.
fn recent(rng: &mut Rng, len: usize) -> usize {
    let range = *rng.pick(&[2, 4, 4, 8, len]);
    len - 1 - usize::try_from(rng.below(range.min(len) as u64)).unwrap()
}

fn withdrawal(request: v1::AcquireRequest) -> v1::WithdrawRequest {
    v1::WithdrawRequest {
        resource: request.resource,
        holder: request.holder,
        request_id: request.request_id,
        attempt: request.attempt,
        asked_at: request.asked_at,
    }
}
