//! Follows the members of the cluster, whose machines may all be replaced while a program runs.
//!
//! The first `Status` calls bring a list of the members, and a background task reads it again. That task also sees which
//! waiters the node has accepted, but changes nothing else: a node that has lost its cluster still answers `Status`, and
//! must not look healthy because of it.
//!
//! A learned address has the TLS settings of the endpoints, and calls try it only after them. [`member_lists`] says
//! when an endpoint is *outdated*.
//!
//! [`member_lists`]: crate::routing::member_lists

use std::sync::Arc;
use std::time::Duration;

use fencepost_proto::v1::StatusResponse;
use tokio::time::sleep;
use tracing::warn;

use super::state::ClientState;
use crate::base::address::Address;
use crate::base::clock::BootInstant;
use crate::routing::member_lists::advertises;

/// How often a client that is in use reads the members.
pub(crate) const MEMBERS_INTERVAL: Duration = Duration::from_secs(60);

/// The same while attempts fail, while the leader is no known member, and while a call waits in a queue. Such a call gets no
/// response that would name a new leader.
pub(crate) const MEMBERS_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How long an endpoint that looks outdated has to answer as a member, before the client warns.
const OUTDATED_GRACE: Duration = Duration::from_secs(1);

impl ClientState {
    /// Takes the members from a `status` of the known cluster. Returns false if the list may be outdated.
    pub(crate) fn learn_members(
        self: &Arc<Self>,
        address: &Address,
        status: &StatusResponse,
    ) -> bool {
        self.record_token(status.last_token);
        let (Some(header), Ok(true)) = (&status.header, &self.options.follow_members) else {
            return false;
        };
        let mut guard = self.view();
        let view = &mut *guard;
        let (lists, router) = (&mut view.member_lists, &mut view.router);
        let (endpoints, now) = (router.configured().to_vec(), self.clock.now());
        let before = (lists.outdated(&endpoints), lists.has_others(&endpoints));
        lists.read_at.get_or_insert(now);
        if endpoints.contains(address) {
            lists.record_sender(address, header.node_id, &status.members);
        }
        let leads_here = |it: &&Address| {
            *it == address || status.members.iter().any(|member| advertises(member, it))
        };
        lists
            .confirmed
            .extend(endpoints.iter().filter(leads_here).cloned());
        let is_current =
            header.why_no_part.is_empty() && lists.applied_index <= Some(status.applied_index);
        if is_current {
            lists.applied_index = Some(status.applied_index);
            lists.members.clone_from(&status.members);
        }
        let mut unchecked = Vec::new();
        if self.options.detect_proxies {
            unchecked = lists.begin_checks(&endpoints, now);
            router.learn_members(lists.checked());
        } else if is_current || lists.applied_index.is_none() {
            // Any list is better than none: it may be the only way to the cluster.
            router.learn_members(status.members.iter().map(|member| &*member.client_address));
        }
        if let Some(leader) = header.leader.as_ref().filter(|_| is_current) {
            router.learn_leader(&leader.address, Some(leader.term), now);
        }
        let after = (lists.outdated(&endpoints), lists.has_others(&endpoints));
        router.learn_outdated(after.0.clone());
        let learned = router.members().to_vec();
        drop(guard);
        self.connections.look_up(&learned);
        self.check_new_members(unchecked);
        if after != before && !after.0.is_empty() {
            self.check_outdated(after.0);
        }
        is_current
    }

    /// Asks these addresses in the background, and uses each one that answers for this cluster.
    fn check_new_members(self: &Arc<Self>, addresses: Vec<Address>) {
        for address in addresses {
            let (state, timeout) = (Arc::clone(self), self.options.attempt_timeout);
            tokio::spawn(async move {
                if let Some(status) = state.read_status_at(&address, timeout).await {
                    state.view().member_lists.pass_check(&address);
                    state.learn_members(&address, &status);
                }
            });
        }
    }

