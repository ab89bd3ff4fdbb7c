//! The protocol between the harness and a client process: JSON lines, with commands on the client's standard input and
//! messages on its standard output.

use serde::{Deserialize, Serialize};

/// The configuration of a client process. Its presence in the environment makes a process a client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ClientConfig {
    /// The number of the client, from 0. It adds the numbers `number + n * clients`.
    pub(crate) number: u64,
    pub(crate) clients: u64,
    pub(crate) ttl_ms: u64,
    pub(crate) endpoints: Vec<String>,
    pub(crate) database: String,
    pub(crate) parent_pid: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClientCommand {
    /// Pause in the next critical section between reading and writing, and report it.
    Pause,
    /// Continue with the writes.
    Continue,
    /// Finish the critical section and exit.
    Exit,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ClientMessage {
    /// The client has read both registers and checked its lease, but has not written yet. This is the worst moment
    /// for a stop. Only sent after [`ClientCommand::Pause`].
    Paused { token: u64 },
    /// A critical section has ended after its writes.
    Update(Update),
    /// The client was not granted, or its lease ended before it wrote.
    NoUpdate { reason: String },
}

/// The same update of both registers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Update {
    pub(crate) number: u64,
    pub(crate) token: u64,
    pub(crate) fenced: Outcome,
    pub(crate) unfenced: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The database acknowledged the update.
    Acknowledged,
    /// The guard rejected the update, because a newer holder has presented its token.
    Stale { required: u64 },
    /// There was no response in time, or an error that does not rule out an effect.
    Unknown { reason: String },
}
