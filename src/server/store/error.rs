//! Errors of an open store, and reasons why a data directory cannot be opened.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use thiserror::Error;

/// An error of an open store. If [`StoreError::is_fatal`] returns true, the store accepts no more
/// writes, and the process must restart.
#[derive(Debug, Clone, Error)]
#[error("{kind}: {detail}")]
pub struct StoreError {
    /// The kind of error, which decides the node's exit code.
    pub kind: StoreErrorKind,
    detail: Arc<str>,
}

/// Kinds of [`StoreError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum StoreErrorKind {
    /// No disk space or quota left. After space is freed, a restart recovers all acknowledged data.
    #[error("the disk is full")]
    DiskFull,
    /// Stored data is missing or was changed.
    #[error("the storage is damaged")]
    Damaged,
    /// Any other error of the disk or the database.
    #[error("the storage failed")]
    Io,
    /// The store was closed.
    #[error("the storage is closed")]
    Closed,
    /// The caller passed an invalid write, such as a gap in the log, a decreasing term or an
    /// oversized entry. Nothing was written, and the store continues to work.
    #[error("invalid write")]
    Invalid,
    /// A newer snapshot replaced the one being read. This error affects only the reader.
    #[error("the snapshot was superseded")]
    Superseded,
}

impl StoreError {
    /// Creates an error for an invalid write.
    #[must_use]
    pub fn invalid(what: impl Into<Arc<str>>) -> Self {
        Self {
            kind: StoreErrorKind::Invalid,
            detail: what.into(),
        }
    }

    /// Whether the error stops the store, not only the current call.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        !matches!(
            self.kind,
            StoreErrorKind::Invalid | StoreErrorKind::Superseded | StoreErrorKind::Closed
        )
    }

    /// Creates an error for missing or changed data.
    #[must_use]
    pub fn damaged(what: impl Into<Arc<str>>) -> Self {
        Self {
            kind: StoreErrorKind::Damaged,
            detail: what.into(),
        }
    }

    pub(super) fn closed() -> Self {
        Self {
            kind: StoreErrorKind::Closed,
            detail: "the store accepts no more writes".into(),
        }
    }

    pub(super) fn superseded(number: u64) -> Self {
        let what = format!("snapshot {number} was replaced while it was being read");
        Self {
            kind: StoreErrorKind::Superseded,
            detail: what.into(),
        }
    }

    pub(super) fn io(action: &str, error: &io::Error) -> Self {
        let kind = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => StoreErrorKind::DiskFull,
            _ => StoreErrorKind::Io,
        };
        Self {
            kind,
            detail: format!("{action}: {error}").into(),
        }
    }

    pub(super) fn sled(action: &str, error: &sled::Error) -> Self {
        match error {
            sled::Error::Io(error) => Self::io(action, error),
            sled::Error::Corruption { .. } => {
                tracing::warn!(action, %error, "the database engine reported damage");
                Self::damaged(format!(
                    "{action}: data in the database was changed or is incomplete"
                ))
            }
            other => Self {
                kind: StoreErrorKind::Io,
                detail: format!("{action}: {other}").into(),
            },
        }
    }

    pub(super) fn panicked(action: &str, message: &str) -> Self {
        let what = format!("{action}: the database engine panicked: {message}");
        Self {
            kind: StoreErrorKind::Io,
            detail: what.into(),
        }
    }
}

/// Why a data directory could not be opened. The messages say what to do.
#[derive(Debug, Error)]
pub enum OpenError {
    /// Another process has the directory open.
    #[error(
        "the data directory {dir} is in use by another process{}; stop that process, or use \
         another data directory for this node",
        pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
    )]
    Busy {
        /// The directory.
        dir: PathBuf,
        /// Its pid, if the lock file contains one.
        pid: Option<u32>,
    },
    /// The directory belongs to another node.
    #[error(
        "the data directory {dir} belongs to node {found}, but this node was started as node \
         {expected}; give node {expected} its own directory, or start this one with node id {found}"
    )]
    OtherNode {
        /// The directory.
        dir: PathBuf,
        /// Node id in the directory.
        found: u64,
        /// Requested node id.
        expected: u64,
    },
    /// The directory belongs to another cluster.
    #[error(
        "the data directory {dir} belongs to cluster {found}, but cluster {expected} was \
         requested; use the data directory of that cluster, or an empty one to join it as a new \
         node"
    )]
    OtherCluster {
        /// The directory.
        dir: PathBuf,
        /// Cluster in the directory.
        found: super::ClusterId,
        /// Requested cluster.
        expected: super::ClusterId,
    },
    /// Data that this node may have acknowledged is missing or changed.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// Flushes of the database do not reach the disk with this build or on this system.
    #[error(
        "flushing the database does not reach the disk ({detail}), so a power cut could lose \
         acknowledged data. Use a binary that links fencepost's own `sync_file_range`, such as a \
         released one"
    )]
    FlushNotDurable {
        /// Result of the self-test.
        detail: String,
    },
    /// No disk space left. Acknowledged data is not lost.
    #[error(
        "no space left for the data directory {dir}: {source}; free some space and start the node \
         again; no acknowledged data is lost"
    )]
    DiskFull {
        /// The directory.
        dir: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The directory is intact, but has a format that this version cannot read.
    #[error(
        "cannot use the data directory {dir}: it was written by another version of fencepost, and version {} cannot \
         read it: {what}. Keep the directory, and start the node with the version that used it last, or a newer one",
        env!("CARGO_PKG_VERSION")
    )]
    OtherVersion {
        /// The directory.
        dir: PathBuf,
        /// The file or record with the unknown format.
        what: String,
    },
    /// A file could not be accessed.
    #[error("cannot {action} {path}: {source}{}", system_remedy(.source))]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
}

