//! Replaces a plain file under a fencing token, for `fencepost guard write`. For the crates of fencepost only.
//!
//! The file has no header, so its mark is a second file, and one rename cannot change both. The order makes up for that:
//!
//! 1. Under the file's lock, [`Replacement::begin`] makes the raised mark durable, and creates the temporary file.
//! 2. Without a lock, the caller reads the old content and writes the new one. A pause here delays no other writer.
//! 3. Under the lock, [`Replacement::commit`] checks the mark again, and renames the synced temporary file.
//!
//! All writers use one name for the temporary file, and step 1 takes it over. So crashes leave at most one such file,
//! and a writer notices if another one has begun with the *same* token, which the mark cannot show.

mod target;

use std::{
    fs::{self, File, Metadata},
    io::Write as _,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use fencepost_core::guard::{Foreign, Refusal, Rules};
use fencepost_core::sequencer::Sequencer;

use super::value_file::{ValueFile, sync_directory};
use super::{Damage, FileError, encode_header};
use target::Target;

/// Why a replacement failed. Except after [`ReplaceError::NotDurable`], it has not changed the file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplaceError {
    /// A rename cannot replace what the path names.
    #[error("{0}")]
    Unfit(String),
    /// The token is stale or foreign.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The temporary file is no longer that of this writer.
    #[error("another write with the same token has begun, or the temporary file was removed")]
    Superseded,
    /// The replacement would undo a write that has bypassed the guard.
    #[error("it or its mark was changed without the guard in the meantime")]
    Changed,
    /// The directory could not be synced after the rename.
    #[error(transparent)]
    NotDurable(FileError),
    /// Any other failure.
    #[error(transparent)]
    File(#[from] FileError),
}

/// The new content of a file. Dropping it leaves the file as it is. All methods block the thread for their I/O.
#[derive(Debug)]
pub struct Replacement {
    target: Target,
    sequencer: Sequencer,
    /// The file when the mark was raised; `None` if it did not exist.
    original: Option<Metadata>,
    content: File,
}

impl Replacement {
    /// Raises the mark of the file, which need not exist. Read the file only after this.
    pub async fn begin(path: &Path, sequencer: &Sequencer) -> Result<Self, ReplaceError> {
        let target = Target::resolve(path)?;
        let lock = target.lock().await?;
        raise_mark(&target, sequencer)?;
        let original = target.metadata()?;
        // The content of an existing file may be secret. For a new file, the umask decides.
        let content = target.create_temporary(if original.is_some() { 0o600 } else { 0o666 })?;
        drop(lock);
        let replacement = Self {
            target,
            sequencer: sequencer.clone(),
            original,
            content,
        };
        // If this is not permitted, fail before the caller does its work.
        replacement.target.copy_permissions(&replacement.content)?;
        Ok(replacement)
    }

    /// The path of the file, without symbolic links.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.target.file
    }

    /// Appends to the new content.
    pub fn append(&mut self, bytes: &[u8]) -> Result<(), ReplaceError> {
        let written = self.content.write_all(bytes);
        Ok(written.map_err(FileError::io("write", &self.target.temporary))?)
    }

    /// Replaces the file durably, if the token is still admitted.
    pub async fn commit(self) -> Result<(), ReplaceError> {
        let target = &self.target;
        // They may have changed, and a write clears the set-user-id bit.
        target.copy_permissions(&self.content)?;
        let synced = self.content.sync_all();
        synced.map_err(FileError::io("sync", &target.temporary))?;

        let _lock = target.lock().await?;
        // The mark is lower only if it was deleted or restored by hand.
        if check_mark(target, &self.sequencer)? == MarkIs::Lower {
            return Err(ReplaceError::Changed);
        }
        if !self.owns_temporary() {
            return Err(ReplaceError::Superseded);
        }
        let version = |file: &Metadata| (file.ino(), file.len(), file.modified().ok());
        if target.metadata()?.as_ref().map(version) != self.original.as_ref().map(version) {
            return Err(ReplaceError::Changed);
        }
        let renamed = fs::rename(&target.temporary, &target.file);
        renamed.map_err(FileError::io("replace", &target.file))?;
        sync_directory(&target.directory).map_err(ReplaceError::NotDurable)
    }

    /// The answer holds only under the lock. No other file can get the inode number while `content` is open.
    fn owns_temporary(&self) -> bool {
        let named = fs::symlink_metadata(&self.target.temporary);
        matches!((named, self.content.metadata()), (Ok(named), Ok(own)) if named.ino() == own.ino())
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        // If any of this fails, the next writer removes the file.
        if let Ok(Some(_lock)) = self.target.try_lock()
            && self.owns_temporary()
        {
            let _ = fs::remove_file(&self.target.temporary);
        }
    }
}

/// How a mark compares with a token that it admits. A missing mark is lower.
#[derive(PartialEq)]
enum MarkIs {
    Lower,
    Equal,
}

fn mark_file(target: &Target, sequencer: &Sequencer) -> ValueFile {
    ValueFile::at(&target.directory, &target.mark, &sequencer.resource)
}

fn check_mark(target: &Target, sequencer: &Sequencer) -> Result<MarkIs, ReplaceError> {
    let mark = match mark_file(target, sequencer).mark() {
        Err(FileError::Damaged {
            damage: Damage::Resource { found },
            ..
        }) => Err(Refusal::Foreign(Foreign::Resource {
            presented: sequencer.resource.clone(),
            expected: found,
        }))?,
        mark => mark?,
    };
    Rules::default().judge(sequencer, mark.as_ref())?;
    Ok(match mark {
        Some(mark) if mark.token == sequencer.token => MarkIs::Equal,
        _ => MarkIs::Lower,
    })
}

fn raise_mark(target: &Target, sequencer: &Sequencer) -> Result<(), ReplaceError> {
    let mark = mark_file(target, sequencer);
    if check_mark(target, sequencer)? == MarkIs::Equal {
        // Its writer may have died before it was durable.
        return Ok(mark.sync()?);
    }
    let mut file = target.create_temporary(0o600)?;
    target::make_readable(&file);
    file.write_all(encode_header(sequencer, &[]).as_bytes())
        .and_then(|()| file.sync_all())
        .map_err(FileError::io("write", &target.temporary))?;
    Ok(mark.replace(&target.temporary)?)
}
