//! A disk with a volatile cache, to test real programs with simulated power cuts. It is ext4 on a
//! loop device, whose file this process serves through FUSE.
//!
//! Writes stay in the cache until they are flushed. [`Disk::cut_power`] removes all or part of the
//! cache, and all operations fail until the disk restarts. Flushes can be slow, hang, or report
//! success without writing.
//!
//! Requires Linux, root, FUSE, loop devices and the ext4 tools. Dropping a disk unmounts it. The
//! first disk of a test run unmounts disks that a killed run left behind.

mod contents;
mod filesystem;

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Once},
    time::Duration,
};

use fuser::{BackgroundSession, Config, MountOption, Session};

use self::{
    contents::DiskContents,
    filesystem::{DiskFilesystem, SharedDisk},
};
pub use self::{contents::Loss, filesystem::FlushMode};

/// Size of a disk. It uses memory only for written data.
const BYTES: usize = 256 << 20;

/// Prefix of the source name in the mount table, followed by the process id.
const SOURCE: &str = "fencepost-test-disk-";

fn missing_requirement() -> Option<String> {
    let program = |name| {
        Some(format!(
            "{name}: {}",
            Command::new(name).arg("-V").output().err()?
        ))
    };
    let device = |name| {
        let opened = File::options().read(true).write(true).open(name);
        Some(format!("{name}: {}", opened.err()?))
    };
    let programs = ["mkfs.ext4", "mount", "umount"]
        .into_iter()
        .find_map(program);
    programs.or_else(|| {
        ["/dev/fuse", "/dev/loop-control"]
            .into_iter()
            .find_map(device)
    })
}

pub struct Disk {
    /// Mount point of the file system.
    mountpoint: PathBuf,
    shared: Arc<SharedDisk>,
    session: Option<BackgroundSession>,
}

impl Disk {
    /// Creates an empty file system at `mountpoint`. The file of the disk is next to it.
    pub fn new(mountpoint: &Path) -> Self {
        if let Some(missing) = missing_requirement() {
            panic!("this system cannot simulate power cuts: {missing}");
        }
        static LEFT_OVER: Once = Once::new();
        LEFT_OVER.call_once(unmount_stale_disks);
        let mut disk = Self {
            mountpoint: mountpoint.to_owned(),
            shared: Arc::new(SharedDisk::new(DiskContents::new(BYTES))),
            session: None,
        };
        fs::create_dir_all(mountpoint).unwrap();
        File::create(disk.file()).unwrap();
        disk.serve();
        let journal = ["-q", "-J", "size=8", "-E", "nodiscard"];
        run(Command::new("mkfs.ext4").args(journal).arg(disk.file()));
        disk.mount();
        // The store accepts only an empty directory or its own.
        fs::remove_dir(mountpoint.join("lost+found")).unwrap();
        File::open(mountpoint).unwrap().sync_all().unwrap();
        disk
    }

    fn file(&self) -> PathBuf {
        self.mountpoint.with_extension("disk")
    }

    fn serve(&mut self) {
        let filesystem = DiskFilesystem {
            disk: Arc::clone(&self.shared),
            generation: self.shared.state().generation,
        };
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName(format!(
            "{SOURCE}{}",
            std::process::id()
        ))];
        let session = Session::new(filesystem, self.file(), &config).and_then(Session::spawn);
        self.session = Some(session.unwrap_or_else(|error| panic!("FUSE: {error}")));
    }

    fn mount(&self) {
        // Commit the journal only when a program waits for it.
        let options = ["-t", "ext4", "-o", "loop,noatime,noinit_itable,commit=900"];
        let mut mount = Command::new("mount");
        run(mount.args(options).args([&self.file(), &self.mountpoint]));
    }

    /// Cuts the power: removes unflushed data, and makes all further operations and hanging flushes
    /// fail.
    pub fn cut_power(&self, loss: Loss) {
        self.shared.change(|state| {
            state.generation += 1;
            state.is_hanging = false;
            state.contents.cut(loss);
        });
    }

    /// Mounts the disk again after a power cut, with fast and honest flushes.
    pub fn restart(&mut self) {
        self.unmount();
        self.shared.change(|state| {
            (state.flushes, state.flushes_before_hang) = (FlushMode::Take(Duration::ZERO), None);
        });
        self.serve();
        self.mount();
    }

    /// Sets the behaviour of all further flushes.
    pub fn set_flush_mode(&self, flushes: FlushMode) {
        self.shared.change(|state| state.flushes = flushes);
    }

    /// Makes the writes fail that contain these bytes. The file system can still write its own records.
    pub fn set_unwritable(&self, bytes: Option<&'static [u8]>) {
        self.shared.change(|state| state.unwritable = bytes);
        // The kernel also caches the file behind the loop device, with the writes that failed.
        let file = File::open(self.file()).unwrap();
        rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
    }

    /// Makes one flush hang after this many others, until [`Disk::resume_flush`] or a power cut.
    pub fn hang_after(&self, flushes: u64) {
        self.shared
            .change(|state| state.flushes_before_hang = Some(flushes));
    }

    pub fn is_hanging(&self) -> bool {
        self.shared.state().is_hanging
    }

    /// Resumes the hanging flush, or cancels a planned hang.
    pub fn resume_flush(&self) {
        self.shared
            .change(|state| (state.is_hanging, state.flushes_before_hang) = (false, None));
    }

    fn unmount(&mut self) {
        if self.session.is_some() {
            unmount(&self.mountpoint);
        }
        self.session = None;
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Make pending operations fail, so that unmounting does not wait for them.
        self.cut_power(Loss::Unflushed);
        self.unmount();
    }
}

/// Unmounts lazily, because the file system may still be in use.
fn unmount(mountpoint: &Path) {
    let done = Command::new("umount")
        .arg("--lazy")
        .arg(mountpoint)
        .output();
    if let Some(error) = failed(done) {
        eprintln!("{} stays mounted: {error}", mountpoint.display());
    }
}

fn unmount_stale_disks() {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    for line in mounts.lines() {
        let mut words = line.split(' ');
        let (Some(source), Some(file)) = (words.next(), words.next()) else {
            continue;
        };
        let Some(process) = source.strip_prefix(SOURCE) else {
            continue;
        };
        if !Path::new("/proc").join(process).exists() {
            unmount(&Path::new(file).with_extension(""));
            unmount(Path::new(file));
        }
    }
}

fn run(command: &mut Command) {
    if let Some(error) = failed(command.output()) {
        panic!("{command:?}: {error}");
    }
}

fn failed(done: io::Result<std::process::Output>) -> Option<String> {
    match done {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(String::from_utf8_lossy(&output.stderr).into_owned()),
        Err(error) => Some(error.to_string()),
    }
}
