//! `Cluster.Status`: this node's state and its view of the cluster.

use std::sync::{MutexGuard, PoisonError};

use fencepost_issuer::{LogId, Machine, Replica};
use fencepost_proto::v1;
use fencepost_tls::NodeTls;

use crate::{
    api::methods::Backend,
    clock,
    raft::{ClusterContact, MemberStatus, NodeRecord, Role},
};

/// The lasting conditions of a node, as texts with their remedies.
#[derive(Clone, Default)]
pub(crate) struct Conditions {
    /// An operator must mend these before maintenance.
    pub(crate) faults: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

/// Values of the replicated state.
#[derive(Default)]
struct StateSummary {
    live_leases: u64,
    live_leases_max: u64,
    leases_bytes: u64,
    leases_bytes_max: u64,
    waiters: u64,
    waiters_max: u64,
    level: u32,
    floor: u64,
    last_token: u64,
    applied_index: u64,
    chain: String,
}

impl StateSummary {
    fn of(replica: &Replica) -> Self {
        let machine: &Machine = replica.machine();
        StateSummary {
            live_leases: count(machine.grants_len()),
            live_leases_max: machine.bounds().live_grants_max,
            leases_bytes: machine.grants_bytes(),
            leases_bytes_max: machine.bounds().grants_bytes_max,
            waiters: count(machine.waiters_len()),
            waiters_max: machine.bounds().waiters_max.into(),
            level: machine.level().get(),
            floor: machine.floor(),
            last_token: machine.last_token().map_or(0, |token| token.get()),
            applied_index: machine.applied().index,
            chain: hex::encode(machine.chain()),
        }
    }
}

impl Backend {
    /// From now on, the status says when this certificate expires.
    pub(in crate::api) fn report_tls(&self, tls: &NodeTls) {
        self.tls.get_or_init(|| tls.clone());
    }

    pub(in crate::api) fn report_conditions(&self, conditions: Conditions) {
        *self.conditions() = conditions;
    }

    pub(in crate::api) fn status(&self) -> v1::StatusResponse {
        let began = clock::now();
        let status = self.node.raft().status();
        // Hash and index must belong together, so they are read under one lock.
        let state = self.node.read_applied(StateSummary::of).unwrap_or_default();
        let history = self.history.stats();
        let mut header = self.node.header(state.applied_index);
        let not_serving = self.node.raft().why_not_serving(began);
        let in_touch =
            not_serving.is_none() && self.node.raft().contact(began) == ClusterContact::InTouch;
        if header.why_no_part.is_empty() {
            // The first is the cause of the second, if the leader needs this node.
            let why = self.node.raft().why_unreliable().or(not_serving);
            header.why_no_part = why.unwrap_or_default();
        }
        if let Some(why) = self.node.raft().why_stuck() {
            header.why_no_part = format!(
                "{why}. Its log names the path: repair the disk, or the reader of the audit log"
            );
        }
        let conditions = self.conditions().clone();
        v1::StatusResponse {
            header: Some(header),
            role: role(status.leadership.role).into(),
            term: status.leadership.term,
            last_log_index: status.last_log_index.unwrap_or(0),
            committed_index: index(status.committed),
            applied_index: state.applied_index,
            snapshot_index: index(status.snapshot),
            purged_index: index(status.purged),
            level: state.level,
            level_max: self.node.raft().level_max().get(),
            live_leases: state.live_leases,
            live_leases_max: state.live_leases_max,
            leases_bytes: state.leases_bytes,
            leases_bytes_max: state.leases_bytes_max,
            waiters: state.waiters,
            waiters_max: state.waiters_max,
            watchers: history.watchers,
            watchers_max: history.watchers_max,
            history_oldest_index: history.oldest,
            history_bytes: history.bytes,
            waiting_calls: count(self.waits.calls().count()),
            connections: self.connection_limit.counts().open,
            connections_max: count(self.connection_limit.max()),
            calls: count(self.admission.capacity().in_progress()),
            calls_max: count(self.admission.capacity().max()),
            floor: state.floor,
            last_token: state.last_token,
            state_hash: state.chain,
            members: status.members.iter().map(member_status).collect(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: clock::whole_ms(began.saturating_duration_since(self.started)),
            in_touch,
            tls_expires_at: self.tls.get().map(NodeTls::expires_at),
            access_file_hash: self.admission.rules().map(|rules| rules.file_hash()),
            avoids_leading: Some(self.node.raft().avoids_leading()),
            is_promoted_automatically: Some(self.node.raft().is_promoted_automatically()),
            warnings: conditions.warnings,
            faults: conditions.faults,
            why_no_grants: self.why_no_grants().unwrap_or_default(),
            // Only the transport knows the connection.
            backlog: 0,
        }
    }

    /// Why this node refuses all new grants while it leads.
    fn why_no_grants(&self) -> Option<String> {
        let full = "its disk is nearly full. Free space until it has more than `free_space_floor`, 256 MiB by default, but \
                    delete nothing in the data directory";
        match self.node.check_space() {
            Ok(()) => self.node.raft().why_no_tokens(),
            Err(_) => Some(full.to_owned()),
        }
    }

    fn conditions(&self) -> MutexGuard<'_, Conditions> {
        self.conditions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn member_status(status: &MemberStatus) -> v1::Member {
    v1::Member {
        node_id: status.node_id,
        voter: status.is_voter,
        matched_index: status.matched.map(|id| id.index),
        last_contact_ms: status.last_contact.map(clock::whole_ms),
        ..member(&status.record)
    }
}

pub(super) fn member(record: &NodeRecord) -> v1::Member {
    v1::Member {
        instance_id: record.instance.to_string(),
        peer_address: record.peer_address.clone(),
        client_address: record.client_address.clone(),
        ..v1::Member::default()
    }
}

fn role(role: Role) -> v1::Role {
    match role {
        Role::Forming => v1::Role::Forming,
        Role::Learner => v1::Role::Learner,
        Role::Follower => v1::Role::Follower,
        Role::Candidate => v1::Role::Candidate,
        Role::Leader => v1::Role::Leader,
    }
}

fn index(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index)
}

fn count(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}
