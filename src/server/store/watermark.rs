//! `WATERMARK`: the minimum that the database must contain.
//!
//! After some kinds of damage sled opens an empty or truncated database *without an error*. To
//! detect this, the storage thread records in this file what it has flushed, and each start
//! compares the database with it.
//!
//! The file has two slots, each in its own disk block, with a checksum and a sequence number. A
//! write replaces the slot that is not the durable one, so a torn write never destroys the last
//! durable record. Each slot contains the instance id, so that the file of another directory is not
//! accepted. The watermark is raised only after the data is flushed, and lowered durably *before* a
//! truncation. It therefore never claims more than the disk contains.
//!
//! The watermark is written after each group commit, which survives a killed process. To save an
//! fdatasync per group commit, it is synced only with votes, starts and truncations, and at least
//! once a second. After a power cut, damage that affects only the last second may therefore go
//! undetected.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::entry::{LogId, StoredVote};
use super::files;
use super::identity::InstanceId;

pub(super) const NAME: &str = "WATERMARK";

const FORMAT: u8 = 2;
const MAGIC: &[u8; 4] = b"FPWM";
const SLOT_BYTES: usize = 96;
/// A slot of any format fits into one sector.
const SECTOR_BYTES: usize = 512;
const SLOT_DISTANCE: u64 = 4096;

/// The durable state that the watermark records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct DurableState {
    /// How many times the directory has been opened.
    pub(super) boots: u64,
    pub(super) vote: Option<StoredVote>,
    /// The newest of last entry, purge marker and snapshot.
    pub(super) tip: Option<LogId>,
    pub(super) purged: Option<LogId>,
}

#[derive(Debug)]
pub(super) struct Watermark {
    file: File,
    instance: InstanceId,
    sequence: u64,
    durable_slot: u64,
    unsynced: bool,
    durable: DurableState,
    /// Whether the other slot was torn by a power cut or damaged.
    has_damaged_slot: bool,
}

/// A slot with a valid checksum.
struct Slot {
    sequence: u64,
    /// The directory that the slot belongs to.
    instance: InstanceId,
    durable: DurableState,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum WatermarkError {
    /// The file could not be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// Neither slot has a valid checksum.
    #[error("WATERMARK does not match its checksums")]
    Corrupt,
    /// A slot is intact, but another version wrote it.
    #[error("WATERMARK has format {0} instead of {FORMAT}")]
    OtherVersion(u8),
    /// The file belongs to another data directory.
    #[error("WATERMARK belongs to another data directory (instance {0})")]
    OtherInstance(InstanceId),
}

impl Watermark {
    pub(super) fn create(
        dir: &Path,
        instance: InstanceId,
        durable: DurableState,
    ) -> io::Result<Self> {
        let mut content = vec![0; 2 * usize::try_from(SLOT_DISTANCE).unwrap_or(4096)];
        content[..SLOT_BYTES].copy_from_slice(&encode(1, instance, &durable));
        files::replace(dir, NAME, &content)?;
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(dir.join(NAME))?;
        Ok(Self {
            file,
            instance,
            sequence: 1,
            durable_slot: 0,
            unsynced: false,
            durable,
            has_damaged_slot: false,
        })
    }

    /// Opens the file of `instance`. Returns `Ok(None)` if it does not exist.
    pub(super) fn open(dir: &Path, instance: InstanceId) -> Result<Option<Self>, WatermarkError> {
        let file = match OpenOptions::new()
            .read(true)
            .write(true)
            .open(dir.join(NAME))
        {
            Ok(file) => file,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(e.into()),
        };
        let mut newest: Option<(u64, Slot)> = None;
        let mut has_damaged_slot = false;
        for number in 0..2 {
            let bytes: [u8; SLOT_BYTES] = read_slot(&file, number * SLOT_DISTANCE)?;
            let Some(slot) = decode(&bytes) else {
                // The other slot may be readable, but it is outdated.
                if let Some(format) = unknown_format(&read_slot(&file, number * SLOT_DISTANCE)?) {
                    return Err(WatermarkError::OtherVersion(format));
                }
                // A new file has one empty slot.
                has_damaged_slot |= bytes.iter().any(|byte| *byte != 0);
                continue;
            };
            if newest
                .as_ref()
                .is_none_or(|(_, other)| other.sequence < slot.sequence)
            {
                newest = Some((number, slot));
            }
        }
        let (durable_slot, newest) = newest.ok_or(WatermarkError::Corrupt)?;
        if newest.instance != instance {
            return Err(WatermarkError::OtherInstance(newest.instance));
        }
        // If the previous process was killed, the newest slot may be only in the page cache. The
        // next write replaces the other slot, so sync first.
        file.sync_data()?;
        Ok(Some(Self {
            file,
            instance,
            sequence: newest.sequence,
            durable_slot,
            unsynced: false,
            durable: newest.durable,
            has_damaged_slot,
        }))
    }

