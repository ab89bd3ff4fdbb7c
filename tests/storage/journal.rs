//! A start distinguishes the end of the journal from damage.
//!
//! The tests encode the groups themselves. This fixes the format, and no flush can begin an epoch in between.

use std::fs;
use std::path::Path;

use bytes::BufMut;
use fencepost_server::store::LogEntry;
use fencepost_testing::{rng::Rng, scratch};
use tempfile::TempDir;

use crate::fixture::*;
use crate::verify::{ExpectedState, OpenOutcome, check_directory};

const BLOCK: usize = 4096;

/// Returns a closed directory without entries, and the epoch of its journal.
pub(crate) fn empty_directory() -> (TempDir, u64) {
    let dir = scratch::in_memory();
    drop(open(dir.path()).unwrap());
    let mut epoch = 0;
    edit_tree(dir.path(), "meta", |meta| {
        let record = meta.get("journal").unwrap().unwrap();
        epoch = u64::from_le_bytes(*record.last_chunk().unwrap());
    });
    (dir, epoch)
}

/// Encodes each of these entries of term 1 as a run.
fn records(range: std::ops::Range<u64>) -> Vec<u8> {
    let mut records = Vec::new();
    for entry in entries(1, range) {
        let key = entry.index.to_be_bytes();
        let mut run = vec![1, 0];
        run.put_u64_le(entry.term);
        run.put_u32_le(entry.payload.len().try_into().unwrap());
        run.put_slice(&entry.payload);
        let value = log_record(&key, 1, &run);
        records.put_u8(8);
        records.put_u16_le(value.len().try_into().unwrap());
        records.extend(key.into_iter().chain(value));
    }
    records
}

pub(crate) fn log_record(key: &[u8], format: u8, content: &[u8]) -> Vec<u8> {
    let checksum = crc32c::crc32c(&[key, &[format], content].concat());
    [&[format][..], &checksum.to_le_bytes(), content].concat()
}

pub(crate) fn push_group(journal: &mut Vec<u8>, epoch: u64, records: &[u8]) {
    let mut group = Vec::new();
    group.put_u32_le(records.len().try_into().unwrap());
    group.put_u64_le(epoch);
    group.put_slice(records);
    let instance = options().new_instance.to_bytes();
    let at = (journal.len() as u64).to_le_bytes();
    journal.put_u32_le(crc32c::crc32c(&[&instance[..], &at, &group].concat()));
    journal.extend(group);
    journal.resize(journal.len().next_multiple_of(BLOCK), 0);
}

/// Returns `count` groups with one entry each.
fn groups(epoch: u64, count: u64) -> Vec<u8> {
    let mut journal = Vec::new();
    for index in 0..count {
        push_group(&mut journal, epoch, &records(index..index + 1));
    }
    journal
}

/// Returns the directory as a power cut leaves it: neither sled nor the watermark knows of the journal.
pub(crate) fn with_journal(dir: &Path, mut journal: Vec<u8>) -> TempDir {
    let copy = image(dir);
    journal.resize(4 << 20, 0);
    fs::write(copy.path().join("JOURNAL"), journal).unwrap();
    copy
}

fn check(dir: &TempDir, acknowledged: u64) -> OpenOutcome {
    let expected = ExpectedState {
        entries: (0..acknowledged).map(|index| log_id(1, index)).collect(),
        ..ExpectedState::default()
    };
    check_directory(dir.path(), &expected)
}

#[test]
fn damage_before_the_last_group_is_refused_at_every_start() {
    let (dir, epoch) = empty_directory();
    let good = groups(epoch, 4);
    check(&with_journal(dir.path(), good.clone()), 4).expect_intact();
    for start in [0, 2 * BLOCK] {
        // The checksum, both ends of the length, the epoch, the length of a key, and a record.
        let flipped = [0, 4, 7, 8, 16, 40].map(|offset| {
            let mut journal = good.clone();
            journal[start + offset] ^= 1;
            journal
        });
        let mut zeroed = good.clone();
        zeroed[start..3 * BLOCK].fill(0);
        for journal in flipped.into_iter().chain([zeroed]) {
            let damaged = with_journal(dir.path(), journal);
            let what = check(&damaged, 4).expect_refused();
            assert!(
                what.contains(&format!("JOURNAL is invalid at byte {start},")),
                "{what}"
            );
            assert_eq!(check(&image(damaged.path()), 4).expect_refused(), what);
        }
    }
}

#[test]
fn a_database_that_lost_the_flush_before_the_journal_is_refused() {
    let (dir, epoch) = empty_directory();
    let what = check(&with_journal(dir.path(), groups(epoch + 1, 1)), 1).expect_refused();
    assert!(what.contains("JOURNAL continues after flush"), "{what}");
}

#[test]
fn any_sectors_of_a_last_write_over_an_earlier_epoch_are_no_damage() {
    let (dir, epoch) = empty_directory();
    check(&with_journal(dir.path(), Vec::new()), 0).expect_intact();
    for seed in 0..12 {
        let (mut random, acknowledged) = (Rng::new(seed), seed % 3);
        let mut written = groups(epoch, acknowledged);
        let synced = written.len();
        push_group(&mut written, epoch, &records(acknowledged..90));
        let mut torn = groups(epoch - 1, 20);
        for at in (0..written.len()).step_by(512) {
            if at < synced || random.below(2) == 0 {
                torn[at..at + 512].copy_from_slice(&written[at..at + 512]);
            }
        }
        let crashed = with_journal(dir.path(), torn);
        check(&crashed, acknowledged).expect_intact();
        // The remains of the write are still there at the next start.
        check(&crashed, acknowledged).expect_intact();
    }
}

#[test]
fn a_payload_that_imitates_a_group_is_no_damage() {
    let (dir, epoch) = empty_directory();
    // Opening and closing each begin an epoch.
    let mut imitation = vec![0; BLOCK];
    push_group(&mut imitation, epoch + 2, &records(2..3));
    // The head of the group, the first payload, and the heads of two runs precede the second payload.
    let second = 16 + 3_000 + 2 * (3 + 8 + 7 + 12);
    let payloads = [vec![0; 3_000], imitation[second..][..3_000].to_vec()];
    let written: Vec<_> = (0..)
        .zip(payloads)
        .map(|(index, payload)| LogEntry {
            index,
            term: 1,
            payload: payload.into(),
        })
        .collect();
    let (store, _) = open(dir.path()).unwrap();
    store.append_blocking(written.clone()).unwrap();
    drop(store);
    let (store, _) = open(dir.path()).unwrap();
    assert_eq!(store.read_all_entries(), written);
}
