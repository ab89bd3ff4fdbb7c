//! The file that keeps the node of a blank data directory from forming a cluster.

use std::path::Path;

use super::{OpenError, files};

/// A blank node writes this file once it has seen its cluster. It then forms no other.
pub(crate) const SEEN_CLUSTER: &str = "SAW-CLUSTER";

/// Writes [`SEEN_CLUSTER`] durably.
pub(crate) fn mark_cluster_seen(dir: &Path) -> Result<(), OpenError> {
    let text = "This node has seen a cluster, and forms no other: see \"Lost disks\" in docs/repairing-a-cluster.md.\n";
    let written = files::replace(dir, SEEN_CLUSTER, text.as_bytes());
    written.map_err(|error| OpenError::io("write", dir.join(SEEN_CLUSTER), error))
}
