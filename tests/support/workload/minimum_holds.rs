//! A holder whose work often ends within its minimum hold, so that the library sends a last renewal instead of a release.
//!
//! It has its own resource, because that renewal shortens the lease, and the other clients expect a release to free the lock.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost::Client;
use fencepost_core::{grant::Ttl, resource::ResourceName};
use tokio::time::{sleep, timeout};

use super::{client::RunState, library_client::LibraryClient};

pub(super) const RESOURCE: &str = "minimum-hold";

const MINIMUM: Duration = Duration::from_millis(1_200);

/// Runs until [`RunState::stop`] is set.
pub async fn run(mut holder: LibraryClient, client: Client, state: RunState) {
    let (resource, minimum) = (
        ResourceName::new(RESOURCE).unwrap(),
        Ttl::try_from(MINIMUM).unwrap(),
    );
    let mut round = 0;
    while !state.stop.load(Ordering::Relaxed) {
        round += 1;
        sleep(holder.rng.millis(10, 80)).await;
        // With a new name, the request waits for the rest of the last minimum hold.
        let name = format!("library-{}-{round}", holder.id).parse().unwrap();
        let hold = client.hold(&resource).take_over(&name).ttl(minimum);
        let hold = hold.at_least(minimum).release_on_mark_failed();
        let Ok(held) = hold.wait(MINIMUM).await else {
            continue;
        };
        let work = holder.rng.millis(0, 900);
        let _ = timeout(work, holder.check_lease(&held, &state)).await;
        holder.abandon(held);
    }
}
