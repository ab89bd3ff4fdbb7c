//! Selects the node for the next attempt. Pure: the time is an argument.
//!
//! The leader comes first if it is known, which saves a hop. The configured endpoints follow in turn, and then the
//! other members of the cluster. A node that could not be reached comes last for a while, and the client ignores
//! hints that name it: a follower may continue to name a leader that has failed or that this client cannot reach,
//! and each such hint would cost a timeout.
//!
//! Once some endpoints are outdated, the others take turns with the members. An outdated endpoint is tried only during a
//! lasting outage, because a timeout at each machine that is gone would outlast a lease.

use std::time::Duration;

use crate::base::address::Address;
use crate::base::clock::BootInstant;

/// How long a node that could not be reached comes last. Other nodes forward calls in the meantime. The time doubles
/// with each further failure, because this client also follows hints to addresses that it may never reach. It does not
/// while all nodes are silent: after such an outage, the calls must soon return to the leader.
pub(crate) const UNREACHABLE_FOR: Duration = Duration::from_secs(2);
const UNREACHABLE_FOR_MAX: Duration = Duration::from_secs(32);

/// The maximum number of unreachable nodes, of distrusted nodes and of members that the client remembers.
/// Responses can name any number of addresses.
pub(crate) const REMEMBERED_MAX: usize = 64;

/// One outdated endpoint is tried after this many failed rounds, if they take longer than an election. The rounds alone
/// would not do: many concurrent calls complete them at once.
const OUTAGE_ROUNDS: usize = 4;
const OUTAGE_TIME_MIN: Duration = Duration::from_secs(2);

/// An outage is over after this time without a failure. A call that waits in a queue gets no response that would end it.
const OUTAGE_PAUSE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Router {
    configured: Vec<Address>,
    /// The members of the cluster that are not configured. The one that has failed last comes last.
    members: Vec<Address>,
    /// The configured endpoints that no longer lead to a member, in the same order.
    outdated: Vec<Address>,
    /// All other endpoints and the members, in the same order. Empty unless an endpoint is outdated.
    current: Vec<Address>,
    outage: Option<Outage>,
    leader: Option<Address>,
    /// Whether to follow hints that name neither a configured endpoint nor a known member.
    follows_any_hint: bool,
    /// The last hint was such a one, and was not followed.
    has_ignored_hint: bool,
    /// The highest term of a leader hint. A node that lags behind may name an earlier leader.
    term: u64,
    /// The configured endpoint that is tried next.
    next_index: usize,
    unreachable: Vec<UnreachableNode>,
    /// Addresses from hints that belong to another cluster. Hints that name them are ignored.
    distrusted: Vec<Address>,
    /// The first two nodes that have been silent since the last response.
    silent: Vec<Address>,
}

/// The failures since the last success, or since an outdated endpoint was tried. They are counted over all calls, because
/// each renewal is a call with one attempt.
#[derive(Debug, Clone, Copy)]
struct Outage {
    failures: usize,
    first: BootInstant,
    last: BootInstant,
}

#[derive(Debug)]
struct UnreachableNode {
    address: Address,
    until: BootInstant,
    /// How long it was avoided after the last failure.
    avoided_for: Duration,
    /// Whether another node has answered since that failure.
    fails_alone: bool,
}

impl Router {
    /// `configured` has at least one address; `start` selects the first one to be tried.
    pub(crate) fn new(configured: Vec<Address>, start: usize) -> Self {
        let next_index = start % configured.len().max(1);
        Self {
            configured,
            members: Vec::new(),
            outdated: Vec::new(),
            current: Vec::new(),
            outage: None,
            leader: None,
            follows_any_hint: true,
            has_ignored_hint: false,
            term: 0,
            next_index,
            unreachable: Vec::new(),
            distrusted: Vec::new(),
            silent: Vec::new(),
        }
    }

    /// Ignores all leaders that are neither configured nor known members.
    pub(crate) fn keep_to_known_nodes(&mut self) {
        self.follows_any_hint = false;
    }

    pub(crate) fn configured(&self) -> &[Address] {
        &self.configured
    }

    pub(crate) fn members(&self) -> &[Address] {
        &self.members
    }

    pub(crate) fn outdated(&self) -> &[Address] {
        &self.outdated
    }

    pub(crate) fn leader(&self) -> Option<&Address> {
        self.leader.as_ref()
    }

