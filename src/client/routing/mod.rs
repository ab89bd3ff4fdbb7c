//! What the client knows about the cluster, and which node it calls next. It does no I/O, and callers pass the time.
//!
//! [`router`] prefers the leader, and avoids failed nodes for a while. [`known_cluster`] detects responses of
//! another cluster, and [`member_lists`] detects endpoints that no longer lead to a member.
//!
//! The other modules keep the client from overloading a cluster. [`window`] limits the attempts in progress, and
//! [`retry_budget`] is a token bucket that prevents retry storms. [`slow_nodes`] tells a slow node from a dead one, by
//! its [`progress`] and its [`queueing_delay`].

pub(crate) mod known_cluster;
pub(crate) mod member_lists;
pub(crate) mod progress;
pub(crate) mod queueing_delay;
pub(crate) mod retry_budget;
pub(crate) mod router;
pub(crate) mod slow_nodes;
pub(crate) mod window;
