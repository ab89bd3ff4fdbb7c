//! Transfers the leadership away from a leader with a *gray failure*: one that still sends heartbeats, but cannot serve.
//!
//! Raft replaces a leader only when its heartbeats stop. They continue if its disk is stuck or nearly full, if a firewall
//! drops the calls to it, or if its large packets are lost. Suppose that the leader's network loses all packets above 1,400
//! bytes. Its small heartbeats arrive every 50 ms, so no follower campaigns. But a batch of entries never arrives, so nothing
//! is committed, and within 30 s every holder with the default TTL has lost its lock. The other two nodes could have served.
//!
//! So the leader watches itself, and *hands over*: it chooses a successor, and starts a leadership transfer (`transfer`).
//! Each transfer interrupts the cluster, so a test must first confirm the symptom. The times are those of the default
//! settings.
//!
//! # Faults of the disk
//!
//! | symptom | test | action |
//! |---|---|---|
//! | A write has not ended after 3 s ([`STUCK_AFTER`]). | The disk is still stuck 100 ms later. After a pause of the whole process, a write only looks old. | Transfer to a voter whose disk is healthy. |
//! | The disk is nearly full. | It still is 1.5 s later. By then, the followers have checked their own disks. | Transfer to a voter whose disk is healthy. |
//!
//! # Faults of the network
//!
//! A leader whose heartbeats reach a majority watches for two symptoms:
//!
//! - **Unanswered calls.** Followers report that their calls to the leader get no response. The leader and the followers that
//!   report no such problem are too few for a majority.
//! - **A stall.** The oldest uncommitted entry has waited for 1 s (`hello_timeout`).
//!
//! Load and slow disks cause these symptoms too, and a transfer would not cure those. So the leader tests the links
//! (`network::links`): each voter makes a large call to each other one, on a new connection. These calls wait for no disk and
//! in no queue of callers. They do need CPU time, so a node that has hardly any fails the test too, and the log names both
//! causes.
//!
//! A fault is confirmed if a symptom lasts through two tests, and in both the leader lacks working links to a majority. Each
//! test takes at least `hello_timeout`. The action depends on whether the leader still serves any caller:
//!
//! | occasion | condition | action |
//! |---|---|---|
//! | [`Occasion::NetworkFault`] | The fault is no outage. | Transfer to a voter that has working links to a majority. |
//! | [`Occasion::Outage`] | The stall has lasted 3 s ([`STUCK_AFTER`]), or neither followers nor clients reach the leader. | Also accept a successor that lags or has a bad disk. It need not be callable, if its own calls reach a majority. If none takes over, log an error, and let the leader and its followers report that they are not ready. |
//!
//! A stall alone always ends as an outage, because it is 3 s old after the two tests. On both occasions, the old leader does
//! not campaign for 2.1 s. After a stall, it also tells the successor not to wait for the missing entries.
//!
//! # If a transfer cannot succeed
//!
//! The successor may need the old leader's vote, which that node cannot give if its disk is stuck or the successor cannot
//! reach it. The leader then starts no transfer, and only *releases* its followers. They stop honoring the leader's lease,
//! during which they would neither campaign nor vote, and request pre-votes. If they reach a majority without the leader,
//! they elect a new one. Otherwise the term continues, but their lease stays lifted until their vote changes. `leader_exit`
//! explains what that can cost.
//!
//! # Invariants
//!
//! - **The successor is free of the fault that causes the transfer** (`successor`). So the leadership does not move back and
//!   forth, and it stays where it is if all voters have the fault. Only an outage lowers this bar, because an attempt then
//!   interrupts nothing.
//! - **The successor must win an ordinary election**, in which the voters compare their logs with its log. So a wrong
//!   diagnosis costs an election, but no committed entry. A successor that does not wait for the missing entries can lose
//!   only uncommitted ones, for which no caller has received a successful response.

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

/// The pause after the end of a failed hand-over, because each one interrupts the cluster. An outage ignores it.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(10);

/// For this long after an acquire or renewal, clients count as able to reach the leader. With the default TTL, a holder calls
/// three times as often.
///
/// Any call keeps the leader ready for this long, because a load balancer sends no further calls to a node that is not. For
/// the choice of a successor, only calls during the fault count: otherwise a real outage would last for a whole lease.
const CLIENT_SILENCE_MAX: Duration = Duration::from_secs(30);

/// A leader's wait for the next commit.
#[derive(Default)]
struct Stall {
    /// The leader's term, and the index of its oldest uncommitted entry. `None` if it has no such entry, or no quorum.
    entry: Option<(u64, u64)>,
    /// When `entry` got its value; `Some` exactly if `entry` is. Each commit restarts it, so a busy leader has no long stall.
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

