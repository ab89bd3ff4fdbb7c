//! Refuses the output of a command that has read a replaced version of the file.
//!
//! With `< FILE`, the shell opens the file before `hold` waits for the lock. If another holder replaces the file meanwhile, the
//! command reads the old version, and its output would undo that holder's update. A command may also inherit such a descriptor
//! and never use it, as under `flock FILE`. So inotify watches whether it reads the file or opens it again, as through
//! `/dev/stdin`. Older kernels report no `splice`, which moves the descriptor's position instead.
//!
//! Only Linux shows which name an open file had. Nothing shows an `mmap`, and a pipe does not show where its content comes from.

use std::{
    fs, io,
    os::{fd::OwnedFd, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use rustix::{fs::inotify, io::ioctl_fionread};

use crate::output::exit::{CommandResult, Failure, REFUSED};

/// The replaced versions of the file that the command inherits.
pub(super) struct ReplacedInputs(Vec<ReplacedInput>);

struct ReplacedInput {
    descriptor: String,
    position: Option<String>,
    /// `None` if a read would go unnoticed, so that the input counts as read.
    reads: Option<OwnedFd>,
}

impl ReplacedInputs {
    /// Call this after raising the mark, because the commit notices each later replacement. `file` has no symbolic links.
    pub(super) fn watch(file: &Path) -> Self {
        let entries = fs::read_dir("/proc/self/fd").into_iter().flatten();
        let replaced = entries
            .flatten()
            .filter(|entry| !is_write_only(entry))
            .filter(|entry| is_replaced_version(&entry.path(), file) == Some(true));
        let inputs = replaced.map(|entry| {
            let descriptor = entry.file_name().to_string_lossy().into_owned();
            ReplacedInput {
                position: position(&descriptor),
                reads: watch_reads(&entry.path()).ok().flatten(),
                descriptor,
            }
        });
        Self(inputs.collect())
    }

    pub(super) fn refuse_if_read(&self, file: &Path) -> CommandResult {
        let is_read = |input: &&ReplacedInput| {
            let reads = input.reads.as_ref();
            reads.is_none_or(|events| ioctl_fionread(events) != Ok(0))
                || position(&input.descriptor) != input.position
        };
        let input = match self.0.iter().find(is_read).map(|it| &*it.descriptor) {
            None => return Ok(()),
            Some("0") => "standard input".to_owned(),
            Some(descriptor) => format!("file descriptor {descriptor}"),
        };
        let file = file.display();
        let message = format!(
            "{file} was not written: {input} is an outdated version of it, which was replaced after the shell had opened it"
        );
        Err(Failure::new(REFUSED, message).hint(
            "Let the command open the file: remove the redirection and pass the file's name, or put it inside `sh -c '...'`.",
        ))
    }
}

/// The link of a descriptor has the permissions with which the file was opened.
fn is_write_only(descriptor: &fs::DirEntry) -> bool {
    let link = descriptor.metadata();
    link.is_ok_and(|link| link.mode() & 0o400 == 0)
}

/// Returns `None` for an empty file, because a read without bytes causes no event.
fn watch_reads(descriptor: &Path) -> io::Result<Option<OwnedFd>> {
    if fs::metadata(descriptor)?.len() == 0 {
        return Ok(None);
    }
    let events = inotify::init(inotify::CreateFlags::CLOEXEC)?;
    inotify::add_watch(
        &events,
        descriptor,
        inotify::WatchFlags::ACCESS | inotify::WatchFlags::OPEN,
    )?;
    Ok(Some(events))
}

/// All processes that have inherited a descriptor share its position.
fn position(descriptor: &str) -> Option<String> {
    let state = fs::read_to_string(format!("/proc/self/fdinfo/{descriptor}")).ok()?;
    let position = state.lines().find_map(|line| line.strip_prefix("pos:"));
    position.map(str::to_owned)
}

/// Linux appends ` (deleted)` to the path of an open file that has lost its name. Returns `None` if the path is unknown.
fn is_replaced_version(descriptor: &Path, file: &Path) -> Option<bool> {
    let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let shown: PathBuf = fs::read_link(descriptor).ok()?;
    let mut deleted_name = file.file_name()?.to_owned();
    deleted_name.push(" (deleted)");
    Some(
        shown.file_name()? == deleted_name
            // The shell may have reached the directory through another mount.
            && identity(shown.parent()?)? == identity(file.parent()?)?
            // A file may really have this name.
            && identity(&shown) != identity(descriptor),
    )
}
