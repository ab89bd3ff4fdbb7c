//! Measures the round trips to the other members, and warns if the election timeouts are too short for them.
//!
//! Hello calls need neither a disk nor a leader, so this also works in a cluster that cannot elect one. They keep the
//! connections between followers open, too, and an election need not wait for TLS handshakes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;

use crate::raft::{
    Timing,
    adapter::{Raft, peer_addresses},
    identity::LocalNode,
    liveness::{Distances, Liveness, ROUND_TRIP_CALLS},
    network::{HelloError, Network},
};

const CALL_INTERVAL: Duration = Duration::from_secs(1);

/// The leader's lease must outlast two heartbeats in a row. This many round trips in `election_min` leave room for
/// delays.
const ROUND_TRIPS_MIN: u32 = 4;

const WARNING_INTERVAL: Duration = Duration::from_secs(600);

pub(in crate::raft) async fn measure_round_trips(
    raft: Raft,
    local: Arc<LocalNode>,
    network: Network,
    liveness: Arc<Liveness>,
) {
    let timing = local.timing();
    let mut next_warning = local.now();
    loop {
        let round_trips = measure(&raft, &local, &network, liveness.distances()).await;
        let Some((peer, round_trip)) = round_trips.into_iter().max_by_key(|(_, time)| *time) else {
            continue;
        };
        liveness.distances().set_longest(round_trip);
        if let Some(advice) = advice(timing, round_trip).filter(|_| local.now() >= next_warning) {
            next_warning = local.now() + WARNING_INTERVAL;
            tracing::warn!(
                peer,
                round_trip_ms = round_trip.as_millis(),
                election_min_ms = timing.election_min.as_millis(),
                advice,
                "the election timeouts are too short for the round trip to a node: the network is slow, or one of the two \
                 nodes is short of CPU time"
            );
        }
    }
}

/// Returns the round trip to each member that answered all calls.
async fn measure(
    raft: &Raft,
    local: &LocalNode,
    network: &Network,
    distances: &Distances,
) -> BTreeMap<u64, Duration> {
    let mut members = peer_addresses(raft);
    members.remove(&local.node_id());
    let membership = Arc::clone(&raft.server_metrics().borrow_watched().membership_config);
    let other_voters = membership.voter_ids().filter(|id| *id != local.node_id());
    distances.set_members(|id| members.contains_key(&id), other_voters.collect());
    let measured = members.iter().map(async |(id, address)| {
        for _ in 0..ROUND_TRIP_CALLS {
            tokio::time::sleep(CALL_INTERVAL).await;
            distances.record_call(*id, time_call(local, network, *id, address).await?);
        }
        Some((*id, distances.to(*id)?))
    });
    let (measured, ()) = tokio::join!(join_all(measured), tokio::time::sleep(CALL_INTERVAL));
    measured.into_iter().flatten().collect()
}

async fn time_call(
    local: &LocalNode,
    network: &Network,
    peer: u64,
    address: &str,
) -> Option<Duration> {
    let sent = local.now();
    let reply = network.hello(address).await;
    if let Err(error @ HelloError::NotANode { .. }) = &reply {
        tracing::error!(peer, %error, "this node cannot work with the version of a member");
    }
    if let Some(problem) = reply
        .as_ref()
        .err()
        .and(fencepost_dial::dns_problem(address))
    {
        tracing::warn!(
            peer,
            problem,
            "cannot reach a node, and DNS does not work for its name"
        );
    }
    if reply.ok()?.node_id != peer {
        network.reconnect(address);
        return None;
    }
    Some(local.now().duration_since(sent))
}

/// Names settings that fit a round trip; `None` if the present ones do.
fn advice(timing: Timing, round_trip: Duration) -> Option<String> {
    (timing.election_min < round_trip * ROUND_TRIPS_MIN).then(|| Timing::advice_for(round_trip))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_that_do_not_fit_get_advice() {
        let for_ms = |ms| advice(Timing::default(), Duration::from_millis(ms));
        assert_eq!(for_ms(15), None);
        assert!(
            for_ms(61)
                .unwrap()
                .ends_with("--election-min 700ms --election-max 1400ms")
        );
    }
}
