//! Methods for operators.

mod finalize;
mod floor;
mod members;
mod revoke;
mod status;

pub(in crate::api) use finalize::Finalize;
pub(super) use floor::FloorLimits;
pub(in crate::api) use floor::RaiseFloor;
pub(in crate::api) use members::{
    AddNode, FormCluster, Promote, RemoveNode, ReplaceNode, TransferLeader, UpdateNode,
};
pub(in crate::api) use revoke::{BeginRevocation, Revoke};
pub(crate) use status::Conditions;
