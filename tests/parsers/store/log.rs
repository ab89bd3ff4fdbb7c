//! The records of the database, and the journal.

use std::fmt::Debug;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::acknowledged::AcknowledgedEntries;
use super::entry::{LogEntry, LogId, StoredVote};
use super::journal::{self, Journal};
use super::records::{MetaRecord, Owner, StoredManifest};
use super::run::{self, RECORD_BYTES_MAX, Run, RunRecords, Unpacker};
use super::trees::{Tree, Trees};
use super::{INSTANCE, directory};
use crate::Parser;
use crate::input::{SEPARATOR, pieces, xor};
use crate::memory::{limit, within};

/// The pieces of an input are keys and values in turn.
pub(crate) const RUNS: Parser = Parser {
    name: "log runs",
    check: check_runs,
    samples: || logs().iter().map(|log| runs_input(log)).collect(),
};

/// Each piece of an input is a group, after the number of its block in two bytes.
pub(crate) const JOURNAL: Parser = Parser {
    name: "journal",
    check: check_journal,
    samples: || logs().iter().map(|log| journal_input(log)).collect(),
};

pub(crate) const META_RECORD: Parser = Parser {
    name: "meta record",
    check: check_meta_record,
    samples: meta_records,
};

const JOURNAL_BYTES: usize = 4 << 20;
const BLOCK_BYTES: usize = 4096;
const GROUP_HEAD_BYTES: usize = 16;
/// The epoch that the database contains.
const EPOCH: u64 = 2;
const META_NAME: &str = "name";

/// Returns logs with small entries, with the highest index, and with a split entry.
fn logs() -> [Vec<LogEntry>; 3] {
    let log = |first: u64, lengths: &[usize]| {
        let entries = (first..=u64::MAX)
            .zip(lengths)
            .map(|(index, length)| LogEntry {
                index,
                term: 3,
                payload: vec![7; *length].into(),
            });
        entries.collect()
    };
    [
        log(0, &[0, 1, 20, 3]),
        log(u64::MAX - 2, &[2, 2]),
        log(258, &[1, 2 * RECORD_BYTES_MAX, 1]),
    ]
}

fn pack(mut entries: &[LogEntry], record_bytes_max: usize) -> RunRecords {
    let mut records = Vec::new();
    while let Some((_, more, rest)) = run::pack(entries, record_bytes_max) {
        records.extend(more);
        entries = rest;
    }
    records
}

fn unpack(records: &RunRecords) -> Result<Vec<(Run, Vec<LogEntry>)>, String> {
    let (mut unpacker, mut runs) = (Unpacker::default(), Vec::new());
    for (key, value) in records {
        if let Some(format) = run::unknown_format(key, value) {
            return Err(format!("unknown format {format}"));
        }
        runs.extend(unpacker.push(key, value)?);
    }
    unpacker.finish().map(|()| runs)
}

/// Converts the checksum of a record of the log.
fn xor_record(key: &[u8], value: &mut [u8]) {
    if let Some(body) = value.get(5..) {
        let checksum = crc32c::crc32c(&[key, &value[..1], body].concat());
        xor(&mut value[1..], &checksum.to_le_bytes());
    }
}

fn runs_input(log: &[LogEntry]) -> Vec<u8> {
    let pieces = pack(log, 64).into_iter().flat_map(|(key, mut value)| {
        xor_record(&key, &mut value);
        [key, value]
    });
    pieces.collect::<Vec<_>>().join(SEPARATOR)
}

fn check_runs(input: &[u8]) -> bool {
    let pieces = pieces(input);
    let records = pieces.as_chunks().0.iter().map(|[key, value]| {
        let mut value = value.to_vec();
        xor_record(key, &mut value);
        (key.to_vec(), value)
    });
    let records: RunRecords = records.collect();
    let Ok(runs) = within(limit(16, input), || unpack(&records)) else {
        return false;
    };
    // The store reads and deletes records by the keys of their runs.
    let keys: Vec<_> = runs.iter().flat_map(|(run, _)| run.keys()).collect();
    assert!(
        keys.iter().eq(records.iter().map(|(key, _)| key)),
        "{runs:?} have other keys than {records:?}"
    );
    for (run, entries) in &runs {
        assert!(run.last < u64::MAX, "no index follows {run:?}");
        let decoded = unpack(&pack(entries, RECORD_BYTES_MAX)).unwrap();
        let decoded: Vec<_> = decoded
            .into_iter()
            .flat_map(|(_, entries)| entries)
            .collect();
        assert_eq!(decoded, *entries);
    }
    !runs.is_empty()
}

/// Converts the checksums of the records in a group.
fn xor_records(mut records: &mut [u8]) -> Option<()> {
    loop {
        let (&mut [key_length, low, high], rest) = records.split_first_chunk_mut()?;
        let (key, rest) = rest.split_at_mut_checked(key_length.into())?;
        let (value, rest) = rest.split_at_mut_checked(u16::from_le_bytes([low, high]).into())?;
        xor_record(key, value);
        records = rest;
    }
}