    pub(super) fn durable(&self) -> &DurableState {
        &self.durable
    }

    /// Returns whether one slot was damaged when the file was opened. The other slot may then
    /// contain an older state than the last one written.
    pub(super) fn has_damaged_slot(&self) -> bool {
        self.has_damaged_slot
    }

    /// Returns whether a power cut could undo the last write.
    pub(super) fn is_unsynced(&self) -> bool {
        self.unsynced
    }

    /// Records `durable`. It survives a killed process immediately, and a power cut after the next
    /// [`Self::sync`].
    pub(super) fn write(&mut self, durable: DurableState) -> io::Result<()> {
        if durable == self.durable {
            return Ok(());
        }
        let slot = 1 - self.durable_slot;
        let bytes = encode(self.sequence + 1, self.instance, &durable);
        self.file.write_all_at(&bytes, slot * SLOT_DISTANCE)?;
        self.sequence += 1;
        self.durable = durable;
        self.unsynced = true;
        Ok(())
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        if self.unsynced {
            self.file.sync_data()?;
            self.durable_slot = 1 - self.durable_slot;
            self.unsynced = false;
        }
        Ok(())
    }
}

/// Returns the bytes at `offset`, padded with zeros beyond the end of the file.
fn read_slot<const N: usize>(file: &File, offset: u64) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    match file.read_exact_at(&mut bytes, offset) {
        Ok(()) => Ok(bytes),
        Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => Ok([0; N]),
        Err(e) => Err(e),
    }
}

/// Returns the format of an intact slot of another version. Formats differ in length, but each begins with the
/// magic bytes and its number, and ends with a checksum.
fn unknown_format(sector: &[u8; SECTOR_BYTES]) -> Option<u8> {
    let format = *sector.strip_prefix(MAGIC)?.first()?;
    let ends_at =
        |end: usize| sector[end..].starts_with(&crc32c::crc32c(&sector[..end]).to_le_bytes());
    (format != FORMAT && (MAGIC.len() + 1..SECTOR_BYTES).any(ends_at)).then_some(format)
}

