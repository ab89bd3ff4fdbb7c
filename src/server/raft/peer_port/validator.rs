//! Validates the sender, the receiver and the cluster of every call before openraft sees it.

use std::sync::Arc;

use fencepost_core::grant::ClusterId;
use fencepost_issuer::LogId;
use tokio::sync::watch;

use crate::{
    peer_v1 as wire,
    raft::{
        AppliedMembership, Bootstrap, MembershipCheck,
        base::{ShutdownReason, format_peers},
        identity::{
            Acknowledgements, CallingMember, CommittedAddress, ForeignCallers, Identity,
            KnownProcesses, LocalNode, MemberAddresses, Participation, QUERY_INTERVAL, SecretHash,
            hash,
        },
        network::{
            Network, Refusal,
            convert::{self, bytes16, cluster_id},
            encode_peers, introduction, is_valid_address,
        },
    },
    store::{AcknowledgedEntries, BindingError, ClusterKey, InstanceId},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallKind {
    /// From a leader. One that was just removed may still finish its work.
    Leader,
    /// A vote request, with the candidate's term and the last entry in its log.
    Vote {
        term: u64,
        last: Option<LogId>,
    },
    /// From a follower that watches whether this node's process lives.
    Attend,
    Forward,
    /// From a follower that reports its open waiting calls.
    Vouch,
}

pub(in crate::raft) struct PeerValidator {
    local: Arc<LocalNode>,
    participation: Arc<Participation>,
    acknowledgements: Arc<Acknowledgements>,
    addresses: Arc<MemberAddresses>,
    foreign_callers: Arc<ForeignCallers>,
    network: Network,
    applied_membership: watch::Receiver<Arc<AppliedMembership>>,
    shutdown_reason: ShutdownReason,
    processes: KnownProcesses,
}

impl PeerValidator {
    pub(in crate::raft) fn new(
        identity: &Identity,
        network: Network,
        applied_membership: watch::Receiver<Arc<AppliedMembership>>,
        shutdown_reason: ShutdownReason,
    ) -> Self {
        Self {
            local: identity.local(),
            participation: identity.participation(),
            acknowledgements: identity.acknowledgements(),
            addresses: identity.addresses(),
            foreign_callers: identity.foreign_callers(),
            network,
            applied_membership,
            shutdown_reason,
            processes: KnownProcesses::default(),
        }
    }

    pub(super) fn local(&self) -> Arc<LocalNode> {
        Arc::clone(&self.local)
    }

    pub(super) fn network(&self) -> &Network {
        &self.network
    }

    pub(super) fn shutdown_reason(&self) -> ShutdownReason {
        self.shutdown_reason.clone()
    }

    /// Validates a call and binds a blank node to the sender's cluster. Returns the sender's node id.
    pub(super) async fn validate(
        &self,
        envelope: Option<wire::Envelope>,
        call: CallKind,
    ) -> Result<u64, Refusal> {
        let envelope = ValidEnvelope::decode(envelope).ok_or(Refusal::NoEnvelope)?;
        let (node, theirs) = (envelope.sender_id, envelope.cluster);
        let caller = CallingMember {
            cluster: theirs,
            node_id: node,
        };
        self.participation.record_caller(
            caller,
            &envelope.sender_address,
            Some(envelope.receiver_id),
        );
        let mut acknowledged = envelope.acknowledged.iter();
        if acknowledged.any(|(_, last)| self.local.check_term(last.term).is_err()) {
            return Err(Refusal::NoEnvelope);
        }
        if let Some(ours) = self.local.cluster().filter(|ours| *ours != theirs) {
            return Err(Refusal::ForeignCluster { ours, theirs });
        }
        self.check_sender_membership(&envelope, call)?;
        self.check_receiver(&envelope)?;
        self.check_sender_process(&envelope).await?;
        self.bind(&envelope).await?;
        self.merge_acknowledged(&envelope.acknowledged).await?;
        if let CallKind::Vote { term, last } = call {
            self.check_candidate(&envelope, term, last)?;
        }
        Ok(node)
    }

    fn check_candidate(
        &self,
        envelope: &ValidEnvelope,
        term: u64,
        last: Option<LogId>,
    ) -> Result<(), Refusal> {
        if !self.participation.may_vote() {
            return Err(Refusal::Starting);
        }
        let node = envelope.sender_id;
        match self
            .acknowledgements
            .entries()
            .get(envelope.sender_instance)
        {
            Some(acknowledged) if last < Some(acknowledged) => {
                // A healthy node may have sent this request before it received the entries. One that has lost them is
                // refused all the same, and learns of the loss from the next call of a member.
                if term <= acknowledged.term.max(self.local.term()) {
                    return Err(Refusal::ElectionOver { term });
                }
                Err(Refusal::LostEntries { node, acknowledged })
            }
            _ => Ok(()),
        }
    }

    fn check_receiver(&self, envelope: &ValidEnvelope) -> Result<(), Refusal> {
        let local = &self.local;
        if (envelope.receiver_id, envelope.receiver_instance) == (local.node_id(), local.instance())
        {
            return Ok(());
        }
        if local.cluster().is_none() && local.replace().is_some() {
            let expected_node = envelope.receiver_id;
            return Err(Refusal::Blank { expected_node });
        }
        if envelope.receiver_id != local.node_id() {
            return Err(Refusal::OtherNode {
                node: local.node_id(),
                expected_node: envelope.receiver_id,
            });
        }
        let refusal = Refusal::WrongReceiver {
            node: local.node_id(),
            instance: local.instance(),
            expected_instance: envelope.receiver_instance,
        };
        // A sole founder yields to the caller, and reports more than this.
        if local.cluster().is_none() && !local.is_sole_founder() {
            // This may be the member whose data directory was lost, or a new node at the address of another
            // cluster's dead one. The sender cannot tell which, so this node keeps waiting.
            tracing::error!(cluster = %envelope.cluster, %refusal, "a cluster takes this node for one of its members");
            self.participation.set_why_no_part(Some(format!(
                "this node belongs to no cluster yet; cluster {} takes it for a member: {refusal}",
                envelope.cluster
            )));
        }
        Err(refusal)
    }

    async fn bind(&self, envelope: &ValidEnvelope) -> Result<(), Refusal> {
        if self.local.cluster().is_some() {
            return Ok(());
        }
        let theirs = envelope.cluster;
        let binding = self.local.bind(theirs, envelope.cluster_key, Vec::new());
        match binding.await {
            Ok(()) => {
                tracing::info!(cluster = %theirs, by = envelope.sender_id, "joined the cluster");
                Ok(())
            }
            Err(BindingError::OtherCluster { ours, theirs }) => {
                Err(Refusal::ForeignCluster { ours, theirs })
            }
            Err(error) => Err(Refusal::BindFailed(error.to_string())),
        }
    }

    fn check_sender_membership(
        &self,
        envelope: &ValidEnvelope,
        call: CallKind,
    ) -> Result<(), Refusal> {
        let node = envelope.sender_id;
        match self.check_member(node, envelope.sender_instance) {
            MembershipCheck::Member | MembershipCheck::Unknown => Ok(()),
            MembershipCheck::Replaced { expected } => Err(Refusal::Replaced {
                node,
                expected,
                actual: envelope.sender_instance,
            }),
            MembershipCheck::Removed if call == CallKind::Leader => Ok(()),
            MembershipCheck::Removed => Err(Refusal::Removed { node }),
        }
    }

    /// Compares the sender with the process that answers at its address, unless that has been done before.
    async fn check_sender_process(&self, envelope: &ValidEnvelope) -> Result<(), Refusal> {
        let (node, caller) = (envelope.sender_id, &envelope.secret_hash);
        let address = self.expected_address(envelope)?;
        if self.processes.matches(node, &address, caller) {
            return Ok(());
        }
        let query_lock = self.processes.query_lock(node);
        let mut last_query = query_lock.lock().await;
        if self.processes.matches(node, &address, caller) {
            return Ok(());
        }
        let unconfirmed = |why: String| Refusal::Unconfirmed { node, why };
        let now = self.local.now();
        if last_query.is_some_and(|last_query| now.duration_since(last_query) < QUERY_INTERVAL) {
            return Err(unconfirmed(format!(
                "{address} was asked a moment ago, and this process did not answer there"
            )));
        }
        let answer = self.network.hello(&address).await;
        *last_query = Some(self.local.now());
        let unconfirmed = |why: String| {
            self.report_unconfirmed(node, &why);
            unconfirmed(why)
        };
        let peer = answer.map_err(|error| unconfirmed(error.to_string()))?;
        if (peer.node_id, peer.instance) != (node, envelope.sender_instance) {
            self.network.reconnect(&address);
            let (other, instance) = (peer.node_id, peer.instance);
            return Err(unconfirmed(format!(
                "node {other} with data directory {instance} answers at {address}"
            )));
        }
        self.processes.record(node, &address, peer.secret_hash);
        if peer.secret_hash == *caller {
            self.participation.set_refusal(None);
            return Ok(());
        }
        // The connection may lead to an earlier machine of that name.
        self.network.reconnect(&address);
        Err(unconfirmed(format!(
            "another process answers at {address}. A copy of a data directory cannot run beside its original; \
             if this is the original, its peer address in the membership is wrong"
        )))
    }

    /// A node that is being added says in its status why it refuses the leader, so that `add-node` can show it.
    fn report_unconfirmed(&self, node: u64, why: &str) {
        if matches!(self.local.config().bootstrap, Bootstrap::Join(_))
            && self.local.cluster().is_none()
        {
            self.participation.set_refusal(Some(format!(
                "this node refuses the calls of node {node}, because it cannot call that node back: {why}. If the \
                 address of node {node} in `peers` is wrong, correct it and restart this node. Otherwise check DNS, \
                 the firewall and the certificates"
            )));
        }
    }

    /// The sender's address in the membership or, before there is one, among the initial members.
    ///
    /// This node's own membership may be outdated: it may have been down while the sender was added or moved,
    /// and the members that it knows may be gone. The sender then names its address itself, and proves with the
    /// cluster key that a member accepted it. Otherwise two such nodes could not elect a leader, although
    /// they are a majority.
    fn expected_address(&self, envelope: &ValidEnvelope) -> Result<String, Refusal> {
        let node = envelope.sender_id;
        let bootstrap = &self.local.config().bootstrap;
        let has_key = self.local.cluster_key() == Some(envelope.cluster_key);
        let known = self.addresses.caller_address(node);
        let claimed = envelope.member_address.as_ref();
        let newer = claimed.filter(|it| has_key && Some(it.membership) > known.committed);
        // The sender may have moved again since the confirmation.
        let is_recorded = newer.is_some_and(|it| it.address == envelope.sender_address);
        if let Some(confirmed) = self
            .addresses
            .confirmed_address(node)
            .filter(|_| !is_recorded)
        {
            return Ok(confirmed);
        }
        let expected = match (newer, bootstrap) {
            (Some(newer), _) => Some(newer.address.clone()),
            _ if known.has_members => known.address,
            (_, Bootstrap::Form(list)) => list.nodes().get(&node).cloned(),
            (_, Bootstrap::Join(members)) => members.get(&node).cloned(),
        };
        match (expected, bootstrap) {
            (Some(address), _) => Ok(address),
            (None, _) if has_key => Ok(envelope.sender_address.clone()),
            (None, Bootstrap::Join(members)) if self.local.cluster().is_none() => {
                let refusal = Refusal::NotListed {
                    node,
                    address: envelope.sender_address.clone(),
                    peers: format_peers(members),
                };
                self.participation
                    .set_why_no_part(Some(refusal.to_string()));
                Err(refusal)
            }
            (None, _) => Err(Refusal::NotAMember { node }),
        }
    }

    /// Says who this node is, and what it knows about the caller. Hello calls are not validated: any node may ask.
    pub(super) fn answer_hello(
        &self,
        caller: &wire::Introduction,
        instance: InstanceId,
    ) -> wire::HelloReply {
        if let Some(cluster) = cluster_id(&caller.cluster_id) {
            let node_id = caller.node_id;
            let member = CallingMember { cluster, node_id };
            self.participation
                .record_caller(member, &caller.peer_address, None);
            self.record_if_foreign(caller, cluster);
        }
        let acknowledged = self.acknowledgements.entries().get(instance);
        let may_replace = caller.replace_mode() != wire::ReplaceMode::Unspecified;
        let wants_members = may_replace && caller.cluster_id.is_empty();
        wire::HelloReply {
            introduction: Some(introduction(&self.local)),
            standing: self.membership_standing(caller, instance).into(),
            held: acknowledged.map(convert::encode_log_id),
            member_address: self.member_address(caller),
            member_list: wants_members.then(|| self.member_list(instance)).flatten(),
            absences: Vec::new(),
            initial_members: self.initial_members(),
        }
    }

    /// The nodes with which an operator may form a cluster.
    fn initial_members(&self) -> Vec<wire::PeerAddress> {
        let local = &self.local;
        let has_seen = local.has_seen_cluster() || self.participation.first_caller().is_some();
        match local.cluster().is_some() || has_seen {
            true => Vec::new(),
            false => encode_peers(local.listed_nodes()),
        }
    }

    /// Records a caller of another cluster if it has the address of a member. Any other caller may have followed an
    /// outdated DNS record, and have nothing to do with this cluster.
    fn record_if_foreign(&self, caller: &wire::Introduction, theirs: ClusterId) {
        let (address, Ok(process)) = (&caller.peer_address, caller.secret_hash[..].try_into())
        else {
            return;
        };
        if self.local.cluster().is_none_or(|ours| ours == theirs) {
            return;
        }
        let membership = Arc::clone(&self.applied_membership.borrow());
        let mut members = membership.members.values();
        if members.any(|member| member.record.peer_address == *address) {
            self.foreign_callers
                .record(address, theirs, process, self.local.now());
        }
    }

    /// What this node's membership says about the sender of a Hello call.
    fn membership_standing(
        &self,
        caller: &wire::Introduction,
        instance: InstanceId,
    ) -> wire::Standing {
        let ours = self.local.cluster();
        let theirs = cluster_id(&caller.cluster_id);
        if ours.is_none() || !self.has_members() || (theirs.is_some() && theirs != ours) {
            return wire::Standing::Unspecified;
        }
        match self.check_member(caller.node_id, instance) {
            MembershipCheck::Member => wire::Standing::Member,
            MembershipCheck::Unknown => wire::Standing::Stranger,
            MembershipCheck::Replaced { .. } => wire::Standing::Replaced,
            MembershipCheck::Removed => wire::Standing::Removed,
        }
    }

    fn check_member(&self, id: u64, instance: InstanceId) -> MembershipCheck {
        self.applied_membership.borrow().check(id, instance)
    }

    /// The address of the member with the caller's id; empty if there is none.
    ///
    /// A blank node that has seen a cluster takes the nodes in its list for the members. So they learn of that cluster.
    fn member_address(&self, caller: &wire::Introduction) -> String {
        let local = &self.local;
        if local.cluster().is_none() && local.has_seen_cluster() {
            let mut listed = local.listed_nodes().values();
            let address = listed.find(|address| **address == caller.peer_address);
            return address.cloned().unwrap_or_default();
        }
        let applied_membership = self.applied_membership.borrow();
        let member = applied_membership.members.get(&caller.node_id);
        member.map_or_else(String::new, |member| member.record.peer_address.clone())
    }

    /// The members for a blank node with this instance; `None` if this node knows none yet.
    fn member_list(&self, caller: InstanceId) -> Option<wire::MemberList> {
        let membership = Arc::clone(&self.applied_membership.borrow());
        let members = || membership.members.iter();
        let own = members().find(|(_, member)| member.record.instance == caller);
        let addresses = members().map(|(id, member)| wire::PeerAddress {
            node_id: *id,
            peer_address: member.record.peer_address.clone(),
        });
        Some(wire::MemberList {
            members: addresses.collect(),
            highest_node_id: *membership.used_ids.last()?,
            caller_node_id: own.map_or(0, |(id, _)| *id),
        })
    }

    fn has_members(&self) -> bool {
        !self.applied_membership.borrow().members.is_empty()
    }

    /// Merges what a member knows, and retires this node if it has lost acknowledged entries.
    async fn merge_acknowledged(&self, acknowledged: &AcknowledgedEntries) -> Result<(), Refusal> {
        match self.acknowledgements.merge(acknowledged) {
            None => Ok(()),
            Some(missing) => {
                let why = self.acknowledgements.retire(&missing).await;
                self.shutdown_reason.set_identity_error(why.clone());
                Err(Refusal::Retired(why))
            }
        }
    }
}

/// An envelope whose fields have the right lengths.
struct ValidEnvelope {
    cluster: ClusterId,
    sender_id: u64,
    sender_instance: InstanceId,
    secret_hash: SecretHash,
    receiver_id: u64,
    receiver_instance: InstanceId,
    acknowledged: AcknowledgedEntries,
    cluster_key: ClusterKey,
    sender_address: String,
    member_address: Option<CommittedAddress>,
}

impl ValidEnvelope {
    fn decode(envelope: Option<wire::Envelope>) -> Option<Self> {
        let envelope = envelope?;
        let mut acknowledged = AcknowledgedEntries::default();
        for row in envelope.held {
            let last = row.last?;
            let instance = InstanceId::from_bytes(bytes16(&row.instance)?);
            acknowledged.record(instance, LogId::new(last.term, last.index));
        }
        if !is_valid_address(&envelope.sender_address)
            || !is_valid_address(&envelope.member_address)
        {
            return None;
        }
        Some(Self {
            cluster: cluster_id(&envelope.cluster_id)?,
            sender_id: envelope.sender_id,
            sender_instance: InstanceId::from_bytes(bytes16(&envelope.sender_instance)?),
            secret_hash: hash(&bytes16(&envelope.sender_secret)?),
            receiver_id: envelope.receiver_id,
            receiver_instance: InstanceId::from_bytes(bytes16(&envelope.receiver_instance)?),
            acknowledged,
            cluster_key: bytes16(&envelope.cluster_key).map(ClusterKey::from_bytes)?,
            sender_address: envelope.sender_address,
            member_address: envelope.membership.map(|entry| CommittedAddress {
                membership: LogId::new(entry.term, entry.index),
                address: envelope.member_address,
            }),
        })
    }
}