    /// Asks the `suspects` in the background, because a proxy may now lead to another member. Warns if one stays outdated.
    fn check_outdated(self: &Arc<Self>, suspects: Vec<Address>) {
        for suspect in &suspects {
            let (state, suspect) = (Arc::clone(self), suspect.clone());
            tokio::spawn(async move { state.read_members_at(&suspect).await });
        }
        let state = Arc::downgrade(self);
        tokio::spawn(async move {
            sleep(OUTDATED_GRACE).await;
            if let Some(state) = state.upgrade() {
                state.warn_once_if_outdated(&suspects);
            }
        });
    }

    fn warn_once_if_outdated(&self, suspects: &[Address]) {
        let mut guard = self.view();
        let view = &mut *guard;
        let (lists, endpoints) = (&mut view.member_lists, view.router.configured().to_vec());
        let is_due = !lists.outdated(suspects).is_empty() && lists.has_others(&endpoints);
        if !is_due || std::mem::replace(&mut lists.has_warned, true) {
            return;
        }
        let addresses = lists.members.iter().map(|member| &*member.client_address);
        let members = addresses.collect::<Vec<_>>().join(",");
        drop(guard);
        self.log.write(move || {
            warn!(
                ?endpoints,
                members,
                "the endpoints are outdated: set them to the members, which the client forgets at a restart"
            );
        });
    }

    /// Reads the members in the background, unless the last read began within `interval`.
    pub(crate) fn refresh_members(self: &Arc<Self>, interval: Duration, now: BootInstant) {
        let mut view = self.view();
        let age = view.member_lists.read_at.map(|at| now.since(at));
        let may_follow = view.member_lists.is_direct || !self.options.detect_proxies;
        let seeks_leader = may_follow && view.router.has_unknown_leader();
        let is_due =
            age.is_some_and(|age| age >= interval || (age >= MEMBERS_INTERVAL_MIN && seeks_leader));
        if !is_due {
            return;
        }
        let Ok(reading) = Arc::clone(&self.member_reads.reading).try_lock_owned() else {
            return;
        };
        view.member_lists.read_at = Some(now);
        drop(view);
        let state = Arc::clone(self);
        tokio::spawn(async move {
            state.read_members().await;
            drop(reading);
        });
    }

    /// Asks one node after the other, until one has a current list. The outdated endpoints come last.
    async fn read_members(self: &Arc<Self>) {
        let mut tried = Vec::new();
        while let Some(address) = self.next_to_read(&tried) {
            if self.read_members_at(&address).await {
                return;
            }
            tried.push(address);
        }
    }

    fn next_to_read(&self, tried: &[Address]) -> Option<Address> {
        let router = &self.view().router;
        let outdated = router.outdated().iter().find(|it| !tried.contains(it));
        let next = router.next(tried, self.clock.now());
        next.or_else(|| outdated.cloned())
    }

    /// Returns whether the node has a current list.
    async fn read_members_at(self: &Arc<Self>, address: &Address) -> bool {
        let timeout = self.options.attempt_timeout;
        let status = self.read_status_at(address, timeout).await;
        status.is_some_and(|status| self.learn_members(address, &status))
    }

    pub(super) fn is_from_known_cluster(&self, status: &StatusResponse) -> bool {
        let id = status.header.as_ref().map(|it| it.cluster_id.parse());
        matches!((id, &self.view().cluster), (Some(Ok(id)), Some(known)) if known.id == id)
    }

    /// Keeps the members current while the client has leases, whose renewals may be hours apart.
    pub(crate) async fn follow_members(self: &Arc<Self>) -> ! {
        self.refresh_members_every(MEMBERS_INTERVAL).await
    }

    /// The same while a call waits in a queue.
    pub(crate) async fn follow_members_closely(self: &Arc<Self>) -> ! {
        // Most waits end before this, and need no lock.
        sleep(MEMBERS_INTERVAL_MIN).await;
        let _polling = self.member_reads.polling.lock().await;
        self.refresh_members_every(MEMBERS_INTERVAL_MIN).await
    }

    async fn refresh_members_every(self: &Arc<Self>, interval: Duration) -> ! {
        loop {
            self.refresh_members(interval, self.clock.now());
            sleep(interval).await;
        }
    }
}