/// Returns what to do about an error of the system, as the end of a message. None of these errors proves damage.
fn system_remedy(error: &io::Error) -> &'static str {
    match error.raw_os_error() {
        Some(libc::EACCES | libc::EPERM) => {
            "; the node's user must own the data directory and all files in it, have permission to read and write them, and be able to enter its parents"
        }
        Some(libc::EROFS) => {
            "; mount the file system for writing, or look in the kernel's log why it became read-only"
        }
        Some(libc::EMFILE | libc::ENFILE) => {
            "; raise the limit of open files (ulimit -n, LimitNOFILE)"
        }
        Some(libc::ENOMEM | libc::EAGAIN) => {
            "; free some memory, or raise the node's limits of memory and threads"
        }
        Some(libc::ENOENT | libc::ENODEV | libc::ENXIO | libc::ENOTCONN | libc::ESTALE) => {
            "; check that the volume with the data directory is mounted"
        }
        Some(libc::EIO) => {
            "; fix the disk, mount its file system again, and start the node: it checks its data"
        }
        _ => "",
    }
}

/// Whether a read failed because of the rights or limits of this process, or because the volume is gone.
pub(super) fn says_nothing_about_data(error: &io::Error) -> bool {
    use libc::{EACCES, EAGAIN, ENODEV, ENOMEM, ENOTCONN, ENXIO, EPERM, ESTALE};
    matches!(
        error.raw_os_error(),
        Some(EACCES | EPERM | ENOMEM | EAGAIN | ENODEV | ENXIO | ENOTCONN | ESTALE)
    )
}

/// Finds an error of the system in a message of sled, which keeps only the `Debug` text when it copies an error or panics.
pub(super) fn system_error_in(message: &str) -> Option<io::Error> {
    let (_, rest) = message.split_once("Os { code: ")?;
    let (code, _) = rest.split_once(',')?;
    code.parse().ok().map(io::Error::from_raw_os_error)
}

impl OpenError {
    pub(super) fn other_version(dir: impl Into<PathBuf>, what: &str) -> Self {
        Self::OtherVersion {
            dir: dir.into(),
            what: what.to_owned(),
        }
    }

    /// Chooses the remedy for damage. The store does not know where the node's id came from.
    pub(crate) fn with_id_source(mut self, id_source: IdSource) -> Self {
        if let Self::Damaged(damage) = &mut self {
            damage.id_source = id_source;
        }
        self
    }

    pub(super) fn io(action: &'static str, path: impl Into<PathBuf>, source: io::Error) -> Self {
        let path = path.into();
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Self::DiskFull { dir: path, source }
            }
            _ => Self::Io {
                action,
                path,
                source,
            },
        }
    }
}

/// Where the id of a node comes from. This decides how an operator gives it a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdSource {
    /// The settings name it, so the operator changes the members.
    Fixed,
    /// The node finds it by its address, and takes a new one when it starts with an empty directory.
    Derived,
}

/// Instructions for replacing a node whose data directory cannot be trusted, with complete
/// commands. The operator fills in the words in capitals. A cluster without a majority cannot replace nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplaceNodeHelp(pub u64, pub IdSource);

impl fmt::Display for ReplaceNodeHelp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node_id, add) = (self.0, AddNodeHelp(self.1));
        f.write_str("If a majority of the nodes has lost its data, see \"Lost disks\" in docs/repairing-a-cluster.md. ")?;
        match self.1 {
            IdSource::Fixed => write!(
                f,
                "Otherwise replace the node: on a machine that can reach the cluster, run `fencepost cluster \
                 remove-node {node_id}`; {add}"
            ),
            // A damaged directory cannot always tell its id, so `node_id` may be another member.
            IdSource::Derived => write!(f, "Otherwise {add}"),
        }
    }
}

