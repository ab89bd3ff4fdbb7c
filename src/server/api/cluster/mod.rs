//! Methods for operators.

mod grants;
mod members;
mod status;

pub(super) use grants::{FloorLimits, RaiseFloor, Revoke};
pub(super) use members::{AddNode, Promote, RemoveNode, ReplaceNode, TransferLeader, UpdateNode};
