//! Follows the members of the cluster, whose machines may all be replaced while a program runs.
//!
//! The first `Status` calls bring a list of the members, and a background task reads it again. That task changes nothing
//! else: a node that has lost its cluster still answers `Status`, and must not look healthy because of it.
//!
//! A learned address has the TLS settings of the endpoints, and calls try it only after them.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use fencepost_proto::v1::{Member, StatusRequest, StatusResponse};
use tokio::time::sleep;
use tracing::warn;

use super::address::Address;
use super::clock::BootInstant;
use super::method::{Method, ShowStatus};
use super::shared::Shared;

/// How often a client that is in use reads the members.
pub(crate) const MEMBERS_INTERVAL: Duration = Duration::from_secs(60);

/// The same while attempts fail, while the leader is no known member, and while a call waits in a queue. Such a call gets no
/// response that would name a new leader.
pub(crate) const MEMBERS_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// What the client knows about the lists of members so far. The router has their addresses.
#[derive(Default)]
pub(crate) struct MemberLists {
    /// When the last read began. `None` before the first list, and so always if the client does not follow the members.
    read_at: Option<BootInstant>,
    /// The applied index of the last list.
    applied_index: Option<u64>,
    /// An endpoint has answered as the member that advertises it, so there is no proxy or translated port.
    is_direct: bool,
    has_warned: bool,
}

/// Makes all tasks of a client share their reads.
#[derive(Default)]
pub(crate) struct MemberReads {
    reading: Arc<tokio::sync::Mutex<()>>,
    /// The waiting call that has this lock starts the reads.
    polling: tokio::sync::Mutex<()>,
}

fn advertises(member: &Member, address: &Address) -> bool {
    member.client_address.eq_ignore_ascii_case(address.as_str())
}

impl MemberLists {
    /// Accepts any next list, because the cluster was replaced by another one.
    pub(crate) fn forget_cluster(&mut self) {
        self.applied_index = None;
    }

    /// Returns true for the first list in which some endpoints are no members, and some members are no endpoints. `sender`
    /// has the address that gave this list, and the id of the node there.
    fn is_warning_due(
        &mut self,
        endpoints: &[Address],
        (address, node_id): (&Address, u64),
        members: &[Member],
    ) -> bool {
        let is_sender = |member: &Member| member.node_id == node_id && advertises(member, address);
        self.is_direct |= endpoints.contains(address) && members.iter().any(is_sender);
        let is_member = |endpoint| members.iter().any(|member| advertises(member, endpoint));
        let is_endpoint = |member| endpoints.iter().any(|it| advertises(member, it));
        let is_outdated = !endpoints.iter().all(is_member) && !members.iter().all(is_endpoint);
        self.is_direct && is_outdated && !std::mem::replace(&mut self.has_warned, true)
    }
}

impl Shared {
    /// Takes the members from a `status` of the known cluster. Returns false if the list may be outdated.
    pub(crate) fn learn_members(&self, address: &Address, status: &StatusResponse) -> bool {
        self.record_token(status.last_token);
        let (Some(header), Ok(true)) = (&status.header, &self.options.follow_members) else {
            return false;
        };
        let addresses = || status.members.iter().map(|member| &*member.client_address);
        let mut guard = self.view();
        let view = &mut *guard;
        let (lists, router) = (&mut view.member_lists, &mut view.router);
        lists.read_at.get_or_insert(self.clock.now());
        let is_current =
            header.why_no_part.is_empty() && lists.applied_index <= Some(status.applied_index);
        if is_current {
            lists.applied_index = Some(status.applied_index);
        }
        // Any list is better than none: it may be the only way to the cluster.
        if is_current || lists.applied_index.is_none() {
            router.learn_members(addresses());
        }
        let (endpoints, learned) = (router.configured().to_vec(), router.members().to_vec());
        let sender = (address, header.node_id);
        let must_warn = is_current && lists.is_warning_due(&endpoints, sender, &status.members);
        drop(guard);
        self.connections.look_up(&learned);
        if must_warn {
            let members = addresses().collect::<Vec<_>>().join(",");
            self.log.write(move || {
                warn!(
                    ?endpoints,
                    members,
                    "the endpoints are outdated: set them to the members, which the client forgets at a restart"
                );
            });
        }
        is_current
    }

