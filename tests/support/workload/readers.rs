//! Readers that inspect resources. Each stays with one node, so followers and deposed leaders also get reads.

use std::sync::atomic::Ordering;

use super::client::RunState;
use crate::test_client::TestClient;

/// Runs until [`RunState::stop`] is set.
pub async fn run(mut client: TestClient, node: u64, state: RunState) {
    while !state.stop.load(Ordering::Relaxed) {
        state.load.pause(client.rng.millis(10, 80)).await;
        if !state.are_reads_paused.load(Ordering::Relaxed) {
            let resource = state.load.random_resource(&mut client.rng);
            client.prefer(node).inspect(&resource).await;
        }
    }
}
