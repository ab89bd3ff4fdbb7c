//! Methods for operators.

mod grants;
mod members;
mod status;

pub(super) use grants::FloorLimits;
pub(in crate::api) use grants::{RaiseFloor, Revoke};
pub(in crate::api) use members::{
    AddNode, FormCluster, Promote, RemoveNode, ReplaceNode, TransferLeader, UpdateNode,
};
pub(crate) use status::Conditions;
