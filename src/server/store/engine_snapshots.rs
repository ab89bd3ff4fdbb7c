//! Finishes or removes the snapshot files that sled left in an interrupted start.
//!
//! These are not the snapshots of Raft. When sled opens its database, it writes the positions of all pages into
//! `snap.<16 hex digits>.generating`, syncs this file and renames it. It does not sync the directory. Then it zeroes
//! the segments without live pages. Without the new file, its next recovery may need one of them to find the end of its
//! log, and erases the log if that segment is missing.
//!
//! A power cut can keep the zeros and undo the rename, so a complete file must get its final name. An incomplete one
//! was never synced, so nothing relies on it yet. It must be deleted, because sled refuses to open with it.

use std::fs;
use std::path::Path;

use super::error::OpenError;
use super::files;

/// Renames the complete files and deletes the incomplete ones, durably. Returns one sentence for each.
///
/// The caller must have synced the files and checked their sizes.
pub(super) fn repair(database: &Path) -> Result<Vec<String>, OpenError> {
    let mut repairs = Vec::new();
    for name in files::names(database)? {
        let Some(final_name) = final_name(&name) else {
            continue;
        };
        let path = database.join(&name);
        let content = fs::read(&path).map_err(|e| OpenError::io("read", &path, e))?;
        if is_complete(&content) {
            let renamed = fs::rename(&path, database.join(final_name));
            renamed.map_err(|e| OpenError::io("rename", &path, e))?;
            repairs.push(format!("finished the rename of {name}"));
        } else {
            fs::remove_file(&path).map_err(|e| OpenError::io("delete", &path, e))?;
            repairs.push(format!("deleted half-written {name}"));
        }
    }
    if !repairs.is_empty() {
        files::sync_dir(database).map_err(|e| OpenError::io("sync", database, e))?;
    }
    Ok(repairs)
}

/// Returns `None` unless sled writes a snapshot under this name.
fn final_name(name: &str) -> Option<&str> {
    let final_name = name.strip_suffix(".generating")?;
    let position = final_name.strip_prefix("snap.")?;
    (position.len() == 16 && position.bytes().all(|b| b.is_ascii_hexdigit())).then_some(final_name)
}

/// A complete file has some content, its length (u64) and its CRC-32, both little-endian.
fn is_complete(file: &[u8]) -> bool {
    let Some((rest, checksum)) = file.split_last_chunk() else {
        return false;
    };
    rest.split_last_chunk().is_some_and(|(content, length)| {
        // Twelve zeros would pass the other checks.
        !content.is_empty()
            && u64::from_le_bytes(*length) == content.len() as u64
            && u32::from_le_bytes(*checksum) == crc32fast::hash(content)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unrenamed_snapshots_match() {
        assert_eq!(
            final_name("snap.00000000000A1F00.generating"),
            Some("snap.00000000000A1F00")
        );
        for other in [
            "snap.00000000000A1F00",
            "snap..generating",
            "snap.00000000000A1F0.generating",
            "snap.00000000000A1F0G.generating",
            "snap.00000000000A1F00.generating.old",
            "x.snap.00000000000A1F00.generating",
            "db",
        ] {
            assert_eq!(final_name(other), None, "{other}");
        }
    }

    #[test]
    fn a_shortened_zeroed_or_changed_file_is_incomplete() {
        let checksum = crc32fast::hash(b"pages").to_le_bytes();
        let file = [&b"pages"[..], &5_u64.to_le_bytes(), &checksum].concat();
        assert!(is_complete(&file));
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            for incomplete in [&file[..at], &vec![0; at], &changed] {
                assert!(!is_complete(incomplete), "{incomplete:?}");
            }
        }
    }
}
