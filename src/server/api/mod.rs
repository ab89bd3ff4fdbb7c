//! The services of the client port: takes a call from its caller to the leader, and brings the response back.
//!
//! Raft orders commands, and the state machine decides who holds a lock. Neither knows a caller, a deadline or a protocol.
//! This module adds them. Its main promise is that a failure tells the truth: if it says that the call had no effect, then
//! none can follow, and otherwise it says that the outcome is unknown.
//!
//! # The way of a call
//!
//! ```text
//! gRPC ───┐              ┌─ admission: capacity, rights
//! stream ─┼─ transport ─ call
//! JSON ───┘              └─ routing ─ admission: fair queue ─┬─ on the leader: methods ─ admission: quotas ─ Raft
//!                                                            └─ on a follower: forwarded to the leader's routing
//! ```
//!
//! # Map
//!
//! Each group begins with an explanation. It keeps its state in private fields, and uses only groups that come before it in
//! this table. So read the table from the bottom to follow a call.
//!
//! | group | job | main type |
//! |---|---|---|
//! | `base` | The errors, deadlines and checks of fields that all groups share, and a view of this node. | `NodeView` |
//! | `admission` | Decides whether a call may run, and when: rights, capacity, fair queuing and quotas. | `Admission` |
//! | `methods` | Converts each request to a command or a read, and the outcome to a response. | `Method`, `Backend` |
//! | `routing` | Finds the leader, and forwards calls to it. | `LeaderRouter` |
//! | `call` | The steps that every call takes, in their order. | `CallPath` |
//! | `transport` | Receives calls by gRPC, on streams and as JSON. Builds the other groups. | [`Api`] |
//!
//! `transport/grpc/services.rs` lists all methods, and says how to add one.
//!
//! # Rules for all groups
//!
//! - Only the caller repeats a call that may have taken effect.
//! - A call can be cancelled at every `await`. What must outlast it, such as a proposal that counts for a quota, has a task.
//! - One caller's load must not cost another its lease. Renewals and releases share no capacity and no queue with
//!   other calls.
//! - No caller can keep a node from stopping. A watch holds nothing that the node must release, and a pipeline ends soon.
//!
//! # What is missing
//!
//! - Only the node that receives a call checks its rights. The leader trusts it, so a right has ended only when the access
//!   file of every node lacks it.
//! - Fair queuing and capacity are local to a node. There is no rate limit for a caller across the cluster.
//! - JSON offers seven calls, and no watches.

mod admission;
mod base;
mod call;
mod methods;
mod routing;
mod transport;

#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use methods::acquire_in_term;
pub(crate) use methods::cluster::Conditions;
#[cfg(test)]
pub(crate) use transport::HTTP2;
pub use transport::{Api, ApiDependencies, ApiInner, ForwardedCalls, PipelineLimits};
pub(crate) use transport::{JsonPolicy, SERVICE_NAMES, serve};
