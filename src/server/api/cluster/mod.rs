//! Methods for operators.

mod grants;
mod members;
mod status;

pub(super) use grants::{RaiseFloor, Revoke, floor_limit};
pub(super) use members::{AddNode, Promote, RemoveNode, ReplaceNode, TransferLeader, UpdateNode};
