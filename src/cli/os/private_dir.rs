//! A directory of small files that only this user can use, in a place that all users share.
//!
//! Another user may have created its name first, as a link or as a directory. So the directory is opened without
//! following a link, its owner and mode are checked, and all files are opened relative to this descriptor.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::SystemTime;

use fencepost_core::{input_file, limits::SMALL_FILE_BYTES_MAX};
use rustix::fs::{AtFlags, Dir, Mode, OFlags};
use rustix::process::geteuid;

pub(crate) struct PrivateDir(File);

impl PrivateDir {
    /// Opens this user's directory in `parent`, and creates it if it is missing.
    pub(crate) fn create(parent: &Path) -> io::Result<Self> {
        match rustix::fs::mkdir(parent.join(name()), Mode::RWXU) {
            Ok(()) | Err(rustix::io::Errno::EXIST) => Self::open(parent),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn open(parent: &Path) -> io::Result<Self> {
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let directory = File::from(rustix::fs::open(parent.join(name()), flags, Mode::empty())?);
        let metadata = directory.metadata()?;
        if metadata.uid() != geteuid().as_raw() || metadata.mode() & 0o077 != 0 {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        // The umask of a script, such as 177, may have removed rights of the owner.
        if metadata.mode() & 0o700 != 0o700 {
            rustix::fs::fchmod(&directory, Mode::RWXU)?;
        }
        Ok(Self(directory))
    }

    /// The names of the files that begin with `prefix`.
    pub(crate) fn names(&self, prefix: &str) -> Vec<String> {
        let entries = Dir::read_from(&self.0)
            .into_iter()
            .flatten()
            .map_while(Result::ok);
        let names = entries.filter_map(|entry| Some(entry.file_name().to_str().ok()?.to_owned()));
        names.filter(|name| name.starts_with(prefix)).collect()
    }

    pub(crate) fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        input_file::read_opened(&self.file(name, OFlags::RDONLY)?, SMALL_FILE_BYTES_MAX)
    }

    pub(crate) fn write(&self, name: &str, contents: &[u8]) -> io::Result<()> {
        self.file(name, OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC)?
            .write_all(contents)
    }

    pub(crate) fn modified(&self, name: &str) -> io::Result<SystemTime> {
        self.file(name, OFlags::RDONLY)?.metadata()?.modified()
    }

    pub(crate) fn set_modified(&self, name: &str, time: SystemTime) -> io::Result<()> {
        self.file(name, OFlags::RDONLY)?.set_modified(time)
    }

    /// Removes a file if it can. Another command may have removed it first.
    pub(crate) fn remove(&self, name: &str) {
        let _ = rustix::fs::unlinkat(&self.0, name, AtFlags::empty());
    }

    fn file(&self, name: &str, flags: OFlags) -> io::Result<File> {
        let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(rustix::fs::openat(&self.0, name, flags, Mode::RUSR | Mode::WUSR)?.into())
    }
}

fn name() -> String {
    format!("fencepost-{}", geteuid().as_raw())
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, chown, symlink};

    use super::*;

    #[test]
    fn only_the_user_can_read_the_files() {
        let parent = tempfile::tempdir().unwrap();
        PrivateDir::create(parent.path())
            .unwrap()
            .write("a", b"1")
            .unwrap();
        let path = parent.path().join(name());
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
        assert_eq!((mode(&path), mode(&path.join("a"))), (0o700, 0o600));
        fs::set_permissions(&path, Permissions::from_mode(0o770)).unwrap();
        assert!(PrivateDir::create(parent.path()).is_err());
    }

    #[test]
    fn the_owner_gets_the_rights_that_a_umask_has_removed() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join(name());
        rustix::fs::mkdir(&path, Mode::RUSR | Mode::WUSR).unwrap();
        PrivateDir::create(parent.path()).unwrap();
        assert_eq!(fs::metadata(path).unwrap().mode() & 0o777, 0o700);
    }

    #[test]
    fn links_are_not_followed() {
        let (parent, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let directory = PrivateDir::create(other.path()).unwrap();
        let path = other.path().join(name());
        symlink(&path, parent.path().join(name())).unwrap();
        assert!(PrivateDir::create(parent.path()).is_err());
        let target = parent.path().join("target");
        fs::write(&target, "kept").unwrap();
        symlink(&target, path.join("a")).unwrap();
        assert!(directory.write("a", b"1").is_err() && directory.read("a").is_err());
        assert_eq!(fs::read(target).unwrap(), b"kept");
    }

    #[test]
    #[ignore = "needs root"]
    fn the_directory_of_another_user_is_refused() {
        let parent = tempfile::tempdir().unwrap();
        PrivateDir::create(parent.path()).unwrap();
        chown(parent.path().join(name()), Some(65_534), None).unwrap();
        assert!(PrivateDir::create(parent.path()).is_err());
    }
}
