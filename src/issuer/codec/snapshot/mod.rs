//! Snapshots: the whole state as a stream of records, followed by a digest.
//!
//! Each record is a 16-bit length and that many bytes, the first of which is the record type. The order is
//! fixed: one head, the used node ids in ascending order, the settled requests from the oldest, the live
//! grants by token, the waiters by resource and position, the marks of the guard register by resource, and
//! one end record with the digest of all previous bytes. Equal states have equal bytes, so this is also the
//! digest of the state. Records are small, so the encoded state never has to fit into memory.
//!
//! [`Format`] lists the formats. Each level has one that it writes, and all are read.

mod head;
mod records;
mod stream;

use std::io::{self, Read};
use std::iter;

use super::DecodeError;
use super::bytes::Put;
use crate::Machine;
use crate::block_map::BlockMap;
use crate::machine::StateDigest;
use head::put_head;
use records::{END, Format, put_grant, put_mark, put_node_id, put_retained, put_waiter};
use stream::{RecordReader, put_record};

/// Why a snapshot cannot be installed. The current state is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// Reading failed.
    #[error("the snapshot cannot be read")]
    Io(#[from] io::Error),
    /// The bytes are not a snapshot, or its format is unknown to this version.
    #[error("the snapshot is malformed: {0}")]
    Decode(#[from] DecodeError),
    /// The bytes are damaged.
    #[error("the snapshot's digest does not match its bytes")]
    Digest,
    /// The bytes match the digest, but the state that they describe is impossible.
    #[error("the snapshot is inconsistent: {what}")]
    Inconsistent {
        /// The contradiction.
        what: &'static str,
    },
}

/// The encoded state at one log position, in pieces of a few KiB.
///
/// Each piece is encoded when it is needed, from records that the machine shares, so the state can change meanwhile.
pub struct Snapshot {
    records: Box<dyn Iterator<Item = Vec<u8>> + Send + Sync>,
    /// `None` after the digest.
    hasher: Option<blake3::Hasher>,
}

impl Snapshot {
    fn new(machine: &Machine) -> Self {
        let mut start = Vec::new();
        put_record(&mut start, |bytes| put_head(bytes, machine));
        for node in machine.used_node_ids() {
            put_record(&mut start, |bytes| put_node_id(bytes, node));
        }
        let mut waiters = Vec::new();
        for queued in machine.queues.iter() {
            put_record(&mut waiters, |bytes| put_waiter(bytes, queued));
        }
        let (format, revocations) = (Format::of_level(machine.level), machine.revocations.clone());
        let records = iter::once(start)
            .chain(encode(machine.requests.retained(), |bytes, _, entry| {
                put_retained(bytes, entry);
            }))
            .chain(encode(machine.grants.records(), move |bytes, _, live| {
                put_grant(bytes, format, live, &revocations);
            }))
            .chain(iter::once(waiters))
            .chain(encode(machine.marks.entries(), put_mark));
        Self {
            records: Box::new(records),
            hasher: Some(blake3::Hasher::new()),
        }
    }

    /// Returns all remaining pieces as one.
    #[must_use]
    pub fn concat(self) -> Vec<u8> {
        self.collect::<Vec<_>>().concat()
    }
}

impl Iterator for Snapshot {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(piece) = self.records.next() {
            self.hasher.as_mut()?.update(&piece);
            return Some(piece);
        }
        let digest = self.hasher.take()?.finalize();
        let mut end = Vec::new();
        put_record(&mut end, |bytes| {
            bytes.put_u8(END);
            bytes.put(digest.as_bytes());
        });
        Some(end)
    }
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot").finish_non_exhaustive()
    }
}

/// Encodes one block of the map at a time.
fn encode<K, V>(
    map: BlockMap<K, V>,
    put: impl Fn(&mut Vec<u8>, &K, &V) + Send + Sync,
) -> impl Iterator<Item = Vec<u8>> + Send + Sync
where
    K: Ord + Send + Sync,
    V: Send + Sync,
{
    map.into_blocks().map(move |block| {
        let mut records = Vec::new();
        for (key, value) in block.iter() {
            put_record(&mut records, |bytes| put(bytes, key, value));
        }
        records
    })
}

impl Machine {
    /// Returns the state as a snapshot. This takes little time, because the records are encoded later.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::new(self)
    }

    /// Returns a digest of the whole state, equal on all nodes at the same log position. It costs as much as
    /// a snapshot.
    #[must_use]
    pub fn digest(&self) -> StateDigest {
        let end = self.snapshot().last();
        let digest = end.as_deref().and_then(<[u8]>::last_chunk);
        *digest.expect("a snapshot ends with its digest")
    }

    /// Reads a state, verifies its digest, and checks that no bytes follow.
    pub fn read_snapshot(from: impl Read) -> Result<Self, SnapshotError> {
        let mut input = RecordReader::new(from);
        let mut record = Vec::new();
        input.record(&mut record)?;
        let (mut builder, counts) = head::read_head(&record)?;
        for _ in 0..counts.node_ids {
            input.record(&mut record)?;
            builder.node_id(&record)?;
        }
        for _ in 0..counts.settled {
            input.record(&mut record)?;
            builder.retained(&record)?;
        }
        for _ in 0..counts.grants {
            input.record(&mut record)?;
            builder.grant(&record)?;
        }
        for _ in 0..counts.waiters {
            input.record(&mut record)?;
            builder.waiter(&record)?;
        }
        for _ in 0..counts.marks {
            input.record(&mut record)?;
            builder.mark(&record)?;
        }
        input.finish(&mut record)?;
        builder.finish()
    }
}
