//! The client's records of the locks that it holds, waits for, or must still release. It makes no calls.
//!
//! A [`lease`] has the deadline of one grant, and becomes [`lost`] when that passes. The [`schedule`] batches the
//! renewals that are due, and [`cleanup`] queues releases until a node answers. The tasks that act on these records are
//! in `api` and `hold`. The records are below both, because a plain renewal or release also updates them.

pub(crate) mod cleanup;
pub(crate) mod lease;
pub(crate) mod limits;
pub(crate) mod lost;
pub(crate) mod renewer_state;
pub(crate) mod schedule;
mod sent_ttls;
pub(crate) mod slot_callers;
mod stalls;