    /// Returns a successor that answers now and can be elected. If an election would need this node's vote and its disk is
    /// stuck, this releases the followers instead, and returns `None`.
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

    /// Watches for faults of the network. If no other node takes over in an outage, it records the fault in `liveness`, so
    /// that this node and its followers report that they are not ready.
    pub(in crate::raft) async fn hand_over_on_network_faults(self) {
        let liveness = self.live.liveness();
        let (mut stall, own_id) = (Stall::default(), self.local.node_id());
        let [mut paused_until, mut has_clients_until, mut ready_until] = [self.local.now(); 3];
        loop {
            let found = self.find_network_fault(&mut stall).await;
            let (was_called, now) = (liveness.take_client_calls(), self.local.now());
            if was_called {
                ready_until = now + CLIENT_SILENCE_MAX;
            }
            let Some((view, links)) = found else {
                liveness.set_leader_fault(None);
                sleep(CHECK_INTERVAL).await;
                continue;
            };
            if was_called {
                has_clients_until = ready_until;
            }
            let outage = |until| describe_outage(own_id, &links, stall.age(now), now < until);
            let successor = match outage(has_clients_until) {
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
                    let pause = self.hand_over_and_abstain(&view, to, stall.age(now)).await;
                    paused_until = self.local.now() + pause;
                }
                if self.local.term() > view.term {
                    continue;
                }
            }
            let fault = outage(ready_until);
            if let Some(why) = fault.as_ref().filter(|_| liveness.leader_fault().is_none()) {
                tracing::error!(why, "no node can serve");
            }
            liveness.set_leader_fault(fault);
        }
    }

    /// Returns the result of the second test if this leader has symptoms throughout two tests of the links, and fails both. A
    /// single test would not be enough, because one lost packet can fail it.
    async fn find_network_fault(&self, stall: &mut Stall) -> Option<(LeaderView, Links)> {
        let limit = self.local.timing().hello_timeout();
        let (mut view, mut failed) = (self.view_with_symptoms(stall)?, None);
        for _ in 0..2 {
            // Refused connections fail at once. The sleep keeps the tests apart, so that a brief fault cannot fail both.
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

    /// Like [`Self::hand_over`], but keeps this node out of the election, and allows for entries that may never arrive.
    async fn hand_over_and_abstain(
        &self,
        view: &LeaderView,
        to: u64,
        stalled_for: Duration,
    ) -> Duration {
        let timing = self.local.timing();
        // This node's own calls may work and its log is the longest, so it could win again. `elect(false)` only stops its
        // election timer: it still votes.
        let abstain = async {
            self.raft.runtime_config().elect(false);
            sleep(2 * timing.failover_timeout()).await;
            self.raft.runtime_config().elect(true);
        };
        // openraft's request tells the successor to wait for the leader's last entry, which may never arrive after a stall.
        // So a second request tells it to campaign with the log that it has. Their order does not matter: a campaign changes
        // the successor's vote, and it then ignores the other request.
        let skip_entries = async {
            if stalled_for >= timing.hello_timeout() {
                self.send_transfer(view, to, to).await;
            }
        };
        tokio::join!(self.hand_over(to), abstain, skip_entries).0
    }

    /// Transfers the leadership to `to`, and returns the pause before the next attempt.
    ///
    /// An error counts as a failure only if this node still leads. A node that cannot be called never learns who leads after
    /// it, so its wait times out even if the transfer has succeeded.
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

    /// Releases the followers if this node cannot vote and too few others answer to elect a successor. Returns whether it
    /// did. The silent voters may be dead, or only cut off from this node. Pre-votes find that out: if they fail, the term
    /// continues.
    ///
    /// This node need not abstain. It remains the leader until it learns of a later term, and a leader that has started no
    /// transfer does not campaign.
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

    /// Sends one follower a transfer request that names no entry to wait for. If `to` is that follower, it campaigns at once.
    /// If `to` is [`NO_NODE`], the request is a release: the follower lifts the lease and requests pre-votes.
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
    // The followers' reports alone do not prove an outage. Suppose that one of three nodes is down, and the only follower
    // reaches neither the leader's peer port nor its client port. A firewall at the leader may drop incoming calls, and then
    // no client is served. But a firewall at the follower that drops outgoing calls causes the same report. In that case the
    // leader still commits over the connections that it has opened, and serves the clients that call it directly. Declaring
    // an outage would make it unready, and load balancers would remove the only node that works. So a recent acquire or
    // renewal counts as proof that clients reach the leader.
    (links.is_unreachable(leader) && !has_clients).then(|| {
        format!(
            "the leader, node {leader}, cannot be called by the nodes {cut_off:?} in time: check firewalls and the CPU time \
             of the nodes"
        )
    })
}
