//! Consensus between the nodes of a cluster. Only this module uses openraft; the rest of the server uses [`RaftNode`].
//!
//! A lock service must never grant one lock twice, even if machines crash or the network splits. So the nodes agree on one
//! order of all commands, the log, and each node applies that log to its own copy of the state. Raft is the algorithm for
//! this agreement: the nodes elect a leader for a numbered term, and only the leader adds entries. An entry is committed
//! when a quorum, a majority of the voters, has it on disk. Any two quorums share a node, so each later leader has it too.
//!
//! openraft implements elections and replication. This module gives it a disk, a state machine and a network. It also
//! handles what Raft assumes away: disks that lose data or hang, copied data directories, and addresses that change.
//!
//! # How a command is committed
//!
//! 1. [`RaftNode::propose`] checks the limits, encodes the command once, and queues it (`proposals`).
//! 2. openraft appends it to the local log, a [`Store`] (`adapter`).
//! 3. The leader sends the same bytes to the followers (`network`). Each one validates the call (`peer_port`), stores the
//!    entry and replies.
//! 4. When a quorum has the entry, every node applies it to its [`Replica`] (`adapter`). The leader returns the outcome.
//!
//! A read does not go through the log. It waits until a quorum has confirmed the leader (`proposals::read_index`).
//!
//! # Map
//!
//! Each group is a folder, whose `mod.rs` explains it. A group keeps its state in private fields, and uses only groups that
//! come before it in this table.
//!
//! | group | job | main type |
//! |---|---|---|
//! | `base` | The configuration, errors and status that all groups share. | [`RaftConfig`] |
//! | `disk` | Says whether this node's disk works, is slow or is stuck. | `Disk` |
//! | `adapter` | Implements openraft's log and state machine. | `LogStore`, `StateMachine` |
//! | `identity` | Knows who this node is, and which process counts as each member. | `LocalNode` |
//! | `liveness` | Records who has answered, and when. Knows who leads. | `Liveness` |
//! | `network` | Carries calls to other nodes. | `Network` |
//! | `peer_port` | Validates and answers the calls of other nodes. | `PeerValidator` |
//! | `proposals` | Commits commands, confirms reads, and raises the level and the floor, a number that is added to every token. | `Proposer` |
//! | `elections` | Changes the leader sooner than Raft's timeouts would. | `Transfers` |
//! | `members` | Adds, removes, moves and replaces members. | `MemberChanges` |
//! | `bootstrap` | Forms, joins or rejoins a cluster when the node starts. | `Bootstrapper` |
//! | `node` | Builds the groups, and delegates to them. | [`RaftNode`] |
//!
//! # Rules for all groups
//!
//! - A node validates entries, snapshots and terms when they arrive. It refuses invalid ones, logs an error and continues.
//!   It stores only what it can apply.
//! - A slow node is not dead. Each timeout fits what it waits for, the network or a disk (`base::timeouts`).
//! - openraft's timers skip the suspensions of this process (`adapter::runtime`). All other times are on the real clock.
//! - Raft waits for all readers of its metrics. So the order of a mutex and the metrics matters (`adapter::metrics`).
//! - The clocks come from the configuration or from tokio, so that `tests/simulation` can run a cluster deterministically.
//!
//! # What is missing
//!
//! - There are no witnesses. Every voter stores the whole log and the whole state.
//! - There is one Raft group. One leader orders all commands, so more nodes do not make a cluster faster.
//! - Followers serve no linearizable reads, and the leader trusts no lease. So each such read waits for a round of
//!   heartbeats.
//! - Membership changes do not use joint consensus. Each one adds or removes at most one voter.
//! - The members trust each other. Validation catches mistakes and damage, but not a member that lies.
//! - Some lost entries and copied directories leave no trace that a node could detect. `docs/failure-modes.md` lists them.
//! - A few files guard against faults of openraft. ADR 5 lists them.
//!
//! [`Store`]: crate::store::Store
//! [`Replica`]: fencepost_issuer::Replica

// Public only for openraft's conformance suite.
#[doc(hidden)]
pub mod adapter;
mod base;
mod bootstrap;
mod disk;
mod elections;
mod identity;
mod liveness;
mod members;
mod network;
mod node;
mod peer_port;
mod proposals;

pub use adapter::state_machine::StateView;
pub use base::{
    config::{
        Bootstrap, Clock, Forming, InitialMembers, InitialMembersError, REBUILD_BY_HAND,
        RaftConfig, ReplaceSettings, SnapshotPolicy, Timing, WallClock,
    },
    error::{
        ChangeError, FatalError, FatalKind, ForwardError, ForwardStatus, ProposeError, ReadError,
    },
    handlers::{
        ForwardHandler, ForwardResult, ForwardedCall, Handlers, OpenCall, OpenCallsHandler,
    },
    membership::{AppliedMembership, Member, MembershipCheck, NodeRecord},
    sink::{AppliedRecord, AppliedRecordKind, AppliedSink},
    status::{LeaderHint, Leadership, MemberStatus, Role, Status},
};
pub use liveness::cluster_contact::{ClusterContact, NotCaughtUp};
pub use network::open_calls::ReportOpenCallsError;
pub use node::RaftNode;
pub use proposals::{levels::Finalized, proposer::AppliedCommand};

pub(crate) use bootstrap::{blank_node::Restart, form_on_request::FormOutcome};
pub(crate) use disk::STUCK_AFTER;
pub(crate) use members::replacement::Replacement;
