//! Turns single attempts into a call, with failover, backoff and a deadline.
//!
//! [`retry`] has the loop: it asks `routing` for a node, sends the request through `transport`, and lets [`response`]
//! classify the result. [`attempts`] remembers whether any attempt may have taken effect. Before the first call,
//! [`discovery`] checks that all endpoints belong to one cluster; [`members`] and [`recovery`] keep that knowledge
//! current.
//!
//! An attempt first needs a [`permit`] from the congestion window. [`congestion`] runs its timer, and tells the window
//! what its result means. [`ask`] calls `Status` to learn about requests that have no response.
//!
//! [`state`] defines what all clones of a client share. The other modules here add its methods.

mod ask;
pub(crate) mod attempts;
mod congestion;
mod discovery;
pub(crate) mod members;
mod permit;
mod recovery;
mod response;
pub(crate) mod retry;
pub(crate) mod state;
