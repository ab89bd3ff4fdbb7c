//! What a store contains, and what it may contain after a power cut.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use fencepost_server::store::{
    DiskStore, Identity, IdentityState, LogEntry, LogId, OpenError, Options, SnapshotManifest,
    Store, StoredVote,
};

use crate::fixture::*;

/// It has two levels, because a first start may have to create several.
pub(super) fn data_dir(root: &Path) -> PathBuf {
    root.join("fencepost/data")
}

/// Opens the directory with the node id that it has.
pub(super) fn start(root: &Path) -> Result<DiskStore, OpenError> {
    let dir = data_dir(root);
    let identity = fs::read_to_string(dir.join("IDENTITY")).unwrap_or_default();
    let node_id = identity.lines().find_map(|line| line.strip_prefix("node "));
    let options = Options {
        node_id: node_id.map_or(NODE, |id| id.parse().unwrap()),
        ..options()
    };
    DiskStore::open(&dir, &options).map(|(store, _)| store)
}

#[derive(Clone, PartialEq)]
pub(super) struct Contents {
    pub(super) identity: Identity,
    vote: Option<StoredVote>,
    purged: Option<LogId>,
    snapshot: Option<(SnapshotManifest, Vec<u8>)>,
    entries: Vec<LogEntry>,
}

impl Contents {
    pub(super) fn blank() -> Self {
        Self {
            identity: Identity {
                node_id: NODE,
                instance: options().new_instance,
                state: IdentityState::Forming,
                retired: false,
            },
            vote: None,
            purged: None,
            snapshot: None,
            entries: Vec::new(),
        }
    }

    pub(super) fn of(store: &DiskStore) -> Self {
        let snapshot = store.read_snapshot().unwrap();
        Self {
            identity: store.identity(),
            vote: store.vote(),
            purged: store.log_state().purged,
            snapshot: snapshot.map(|reader| (reader.manifest.clone(), reader.read_all().unwrap())),
            entries: store.read_all_entries(),
        }
    }

    /// Whether these are contents of `history`, or those in the middle of an append between two of them.
    pub(super) fn is_in(&self, history: &[Rc<Self>]) -> bool {
        let is_within_append = |pair: &[Rc<Self>]| {
            let (before, after) = (&pair[0], &pair[1]);
            (&self.identity, self.vote, self.purged, &self.snapshot)
                == (&after.identity, after.vote, after.purged, &after.snapshot)
                && self.entries.starts_with(&before.entries)
                && after.entries.starts_with(&self.entries)
        };
        history.iter().any(|contents| **contents == *self)
            || history.windows(2).any(is_within_append)
    }
}

impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let snapshot = self.snapshot.as_ref();
        f.debug_struct("Contents")
            .field("node_id", &self.identity.node_id)
            .field("bound", &self.identity.binding().is_some())
            .field("retired", &self.identity.retired)
            .field("vote", &self.vote)
            .field("purged", &self.purged)
            .field("snapshot", &snapshot.map(|(manifest, _)| manifest.last))
            .field("last", &self.entries.last().map(LogEntry::log_id))
            .finish()
    }
}