    /// Reads the members in the background, unless the last read began within `interval`.
    pub(crate) fn refresh_members(self: &Arc<Self>, interval: Duration, now: BootInstant) {
        let mut view = self.view();
        let age = view.member_lists.read_at.map(|at| now.since(at));
        let is_due = age.is_some_and(|age| {
            age >= interval || (age >= MEMBERS_INTERVAL_MIN && view.router.has_unknown_leader())
        });
        if !is_due {
            return;
        }
        let Ok(reading) = Arc::clone(&self.member_reads.reading).try_lock_owned() else {
            return;
        };
        view.member_lists.read_at = Some(now);
        drop(view);
        let shared = Arc::clone(self);
        tokio::spawn(async move {
            shared.read_members().await;
            drop(reading);
        });
    }

    /// Asks one node after the other, until one has a current list.
    async fn read_members(&self) {
        let mut tried = Vec::new();
        loop {
            let Some(address) = self.view().router.next(&tried, self.clock.now()) else {
                return;
            };
            let timeout = self.options.attempt_timeout;
            let status = ShowStatus::send(&self.connections, &address, StatusRequest {}, timeout);
            if let Ok(status) = status.await
                && self.is_from_known_cluster(&status)
                && self.learn_members(&address, &status)
            {
                return;
            }
            tried.push(address);
        }
    }

    fn is_from_known_cluster(&self, status: &StatusResponse) -> bool {
        let id = status.header.as_ref().map(|it| it.cluster_id.parse());
        matches!((id, &self.view().cluster), (Some(Ok(id)), Some(known)) if known.id == id)
    }

    /// Keeps the members current while the client has leases, whose renewals may be hours apart.
    pub(crate) async fn follow_members(self: &Arc<Self>) -> Infallible {
        self.refresh_members_every(MEMBERS_INTERVAL).await
    }

    /// The same while a call waits in a queue.
    pub(crate) async fn follow_members_closely(self: &Arc<Self>) -> Infallible {
        // Most waits end before this, and need no lock.
        sleep(MEMBERS_INTERVAL_MIN).await;
        let _polling = self.member_reads.polling.lock().await;
        self.refresh_members_every(MEMBERS_INTERVAL_MIN).await
    }

    async fn refresh_members_every(self: &Arc<Self>, interval: Duration) -> Infallible {
        loop {
            self.refresh_members(interval, self.clock.now());
            sleep(interval).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Passes lists to a client whose endpoints are `a:1` and `b:1`. Each comes from its first member, through `a:1`.
    fn warnings<const N: usize>(lists: [&str; N]) -> [bool; N] {
        let endpoints = ["a:1", "b:1"].map(|endpoint| endpoint.parse().unwrap());
        let mut known = MemberLists::default();
        lists.map(|list| {
            let members = list.split(' ').zip(1..).map(|(address, node_id)| Member {
                node_id,
                client_address: address.to_owned(),
                ..Member::default()
            });
            let members: Vec<_> = members.collect();
            known.is_warning_due(&endpoints, (&endpoints[0], 1), &members)
        })
    }

    #[test]
    fn outdated_endpoints_are_reported_once() {
        let replacement = ["A:1 b:1", "a:1 b:1 c:1", "c:1 b:1", "c:1 d:1"];
        assert_eq!(warnings(replacement), [false, false, true, false]);
        assert_eq!(warnings(["a:1", "a:1 c:1"]), [false, true]);
    }

    #[test]
    fn the_endpoints_of_a_proxy_are_never_outdated() {
        assert_eq!(warnings(["a:2 b:2", "c:1 a:1"]), [false, false]);
    }
}
