//! Appends to the file of the audit log, and waits for these writes without blocking other tasks.

use std::{
    fs::{self, File, Metadata, OpenOptions},
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::Path,
    time::Duration,
};

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::{
    telemetry::Counter,
    write_queue::{WriteId, WriteQueue},
};

/// A write to the page cache takes less than this, which is not worth moving tasks to another thread.
const QUICK_WRITE: Duration = Duration::from_millis(1);

/// Opens or creates the file, and starts the thread that appends to it.
pub(super) fn open(path: &Path, failures: Counter) -> io::Result<WriteQueue> {
    #[cfg(feature = "simulation")]
    if let Some(machine) = crate::simulation::Machine::current() {
        return Ok(WriteQueue::in_memory(machine.audit_log));
    }
    let mut file = OpenFile::open(path)?;
    let path = path.to_owned();
    WriteQueue::start("fencepost-audit", move |lines| {
        if let Err(error) = file.follow_rename(&path) {
            failures.inc();
            tracing::warn!(%error, "cannot create a new audit log; writing to the old file");
        }
        if let Err(error) = file.append(lines) {
            failures.inc();
            tracing::warn!(%error, "cannot write to the audit log; these lines are lost");
        }
    })
}

struct OpenFile {
    file: File,
    id: FileId,
    /// The last write failed, and may have left half a line.
    is_torn: bool,
}

/// The device and the inode.
type FileId = (u64, u64);

fn file_id(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

impl OpenFile {
    fn open(path: &Path) -> io::Result<Self> {
        let mut file = OpenOptions::new()
            .read(true)
            .append(true)
            .create(true)
            .mode(0o600)
            .open(path)?;
        terminate_partial_line(&mut file)?;
        Ok(Self {
            id: file_id(&file.metadata()?),
            file,
            is_torn: false,
        })
    }

    /// Opens `path` again if this file was renamed or deleted. The check precedes each write, because a tool for
    /// rotation may compress and delete the renamed file immediately.
    fn follow_rename(&mut self, path: &Path) -> io::Result<()> {
        let is_current = match fs::metadata(path) {
            Ok(metadata) => file_id(&metadata) == self.id,
            // Other errors do not show that the file has moved.
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        };
        if !is_current {
            *self = Self::open(path)?;
        }
        Ok(())
    }

    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        if self.is_torn {
            terminate_partial_line(&mut self.file)?;
        }
        let written = self.file.write_all(lines);
        self.is_torn = written.is_err();
        written
    }
}

/// A process that was killed during a write may leave half a line. End it, so that new lines stay
/// valid.
fn terminate_partial_line(file: &mut File) -> io::Result<()> {
    // A named pipe cannot seek, and has no length.
    if file.metadata()?.len() == 0 {
        return Ok(());
    }
    file.seek(SeekFrom::End(-1))?;
    let mut last = [0];
    file.read_exact(&mut last)?;
    if last == *b"\n" {
        return Ok(());
    }
    file.write_all(b"\n")
}

/// Blocks the calling task until `write` has finished, for at most `timeout`. On a multi-threaded runtime, another
/// thread takes over the other tasks of this worker.
pub(super) fn wait_for(queue: &WriteQueue, write: WriteId, timeout: Duration) {
    if timeout.is_zero() || queue.wait_for(write, QUICK_WRITE) {
        return;
    }
    let wait = || queue.wait_for(write, timeout);
    let is_worker = tokio::task::try_id().is_some()
        && Handle::try_current()
            .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if is_worker {
        tokio::task::block_in_place(wait);
    } else {
        wait();
    }
}
