//! Serves the disk through FUSE as a file that the kernel can read, write and flush.

use std::{
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    time::{Duration, UNIX_EPOCH},
};

use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, INodeNo, LockOwner, OpenFlags, ReplyAttr,
    ReplyData, ReplyEmpty, ReplyWrite, Request, WriteFlags,
};

use super::contents::DiskContents;

/// Behaviour of a flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushMode {
    /// Makes all previous writes durable after this time.
    Take(Duration),
    /// Reports success without making anything durable.
    Lie,
}

pub(super) struct DiskState {
    pub(super) contents: DiskContents,
    /// Incremented by each power cut. File systems of earlier generations return errors.
    pub(super) generation: u64,
    pub(super) flushes: FlushMode,
    /// One flush hangs after this many others.
    pub(super) flushes_before_hang: Option<u64>,
    pub(super) is_hanging: bool,
    /// Writes that contain these bytes fail.
    pub(super) unwritable: Option<&'static [u8]>,
}

pub(super) struct SharedDisk {
    state: Mutex<DiskState>,
    changed: Condvar,
}

impl SharedDisk {
    pub(super) fn new(contents: DiskContents) -> Self {
        let state = DiskState {
            contents,
            generation: 0,
            flushes: FlushMode::Take(Duration::ZERO),
            flushes_before_hang: None,
            is_hanging: false,
            unwritable: None,
        };
        Self {
            state: Mutex::new(state),
            changed: Condvar::new(),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state and wakes waiting flushes.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut DiskState) -> T) -> T {
        let changed = change(&mut self.state());
        self.changed.notify_all();
        changed
    }
}

/// A file system whose root is the only file. It fails after a power cut.
pub(super) struct DiskFilesystem {
    pub(super) disk: Arc<SharedDisk>,
    pub(super) generation: u64,
}

impl DiskFilesystem {
    /// Returns `None` after a power cut.
    fn state(&self) -> Option<MutexGuard<'_, DiskState>> {
        Some(self.disk.state()).filter(|state| state.generation == self.generation)
    }

    /// Waits until the flush is complete. Returns `false` if the power was cut before.
    fn is_flushed(&self) -> bool {
        let Some(mut state) = self.state() else {
            return false;
        };
        state.is_hanging = state.flushes_before_hang == Some(0);
        state.flushes_before_hang = state
            .flushes_before_hang
            .and_then(|more| more.checked_sub(1));
        let changed = &self.disk.changed;
        let is_hanging =
            |state: &mut DiskState| state.is_hanging && state.generation == self.generation;
        let state = changed.wait_while(state, is_hanging).unwrap();
        let takes = match state.flushes {
            FlushMode::Take(takes) => takes,
            FlushMode::Lie => return true,
        };
        let lives = |state: &mut DiskState| state.generation == self.generation;
        let (mut state, _) = changed.wait_timeout_while(state, takes, lives).unwrap();
        if state.generation == self.generation {
            state.contents.flush();
        }
        state.generation == self.generation
    }
}

impl Filesystem for DiskFilesystem {
    fn getattr(&self, _: &Request, _: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let size = self.disk.state().contents.len() as u64;
        let attributes = FileAttr {
            ino: INodeNo::ROOT,
            size,
            blocks: size / 512,
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind: FileType::RegularFile,
            perm: 0o600,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        };
        reply.attr(&Duration::from_secs(60), &attributes);
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.state() {
            Some(state) => reply.data(state.contents.read(place(offset), place(size.into()))),
            None => reply.error(Errno::EIO),
        }
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let contains = |bytes: &[u8]| data.windows(bytes.len()).any(|window| window == bytes);
        match self
            .state()
            .filter(|state| !state.unwritable.is_some_and(contains))
        {
            Some(mut state) => {
                state.contents.write(place(offset), data);
                reply.written(u32::try_from(data.len()).unwrap());
            }
            None => reply.error(Errno::EIO),
        }
    }

    fn fsync(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        if self.is_flushed() {
            reply.ok();
        } else {
            reply.error(Errno::EIO);
        }
    }

    /// Called by each `close`. It makes nothing durable.
    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }
}

fn place(number: u64) -> usize {
    usize::try_from(number).unwrap()
}
