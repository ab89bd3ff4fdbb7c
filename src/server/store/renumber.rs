//! Reads and changes the node id of a data directory that is not open.

use std::path::Path;

use fencepost_core::{input_file, limits::SMALL_FILE_BYTES_MAX};

use super::{
    error::OpenError,
    files,
    identity::{self, Identity},
    open::write_identity,
};

/// Reads `IDENTITY` without the directory's lock. Returns `None` if it is missing or cannot be used;
/// opening the directory says why.
pub(crate) fn peek_identity(dir: &Path) -> Option<Identity> {
    #[cfg(feature = "simulation")]
    if let Some(disk) = super::memory::SimulatedDisk::mounted() {
        return disk.identity();
    }
    let path = dir.join(identity::NAME);
    input_file::require_regular(&path).ok()?;
    Identity::decode(&input_file::read_text(&path, SMALL_FILE_BYTES_MAX).ok()?)
}

/// Gives a directory the id `node_id`, unless it belongs to a cluster. Returns the id to open it with.
///
/// A directory without a cluster has neither voted nor stored anything, so nothing relies on its id.
pub fn renumber(dir: &Path, node_id: u64) -> Result<u64, OpenError> {
    if peek_identity(dir).is_none() {
        return Ok(node_id);
    }
    let _lock = files::lock(dir)?;
    match peek_identity(dir) {
        Some(identity) if identity.binding().is_some() => return Ok(identity.node_id),
        Some(identity) if identity.node_id != node_id => {
            write_identity(
                dir,
                &Identity {
                    node_id,
                    ..identity
                },
            )
            .map_err(|error| OpenError::io("write", dir.join(identity::NAME), error))?;
        }
        Some(_) | None => {}
    }
    Ok(node_id)
}
