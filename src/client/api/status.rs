//! The status of a node and its cluster.
//!
//! [`NodeStatus`] serializes to the JSON of `fencepost status`: tokens are strings, durations are milliseconds.
//! The JSON leaves out the settings and conditions of the node, which the commands report in their own form.

use std::time::Duration;

use fencepost_core::token::TokenValue;
use serde::{Serialize, Serializer};

/// The role of a node in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Orders all changes.
    Leader,
    /// Votes, and follows the leader.
    Follower,
    /// Runs for election.
    Candidate,
    /// Receives the log, and does not vote.
    Learner,
    /// Not part of a cluster yet.
    Forming,
}

impl Role {
    /// The name of the role in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner => "learner",
            Self::Forming => "forming",
        }
    }
}

/// The leader of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Leader {
    /// The id of the node.
    pub node_id: u64,
    /// `host:port` of its client listener; empty if unknown.
    pub address: String,
    /// The term in which it was elected.
    pub term: u64,
}

/// A member of the cluster, as the responding node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Member {
    /// The id of the node. Ids are never reused.
    pub node_id: u64,
    /// The random id of its data directory.
    pub instance_id: String,
    /// `host:port` of its peer listener.
    pub peer_address: String,
    /// `host:port` of its client listener.
    pub client_address: String,
    /// Whether it votes.
    pub voter: bool,
    /// The last log index that it has in common with the leader; known only to the leader.
    pub matched_index: Option<u64>,
    /// The time since it last answered the leader; known only to the leader.
    #[serde(rename = "last_contact_ms", serialize_with = "milliseconds")]
    pub last_contact: Option<Duration>,
}

/// The caller of a cluster with access control, as the cluster knows it.
///
/// An entry that ends in `/` covers all resources below it, and `*` covers all resources.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CallerIdentity {
    /// The name in the access file. The names of the caller's holders begin with it.
    pub name: String,
    /// Where the caller may read, in addition to `hold`.
    pub read: Vec<String>,
    /// Where the caller may hold resources.
    pub hold: Vec<String>,
    /// Where the caller may use the guard register.
    pub admit: Vec<String>,
    /// Whether the caller may operate the cluster, and read everything.
    pub operate: bool,
}

/// The status of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct NodeStatus {
    /// The id of the node.
    pub node_id: u64,
    /// The cluster id, 32 hexadecimal digits; empty while the cluster forms.
    pub cluster_id: String,
    /// The issuer of the cluster's tokens.
    pub issuer: String,
    /// The leader, if the node knows one.
    pub leader: Option<Leader>,
    /// The role of the node.
    pub role: Role,
    /// Whether the node has had contact with a leader, or as the leader with a quorum, within the last two
    /// seconds or so. Otherwise it cannot process calls, and [`leader`](Self::leader) may be out of date.
    pub in_touch: bool,
    /// Why the node does not take part in its cluster, as a sentence; `None` if it does. For example, it may
    /// run on a copy of another node's data directory. A follower that is [`in_touch`](Self::in_touch) also says here
    /// why the cluster cannot rely on it.
    pub why_no_part: Option<String>,
    /// The current term.
    pub term: u64,
    /// The last index in its log.
    pub last_log_index: u64,
    /// The last index that it knows to be committed.
    pub committed_index: u64,
    /// The last index that it has applied to its state.
    pub applied_index: u64,
    /// The last index in its latest snapshot.
    pub snapshot_index: u64,
    /// The last index that was removed from its log.
    pub purged_index: u64,
    /// The number of live grants.
    pub live_leases: u64,
    /// The limit for live grants.
    pub live_leases_max: u64,
    /// The memory of live grants and waiters, including their names, in bytes.
    pub leases_bytes: u64,
    /// The limit for that memory, in bytes.
    pub leases_bytes_max: u64,
    /// The number of requests in all queues.
    pub waiters: u64,
    /// The limit for requests in queues.
    pub waiters_max: u64,
    /// Open calls on this node that wait in a queue.
    pub waiting_calls: u64,
    /// Open watches on this node.
    pub watchers: u64,
    /// The limit for open watches.
    pub watchers_max: u64,
    /// The oldest cursor index from which a watch without renewals can continue on this node.
    pub history_oldest_index: u64,
    /// The memory of the event history, in bytes.
    pub history_bytes: u64,
    /// Open client connections of this node.
    pub connections: u64,
    /// The limit for client connections.
    pub connections_max: u64,
    /// Calls in progress on this node. Each operation of a `Pipeline` counts; calls that wait in a queue do
    /// not.
    pub calls: u64,
    /// The limit for calls in progress. The node refuses new ones beyond it.
    pub calls_max: u64,
    /// The number that is added to every token.
    #[serde(serialize_with = "as_string")]
    pub floor: u64,
    /// The last token that was issued.
    #[serde(serialize_with = "optional_as_string")]
    pub last_token: Option<TokenValue>,
    /// A chained hash over all applied entries, in hexadecimal.
    pub state_hash: String,
    /// The members, ordered by node id.
    pub members: Vec<Member>,
    /// The software version of the node.
    pub version: String,
    /// The level of its state, which says what commands the log may have. [`Client::finalize`](crate::Client::finalize)
    /// raises it.
    pub level: u32,
    /// The highest level that the node supports.
    pub level_max: u32,
    /// The time since the process started.
    #[serde(rename = "uptime_ms", serialize_with = "milliseconds")]
    pub uptime: Duration,
    /// When its certificate or a CA in its chain expires, in seconds since 1970; `None` without TLS.
    #[serde(skip)]
    pub tls_expires_at: Option<u64>,
    /// Identifies the contents of its access file, which should be the same on all nodes; `None` without that file.
    #[serde(skip)]
    pub access_file_hash: Option<u64>,
    /// Whether it leads only while no other node can.
    #[serde(skip)]
    pub avoids_leading: bool,
    /// Whether the leader gives it a vote without an operator, once it has caught up.
    #[serde(skip)]
    pub is_promoted_automatically: bool,
    /// Why it refuses all new grants while it leads, with the remedy; `None` if it can grant.
    #[serde(skip)]
    pub why_no_grants: Option<String>,
    /// Problems that an operator must fix although the node serves, each with its remedy.
    #[serde(skip)]
    pub faults: Vec<String>,
    /// Lesser problems, such as a lack of CPU time, each with its remedy.
    #[serde(skip)]
    pub warnings: Vec<String>,
}

fn milliseconds<S: Serializer>(
    time: &(impl Into<Option<Duration>> + Copy),
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let whole = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    (*time).into().map(whole).serialize(serializer)
}

fn as_string<S: Serializer>(number: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(number)
}

fn optional_as_string<S: Serializer>(
    token: &Option<TokenValue>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    token.map(|token| token.to_string()).serialize(serializer)
}
