//! The file that stores the value of a resource.

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _},
    path::{Path, PathBuf},
};

use fencepost_core::guard::Mark;
use fencepost_core::input_file;
use fencepost_core::resource::ResourceName;

use crate::{frame::Damage, naming::path_segments};

use super::{FileError, HEAD_BYTES, VALUE_BYTES_MAX, parse_header, system};

/// The file of one resource.
pub(super) struct ValueFile {
    root: PathBuf,
    file: PathBuf,
    resource: ResourceName,
}

impl ValueFile {
    pub(super) fn new(root: &Path, resource: &ResourceName) -> Self {
        let file = root.join(path_segments(resource).iter().collect::<PathBuf>());
        Self::at(root, &file, resource)
    }

    /// A file with any name below `root`.
    pub(super) fn at(root: &Path, file: &Path, resource: &ResourceName) -> Self {
        Self {
            root: root.to_owned(),
            file: file.to_owned(),
            resource: resource.clone(),
        }
    }

    /// Reads the mark from the header.
    pub(super) fn mark(&self) -> Result<Option<Mark>, FileError> {
        let Some(file) = self.open()? else {
            return Ok(None);
        };
        self.read_mark(&file).map(Some)
    }

    /// Reads the header, and checks it against the length of the file.
    fn read_mark(&self, file: &File) -> Result<Mark, FileError> {
        let total = file.metadata().map_err(self.io_error("read"))?.len();
        let mut head = Vec::new();
        let read = file.take(HEAD_BYTES).read_to_end(&mut head);
        read.map_err(self.io_error("read"))?;
        let header = parse_header(&head, total, &self.resource).map_err(self.damage_error())?;
        Ok(header.mark())
    }

    /// Reads the value and its mark.
    pub(super) fn value(&self) -> Result<Option<(Vec<u8>, Mark)>, FileError> {
        let Some(file) = self.open()? else {
            return Ok(None);
        };
        self.read_mark(&file)?;
        (&file).rewind().map_err(self.io_error("read"))?;
        let mut bytes = input_file::read_opened(&file, HEAD_BYTES + VALUE_BYTES_MAX as u64)
            .map_err(self.io_error("read"))?;
        let header = parse_header(&bytes, bytes.len() as u64, &self.resource)
            .map_err(self.damage_error())?;
        let value = bytes.split_off(header.bytes);
        header.check_value(&value).map_err(self.damage_error())?;
        Ok(Some((value, header.mark())))
    }

    /// Opens the file; `None` if it does not exist. A link without a target is an error, since its mark is
    /// unknown. So is a pipe, which would block forever.
    fn open(&self) -> Result<Option<File>, FileError> {
        match fs::symlink_metadata(&self.file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found.map_err(self.io_error("open"))?,
        };
        input_file::require_regular(&self.file).map_err(self.io_error("open"))?;
        File::open(&self.file)
            .map(Some)
            .map_err(self.io_error("open"))
    }

    /// Renames a synced temporary file to this one, durably.
    pub(super) fn replace(&self, temporary_path: &Path) -> Result<(), FileError> {
        let parent = self.file.parent().unwrap_or(&self.root);
        fs::create_dir_all(parent).map_err(FileError::io("make", parent))?;
        fs::rename(temporary_path, &self.file).map_err(self.io_error("replace"))?;
        self.sync_directories(parent)
    }

    /// Makes the current content durable, whichever process wrote it.
    pub(super) fn sync(&self) -> Result<(), FileError> {
        if self.open()?.is_some() {
            system::sync(&self.file).map_err(self.io_error("sync"))?;
        }
        self.sync_directories(self.file.parent().unwrap_or(&self.root))
    }

    fn sync_directories(&self, parent: &Path) -> Result<(), FileError> {
        // A new directory is an entry of its parent, up to the root.
        for directory in parent.ancestors() {
            sync_directory(directory)?;
            if directory == self.root {
                break;
            }
        }
        Ok(())
    }

    fn io_error(&self, operation: &'static str) -> impl FnOnce(io::Error) -> FileError {
        FileError::io(operation, &self.file)
    }

    fn damage_error(&self) -> impl Fn(Damage) -> FileError {
        let path = self.file.clone();
        move |damage| FileError::Damaged {
            path: path.clone(),
            damage,
        }
    }
}

/// Makes the renames in a directory survive a power failure.
pub(super) fn sync_directory(directory: &Path) -> Result<(), FileError> {
    system::sync(directory).map_err(FileError::io("sync", directory))
}
