//! What the client knows about the cluster, and which node it calls next. It does no I/O, and callers pass the time.
//!
//! [`router`] prefers the leader, and avoids failed nodes for a while. [`known_cluster`] detects responses of
//! another cluster, and [`member_lists`] detects endpoints that no longer lead to a member.
//!
//! The other modules keep the client from overloading a cluster. [`window`] limits the attempts in progress, and
//! [`acceptance`] says how long a waiter counts as one. [`slow_nodes`] tells a slow node from a dead one, by its
//! [`progress`]. [`last_failure`] knows whether the cluster is down.

pub(crate) mod acceptance;
pub(crate) mod known_cluster;
pub(crate) mod last_failure;
pub(crate) mod member_lists;
pub(crate) mod progress;
pub(crate) mod router;
pub(crate) mod slow_nodes;
pub(crate) mod window;
