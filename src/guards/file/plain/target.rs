//! A plain file, and the guard's files beside it.

use std::{
    ffi::OsStr,
    fs::{self, File, Metadata, Permissions},
    io::{self, ErrorKind},
    os::unix::ffi::OsStrExt as _,
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown},
    path::{self, Path, PathBuf},
};

use fencepost_core::input_file;

use super::ReplaceError::{self, Unfit};
use crate::file::{FileError, LOCK_TIMEOUT, write_lock};

/// The guard's files are `.NAME` and one of these. The dot hides them from patterns such as `conf.d/*`.
const SUFFIXES: [&str; 3] = [".fencepost-mark", ".fencepost-lock", ".fencepost-new"];
/// File systems allow 255 bytes, which must include the dot and the longest suffix.
const NAME_BYTES_MAX: usize = 255 - 1 - SUFFIXES[0].len();

/// The paths have no symbolic links, so all ways to name a file lead to one mark.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) directory: PathBuf,
    pub(super) file: PathBuf,
    pub(super) mark: PathBuf,
    pub(super) temporary: PathBuf,
    /// Never removed, since two processes could then lock two files of the same name.
    lock: PathBuf,
}

impl Target {
    /// Checks the path, and creates nothing.
    pub(super) fn resolve(path: &Path) -> Result<Self, ReplaceError> {
        let path = match path.is_symlink() {
            true => fs::canonicalize(path),
            false => path::absolute(path),
        };
        let path = path.map_err(|error| Unfit(format!("cannot follow the path: {error}")))?;
        // `file_name` ignores a slash at the end.
        let is_last = |name: &&OsStr| path.as_os_str().as_bytes().ends_with(name.as_bytes());
        let (Some(directory), Some(name)) = (path.parent(), path.file_name().filter(is_last))
        else {
            return Err(Unfit("it names a directory".to_owned()));
        };
        check_name(name.as_bytes()).map_err(Unfit)?;
        let directory = fs::canonicalize(directory)
            .map_err(|error| Unfit(format!("cannot find its directory: {error}")))?;
        let [mark, lock, temporary] = SUFFIXES.map(|suffix| {
            let name = [b".", name.as_bytes(), suffix.as_bytes()].concat();
            directory.join(OsStr::from_bytes(&name))
        });
        let target = Self {
            file: directory.join(name),
            directory,
            mark,
            temporary,
            lock,
        };
        match target.metadata()?.map(|file| file.nlink()) {
            Some(links @ 2..) => Err(Unfit(format!(
                "it has {links} hard links, and only one would get the new content and the mark"
            ))),
            _ => Ok(target),
        }
    }

    /// `None` if the file does not exist.
    pub(super) fn metadata(&self) -> Result<Option<Metadata>, ReplaceError> {
        match fs::symlink_metadata(&self.file) {
            Ok(metadata) if metadata.is_file() => Ok(Some(metadata)),
            Ok(_) => Err(Unfit("it is not a regular file".to_owned())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(FileError::io("inspect", &self.file)(error).into()),
        }
    }

    /// Waits for the file's lock. Closing the result releases it.
    pub(super) async fn lock(&self) -> Result<File, FileError> {
        write_lock::poll(&self.lock, LOCK_TIMEOUT, |_| self.try_lock()).await
    }

    pub(super) fn try_lock(&self) -> Result<Option<File>, FileError> {
        let opened = match File::create_new(&self.lock) {
            // Another user may own it, and a lock needs no right to write.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                input_file::require_regular(&self.lock).and_then(|()| File::open(&self.lock))
            }
            created => created.inspect(make_readable),
        };
        write_lock::try_lock_opened(&self.lock, opened)
    }

    /// Needs the lock. It makes a new inode, because a paused writer may still have the old one open.
    pub(super) fn create_temporary(&self, mode: u32) -> Result<File, FileError> {
        let mut options = File::options();
        options.write(true).create_new(true).mode(mode);
        let created = match fs::remove_file(&self.temporary) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => options.open(&self.temporary),
        };
        created.map_err(FileError::io("create", &self.temporary))
    }

    /// Gives `new` the owner, the group, the ACL and the mode of the file, if that exists.
    pub(super) fn copy_permissions(&self, new: &File) -> Result<(), ReplaceError> {
        let Some(old) = self.metadata()? else {
            return Ok(());
        };
        let copied = copy_owner(&old, new);
        #[cfg(target_os = "linux")]
        let copied = copied.and_then(|()| copy_acl(&self.file, new));
        let copied = copied.and_then(|()| new.set_permissions(old.permissions()));
        Ok(copied.map_err(FileError::io(
            "keep the owner, group and mode of",
            &self.file,
        ))?)
    }
}

fn check_name(name: &[u8]) -> Result<(), String> {
    let bytes = name.len();
    if bytes > NAME_BYTES_MAX {
        return Err(format!(
            "its name has {bytes} bytes, and the limit is {NAME_BYTES_MAX}"
        ));
    }
    match SUFFIXES.iter().find(|end| name.ends_with(end.as_bytes())) {
        Some(suffix) => Err(format!("names that end in {suffix} belong to the guard")),
        None => Ok(()),
    }
}

/// Only root can set any owner and group. For other users, it is enough to keep those on which access depends.
fn copy_owner(old: &Metadata, new: &File) -> io::Result<()> {
    const READ_WRITE: u32 = 0o6;
    let [special, group, others] = [9, 3, 0].map(|shift| (old.mode() >> shift) & 0o7);
    let needs_owner = special != 0 || group & READ_WRITE != READ_WRITE;
    let needs_group = special != 0 || group != others;
    let owner_kept = fchown(new, Some(old.uid()), None);
    let group_kept = fchown(new, None, Some(old.gid()));
    match (owner_kept, group_kept) {
        (Err(error), _) if needs_owner => Err(error),
        (_, Err(error)) if needs_group => Err(error),
        _ => Ok(()),
    }
}

/// With an ACL, the group's bits of the mode are only a mask. The mode alone would grant them to the group.
#[cfg(target_os = "linux")]
fn copy_acl(old: &Path, new: &File) -> io::Result<()> {
    use rustix::{
        fs::{XattrFlags, fremovexattr, fsetxattr, getxattr},
        io::Errno,
    };
    const NAME: &str = "system.posix_acl_access";
    const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;
    let mut acl = vec![0; ATTRIBUTE_BYTES_MAX];
    let copied = match getxattr(old, NAME, &mut acl[..]) {
        // The new file may have inherited one from its directory.
        Err(Errno::NODATA) => fremovexattr(new, NAME),
        found => found.and_then(|length| fsetxattr(new, NAME, &acl[..length], XattrFlags::empty())),
    };
    match copied {
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(()),
        copied => Ok(copied?),
    }
}

/// The next writer may be another user, who must read the mark and the lock whatever this one's umask is.
pub(super) fn make_readable(file: &File) {
    // Some file systems have no modes.
    let _ = file.set_permissions(Permissions::from_mode(0o644));
}
