//! Edited snapshots, to plant bugs in a state that the API does not allow.

use fencepost_issuer::Machine;

/// The types of snapshot records.
const WAITER: u8 = 8;
const END: u8 = 5;
const MARK: u8 = 9;

/// Where the floor of the tokens begins, counted from the end of the first record.
const FLOOR_FROM_END: usize = 5 * 8 + 8 + 32 + 8 + 8 + 8;

/// Returns a snapshot in which the order of every queue is reversed.
pub(crate) fn with_queues_reversed(machine: &Machine) -> Vec<u8> {
    let bytes = machine.snapshot().concat();
    let mut records = records(&bytes);
    let first = records.iter().position(|record| record[0] == WAITER);
    let Some(first) = first else {
        return bytes;
    };
    records.pop();
    let waiters = records.iter().rposition(|record| record[0] == WAITER);
    let end = waiters.unwrap() + 1;
    // Waiters are sorted by resource, so those of one queue are adjacent.
    let waiters = &mut records[first..end];
    let mut start = 0;
    while start < waiters.len() {
        let name = name(&waiters[start]).to_vec();
        let same_queue = waiters[start..]
            .iter()
            .take_while(|waiter| self::name(waiter) == name);
        let count = same_queue.count();
        waiters[start..start + count].reverse();
        start += count;
    }
    write_records(&records)
}

/// Returns a snapshot without the marks of the guard register.
pub(crate) fn without_marks(machine: &Machine) -> Vec<u8> {
    let mut records = records(&machine.snapshot().concat());
    records.retain(|record| ![MARK, END].contains(&record[0]));
    let count = records[0].len() - 8;
    records[0][count..].fill(0);
    write_records(&records)
}

/// Returns a snapshot as a restore writes it: all marks are at least `floor`, and all later tokens are
/// greater.
pub(crate) fn restored_to(machine: &Machine, floor: u64) -> Vec<u8> {
    let mut records = records(&machine.snapshot().concat());
    records.pop();
    // From the end: five counts, `forgotten_up_to`, the hash chain, the floor of the marks, `raised_above`,
    // and the floor of the tokens.
    let marks_floor = records[0].len() - (5 * 8 + 8 + 32 + 8);
    records[0][marks_floor..marks_floor + 8].copy_from_slice(&floor.to_be_bytes());
    let sum = machine.applied().term * 65_536 + machine.applied().index;
    with_token_floor(&write_records(&records), floor - sum)
}

/// Returns a snapshot with another floor of the tokens.
pub(crate) fn with_token_floor(snapshot: &[u8], floor: u64) -> Vec<u8> {
    with_number_in_head(snapshot, FLOOR_FROM_END, floor)
}

/// Returns a snapshot with another highest token, which is stored before the floor.
pub(crate) fn with_last_token(snapshot: &[u8], token: u64) -> Vec<u8> {
    with_number_in_head(snapshot, FLOOR_FROM_END + 8, token)
}

fn with_number_in_head(snapshot: &[u8], from_end: usize, number: u64) -> Vec<u8> {
    let mut records = records(snapshot);
    records.pop();
    let at = records[0].len() - from_end;
    records[0][at..at + 8].copy_from_slice(&number.to_be_bytes());
    write_records(&records)
}

/// Returns the records of a snapshot, without their lengths.
pub(crate) fn records(mut bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut records = Vec::new();
    while let Some((length, rest)) = bytes.split_first_chunk() {
        let (record, rest) = rest.split_at(usize::from(u16::from_be_bytes(*length)));
        records.push(record.to_vec());
        bytes = rest;
    }
    records
}

/// Returns the resource of a waiter. Names in these tests are short, so their length takes one byte.
fn name(waiter: &[u8]) -> &[u8] {
    &waiter[2..2 + usize::from(waiter[1])]
}

fn write_records(records: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let push = |bytes: &mut Vec<u8>, record: &[u8]| {
        bytes.extend(u16::try_from(record.len()).unwrap().to_be_bytes());
        bytes.extend(record);
    };
    records.iter().for_each(|record| push(&mut bytes, record));
    let digest = blake3::hash(&bytes);
    push(&mut bytes, &[&[END], &digest.as_bytes()[..]].concat());
    bytes
}
