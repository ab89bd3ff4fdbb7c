//! What every step of a call uses: errors, deadlines, priorities, the checks of fields, and a view of this node.
//!
//! Nothing here knows a method or a transport. [`validate`] turns the fields of a request into types that are valid by
//! construction, and the methods work only with these. [`NodeView`] is their only way to the replicated state.

pub(super) mod deadline;
mod error;
mod node;
pub(super) mod parts;
pub(super) mod validate;

pub(super) use error::{
    CallError, LEADER_CHECK_INTERVAL, caller_left, failure_status, no_leader, node_stopping,
};
pub(super) use node::{NodeView, leader_message};

/// What a caller loses if its call is refused or delayed under load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// Starts or reads something. The caller can retry later.
    Normal,
    /// Keeps or ends an existing grant. These calls have a separate limit, because load must not cause
    /// lost leases.
    High,
    /// Like `High`, but with a separate pool in the fair queue, because a lease runs while it waits.
    Renewal,
}
