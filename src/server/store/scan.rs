//! Reads the whole database at startup and compares it with the watermark.
//!
//! sled verifies what it reads, but it can open successfully after losing data. The scan therefore
//! checks every record: its checksum, consecutive indexes, terms that never decrease and all chunks
//! of the snapshot. The watermark then tells whether anything is missing at the end.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::contract::SnapshotManifest;
use super::entry::{LogId, LogState, StoredVote};
use super::error::ScanError;
use super::identity::{Identity, IdentityState};
use super::run::{self, Run, Unpacker, check_consecutive};
use super::state::StoreState;
use super::trees::{self, CHUNK_BYTES, MetaRecord, Owner, StoredManifest, Trees};
use super::watermark::DurableState;

/// Everything found in the database.
#[derive(Debug)]
pub(super) struct DatabaseContents {
    pub(super) owner: Option<Owner>,
    pub(super) boots: u64,
    pub(super) vote: Option<StoredVote>,
    pub(super) log: LogState,
    pub(super) state: StoreState,
    pub(super) runs: VecDeque<Run>,
    pub(super) manifest: Option<StoredManifest>,
    /// Snapshots that are incomplete or not fully deleted.
    pub(super) orphans: BTreeSet<u64>,
    /// Term of the entry that the watermark records as the newest, if the log still contains it.
    tip_term: Option<u64>,
}

/// Reads the whole database. `durable` is the state recorded in the watermark.
pub(super) fn scan(
    trees: &Trees,
    durable: &DurableState,
    entry_cache_bytes: usize,
) -> Result<DatabaseContents, ScanError> {
    let mut state = StoreState::new(entry_cache_bytes);
    state.vote = read_record(trees, trees::VOTE)?;
    state.committed = read_record(trees, trees::COMMITTED)?;
    state.acknowledged = read_record(trees, trees::ACKNOWLEDGED)?.unwrap_or_default();
    let purged: Option<LogId> = read_record(trees, trees::PURGED)?;
    state.log = LogState {
        purged,
        last: purged,
    };
    let manifest: Option<StoredManifest> = read_record(trees, trees::MANIFEST)?;
    let (meta, orphans) = scan_snapshots(trees, manifest.as_ref())?;
    state.snapshot = manifest.map(|manifest| SnapshotManifest {
        number: manifest.number,
        last: manifest.last,
        meta,
        bytes: manifest.content_bytes,
    });
    let (runs, tip_term) = scan_log(trees, &mut state, durable.tip)?;
    // After a crash the committed id may refer to entries that were not written.
    state.committed = state.committed.filter(|hint| Some(*hint) <= state.log.last);
    let owner = read_record(trees, trees::OWNER)?;
    let boots = read_record(trees, trees::BOOTS)?.unwrap_or(0);
    let (vote, log) = (state.vote, state.log);
    Ok(DatabaseContents {
        owner,
        boots,
        vote,
        log,
        state,
        runs,
        manifest,
        orphans,
        tip_term,
    })
}

pub(super) fn read_record<T: MetaRecord>(
    trees: &Trees,
    name: &str,
) -> Result<Option<T>, ScanError> {
    match trees.meta.get(name)? {
        Some(value) => Ok(Some(T::decode(name, &value)?)),
        None => Ok(None),
    }
}

fn scan_log(
    trees: &Trees,
    state: &mut StoreState,
    tip: Option<LogId>,
) -> Result<(VecDeque<Run>, Option<u64>), ScanError> {
    let purged = state.log.purged;
    let mut unpacker = Unpacker::default();
    let mut runs = VecDeque::new();
    let mut tip_term = None;
    for item in &trees.log {
        let (key, value) = item?;
        if let Some(format) = run::unknown_format(&key, &value) {
            let what = format!("a record of the log has the unknown format {format}");
            return Err(ScanError::OtherVersion(what));
        }
        let Some((run, entries)) = unpacker.push(&key, &value)? else {
            continue;
        };
        runs.push_back(run);
        for entry in entries {
            // A purge writes its marker first and then removes whole runs. The first runs may
            // therefore contain purged entries.
            if purged.is_some_and(|purged| entry.index <= purged.index) {
                continue;
            }
            if state.log.last.is_none() && entry.index != 0 {
                return Err(format!("the log begins at entry {} instead of 0", entry.index).into());
            }
            check_consecutive(state.log.last, &entry)?;
            if tip.is_some_and(|tip| tip.index == entry.index) {
                tip_term = Some(entry.term);
            }
            state.recover(entry);
        }
    }
    unpacker.finish()?;
    Ok((runs, tip_term))
}