    /// Returns whether the leader is neither configured nor a known member.
    pub(crate) fn has_unknown_leader(&self) -> bool {
        self.has_ignored_hint || !self.leader.iter().all(|leader| self.is_known(leader))
    }

    fn is_known(&self, address: &Address) -> bool {
        self.configured.contains(address) || self.members.contains(address)
    }

    /// The next node in a round that has already tried `tried`. `None` ends the round.
    pub(crate) fn next(&self, tried: &[Address], now: BootInstant) -> Option<Address> {
        let untried = |address: &&Address| !tried.contains(address);
        if let Some(leader) = self.leader.as_ref().filter(untried) {
            return Some(leader.clone());
        }
        let reachable = self.first_reachable(tried, now);
        reachable.or_else(|| self.in_turn().find(untried)).cloned()
    }

    /// The nodes that each round tries even if they are unreachable, beginning with the one whose turn it is.
    fn in_turn(&self) -> impl Iterator<Item = &Address> {
        let (before, after) = match self.current.is_empty() {
            true => self.configured.split_at(self.next_index),
            false => self.current.split_at(0),
        };
        after.iter().chain(before)
    }

    fn first_reachable(&self, tried: &[Address], now: BootInstant) -> Option<&Address> {
        let due = self.due_outdated(now).filter(|it| !tried.contains(it));
        due.or_else(|| {
            self.in_turn()
                .chain(&self.members)
                .find(|address| !tried.contains(address) && !self.is_unreachable(address, now))
        })
    }

    /// The outdated endpoint whose turn it is, if the other nodes have failed for long enough.
    fn due_outdated(&self, now: BootInstant) -> Option<&Address> {
        let outage = self.outage_at(now)?;
        let is_due = outage.failures >= OUTAGE_ROUNDS * self.current.len()
            && outage.last.since(outage.first) >= OUTAGE_TIME_MIN;
        self.outdated.first().filter(|_| is_due)
    }

    fn outage_at(&self, now: BootInstant) -> Option<Outage> {
        self.outage
            .filter(|outage| now.since(outage.last) < OUTAGE_PAUSE_MAX)
    }

    /// The next node for a call that any node can serve: the configured endpoints in turn. The leader comes
    /// before unreachable endpoints, and is tried even if it is not configured.
    pub(crate) fn next_any(&self, tried: &[Address], now: BootInstant) -> Option<Address> {
        let untried = |address: &&Address| !tried.contains(address);
        self.first_reachable(tried, now)
            .or_else(|| self.leader.as_ref().filter(untried))
            .or_else(|| self.in_turn().find(untried))
            .cloned()
    }

    /// Records a leader hint, with its term if known. Ignores hints with an older term, without a usable
    /// address, or that name an unreachable or distrusted node.
    pub(crate) fn learn_leader(&mut self, hint: &str, term: Option<u64>, now: BootInstant) {
        if term.is_some_and(|term| term < self.term) {
            return;
        }
        self.term = term.unwrap_or(self.term);
        if self
            .leader
            .as_ref()
            .is_some_and(|leader| leader.as_str() == hint)
        {
            return;
        }
        let Ok(address) = hint.parse::<Address>() else {
            return;
        };
        self.has_ignored_hint = !self.follows_any_hint && !self.is_known(&address);
        if self.has_ignored_hint {
            self.leader = None;
        } else if !self.is_unreachable(&address, now) && !self.distrusted.contains(&address) {
            self.leader = Some(address);
        }
    }

