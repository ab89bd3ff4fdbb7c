//! A leader that cannot serve gives way to a voter that can.
//!
//! Raft replaces a leader only when its heartbeats stop. They continue if its disk is stuck or nearly full, if a firewall
//! drops the calls to it, or if its large packets are lost. The leader knows the state of its disk. Of its network, it sees
//! only symptoms: followers say that their calls get no response, or entries are not committed. Load and slow disks can have
//! the same symptoms, so a test of the links decides (`network::links`).
//!
//! The successor must be free of the fault (`successor`). So the leadership does not move back and forth, and stays if all have the fault.

use std::time::Duration;

use futures_util::future::join_all;
use openraft::{
    RaftNetworkFactory as _, RaftNetworkV2 as _, network::RPCOption, raft::TransferLeaderRequest,
};
use tokio::time::{Instant, sleep};

use super::{Transfers, successor::Occasion};
use crate::{
    peer_v1::DiskState,
    raft::{
        Leadership, Role, STUCK_AFTER,
        adapter::{NO_NODE, Vote},
        liveness::LeaderView,
        network::Links,
    },
};

pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long free space must stay low. Nodes check it once a second, and their disks often fill up together.
const SPACE_LOW_DELAY: Duration = Duration::from_millis(1_500);

/// The pause after a failed hand-over, because each one interrupts the cluster.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(10);

/// For this long after a client's call, a leader counts as callable. With the default TTL, a holder calls three times as often.
const CLIENT_SILENCE_MAX: Duration = Duration::from_secs(30);

/// A leader's wait for the next commit.
#[derive(Default)]
struct Stall {
    /// The term, and the index of the entry.
    entry: Option<(u64, u64)>,
    since: Option<Instant>,
}

impl Stall {
    fn update(&mut self, view: Option<&LeaderView>, now: Instant) {
        let entry = view.and_then(|view| Some((view.term, view.first_uncommitted?)));
        if entry != self.entry {
            (self.entry, self.since) = (entry, entry.map(|_| now));
        }
    }

    fn age(&self, now: Instant) -> Duration {
        now - self.since.unwrap_or(now)
    }
}

impl Transfers {
    pub(in crate::raft) async fn hand_over_on_disk_faults(self) {
        let mut leadership = self.live.leader().subscribe();
        while Leadership::wait_until_leader(&mut leadership)
            .await
            .is_some()
        {
            let state = self.disk.state();
            let (disk, occasion, delay) = match state {
                DiskState::Stuck => ("stuck", Occasion::DiskStuck, CHECK_INTERVAL),
                DiskState::SpaceLow => ("nearly full", Occasion::SpaceLow, SPACE_LOW_DELAY),
                DiskState::Unspecified | DiskState::Working | DiskState::Slow => {
                    sleep(CHECK_INTERVAL).await;
                    continue;
                }
            };
            // After a pause of the whole process, a sync looks old for a moment.
            sleep(delay).await;
            if self.disk.state() != state {
                continue;
            }
            let successor = self.find_successor(occasion).await;
            if let Some(to) = successor.filter(|_| self.disk.state() == state) {
                tracing::warn!(
                    disk,
                    to,
                    "handing the leadership over because of this node's disk"
                );
                sleep(self.hand_over(to).await).await;
            }
        }
    }

    /// Returns a successor that answers now and can be elected.
    pub(super) async fn find_successor(&self, occasion: Occasion) -> Option<u64> {
        let view = self.wait_for_successor(occasion, self.deadline()).await;
        let view = view.ok()?;
        if self
            .release_followers_if_too_few(&view, self.can_vote())
            .await
        {
            return None;
        }
        let preferred = self.successor(occasion, &view, None)?;
        let tested = self.test_links(view, preferred, self.deadline()).await;
        let (view, links) = tested.ok()?;
        view.check_can_elect(self.can_vote()).ok()?;
        self.successor(occasion, &view, links.as_ref())
    }

    /// If no other node can take over, it records the fault in `liveness`.
    pub(in crate::raft) async fn hand_over_on_network_faults(self) {
        let liveness = self.live.liveness();
        let (mut stall, own_id) = (Stall::default(), self.local.node_id());
        let (mut paused_until, mut has_clients_until) = (self.local.now(), self.local.now());
        loop {
            let found = self.find_network_fault(&mut stall).await;
            let (was_called, now) = (liveness.take_client_calls(), self.local.now());
            let Some((view, links)) = found else {
                liveness.set_leader_fault(None);
                sleep(CHECK_INTERVAL).await;
                continue;
            };
            if was_called {
                has_clients_until = now + CLIENT_SILENCE_MAX;
            }
            let fault = describe_outage(own_id, &links, stall.age(now), now < has_clients_until);
            let successor = match fault {
                Some(_) => self.successor(Occasion::Outage, &view, Some(&links)),
                None if now < paused_until => None,
                None => self.successor(Occasion::NetworkFault, &view, Some(&links)),
            };
            if let Some(to) = successor {
                let cut_off = links.cut_off_from(own_id);
                let can_vote = self.can_vote() && !cut_off.contains(&to);
                if self.release_followers_if_too_few(&view, can_vote).await {
                    sleep(self.local.timing().failover_timeout()).await;
                } else {
                    tracing::warn!(
                        calls_fail_with = ?cut_off,
                        to,
                        "handing the leadership over because of this node's network or a lack of CPU time: check its \
                         firewall, MTU and CPU"
                    );
                    paused_until = now + self.give_way(&view, to, stall.age(now)).await;
                }
                if self.local.term() > view.term {
                    continue;
                }
            }
            if let Some(why) = fault.as_ref().filter(|_| liveness.leader_fault().is_none()) {
                tracing::error!(why, "no node can serve");
            }
            liveness.set_leader_fault(fault);
        }
    }