/// Instructions for a node that was started with an older data directory. The disk with the newest
/// one may only be unmounted, so [`ReplaceNodeHelp`], which gives up the node id permanently, comes
/// last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewestDirectoryHelp(pub u64, pub IdSource);

impl fmt::Display for NewestDirectoryHelp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Check that the disk with the data directory of node {id} is mounted. If the newest \
             data directory of this node still exists, start the node with it and change nothing \
             else. Only if it is lost: {}",
            ReplaceNodeHelp(self.0, self.1),
            id = self.0
        )
    }
}

/// The second half of [`ReplaceNodeHelp`]: how to add a node under a new id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddNodeHelp(pub IdSource);

impl fmt::Display for AddNodeHelp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            IdSource::Derived => {
                "the node needs another directory. Use the one that has replaced it. If there is none, move it \
                 away and start with an empty one, with which the node takes a new id (docs/repairing-a-cluster.md, \
                 \"At the same address\")."
            }
            IdSource::Fixed => {
                "start a new node with an id that was never used, its own addresses and an empty data \
                 directory that is not inside that of another node. Copy the other settings of the old \
                 node, and list the present members in `peers`: `fencepost serve --node-id NEW-ID \
                 --data-dir NEW-DIR`; then run `fencepost cluster add-node NEW-ID HOST:PORT`, with its peer address, and \
                 `fencepost cluster promote NEW-ID`."
            }
        })
    }
}

/// Damage found in a data directory, and what to do about it.
///
/// A node that lost data must not return under its old id: it may have voted, or its disk may have
/// been part of the quorum for a write. The remedy is always a new node id and an empty directory.
/// The other nodes still have the data.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error(
    "the data directory {dir} is damaged: {what}. {first_step} If the error remains, the directory is lost. Do not \
     delete it and start again with the same node id: the node may have lost a vote or acknowledged data. {} Keep the \
     damaged directory until that is done",
    ReplaceNodeHelp(*.node_id, *.id_source)
)]
pub struct Damage {
    /// The directory.
    pub dir: PathBuf,
    /// What is missing or changed.
    pub what: String,
    /// What the operator should try before replacing the node.
    first_step: &'static str,
    node_id: u64,
    id_source: IdSource,
}

impl Damage {
    /// The system cannot read a file, whose data may still be intact.
    pub(super) fn unreadable(dir: impl Into<PathBuf>, node_id: u64, what: String) -> Self {
        let first =
            "Fix the disk, unmount and mount its file system or reboot, and start the node.";
        Self::with_first_step(dir.into(), node_id, what, first)
    }

    /// A file is missing, or has the wrong content. The right one may still exist.
    pub(super) fn new(dir: impl Into<PathBuf>, node_id: u64, what: impl Into<String>) -> Self {
        let first = "If a volume with a part of it is not mounted, or if files were moved, correct that and \
                     start the node.";
        Self::with_first_step(dir.into(), node_id, what.into(), first)
    }

    fn with_first_step(dir: PathBuf, node_id: u64, what: String, first_step: &'static str) -> Self {
        Self {
            dir,
            what,
            first_step,
            node_id,
            id_source: IdSource::Fixed,
        }
    }
}

/// Why stored records cannot be read at a start.
#[derive(Debug, PartialEq)]
pub(super) enum ScanError {
    /// Data is missing or was changed.
    Damage(String),
    /// The disk or its file system cannot deliver the data.
    Unreadable(String),
    /// Data is intact, but has a format that this version cannot read.
    OtherVersion(String),
    /// sled failed.
    Sled(sled::Error),
    /// The system refused access to the journal. The error has sled's type, because that can be compared.
    Journal(sled::Error),
}

impl From<sled::Error> for ScanError {
    fn from(error: sled::Error) -> Self {
        Self::Sled(error)
    }
}

impl From<String> for ScanError {
    fn from(what: String) -> Self {
        Self::Damage(what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_remedy_for_a_fixed_id_removes_a_member() {
        let text = |id_source| {
            let error = OpenError::from(Damage::new("dir", 3, "a gap"));
            error.with_id_source(id_source).to_string()
        };
        let (fixed, derived) = (text(IdSource::Fixed), text(IdSource::Derived));
        assert!(fixed.contains("remove-node 3"), "{fixed}");
        assert!(derived.contains("move it away"), "{derived}");
        assert!(!derived.contains("remove-node"), "{derived}");
    }
}
