//! What the client knows about the cluster, and which node it calls next. It does no I/O, and callers pass the time.
//!
//! [`router`] prefers the leader, and avoids failed nodes for a while. [`slow_nodes`] adapts the timeouts to an
//! overloaded node, and [`retry_budget`] is a token bucket that prevents retry storms. [`known_cluster`] detects
//! responses of another cluster, and [`member_lists`] detects endpoints that no longer lead to a member.

pub(crate) mod known_cluster;
pub(crate) mod member_lists;
pub(crate) mod retry_budget;
pub(crate) mod router;
pub(crate) mod slow_nodes;
