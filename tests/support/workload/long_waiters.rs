//! Waiters that stay in a queue for longer than all timeouts of the nodes. They move between nodes, leave half-open calls
//! behind, return just in time or just too late, and finally disappear.
//!
//! They have their own resources, because only the checks of single calls can judge them.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_proto::v1::{AcquireRequest, AskedAt, InspectRequest};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{caller::Caller, client::RunState};
use crate::{history::calls::Response, rng::Rng};

/// Longer than any run.
const FOREVER_MS: u64 = 3_600_000;

/// The first request keeps it, so its queue never moves.
pub(super) const HELD: &str = "long/held";

/// No waiter claims its grant, so its queue moves every 2 s.
const UNCLAIMED: &str = "long/unclaimed";

/// Its waiters come in groups, from processes that then freeze.
const FROZEN: &str = "long/frozen";

/// Runs until [`RunState::stop`] is set. `callers` has one for each node.
pub async fn run(callers: Vec<Caller>, mut rng: Rng, state: RunState) {
    let (mut waiters, mut count) = (JoinSet::new(), 0);
    while !state.stop.load(Ordering::Relaxed) {
        count += 1;
        let (resource, ttl_ms) = match count % 3 {
            0 => (UNCLAIMED, 2_100),
            _ => (HELD, FOREVER_MS),
        };
        let waiter = LongWaiter {
            request: AcquireRequest {
                resource: resource.into(),
                holder: format!("waiter-{count}"),
                request_id: vec![1].into(),
                ttl_ms,
                wait_ms: FOREVER_MS,
                // Callers of the JSON API do not count their attempts.
                attempt: u32::from(rng.percent(75)),
                asked_at: None,
                accepts_uncommitted: false,
            },
            caller: rng.pick(&callers).clone(),
            rng: Rng::new(rng.next()),
        };
        match (resource, rng.below(7)) {
            (HELD, 0) => waiters.spawn(waiter.race_with_detachment()),
            (HELD, 1) => waiters.spawn(waiter.die_after_retry()),
            (UNCLAIMED, 0 | 1) => waiters.spawn(waiter.freeze_with_siblings()),
            _ => waiters.spawn(waiter.wander(callers.clone())),
        };
        sleep(rng.millis(50, 800)).await;
    }
    waiters.shutdown().await;
}

struct LongWaiter {
    request: AcquireRequest,
    caller: Caller,
    rng: Rng,
}

impl LongWaiter {
    async fn wander(mut self, callers: Vec<Caller>) {
        let mut half_open = JoinSet::new();
        for _ in 0..=self.rng.below(4) {
            let stay = self.draw(&[(50, 500), (2_500, 6_000)]);
            let mut call = Box::pin(self.call(self.request.clone()));
            let pause = match timeout(stay, &mut call).await {
                Ok(true) => return,
                Ok(false) => self.rng.millis(0, 200),
                Err(_) if self.rng.percent(40) => {
                    half_open.spawn(timeout(self.rng.millis(3_000, 6_000), call));
                    Duration::ZERO
                }
                Err(_) => {
                    drop(call);
                    self.draw(&[(0, 50), (0, 1_500), (1_900, 2_700)])
                }
            };
            sleep(pause).await;
            self.request.attempt += u32::from(self.request.attempt > 0);
            if self.rng.percent(70) {
                self.caller = self.rng.pick(&callers).clone();
            }
        }
        half_open.join_all().await;
    }

    /// One process sends several requests. Its calls stay open, but it claims no grant and repeats no request.
    async fn freeze_with_siblings(self) {
        let inspect = InspectRequest {
            resource: FROZEN.into(),
            ..Default::default()
        };
        let response = self
            .caller
            .call(inspect.into(), Duration::from_secs(1))
            .await;
        let header = response.as_ref().and_then(Response::header);
        let asked_at = header.map(|header| AskedAt {
            cluster_id: header.cluster_id.clone(),
            applied_index: header.applied_index,
        });
        let requests = (0..5).map(|number| AcquireRequest {
            resource: FROZEN.into(),
            holder: format!("{}:{number}", self.request.holder),
            ttl_ms: 1_200,
            asked_at: asked_at.clone(),
            ..self.request.clone()
        });
        let calls: JoinSet<_> = requests.map(|request| self.call(request)).collect();
        calls.join_all().await;
    }

    /// The first call stays half-open, and must not keep the position.
    async fn die_after_retry(self) {
        let retry = AcquireRequest {
            attempt: 2,
            ..self.request.clone()
        };
        let _ = tokio::join!(
            timeout(Duration::from_secs(5), self.call(self.request.clone())),
            timeout(Duration::from_millis(100), self.call(retry)),
        );
    }

    /// Puts a new attempt into the log just before the detachment of an older one.
    ///
    /// A retry counts as a report, so this usually takes a commit of 2 s. But the leader ignores the reports of all attempts
    /// below the highest one that it has seen, even if the log has refused that one for its TTL.
    async fn race_with_detachment(mut self) {
        let refused = AcquireRequest {
            attempt: 100,
            ttl_ms: FOREVER_MS + 1,
            ..self.request.clone()
        };
        for request in [self.request.clone(), refused] {
            let _ = timeout(Duration::from_millis(300), self.call(request)).await;
        }
        sleep(Duration::from_millis(2_100)).await;
        for attempt in 2..20 {
            self.request.attempt = attempt;
            let call = self.call(self.request.clone());
            if timeout(self.rng.millis(15, 40), call).await.is_ok() {
                return;
            }
        }
    }

    /// Returns whether the wait has ended.
    fn call(&self, request: AcquireRequest) -> impl Future<Output = bool> + use<> {
        let (caller, limit) = (self.caller.clone(), Duration::from_millis(FOREVER_MS));
        async move { caller.call(request.into(), limit).await.is_some() }
    }

    fn draw(&mut self, ranges_ms: &[(u64, u64)]) -> Duration {
        let (from, to) = *self.rng.pick(ranges_ms);
        self.rng.millis(from, to)
    }
}