/// Returns the position and the real bytes of a group. Its length is converted like a checksum.
fn group(piece: &[u8]) -> Option<(u64, Vec<u8>)> {
    let (block, group) = piece.split_first_chunk()?;
    let at = (usize::from(u16::from_le_bytes(*block)) * BLOCK_BYTES % JOURNAL_BYTES) as u64;
    let mut group = group.to_vec();
    if let Some((head, records)) = group.split_at_mut_checked(GROUP_HEAD_BYTES) {
        xor_records(records);
        xor(
            &mut head[4..],
            &u32::try_from(records.len()).unwrap().to_le_bytes(),
        );
        let covered = [&INSTANCE.to_bytes()[..], &at.to_le_bytes(), &group[4..]].concat();
        xor(&mut group, &crc32c::crc32c(&covered).to_le_bytes());
    }
    Some((at, group))
}

/// Returns a journal with a group for each entry. A last group repeats all entries in larger runs.
fn journal_input(log: &[LogEntry]) -> Vec<u8> {
    let (mut pieces, mut block) = (Vec::new(), 0);
    for entries in log.chunks(1).chain([log]) {
        let mut group = [[0; 8], EPOCH.to_le_bytes()].concat();
        for (key, mut value) in pack(entries, RECORD_BYTES_MAX) {
            xor_record(&key, &mut value);
            group.push(u8::try_from(key.len()).unwrap());
            group.extend(u16::try_from(value.len()).unwrap().to_le_bytes());
            group.extend([key, value].concat());
        }
        pieces.push([&u16::try_from(block).unwrap().to_le_bytes()[..], &group].concat());
        block += group.len().div_ceil(BLOCK_BYTES);
    }
    pieces.join(SEPARATOR)
}

/// Opens the journal beside an empty database. Returns it with the records that it added, unless it is refused.
fn replay(dir: &Path) -> Option<(Journal, RunRecords)> {
    let trees = Trees {
        epoch: EPOCH,
        log: Tree::default(),
    };
    let journal = Journal::open(dir, INSTANCE, &trees).ok()?;
    journal.check().ok()?;
    Some((journal, trees.log.0.take().into_iter().collect()))
}

fn check_journal(input: &[u8]) -> bool {
    let dir = directory();
    let file = File::create(dir.path().join(journal::NAME)).unwrap();
    file.set_len(JOURNAL_BYTES as u64).unwrap();
    for (at, group) in pieces(input).into_iter().filter_map(group) {
        file.write_all_at(&group, at).unwrap();
    }
    let bytes_max = JOURNAL_BYTES + limit(16, input);
    let Some((mut journal, records)) = within(bytes_max, || replay(dir.path())) else {
        return false;
    };
    // A start checks the records after it has added them to the database.
    if records.is_empty() || unpack(&records).is_err() {
        return false;
    }
    file.set_len(0).unwrap();
    file.set_len(JOURNAL_BYTES as u64).unwrap();
    for (key, value) in &records {
        journal.add(key, value);
    }
    if journal.has_room() {
        journal.commit().unwrap();
        assert_eq!(replay(dir.path()).unwrap().1, records);
    }
    true
}

/// Converts the checksum of a record of the `meta` tree.
fn xor_meta_record(input: &[u8]) -> Vec<u8> {
    let mut value = input.to_vec();
    if let Some(content) = input.get(5..) {
        let checksum = crc32c::crc32c(&[META_NAME.as_bytes(), content].concat());
        xor(&mut value[1..], &checksum.to_le_bytes());
    }
    value
}

fn meta_records() -> Vec<Vec<u8>> {
    let id = LogId::new(3, 258);
    let vote = StoredVote {
        term: 5,
        node_id: Some(2),
        committed: true,
    };
    let owner = Owner {
        node_id: 1,
        instance: INSTANCE,
    };
    let manifest = StoredManifest {
        number: 1,
        last: Some(id),
        meta_bytes: 2,
        content_bytes: 3,
    };
    let mut acknowledged = AcknowledgedEntries::default();
    acknowledged.record(INSTANCE, id);
    let values = [
        acknowledged.encode(META_NAME),
        EPOCH.encode(META_NAME),
        id.encode(META_NAME),
        vote.encode(META_NAME),
        owner.encode(META_NAME),
        manifest.encode(META_NAME),
    ];
    values.iter().map(|value| xor_meta_record(value)).collect()
}

fn check_meta_record(input: &[u8]) -> bool {
    fn check<T: MetaRecord + Debug + PartialEq>(value: &[u8]) -> bool {
        let Ok(record) = within(limit(5, value), || T::decode(META_NAME, value)) else {
            return false;
        };
        assert_eq!(T::decode(META_NAME, &record.encode(META_NAME)), Ok(record));
        true
    }
    let value = xor_meta_record(input);
    check::<u64>(&value)
        | check::<LogId>(&value)
        | check::<StoredVote>(&value)
        | check::<AcknowledgedEntries>(&value)
        | check::<Owner>(&value)
        | check::<StoredManifest>(&value)
}
