//! What the leader does for clients: it commits commands and confirms reads.
//!
//! A command takes these steps in [`Proposer::propose`]:
//!
//! 1. It gets a permit, or is refused at once (`limits`). Renewals and releases are the last to be refused, because
//!    delaying them would turn load into lost leases.
//! 2. If it can issue a token, it waits until this leader's token floor is in the log. Each new leader first raises the
//!    floor to its wall clock, if that agrees with the other clocks. So tokens also increase if all disks were lost
//!    (`token_floor`).
//! 3. It waits in a queue that passes proposals to openraft in batches (`queue`). It names the term for which the floor was
//!    checked, and openraft refuses it in any other term.
//! 4. The caller gets the outcome when this node has applied the entry.
//!
//! A command that has entered the queue may be committed even if its caller gives up. So a timeout from then on returns
//! `ProposeError::Unknown`, and the permit stays with the proposal until Raft has finished with it.
//!
//! A command that older nodes cannot apply is refused until the level of the state allows it (`levels`).
//!
//! A read writes nothing. But this node may have been deposed without knowing it, so the read waits until a quorum has
//! answered a heartbeat that was sent after the read began (`read_index`).
//!
//! Start with `proposer`.

pub(super) mod levels;
mod limits;
pub(super) mod proposer;
mod queue;
mod read_index;
mod token_floor;

pub(super) use levels::Levels;
pub(super) use proposer::Proposer;
pub(super) use read_index::ReadBarrier;
pub(super) use token_floor::{FloorTask, floor_ahead};
