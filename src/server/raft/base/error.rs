//! Errors by operation. Each says whether the operation may have had an effect.

use std::{fmt, time::Duration};

use bytes::Bytes;
use thiserror::Error;

use super::status::LeaderHint;

/// Why a proposal was not applied, or is not known to be.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// This node is not the leader. Nothing was done: retry on the leader.
    #[error("this node does not lead")]
    NotLeader {
        /// The leader, if this node knows it.
        hint: Option<LeaderHint>,
    },
    /// The command may have taken effect, or may still do so. Retry only with the same request id.
    #[error("the outcome is unknown: {why}")]
    Unknown {
        /// What happened.
        why: &'static str,
    },
    /// Too many proposals are in flight. Nothing was done: retry later.
    #[error("too many proposals are in flight")]
    Overloaded {
        /// How long to wait before the next attempt.
        retry_after: Duration,
    },
    /// The clocks of the nodes of this new cluster differ. Nothing was done: retry later.
    #[error("{why}")]
    NoTokens {
        /// Which clocks differ, and what to do.
        why: String,
    },
    /// Some members may be unable to apply the command. Nothing was done.
    #[error(
        "the cluster is not finalized, so this call had no effect: upgrade all nodes and run \
         `fencepost cluster finalize`, or revoke with --now if the holder is dead"
    )]
    NotFinalized,
    /// The encoded command is too long for a log entry. Nothing was done.
    #[error("the command takes {bytes} bytes, and at most {max} fit into an entry")]
    TooLarge {
        /// Its length in bytes.
        bytes: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// The deadline passed before the command was proposed. Nothing was done.
    #[error("the deadline passed before it could be proposed")]
    DeadlineExceeded,
    /// This node is stopping. Nothing was done.
    #[error("this node is stopping")]
    Stopped,
}

/// Why a read is not known to be linearizable. Reads have no effect.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReadError {
    /// This node is not the leader: read from the leader.
    #[error("this node does not lead")]
    NotLeader {
        /// The leader, if this node knows it.
        hint: Option<LeaderHint>,
    },
    /// No quorum confirmed in time that this node is the leader.
    #[error("no quorum confirmed in time that this node leads")]
    NoQuorum,
    /// This node is stopping.
    #[error("this node is stopping")]
    Stopped,
}

/// Why a call was not forwarded to the leader, or has no response.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ForwardError {
    /// This node knows no leader, or the node that it knows is no longer the leader. Nothing was done.
    #[error("no leader is known")]
    NotLeader {
        /// The node that may be the leader by now.
        hint: Option<LeaderHint>,
    },
    /// This node is the leader, and should handle the call itself.
    #[error("this node leads")]
    IsLeader,
    /// The leader could not be reached. Nothing was done.
    #[error("the leader cannot be reached: {0}")]
    Unreachable(String),
    /// The call was sent, but there was no response. It may have taken effect.
    #[error("no response from the leader: {0}")]
    Unknown(String),
    /// The leader responded with this status.
    #[error("the leader answered: {0}")]
    Status(ForwardStatus),
}

/// A gRPC status that a node passes on.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ForwardStatus {
    /// The gRPC code.
    pub code: i32,
    /// The message for people.
    pub message: String,
    /// The details for programs: an encoded `google.rpc.Status`.
    pub details: Bytes,
}

impl fmt::Display for ForwardStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (code {})", self.message, self.code)
    }
}

/// Why a membership change or leadership transfer was not made, or is not known to be.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ChangeError {
    /// This node is not the leader. Nothing was done: retry on the leader.
    #[error("this node does not lead")]
    NotLeader {
        /// The leader, if this node knows it.
        hint: Option<LeaderHint>,
    },
    /// There is no such member. Nothing was done.
    #[error("the cluster has no node {0}")]
    NoSuchNode(u64),
    /// The state of the cluster forbids the change. The text says why, and what to do. Nothing was done.
    #[error("{0}")]
    Refused(String),
    /// The change may have been made, or may still be made: check the status.
    #[error("the outcome is unknown: {why}")]
    Unknown {
        /// What happened.
        why: &'static str,
    },
    /// This node is stopping.
    #[error("this node is stopping")]
    Stopped,
}

pub(in crate::raft) fn refusal(why: impl Into<String>) -> ChangeError {
    ChangeError::Refused(why.into())
}

pub(in crate::raft) fn unknown_outcome(why: &'static str) -> ChangeError {
    ChangeError::Unknown { why }
}

/// Why a node must shut down. The process exits with the exit code of the kind.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct FatalError {
    /// The kind of the error.
    pub kind: FatalKind,
    /// What happened, and what to do.
    pub message: String,
}

/// The kinds of fatal errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FatalKind {
    /// The node's identity is wrong: another cluster, other initial members, a wiped or copied data
    /// directory, or a reused node id.
    Identity,
    /// The data directory lost data, or the disk failed.
    StorageDamaged,
    /// The disk is full. After a restart with free space, everything acknowledged is recovered.
    DiskFull,
    /// Raft or the state machine stopped because of an error.
    Raft,
}
