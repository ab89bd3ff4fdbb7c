//! The faults that lose nothing, but delay messages or syncs.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_proto::v1::Role;
use fencepost_testing::{
    history::Outcome, rng::Rng, test_client::TestClient, waiting::eventually,
    workload::client::CALL_TIMEOUT,
};
use tokio::time::sleep;

use super::{RECOVERY_BOUND, nemesis::Nemesis, test_client};

/// The id of the client that reads at a deposed leader, and the resource that only this client uses.
const LATE_READER: u32 = 97;
const LATE_RESOURCE: &str = "read-late";

/// How often [`Nemesis::hold_random_links`] chooses new links.
const HOLD_STEPS: u32 = 3;

impl Nemesis<'_> {
    /// Slows down the syncs of one to all nodes, each by its own amount.
    pub(super) fn delay_random_syncs(&mut self) {
        let certain = *self.rng.pick(&self.nodes());
        for node in self.nodes() {
            if node == certain || self.rng.percent(60) {
                self.cluster.delay_syncs(node, self.rng.millis(20, 300));
            }
        }
    }

    pub(super) fn delay_all_syncs(&self, delay: Duration) {
        for node in self.nodes() {
            self.cluster.delay_syncs(node, delay);
        }
    }

    /// Holds and releases each direction of each link independently.
    pub(super) async fn hold_random_links(&mut self, duration: Duration) {
        for _ in 0..HOLD_STEPS {
            for from in self.nodes() {
                for to in self.nodes_except(from) {
                    if self.rng.percent(50) {
                        self.cluster.relays().hold(from, to);
                    } else {
                        self.cluster.relays().release(from, to);
                    }
                }
            }
            sleep(duration / HOLD_STEPS).await;
        }
    }

    /// Holds the replies to the leader until it is deposed, and delivers them while it tries to confirm a read. The
    /// leader can still send for `sending_time`.
    pub(super) async fn deliver_late_replies(&mut self, leader: u64, sending_time: Duration) {
        let rng = Rng::new(self.rng.next());
        let mut client = test_client(self.cluster, self.recorder, &rng, LATE_READER);
        // A leader confirms one batch of reads at a time. The late replies would go to a batch from before the
        // election, for which the old state is still a correct answer.
        self.state.are_reads_paused.store(true, Ordering::Relaxed);
        let old_token = acquire_and_admit(client.prefer(leader)).await;

        let mut others = self.nodes_except(leader);
        let relays = self.cluster.relays();
        others.iter().for_each(|node| relays.hold(*node, leader));
        sleep(sending_time).await;
        others.iter().for_each(|node| relays.hold(leader, *node));
        let successor = self.wait_for_leader_among(&others).await;
        acquire_and_admit(client.prefer(successor)).await;

        // The bytes of the successor come last, because they tell the leader that it is deposed.
        self.rng.shuffle(&mut others);
        others.sort_by_key(|node| *node == successor);
        let read = async {
            client.prefer(leader);
            if client.rng.percent(50) {
                client.admit(LATE_RESOURCE, old_token).await
            } else {
                client.inspect(LATE_RESOURCE).await
            }
        };
        let deliver = async {
            for node in others {
                sleep(self.rng.millis(10, 70)).await;
                self.state.are_reads_paused.store(false, Ordering::Relaxed);
                relays.release(node, leader);
            }
        };
        tokio::join!(read, deliver);
    }

    async fn wait_for_leader_among(&self, nodes: &[u64]) -> u64 {
        eventually("the others elect a leader", RECOVERY_BOUND, async || {
            for node in nodes {
                if self.cluster.status(*node).await?.role() == Role::Leader {
                    return Some(*node);
                }
            }
            None
        })
        .await
    }
}

/// Returns a new token that the register has admitted. Its grant supersedes the previous one.
async fn acquire_and_admit(client: &mut TestClient) -> u64 {
    eventually("a new token is admitted", RECOVERY_BOUND, async || {
        let mut request = client.request(LATE_RESOURCE, "late-reader", RECOVERY_BOUND);
        let Outcome::Granted(granted) = client.acquire(&mut request, CALL_TIMEOUT).await else {
            return None;
        };
        let outcome = client.admit(LATE_RESOURCE, granted.token).await;
        (outcome == Outcome::Admitted).then_some(granted.token)
    })
    .await
}
