//! A client that aims at the moment in which leases end. Two leases with queues end together, and so leave free resources
//! with waiters. At about that time a wait ends, and a renewal or a new request arrives.
//!
//! It has its own resources, because only the checks of single calls can judge it.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_proto::v1::{self, acquire_response::Outcome};
use tokio::{join, time::sleep};

use super::{caller::Caller, client::RunState};
use crate::{
    history::calls::{Request, Response},
    rng::Rng,
};

const RESOURCES: [&str; 2] = ["race/a", "race/b"];

/// Runs until [`RunState::stop`] is set. `callers` has one for each node.
pub async fn run(callers: Vec<Caller>, mut rng: Rng, call_time: Duration, state: RunState) {
    while !state.stop.load(Ordering::Relaxed) {
        race(rng.pick(&callers), &mut rng, call_time).await;
        sleep(rng.millis(200, 1_000)).await;
    }
}

/// Returns `None` if it could not set up the race.
async fn race(caller: &Caller, rng: &mut Rng, ttl: Duration) -> Option<()> {
    let (call, id) = (|request: Request| caller.call(request, 3 * ttl), rng.next());
    let acquire = |resource: &str, holder: &str, ttl, wait| {
        Request::Acquire(v1::AcquireRequest {
            resource: resource.into(),
            holder: holder.into(),
            request_id: format!("{id} {wait:?}").into(),
            ttl_ms: whole_ms(ttl),
            wait_ms: whole_ms(wait),
            attempt: 1,
            asked_at: None,
            accepts_uncommitted: false,
        })
    };
    let [a, b] = RESOURCES.map(|it| call(acquire(it, "holder", ttl, Duration::ZERO)));
    let (a, b) = join!(a, b);
    let renewal = Request::Renew(v1::RenewRequest {
        items: vec![renew_item(RESOURCES[0], a?)?, renew_item(RESOURCES[1], b?)?],
    });
    let sent_at = caller.recorder.now();
    call(renewal.clone()).await?;
    // A request that is sent this long from now arrives about when the leases end, or during the next commit.
    let round_trip = whole_ms(caller.recorder.now() - sent_at);
    let mut near_end = || ttl.saturating_sub(rng.millis(0, round_trip + 1));
    let (wait, delay, short) = (near_end(), near_end(), Duration::from_millis(100));
    let rival = match *rng.pick(&["holder", "waiter", "other"]) {
        "holder" => renewal,
        holder => acquire(RESOURCES[0], holder, short, Duration::ZERO),
    };
    join!(
        call(acquire(RESOURCES[0], "waiter", short, 2 * ttl)),
        call(acquire(RESOURCES[1], "waiter", short, wait)),
        async {
            sleep(delay).await;
            call(rival).await
        },
    );
    Some(())
}

fn renew_item(resource: &str, response: Response) -> Option<v1::RenewItem> {
    let Response::Acquire(v1::AcquireResponse {
        outcome: Some(Outcome::Granted(granted)),
        ..
    }) = response
    else {
        return None;
    };
    Some(v1::RenewItem {
        resource: resource.into(),
        holder: "holder".into(),
        token: granted.token?.value,
        ttl_ms: 0,
        finished: false,
    })
}

fn whole_ms(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap()
}
