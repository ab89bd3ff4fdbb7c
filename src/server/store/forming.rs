//! The two files that decide whether the node of a blank data directory may form a cluster.

use std::{io, path::Path};

use fencepost_core::{input_file, limits::SMALL_FILE_BYTES_MAX};

use super::{OpenError, files};

/// A file with this name in a blank data directory permits the node to form a cluster despite the setting `join`.
///
/// The node deletes it once it has seen a cluster, and a missing volume does not have it.
pub const FORMING_PERMIT: &str = "MAY-FORM";

/// The contents of a [`FORMING_PERMIT`] that no operator has asked for. The node also deletes such a one if another initial
/// member only joins: that one has seen a cluster, or was a member.
pub const AUTOMATIC_PERMIT: &str = "first installation\n";

pub(crate) fn is_permit_automatic(dir: &Path) -> bool {
    let text = input_file::read_text(&dir.join(FORMING_PERMIT), SMALL_FILE_BYTES_MAX);
    text.is_ok_and(|text| text == AUTOMATIC_PERMIT)
}

/// Deletes [`FORMING_PERMIT`] durably, if it exists.
fn remove_forming_permit(dir: &Path) -> Result<(), OpenError> {
    let path = dir.join(FORMING_PERMIT);
    let removed = match std::fs::remove_file(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        removed => removed.and_then(|()| files::sync_dir(dir)),
    };
    removed.map_err(|error| OpenError::io("delete", path, error))
}

/// A blank node writes this file once it has seen its cluster. It then forms no other, unless it gets a new [`FORMING_PERMIT`].
pub(crate) const SEEN_CLUSTER: &str = "SAW-CLUSTER";

/// Deletes [`FORMING_PERMIT`], and writes [`SEEN_CLUSTER`], durably. The permit goes first, because it would override the record.
pub(crate) fn mark_cluster_seen(dir: &Path) -> Result<(), OpenError> {
    remove_forming_permit(dir)?;
    let text = "This node has seen a cluster, and forms no other: see \"Lost disks\" in docs/repairing-a-cluster.md.\n";
    let written = files::replace(dir, SEEN_CLUSTER, text.as_bytes());
    written.map_err(|error| OpenError::io("write", dir.join(SEEN_CLUSTER), error))
}