    /// Replaces the known members of the cluster.
    pub(crate) fn learn_members<'a>(&mut self, addresses: impl Iterator<Item = &'a str>) {
        let members = addresses.filter_map(|address| address.parse::<Address>().ok());
        let members = members.filter(|address| {
            !self.configured.contains(address) && !self.distrusted.contains(address)
        });
        let members = members.take(REMEMBERED_MAX).collect();
        replace_in_order(&mut self.members, members);
        if !self.follows_any_hint && !self.leader.iter().all(|leader| self.is_known(leader)) {
            self.leader = None;
        }
    }

    /// Replaces the outdated endpoints. Call it after each change of the members.
    pub(crate) fn learn_outdated(&mut self, outdated: Vec<Address>) {
        let nodes = self.configured.iter().chain(&self.members);
        let current = nodes.filter(|node| !outdated.is_empty() && !outdated.contains(node));
        replace_in_order(&mut self.current, current.cloned().collect());
        replace_in_order(&mut self.outdated, outdated);
    }

    /// `address` did not process a request: it is no longer taken for the leader, and the next node gets its turn.
    pub(crate) fn skip(&mut self, address: &Address, now: BootInstant) {
        self.end_turn(address);
        let earlier = self.outage_at(now);
        self.outage = self.current.contains(address).then(|| Outage {
            failures: earlier.map_or(1, |outage| outage.failures.saturating_add(1)),
            first: earlier.map_or(now, |outage| outage.first),
            last: now,
        });
    }

    /// A node has processed a request.
    pub(crate) fn end_outage(&mut self) {
        self.outage = None;
    }

    fn end_turn(&mut self, address: &Address) {
        if self.leader.as_ref() == Some(address) {
            self.leader = None;
        }
        for nodes in [&mut self.members, &mut self.outdated, &mut self.current] {
            if let Some(index) = nodes.iter().position(|node| node == address) {
                nodes[index..].rotate_left(1);
            }
        }
        if self.configured.get(self.next_index) == Some(address) {
            self.next_index = (self.next_index + 1) % self.configured.len();
        }
    }

    /// `address` could not be reached: skips it, and tries it last for a while.
    pub(crate) fn mark_unreachable(&mut self, address: &Address, now: BootInstant) {
        self.skip(address, now);
        // Other members may be left out while they are avoided, although they may be the only way to the cluster.
        let longest = match self.configured.contains(address) {
            true => UNREACHABLE_FOR_MAX,
            false => UNREACHABLE_FOR,
        };
        let known = |node: &&mut UnreachableNode| node.address == *address;
        if let Some(node) = self.unreachable.iter_mut().find(known) {
            // Calls that fail at the same time count as one failure.
            if node.until <= now {
                if std::mem::take(&mut node.fails_alone) {
                    node.avoided_for = (node.avoided_for * 2).min(longest);
                }
                node.until = now.plus(node.avoided_for);
            }
            return;
        }
        if self.unreachable.len() >= REMEMBERED_MAX {
            self.unreachable.retain(|node| node.until > now);
        }
        if self.unreachable.len() < REMEMBERED_MAX {
            self.unreachable.push(UnreachableNode {
                address: address.clone(),
                until: now.plus(UNREACHABLE_FOR),
                avoided_for: UNREACHABLE_FOR,
                fails_alone: false,
            });
        }
    }

    /// An attempt at `address` has timed out, or has ended without a response of the node. Returns the other nodes if it is the
    /// second such node since the last response: a NAT may have forgotten all connections, and a timeout at each of five nodes
    /// can outlast a lease.
    pub(crate) fn suspects_after_silence(&mut self, address: &Address) -> Vec<Address> {
        if self.silent.len() == 2 || self.silent.contains(address) {
            return Vec::new();
        }
        self.silent.push(address.clone());
        let nodes = self.configured.iter().chain(&self.members);
        let is_suspect = |node: &&Address| self.silent.len() == 2 && !self.silent.contains(node);
        nodes.filter(is_suspect).cloned().collect()
    }

    /// `address` has answered.
    pub(crate) fn mark_reachable(&mut self, address: &Address) {
        self.silent.clear();
        self.unreachable.retain(|node| node.address != *address);
        for node in &mut self.unreachable {
            node.fails_alone = true;
        }
    }

    /// Ignores hints that name `address`, because it belongs to another cluster. Returns false if it is a
    /// configured endpoint, which is a configuration error.
    pub(crate) fn distrust(&mut self, address: &Address) -> bool {
        if self.configured.contains(address) {
            return false;
        }
        self.end_turn(address);
        self.members.retain(|member| member != address);
        self.current.retain(|node| node != address);
        if self.distrusted.len() < REMEMBERED_MAX && !self.distrusted.contains(address) {
            self.distrusted.push(address.clone());
        }
        true
    }

    /// Forgets the leader and the members, because the cluster was replaced by another one.
    pub(crate) fn forget_cluster(&mut self) {
        self.leader = None;
        self.term = 0;
        self.members.clear();
        self.learn_outdated(Vec::new());
        self.distrusted.clear();
    }

    fn is_unreachable(&self, address: &Address, now: BootInstant) -> bool {
        self.unreachable
            .iter()
            .any(|node| node.address == *address && node.until > now)
    }
}