fn scan_snapshots(
    trees: &Trees,
    manifest: Option<&StoredManifest>,
) -> Result<(Bytes, BTreeSet<u64>), ScanError> {
    let mut orphans = BTreeSet::new();
    let mut meta = Vec::new();
    let mut chunks = 0_u64;
    let mut bytes = 0_u64;
    for item in &trees.snapshot {
        let (key, value) = item?;
        let number = key.first_chunk().map(|number| u64::from_be_bytes(*number));
        let number = number.ok_or_else(|| "a chunk of a snapshot has a short key".to_owned())?;
        let Some(manifest) = manifest.filter(|manifest| manifest.number == number) else {
            orphans.insert(number);
            continue;
        };
        let expected = u32::try_from(chunks).unwrap_or(u32::MAX);
        if key != trees::chunk_key(number, expected) {
            return Err(format!("snapshot {number} lacks chunk {chunks}").into());
        }
        trees::check_format("a chunk of the snapshot", &value)?;
        let content = trees::decode_chunk(&key, &value)?;
        let missing = usize::try_from(manifest.meta_bytes).unwrap_or(usize::MAX) - meta.len();
        meta.extend_from_slice(&content[..missing.min(content.len())]);
        chunks += 1;
        bytes += content.len() as u64;
        let full = content.len() == CHUNK_BYTES || chunks == manifest.chunks();
        if !full {
            return Err(format!("chunk {expected} of snapshot {number} is too short").into());
        }
    }
    if let Some(manifest) = manifest {
        let expected = manifest.meta_bytes.saturating_add(manifest.content_bytes);
        if chunks != manifest.chunks() || bytes != expected {
            let number = manifest.number;
            return Err(
                format!("snapshot {number} has {bytes} bytes instead of {expected}").into(),
            );
        }
    }
    Ok((meta.into(), orphans))
}

/// Returns the newest of last entry, purge marker and snapshot.
pub(super) fn tip(log: &LogState, snapshot: Option<LogId>) -> Option<LogId> {
    log.last.max(log.purged).max(snapshot)
}

impl DatabaseContents {
    pub(super) fn tip(&self) -> Option<LogId> {
        tip(&self.log, self.manifest.and_then(|manifest| manifest.last))
    }

    /// Checks that the database belongs to this node and contains everything that the watermark
    /// records.
    pub(super) fn check(&self, identity: &Identity, durable: &DurableState) -> Result<(), String> {
        match identity.state {
            IdentityState::Forming => self.check_forming(),
            IdentityState::Ready(_) => {
                self.check_owner(identity)?;
                self.check_boots(durable)?;
                self.check_vote(durable.vote)?;
                self.check_tip(durable.tip)?;
                self.check_purged(durable.purged)
            }
        }
    }

    fn check_forming(&self) -> Result<(), String> {
        if self.vote.is_some() || self.tip().is_some() {
            return Err(
                "IDENTITY says that this node never joined a cluster, but the database has a vote \
                 or a log: IDENTITY was replaced by an older copy"
                    .to_owned(),
            );
        }
        Ok(())
    }

    fn check_owner(&self, identity: &Identity) -> Result<(), String> {
        let Some(owner) = self.owner else {
            return Err("the database is empty, or its owner record is missing".to_owned());
        };
        if owner.instance != identity.instance || owner.node_id != identity.node_id {
            return Err(format!(
                "the database belongs to node {} (instance {}), IDENTITY names node {} \
                 (instance {})",
                owner.node_id, owner.instance, identity.node_id, identity.instance
            ));
        }
        Ok(())
    }

    fn check_boots(&self, durable: &DurableState) -> Result<(), String> {
        if self.boots > durable.boots {
            return Err(format!(
                "WATERMARK counts {} starts, the database {}: WATERMARK was replaced by an older \
                 copy",
                durable.boots, self.boots
            ));
        }
        Ok(())
    }

    fn check_vote(&self, expected: Option<StoredVote>) -> Result<(), String> {
        let Some(expected) = expected else {
            return Ok(());
        };
        match self.vote {
            Some(vote) if vote == expected || vote.may_follow(&expected) => Ok(()),
            Some(vote) => Err(format!(
                "the vote in the database is too old: this node voted in term {}, but the \
                 database has a vote in term {}",
                expected.term, vote.term
            )),
            None => Err(format!("the vote of term {} is missing", expected.term)),
        }
    }

    /// The entry recorded in the watermark must exist. A truncation lowers the watermark before it
    /// removes entries, and a purge leaves its marker.
    fn check_tip(&self, expected: Option<LogId>) -> Result<(), String> {
        let Some(expected) = expected else {
            return Ok(());
        };
        let found = self.tip();
        let covered = self.log.purged.max(self.manifest.and_then(|m| m.last));
        let covered = covered.is_some_and(|covered| covered.index >= expected.index);
        if found >= Some(expected) && (covered || self.tip_term == Some(expected.term)) {
            return Ok(());
        }
        let found = match found {
            Some(found) => format!("ends at entry {} of term {}", found.index, found.term),
            None => "is empty".to_owned(),
        };
        Err(format!(
            "acknowledged entries are missing: the log went up to entry {} of term {}, the \
             database {found}",
            expected.index, expected.term
        ))
    }

    fn check_purged(&self, expected: Option<LogId>) -> Result<(), String> {
        let purged = self.log.purged;
        if purged.map(|id| id.index) < expected.map(|id| id.index) {
            return Err(
                "the purge marker in the database is older than the one in WATERMARK".to_owned(),
            );
        }
        let snapshot = self.manifest.and_then(|manifest| manifest.last);
        if snapshot.map(|id| id.index) < purged.map(|id| id.index) {
            return Err(format!(
                "the log was purged up to entry {}, but the snapshot ends at {}",
                purged.map_or(0, |id| id.index),
                snapshot.map_or_else(|| "nothing".to_owned(), |id| format!("entry {}", id.index)),
            ));
        }
        Ok(())
    }
}
