//! A holder that changes the TTL of a lock which the library renews, and records the deadline after each change.
//!
//! It has its own resource, because only the check BACKED can judge it.

use std::sync::atomic::Ordering;

use fencepost::{Client, Renewal};
use fencepost_core::{grant::Ttl, resource::ResourceName};
use tokio::time::sleep;

use super::client::RunState;
use crate::{history::recorder::Recorder, library_locks::record_lease_check, rng::Rng};

/// Runs until [`RunState::stop`] is set.
pub async fn run(client: Client, id: u32, recorder: Recorder, mut rng: Rng, state: RunState) {
    let resource = ResourceName::new("changing-ttl").unwrap();
    let holder = "changer".parse().unwrap();
    let ttls = [700, 1_500, 3_000].map(|ms| Ttl::from_ms(ms).unwrap());
    while !state.stop.load(Ordering::Relaxed) {
        sleep(rng.millis(100, 500)).await;
        let hold = client.hold(&resource).take_over(&holder);
        let Ok(held) = hold.ttl(*rng.pick(&ttls)).await else {
            continue;
        };
        for _ in 0..3 {
            let renewal = Renewal {
                ttl: Some(*rng.pick(&ttls)),
                ..held.grant().renewal()
            };
            // A renewal that has failed may still set its TTL.
            let _ = client.renew(&[renewal]).await;
            record_lease_check(&recorder, id, &held);
            sleep(rng.millis(100, 600)).await;
            record_lease_check(&recorder, id, &held);
        }
    }
}
