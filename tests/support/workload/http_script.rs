//! A script that uses the JSON API. It loses responses, writes through the guard register, renews, and sometimes pauses
//! until its lease is over.

use std::{sync::atomic::Ordering, time::Duration};

use super::client::{CALL_TIMEOUT, RunState, resource_name};
use crate::{
    history::Outcome,
    http_caller::{HttpCaller, HttpLease},
};

/// Runs until [`RunState::stop`] is set.
pub async fn run(mut caller: HttpCaller, state: RunState) {
    while !state.stop.load(Ordering::Relaxed) {
        state.load.pause(caller.rng.millis(5, 45)).await;
        caller.keeps_alive = caller.rng.percent(50);
        // More requests for the busy resources would leave the other clients little to do but wait.
        let resource = match caller.rng.percent(40) {
            true => state.load.random_resource(&mut caller.rng),
            false => resource_name(caller.rng.below(state.load.resources)),
        };
        let Some(mut lease) = acquire(&mut caller, &resource).await else {
            caller.inspect(&resource).await;
            continue;
        };
        let repeats = u64::from(lease.was_repeated);
        state.http_repeats.fetch_add(repeats, Ordering::Relaxed);
        state.tokens.add(&resource, lease.token);
        caller.admit(&lease).await;
        match caller.rng.below(100) {
            0..40 => {}
            40..70 => renew_while_valid(&mut caller, &mut lease).await,
            // Continues around the end of its lease, or after it.
            70..80 => {
                let pause = time_left(&caller, &lease) + caller.rng.millis(0, 200);
                tokio::time::sleep(pause).await;
                caller.admit(&lease).await;
                caller.renew(&mut lease).await;
            }
            // Only a lease that expires shows whether `valid_ms` was too long.
            _ => continue,
        }
        caller.release(&lease, CALL_TIMEOUT).await;
    }
}

async fn acquire(caller: &mut HttpCaller, resource: &str) -> Option<HttpLease> {
    let ttl = match caller.rng.percent(10) {
        // Longer than a grant from the queue lasts if the node does not claim it.
        true => caller.rng.millis(2_200, 2_600),
        false => caller.rng.millis(300, 1_200),
    };
    let wait = match caller.rng.percent(60) {
        true => caller.rng.millis(100, 2_000),
        false => Duration::ZERO,
    };
    let mut request = caller.request(resource, ttl, wait);
    if caller.rng.percent(30) {
        let limit = caller.rng.millis(1, 300);
        caller.lose_response(&mut request, limit).await;
        // Meanwhile, a part of the lease passes, or all of it.
        tokio::time::sleep(caller.rng.millis(0, 400)).await;
    }
    caller.acquire(request, wait + CALL_TIMEOUT).await
}

/// Renews up to three times, and writes after each renewal.
async fn renew_while_valid(caller: &mut HttpCaller, lease: &mut HttpLease) {
    let mut renewals = 1 + caller.rng.below(3);
    while renewals > 0 && !time_left(caller, lease).is_zero() {
        tokio::time::sleep(time_left(caller, lease) / 8).await;
        match caller.renew(lease).await {
            Outcome::Renewed => renewals -= 1,
            Outcome::Refused(_) => return,
            _ => continue,
        }
        caller.admit(lease).await;
    }
}

fn time_left(caller: &HttpCaller, lease: &HttpLease) -> Duration {
    lease.valid_until.saturating_sub(caller.recorder.now())
}
