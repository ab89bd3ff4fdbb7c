//! The lists of members that the client has read, and what they say about its endpoints.
//!
//! An endpoint is *outdated* if no member advertises it, and it has not answered as a present member, as an alias or a proxy
//! does. The router avoids such endpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fencepost_proto::v1::Member;

use super::router::REMEMBERED_MAX;
use crate::base::address::Address;
use crate::base::clock::BootInstant;

/// The least time between two checks of one new address.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// What the client knows about the lists of members so far. The router has their addresses.
#[derive(Default)]
pub(crate) struct MemberLists {
    /// When the last read began. `None` before the first list, and so always if the client does not follow the members.
    pub(crate) read_at: Option<BootInstant>,
    /// The applied index of the last list.
    pub(crate) applied_index: Option<u64>,
    /// The last current list.
    pub(crate) members: Vec<Member>,
    /// The endpoints whose last answer came from a node that advertises another address, with the id of that node.
    aliases: BTreeMap<Address, u64>,
    /// The endpoints that have ever answered for this cluster, or that a member has advertised.
    pub(crate) confirmed: BTreeSet<Address>,
    /// An endpoint has answered as the member that advertises it, so there is no proxy or translated port.
    pub(crate) is_direct: bool,
    /// The addresses of members that are no endpoints. Only a client that detects proxies checks them.
    checks: BTreeMap<Address, Check>,
    pub(crate) has_warned: bool,
}

/// Whether an address has answered for this cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Check {
    BegunAt(BootInstant),
    Passed,
}

pub(crate) fn advertises(member: &Member, address: &Address) -> bool {
    member.client_address.eq_ignore_ascii_case(address.as_str())
}

impl MemberLists {
    /// Accepts any next list, because the cluster was replaced by another one.
    pub(crate) fn forget_cluster(&mut self) {
        self.applied_index = None;
        self.members.clear();
        self.aliases.clear();
        self.confirmed.clear();
        self.checks.clear();
    }

    /// Returns the addresses of members that need a check at `now`, and forgets those of former members. Behind a proxy,
    /// there are none.
    pub(crate) fn begin_checks(&mut self, endpoints: &[Address], now: BootInstant) -> Vec<Address> {
        let members = self.members.iter().filter(|_| self.is_direct);
        let others = members.filter(|member| !endpoints.iter().any(|it| advertises(member, it)));
        let others = others.filter_map(|member| member.client_address.parse().ok());
        let mut others: Vec<Address> = others.take(REMEMBERED_MAX).collect();
        self.checks.retain(|address, _| others.contains(address));
        others.retain(|address| match self.checks.get(address) {
            Some(Check::Passed) => false,
            Some(Check::BegunAt(at)) => now.since(*at) >= CHECK_INTERVAL,
            None => true,
        });
        let begun = others.iter().map(|it| (it.clone(), Check::BegunAt(now)));
        self.checks.extend(begun);
        others
    }

    pub(crate) fn pass_check(&mut self, address: &Address) {
        if let Some(check) = self.checks.get_mut(address) {
            *check = Check::Passed;
        }
    }

    /// The addresses that have passed their check.
    pub(crate) fn checked(&self) -> impl Iterator<Item = &str> {
        let passed = self.checks.iter().filter(|(_, it)| **it == Check::Passed);
        passed.map(|(address, _)| address.as_str())
    }

    /// Returns whether the endpoint has led to this cluster, and is outdated now. Any server may have its address by now.
    /// At an endpoint that has never led here, another cluster is a mistake in the settings.
    pub(crate) fn has_left(&self, endpoint: &Address) -> bool {
        self.confirmed.contains(endpoint)
            && !self.outdated(std::slice::from_ref(endpoint)).is_empty()
    }

    /// Records that the node `node_id` has sent the list `members` through `endpoint`.
    pub(crate) fn record_sender(&mut self, endpoint: &Address, node_id: u64, members: &[Member]) {
        let is_sender = |member: &Member| member.node_id == node_id && advertises(member, endpoint);
        if members.iter().any(is_sender) {
            self.is_direct = true;
            self.aliases.remove(endpoint);
        } else {
            self.aliases.insert(endpoint.clone(), node_id);
        }
    }

    pub(crate) fn outdated(&self, endpoints: &[Address]) -> Vec<Address> {
        if !self.is_direct || self.members.is_empty() {
            return Vec::new();
        }
        let leads_to = |endpoint, member: &Member| {
            advertises(member, endpoint) || self.aliases.get(endpoint) == Some(&member.node_id)
        };
        let is_outdated = |endpoint| !self.members.iter().any(|it| leads_to(endpoint, it));
        let outdated = endpoints.iter().filter(|endpoint| is_outdated(*endpoint));
        outdated.cloned().collect()
    }

    /// Returns whether some member is not among the `endpoints`.
    pub(crate) fn has_others(&self, endpoints: &[Address]) -> bool {
        let is_endpoint = |member| endpoints.iter().any(|it| advertises(member, it));
        !self.members.iter().all(is_endpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The outdated ones among the endpoints `a:1` and `b:1`, which have answered as the nodes 1 and 2 with the list `first`.
    /// The members of a list have the ids 1, 2 and so on, and `-` has left.
    fn outdated(first: &str, last: &str) -> Vec<String> {
        let members = |list: &str| -> Vec<Member> {
            let present = list.split(' ').zip(1..).filter(|(it, _)| *it != "-");
            let member = |(address, node_id): (&str, u64)| Member {
                node_id,
                client_address: address.to_owned(),
                ..Member::default()
            };
            present.map(member).collect()
        };
        let endpoints = ["a:1", "b:1"].map(|endpoint| endpoint.parse().unwrap());
        let mut lists = MemberLists::default();
        for (endpoint, node_id) in endpoints.iter().zip(1..) {
            lists.record_sender(endpoint, node_id, &members(first));
        }
        lists.members = members(last);
        let outdated = lists.outdated(&endpoints);
        outdated.iter().map(Address::to_string).collect()
    }

    #[test]
    fn an_endpoint_is_outdated_when_its_member_leaves_or_moves() {
        assert!(outdated("a:1 b:1", "A:1 b:1 c:1").is_empty());
        assert_eq!(outdated("a:1 b:1", "- b:1 c:1"), ["a:1"]);
        assert_eq!(outdated("a:1 b:1", "a:1 c:1"), ["b:1"]);
    }

    #[test]
    fn an_alias_is_outdated_only_when_its_member_leaves() {
        assert!(outdated("a:1 c:1", "a:1 c:1").is_empty());
        assert_eq!(outdated("a:1 c:1", "a:1 - d:1"), ["b:1"]);
    }

    #[test]
    fn the_endpoints_of_a_proxy_are_never_outdated() {
        assert!(outdated("a:2 b:2", "- - c:1 a:1").is_empty());
    }
}