fn encode(sequence: u64, instance: InstanceId, durable: &DurableState) -> [u8; SLOT_BYTES] {
    let vote = durable.vote.unwrap_or(StoredVote {
        term: 0,
        node_id: None,
        committed: false,
    });
    let tip = durable.tip.unwrap_or(LogId { term: 0, index: 0 });
    let purged = durable.purged.unwrap_or(LogId { term: 0, index: 0 });
    let flags = u8::from(durable.vote.is_some())
        | u8::from(vote.node_id.is_some()) << 1
        | u8::from(vote.committed) << 2
        | u8::from(durable.tip.is_some()) << 3
        | u8::from(durable.purged.is_some()) << 4;
    let numbers = [
        sequence,
        durable.boots,
        vote.term,
        vote.node_id.unwrap_or(0),
        tip.term,
        tip.index,
        purged.term,
        purged.index,
    ];
    let mut bytes = [0; SLOT_BYTES];
    bytes[..4].copy_from_slice(MAGIC);
    bytes[4] = FORMAT;
    bytes[5] = flags;
    for (slot, number) in bytes[8..72].as_chunks_mut().0.iter_mut().zip(numbers) {
        *slot = number.to_le_bytes();
    }
    bytes[72..88].copy_from_slice(&instance.to_bytes());
    let crc = crc32c::crc32c(&bytes[..88]);
    bytes[88..92].copy_from_slice(&crc.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8; SLOT_BYTES]) -> Option<Slot> {
    let instance = InstanceId::from_bytes(bytes[72..88].try_into().ok()?);
    let (content, checksum) = bytes.split_at(88);
    let crc = u32::from_le_bytes(checksum[..4].try_into().ok()?);
    if bytes[..4] != *MAGIC || bytes[4] != FORMAT || crc32c::crc32c(content) != crc {
        return None;
    }
    let mut numbers = [0; 8];
    for (number, slot) in numbers.iter_mut().zip(bytes[8..72].as_chunks().0) {
        *number = u64::from_le_bytes(*slot);
    }
    let [
        sequence,
        boots,
        term,
        node_id,
        tip_term,
        tip_index,
        purged_term,
        purged_index,
    ] = numbers;
    let flag = |bit: u8| bytes[5] & (1 << bit) != 0;
    let vote = StoredVote {
        term,
        node_id: flag(1).then_some(node_id),
        committed: flag(2),
    };
    let durable = DurableState {
        boots,
        vote: flag(0).then_some(vote),
        tip: flag(3).then_some(LogId {
            term: tip_term,
            index: tip_index,
        }),
        purged: flag(4).then_some(LogId {
            term: purged_term,
            index: purged_index,
        }),
    };
    Some(Slot {
        sequence,
        instance,
        durable,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: InstanceId = InstanceId::new(0x0a0b_0c0d);

    fn open(dir: &Path) -> Watermark {
        Watermark::open(dir, HERE).unwrap().unwrap()
    }

    fn some_state() -> DurableState {
        DurableState {
            boots: 3,
            vote: Some(StoredVote {
                term: 7,
                node_id: Some(2),
                committed: true,
            }),
            tip: Some(LogId {
                term: 7,
                index: 0x0102,
            }),
            purged: None,
        }
    }

    /// The numbers of a slot with sequence 9 and [`some_state`], as hexadecimal digits.
    const NUMBERS: &str = "0900000000000000\
                           0300000000000000\
                           0700000000000000\
                           0200000000000000\
                           0700000000000000\
                           0201000000000000\
                           0000000000000000\
                           0000000000000000";

    #[test]
    fn the_encoding_of_a_slot_is_stable() {
        let bytes = encode(9, HERE, &some_state());
        let expected =
            format!("4650574d020f0000{NUMBERS}0000000000000000000000000a0b0c0de391830700000000");
        assert_eq!(hex::encode(bytes), expected);
        let slot = decode(&bytes).unwrap();
        assert_eq!((slot.sequence, slot.instance), (9, HERE));
        assert_eq!(slot.durable, some_state());
    }

    #[test]
    fn a_flipped_bit_makes_a_slot_invalid() {
        let good = encode(9, HERE, &some_state());
        for bit in 0..92 * 8 {
            let mut bytes = good;
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&bytes).is_none(), "bit {bit}");
        }
    }

    #[test]
    fn a_torn_write_keeps_the_last_durable_state() {
        let dir = tempfile::tempdir().unwrap();
        let first = DurableState {
            boots: 1,
            ..DurableState::default()
        };
        let mut watermark = Watermark::create(dir.path(), HERE, first).unwrap();
        watermark.write(some_state()).unwrap();
        watermark.sync().unwrap();
        // Two more writes without a sync. Both go into the slot that may be torn.
        watermark
            .write(DurableState {
                boots: 4,
                ..some_state()
            })
            .unwrap();
        watermark
            .write(DurableState {
                boots: 5,
                ..some_state()
            })
            .unwrap();
        drop(watermark);
        assert!(!open(dir.path()).has_damaged_slot());
        let path = dir.path().join(NAME);
        let mut content = std::fs::read(&path).unwrap();
        content[40] ^= 0xff;
        std::fs::write(&path, content).unwrap();
        let reopened = open(dir.path());
        assert_eq!(*reopened.durable(), some_state());
        assert!(
            reopened.has_damaged_slot(),
            "the recorded state may be outdated"
        );
    }

    #[test]
    fn the_last_write_survives_a_killed_process() {
        let dir = tempfile::tempdir().unwrap();
        let mut watermark = Watermark::create(dir.path(), HERE, DurableState::default()).unwrap();
        for boots in 1..10 {
            watermark
                .write(DurableState {
                    boots,
                    ..some_state()
                })
                .unwrap();
            if boots % 4 == 0 {
                watermark.sync().unwrap();
            }
            let reopened = open(dir.path());
            assert_eq!(reopened.durable().boots, boots);
        }
    }

    #[test]
    fn two_invalid_slots_are_an_error_and_not_a_new_file() {
        let dir = tempfile::tempdir().unwrap();
        drop(Watermark::create(dir.path(), HERE, some_state()).unwrap());
        std::fs::write(dir.path().join(NAME), vec![0; 8192]).unwrap();
        let opened = Watermark::open(dir.path(), HERE);
        assert!(matches!(opened, Err(WatermarkError::Corrupt)));
    }
}
