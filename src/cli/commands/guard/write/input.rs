//! Refuses a command that reads a replaced version of the file.
//!
//! With `< FILE`, the shell opens the file before `hold` waits for the lock. If another holder replaces the file meanwhile, the
//! command would read the old version, and its output would undo that holder's update.
//!
//! Only Linux shows which name an open file had, in `/proc`. A pipe does not show where its content comes from.

use std::{
    ffi::OsString,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use crate::output::exit::{CommandResult, Failure, REFUSED};

const STANDARD_INPUT: u32 = 0;

/// The descriptors that the command inherits of replaced versions of the file.
pub(super) struct ReplacedInputs(Vec<u32>);

impl ReplacedInputs {
    /// Call this after raising the mark, because the commit notices each later replacement. `file` has no symbolic links.
    pub(super) fn of(file: &Path) -> Self {
        let entries = fs::read_dir("/proc/self/fd").into_iter().flatten();
        let replaced = entries.flatten().filter_map(|entry| {
            is_replaced_version(&entry.path(), file)?.then_some(())?;
            entry.file_name().to_str()?.parse().ok()
        });
        Self(replaced.collect())
    }

    /// Refuses standard input, and another descriptor that an argument names or that has been read. Others may only carry a
    /// lock, as with `flock FILE`. So call this before and after the command.
    pub(super) fn refuse_if_used(&self, file: &Path, command: &[OsString]) -> CommandResult {
        let is_used = |&&descriptor: &&u32| {
            descriptor == STANDARD_INPUT
                || is_named(descriptor, command)
                || has_been_read(descriptor)
        };
        let input = match self.0.iter().find(is_used) {
            None => return Ok(()),
            Some(&STANDARD_INPUT) => "standard input".to_owned(),
            Some(descriptor) => format!("file descriptor {descriptor}"),
        };
        let file = file.display();
        let message = format!(
            "{file} was not written: {input} is an outdated version of it, which was replaced after the shell had opened it"
        );
        Err(Failure::new(REFUSED, message).hint(
            "Let the command open the file: pass its name as an argument, or put the redirection inside `sh -c '...'`.",
        ))
    }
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

/// Opening `/dev/fd/3` does not move the position of descriptor 3.
fn is_named(descriptor: u32, command: &[OsString]) -> bool {
    let path = format!("/fd/{descriptor}");
    command.iter().any(|argument| {
        let text = argument.to_string_lossy();
        let mut after_path = text.split(&path).skip(1);
        after_path.any(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
    })
}

/// All processes that have inherited a descriptor share its position.
fn has_been_read(descriptor: u32) -> bool {
    let state = fs::read_to_string(format!("/proc/self/fdinfo/{descriptor}")).unwrap_or_default();
    let position = state.lines().find_map(|line| line.strip_prefix("pos:"));
    position.is_some_and(|bytes| bytes.trim() != "0")
}