    /// Returns the links if this leader has symptoms throughout two tests, and fails both. One lost packet can fail one.
    async fn find_network_fault(&self, stall: &mut Stall) -> Option<(LeaderView, Links)> {
        let limit = self.local.timing().hello_timeout();
        let (mut view, mut failed) = (self.view_with_symptoms(stall)?, None);
        for _ in 0..2 {
            // Refused connections fail at once.
            let (links, ()) =
                tokio::join!(self.network.test_links(&view.members, limit), sleep(limit));
            if links.can_serve(self.local.node_id()) {
                return None;
            }
            (view, failed) = (self.view_with_symptoms(stall)?, Some(links));
        }
        Some((view, failed?))
    }

    /// Returns the leader's view if a majority answers its heartbeats, but commits or the calls of followers wait too long.
    fn view_with_symptoms(&self, stall: &mut Stall) -> Option<LeaderView> {
        let view = self.live.recent_view().ok();
        let view = view.filter(|view| view.check_quorum(&view.members.voters).is_ok());
        let now = self.local.now();
        stall.update(view.as_ref(), now);
        view.filter(|view| {
            stall.age(now) >= self.local.timing().hello_timeout() || !view.is_called_by_majority()
        })
    }

    /// Like [`Self::hand_over`], for a leader whose last entries may never arrive.
    async fn give_way(&self, view: &LeaderView, to: u64, stalled_for: Duration) -> Duration {
        let timing = self.local.timing();
        // Its own calls may work and its log is the longest, so it could win again.
        let abstain = async {
            self.raft.runtime_config().elect(false);
            sleep(2 * timing.failover_timeout()).await;
            self.raft.runtime_config().elect(true);
        };
        // In openraft's transfer, the successor waits for all entries.
        let skip_entries = async {
            if stalled_for >= timing.hello_timeout() {
                self.send_transfer(view, to, to).await;
            }
        };
        tokio::join!(self.hand_over(to), abstain, skip_entries).0
    }

    /// Returns the pause before the next attempt. A node that cannot be called never learns who leads after it.
    async fn hand_over(&self, to: u64) -> Duration {
        self.record_giving_way();
        match self.transfer_to(to, true, self.deadline()).await {
            Err(error) if self.live.leader().role() == Role::Leader => {
                tracing::warn!(%error, "could not transfer leadership");
                HAND_OVER_PAUSE
            }
            _ => Duration::ZERO,
        }
    }

    pub(super) fn deadline(&self) -> std::time::Instant {
        (self.local.now() + self.local.timing().disk_reply_timeout()).into_std()
    }

    /// Lets the followers campaign if too few answer for a transfer, and returns whether it did. The silent voters may be
    /// dead, or only cut off from this node. Pre-votes find that out: if they fail, the term continues.
    async fn release_followers_if_too_few(&self, view: &LeaderView, can_vote: bool) -> bool {
        if view.check_can_elect(can_vote).is_ok() {
            return false;
        }
        self.record_giving_way();
        let followers = view.members.voters.intersection(&view.alive);
        let followers = followers.filter(|id| **id != self.local.node_id());
        join_all(followers.map(|id| self.send_transfer(view, *id, NO_NODE))).await;
        true
    }

    /// Tells one follower that `to` may campaign with the log that it has.
    async fn send_transfer(&self, view: &LeaderView, follower: u64, to: u64) {
        let vote = Vote::new_committed(view.term, self.local.node_id());
        let (mut network, record) = (self.network.clone(), &view.members.nodes[&follower]);
        let mut peer = network.new_heartbeat_client(follower, record).await;
        let request = TransferLeaderRequest::new(vote, to, None);
        // The transport has its own timeouts.
        let result = peer
            .transfer_leader(request, RPCOption::new(Duration::ZERO))
            .await;
        tracing::debug!(peer = follower, ?result, "asked a follower to campaign");
    }
}

/// Says why a leader with broken links serves no caller. `None` while it serves some, because it must then stay ready.
fn describe_outage(
    leader: u64,
    links: &Links,
    stalled_for: Duration,
    has_clients: bool,
) -> Option<String> {
    let cut_off = links.cut_off_from(leader);
    if stalled_for >= STUCK_AFTER {
        return Some(format!(
            "the leader, node {leader}, cannot commit, because large packets or new connections between it and the \
             nodes {cut_off:?} are lost or late: check the MTU, firewalls and the CPU time of the nodes"
        ));
    }
    // The only follower may be the one with the firewall.
    (links.is_unreachable(leader) && !has_clients).then(|| {
        format!(
            "the leader, node {leader}, cannot be called by the nodes {cut_off:?} in time: check firewalls and the CPU time \
             of the nodes"
        )
    })
}