/// Replaces `nodes`. Those that stay keep their order, and new ones come first, because they have not failed.
fn replace_in_order(nodes: &mut Vec<Address>, mut new: Vec<Address>) {
    new.sort_by_key(|node| nodes.iter().position(|known| known == node));
    *nodes = new;
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: BootInstant = BootInstant::from_boot(Duration::from_secs(100));

    fn at(port: u16) -> Address {
        format!("127.0.0.1:{port}").parse().unwrap()
    }

    fn three() -> Router {
        Router::new(vec![at(1), at(2), at(3)], 0)
    }

    #[test]
    fn a_round_tries_the_leader_first_and_each_node_once() {
        let mut router = three();
        router.learn_leader("127.0.0.1:2", None, NOW);
        let mut tried = Vec::new();
        while let Some(next) = router.next(&tried, NOW) {
            tried.push(next);
        }
        assert_eq!(tried, [at(2), at(1), at(3)]);
    }

    #[test]
    fn a_call_for_any_node_prefers_configured_endpoints_to_the_leader() {
        let mut router = three();
        router.learn_leader("127.0.0.1:9", None, NOW);
        assert_eq!(router.next_any(&[], NOW), Some(at(1)));
        router.mark_unreachable(&at(1), NOW);
        assert_eq!(router.next_any(&[], NOW), Some(at(2)));
        let tried = [at(2), at(3)];
        assert_eq!(router.next_any(&tried, NOW), Some(at(9)));
        let tried = [at(2), at(3), at(9)];
        assert_eq!(router.next_any(&tried, NOW), Some(at(1)));
    }

    #[test]
    fn a_leader_outside_the_list_is_followed() {
        let mut router = three();
        router.learn_leader("127.0.0.1:9", None, NOW);
        assert_eq!(router.next(&[], NOW), Some(at(9)));
        router.skip(&at(9), NOW);
        assert_eq!(router.next(&[], NOW), Some(at(1)));
    }

    #[test]
    fn a_hint_to_an_unreachable_node_is_not_followed_again_for_a_while() {
        let mut router = three();
        router.learn_leader("127.0.0.1:9", None, NOW);
        router.mark_unreachable(&at(9), NOW);
        router.learn_leader("127.0.0.1:9", None, NOW);
        assert_eq!(router.next(&[], NOW), Some(at(1)));
        let later = NOW.plus(UNREACHABLE_FOR);
        router.learn_leader("127.0.0.1:9", None, later);
        assert_eq!(router.next(&[], later), Some(at(9)));
    }

    #[test]
    fn a_member_that_is_not_configured_is_tried_again_soon() {
        let mut router = Router::new(vec![at(1)], 0);
        router.learn_members(["127.0.0.1:2"].into_iter());
        let mut now = NOW;
        for _ in 0..5 {
            router.mark_unreachable(&at(2), now);
            assert_eq!(router.next(&[at(1)], now), None);
            now = now.plus(UNREACHABLE_FOR);
            assert_eq!(router.next(&[at(1)], now), Some(at(2)));
        }
    }

    #[test]
    fn unreachable_nodes_come_last_and_are_still_tried() {
        let mut router = three();
        router.mark_unreachable(&at(1), NOW);
        router.mark_unreachable(&at(2), NOW);
        assert_eq!(router.next(&[], NOW), Some(at(3)));
        assert!(router.next(&[at(3)], NOW).is_some());
    }

    #[test]
    fn a_node_that_keeps_failing_is_avoided_for_longer_each_time() {
        let mut router = three();
        let mut now = NOW;
        for seconds in [2, 4, 8, 16, 32, 32] {
            router.mark_unreachable(&at(1), now);
            router.mark_unreachable(&at(1), now);
            let end = now.plus(Duration::from_secs(seconds));
            assert!(router.is_unreachable(&at(1), end.minus(Duration::from_millis(1))));
            assert!(!router.is_unreachable(&at(1), end), "after {seconds} s");
            router.mark_reachable(&at(2));
            now = end;
        }
        router.mark_reachable(&at(1));
        router.mark_unreachable(&at(1), now);
        assert!(!router.is_unreachable(&at(1), now.plus(UNREACHABLE_FOR)));
    }

    #[test]
    fn the_client_returns_to_the_leader_soon_after_an_outage_of_all_nodes() {
        let (mut router, mut now) = (three(), NOW);
        for _ in 0..8 {
            for node in 1..=3 {
                router.mark_unreachable(&at(node), now);
            }
            now = now.plus(UNREACHABLE_FOR);
        }
        router.mark_reachable(&at(1));
        router.learn_leader("127.0.0.1:3", None, now);
        assert_eq!(router.next(&[], now), Some(at(3)));
    }

    #[test]
    fn members_are_tried_after_the_configured_endpoints() {
        let mut router = Router::new(vec![at(1)], 0);
        router.learn_members(["127.0.0.1:1", "127.0.0.1:2", "", "127.0.0.1:3"].into_iter());
        assert_eq!(router.next(&[], NOW), Some(at(1)));
        router.mark_unreachable(&at(1), NOW);
        assert_eq!(router.next(&[], NOW), Some(at(2)));
        router.mark_unreachable(&at(2), NOW);
        assert_eq!(router.next(&[], NOW), Some(at(3)));
        assert!(router.distrust(&at(3)), "it belongs to another cluster");
        assert_eq!(router.next(&[], NOW), Some(at(1)));
        assert_eq!(
            router.next(&[at(1)], NOW),
            None,
            "a failed member costs no further timeout"
        );
    }

    /// Nodes 4 and 5 have replaced the endpoints 1 and 2.
    fn replace_two(router: &mut Router) {
        router.learn_members(["127.0.0.1:3", "127.0.0.1:4", "127.0.0.1:5"].into_iter());
        router.learn_outdated(vec![at(1), at(2)]);
    }

    /// The nodes of 30 renewals that fail at once, `pause` apart, while the same list arrives again and again.
    fn failing_renewals(pause: Duration) -> Vec<Address> {
        let mut router = three();
        let renew = |count| {
            let now = NOW.plus(pause * count);
            replace_two(&mut router);
            let node = router.next(&[], now).unwrap();
            router.skip(&node, now);
            node
        };
        (0..30).map(renew).collect()
    }

    #[test]
    fn only_a_lasting_outage_leads_to_outdated_endpoints_and_to_one_at_a_time() {
        let rounds = |count| vec![[3, 4, 5].map(at); count].concat();
        assert_eq!(failing_renewals(Duration::from_millis(30)), rounds(10));
        assert_eq!(failing_renewals(OUTAGE_PAUSE_MAX), rounds(10));
        let expected = [rounds(4), vec![at(1)], rounds(4), vec![at(2)]].concat();
        assert_eq!(failing_renewals(Duration::from_secs(1))[..26], expected);
    }

    #[test]
    fn a_round_has_unreachable_members_instead_of_outdated_endpoints() {
        for next in [Router::next, Router::next_any] {
            let mut router = three();
            replace_two(&mut router);
            router.mark_unreachable(&at(4), NOW);
            let mut tried = Vec::new();
            while let Some(node) = next(&router, &tried, NOW) {
                tried.push(node);
            }
            assert_eq!(tried, [3, 5, 4].map(at));
        }
    }

    #[test]
    fn members_take_turns_although_their_list_is_read_again() {
        let mut router = Router::new(vec![at(1)], 0);
        router.mark_unreachable(&at(1), NOW);
        for port in [2, 3, 2] {
            router.learn_members(["127.0.0.1:2", "127.0.0.1:3"].into_iter());
            assert_eq!(router.next(&[], NOW), Some(at(port)));
            router.skip(&at(port), NOW);
        }
    }

    #[test]
    fn a_hint_to_another_cluster_is_never_followed_again() {
        let mut router = three();
        router.learn_leader("127.0.0.1:9", None, NOW);
        assert!(router.distrust(&at(9)));
        router.learn_leader("127.0.0.1:9", None, NOW.plus(UNREACHABLE_FOR * 10));
        assert_eq!(router.next(&[], NOW), Some(at(1)));
        assert!(
            !router.distrust(&at(1)),
            "a configured endpoint is always tried"
        );
    }

    #[test]
    fn a_hint_with_an_older_term_is_not_followed() {
        let mut router = three();
        router.learn_leader("127.0.0.1:2", Some(5), NOW);
        router.learn_leader("127.0.0.1:3", Some(4), NOW);
        assert_eq!(router.leader(), Some(&at(2)));
        router.learn_leader("127.0.0.1:3", Some(6), NOW);
        assert_eq!(router.leader(), Some(&at(3)));
    }

    #[test]
    fn a_hint_without_a_usable_address_changes_nothing() {
        let mut router = three();
        for hint in ["", "nonsense", "0.0.0.0:0", "https://x:1"] {
            router.learn_leader(hint, None, NOW);
        }
        assert_eq!(router.leader(), None);
    }
}
