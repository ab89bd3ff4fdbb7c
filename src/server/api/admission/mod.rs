//! Decides whether a call may run, and when.
//!
//! Teams share a cluster, and a holder whose renewal comes late loses its lock. So no caller may use what another one needs.
//! Four checks ensure this, each at the earliest place that knows enough:
//!
//! | check | question | where | otherwise |
//! |---|---|---|---|
//! | [`capacity`] | Can this node take one more call? | each node that the call reaches | refused; retry later |
//! | [`rights`] | May this caller do this to this resource? | the node that the caller has called | refused |
//! | [`fair_queue`] | Does this caller leave enough to the others? | before the call is forwarded, and before it is executed | it waits |
//! | [`quotas`] | Does this caller stay within its limits in the access file? | the leader, before a proposal | refused |
//!
//! Beside the quotas, [`shared_locks`] keeps a plain lock and the shared lock of the same name apart.
//!
//! None of these decisions is in the log. So replicas stay equal while their settings or access files differ, and a refusal
//! says nothing about another copy of the same request.
//!
//! "Gates" in `src/server/README.md` lists these checks among all others that refuse or delay a call, in their order.

mod capacity;
mod fair_queue;
mod quotas;
mod rights;
mod shared_locks;

use std::sync::Arc;

use super::base::NodeView;
use crate::access::{AccessControl, AccessRules};
use capacity::Capacity;
use quotas::Quotas;

pub(super) use capacity::TurnRequest;
pub(super) use fair_queue::{CallerKey, Step, Turn};
pub(super) use quotas::Reservation;
pub(super) use rights::{ControlledRequest, OpenStream};

/// The state of all four checks.
pub(super) struct Admission {
    node: Arc<NodeView>,
    /// `None` accepts everybody, and sets no quotas.
    access: Option<AccessControl>,
    capacity: Capacity,
    quotas: Quotas,
}

impl Admission {
    pub(super) fn new(
        node: Arc<NodeView>,
        access: Option<AccessControl>,
        calls_max: usize,
    ) -> Self {
        Admission {
            capacity: Capacity::new(calls_max, node.raft().in_flight_max()),
            quotas: Quotas::default(),
            node,
            access,
        }
    }

    pub(super) fn capacity(&self) -> &Capacity {
        &self.capacity
    }

    /// The access file as it is now, if the node has one.
    pub(super) fn rules(&self) -> Option<Arc<AccessRules>> {
        self.access.as_ref().map(AccessControl::current)
    }

    /// For the metrics, and for the port, which checks access tokens before it reads a request.
    pub(super) fn access_control(&self) -> Option<&AccessControl> {
        self.access.as_ref()
    }
}
