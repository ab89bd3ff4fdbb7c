//! Consensus between the nodes of a cluster. Only this module uses openraft; the rest of the server uses
//! [`RaftNode`].
//!
//! # How a command is committed
//!
//! [`RaftNode::propose`] encodes a command once, and queues it (see `proposal_queue`). openraft appends it to the
//! local log, a [`Store`], and sends the same bytes to the followers. The entry is committed when a quorum has it on
//! disk. Every node then applies it to its [`Replica`], and the leader returns the outcome.
//!
//! # Node identity
//!
//! The membership stores each node's id and the random instance id of its data directory. Every call between
//! nodes names the cluster, the sender and the receiver, and `network` validates them before openraft sees
//! the call. One node creates the cluster, once, after all initial members have answered that they are blank
//! (see `bootstrap`). Node ids are never reused: a node that lost its directory returns under a new one (see
//! `replacement`). A member that keeps its directory can move to another address (see `address_change` and
//! `confirmed_move`).
//!
//! # Tokens
//!
//! Each new leader first raises the token floor to its wall clock (see `token_floor_task`). So tokens also increase if
//! all disks were lost.
//!
//! # Input from other nodes
//!
//! Entries, snapshots and terms are validated when they arrive. A node refuses invalid ones, logs an error and
//! continues. It only stores what it can apply.
//!
//! # Elections
//!
//! Pre-votes prevent a returning node from deposing a healthy leader. A leader that loses its quorum stops
//! sending. Followers notice a dead leader process by its closed connections (see `leader_watch`). Each read
//! confirms the leader with a quorum (see `read_index`); no leader lease is trusted.
//!
//! # Slow disks and networks
//!
//! A slow node is not dead. Heartbeats do not wait for the follower's disk, votes may take as long as the disks need (see
//! `timeouts` and `election_backoff`), and a leader whose disk is stuck or nearly full hands over (see `disk` and
//! `transfer`).
//!
//! # Not supported
//!
//! Witnesses. `docs/failure-modes.md` describes which lost entries and copied directories no node can detect.
//!
//! [`Store`]: crate::store::Store
//! [`Replica`]: fencepost_issuer::Replica

#[path = "members/address_change.rs"]
mod address_change;
#[path = "bootstrap/form.rs"]
mod bootstrap;
#[path = "base/config.rs"]
mod config;
#[path = "members/confirmed_move.rs"]
mod confirmed_move;
#[path = "liveness/cluster_contact.rs"]
mod contact;
mod disk;
#[path = "disk/election_backoff.rs"]
mod election_backoff;
#[path = "adapter/encoding/mod.rs"]
mod encoding;
#[path = "base/error.rs"]
mod error;
#[path = "network/forward.rs"]
mod forward;
#[path = "base/handlers.rs"]
mod handlers;
#[path = "liveness/live_members.rs"]
mod leader_view;
#[path = "elections/leader_exit.rs"]
mod leader_watch;
#[path = "adapter/log.rs"]
mod log;
#[path = "members/reconcile.rs"]
mod member_checks;
#[path = "base/membership.rs"]
mod membership;
#[path = "members/change.rs"]
mod membership_change;
#[path = "liveness/current_leader.rs"]
mod monitor;
mod network;
mod node;
#[path = "network/open_calls.rs"]
mod open_calls;
#[path = "liveness/peer_clocks.rs"]
mod peer_clocks;
#[path = "proposals/limits.rs"]
mod proposal_limits;
#[path = "proposals/queue.rs"]
mod proposal_queue;
#[path = "liveness/contact_log.rs"]
mod reachability;
#[path = "proposals/read_index.rs"]
mod read_index;
#[path = "members/replacement/mod.rs"]
mod replacement;
#[path = "elections/round_trips.rs"]
mod round_trips;
#[path = "adapter/runtime.rs"]
mod runtime;
#[path = "adapter/openraft_config.rs"]
mod settings;
#[path = "base/shutdown_reason.rs"]
mod shutdown;
#[path = "liveness/record.rs"]
mod silence;
#[path = "base/sink.rs"]
mod sink;
#[path = "adapter/snapshot.rs"]
mod snapshot;
#[path = "bootstrap/sole_founder.rs"]
mod sole_founder;
#[path = "node/start.rs"]
mod start;
#[path = "adapter/state_machine.rs"]
mod state_machine;
#[path = "base/status.rs"]
mod status;
#[path = "base/timeouts.rs"]
mod timeouts;
#[path = "adapter/floor_gate.rs"]
mod token_floor;
#[path = "proposals/token_floor.rs"]
mod token_floor_task;
#[path = "elections/transfer.rs"]
mod transfer;
#[path = "adapter/types.rs"]
mod types;

pub(crate) use config::Forming;
pub use config::{
    Bootstrap, Clock, InitialMembers, InitialMembersError, RaftConfig, SnapshotPolicy, Timing,
    WallClock,
};
pub use contact::{ClusterContact, NotCaughtUp};
pub(crate) use disk::STUCK_AFTER;
pub use error::{
    ChangeError, FatalError, FatalKind, ForwardError, ForwardStatus, ProposeError, ReadError,
};
pub use handlers::{
    ForwardHandler, ForwardResult, ForwardedCall, Handlers, OpenCall, OpenCallsHandler,
};
pub use membership::{AppliedMembership, Member, MembershipCheck, NodeRecord};
pub use node::{AppliedCommand, RaftNode};
pub use open_calls::ReportOpenCallsError;
pub(crate) use replacement::{ReplaceSettings, Replacement, Restart};
pub use sink::{AppliedRecord, AppliedRecordKind, AppliedSink};
pub use state_machine::StateView;
pub use status::{LeaderHint, Leadership, MemberStatus, Role, Status};

/// The openraft adapters, public only for openraft's conformance suite.
#[doc(hidden)]
pub mod adapter {
    pub use super::{
        log::LogStore,
        state_machine::{StateMachine, StateMachineParts},
        types::{Proposal, Reply, TypeConfig},
    };
}

use state_machine::{StateMachine, StateMachineParts};
