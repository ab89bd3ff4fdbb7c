//! Turns single attempts into a call, with failover, backoff and a deadline.
//!
//! [`retry`] has the loop: it asks `routing` for a node, sends the request through `transport`, and lets [`response`]
//! classify the result. [`attempts`] remembers whether any attempt may have taken effect. Before the first call,
//! [`discovery`] checks that all endpoints belong to one cluster; [`members`] and [`recovery`] keep that knowledge
//! current.
//!
//! [`state`] defines what all clones of a client share. The other modules here add its methods.

pub(crate) mod attempts;
mod discovery;
pub(crate) mod members;
mod recovery;
mod response;
pub(crate) mod retry;
pub(crate) mod state;
