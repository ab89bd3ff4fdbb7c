//! Reading from memory and from the database while the storage thread writes.

use std::sync::atomic::{AtomicBool, Ordering};

use fencepost_server::store::{DiskStore, InstanceId, MemoryDisk, MemoryStore, Options, Store};
use fencepost_testing::{rng::Rng, scratch};

use crate::fixture::*;

/// Opens a store that keeps at most this many bytes of entries in memory.
fn open_with_cache(dir: &std::path::Path, entry_cache_bytes: usize) -> DiskStore {
    let options = Options {
        entry_cache_bytes,
        ..options()
    };
    let (store, _) = DiskStore::open(dir, &options).unwrap();
    store.bind_to_cluster(ready()).unwrap();
    store
}

#[test]
fn evicted_entries_are_read_from_the_database() {
    for entry_cache_bytes in [0, 10_000, 100_000] {
        let dir = scratch::in_memory();
        let mut store = open_with_cache(dir.path(), entry_cache_bytes);
        for group in 0..20 {
            store
                .append_blocking(entries(1, group * 25..group * 25 + 25))
                .unwrap();
        }
        store
            .save_snapshot_blocking(snapshot(log_id(1, 60), 10))
            .unwrap();
        store.purge_blocking(log_id(1, 60)).unwrap();
        let all = entries(1, 0..500);
        let mut random = Rng::new(1);
        for round in 0..300 {
            if round == 150 {
                drop(store);
                store = open_with_cache(dir.path(), entry_cache_bytes);
            }
            let start = random.below(520);
            let end = start + random.below(200);
            let expected: Vec<_> = all
                .iter()
                .filter(|entry| entry.index > 60 && (start..end).contains(&entry.index))
                .cloned()
                .collect();
            assert_eq!(
                store.read(start..end, usize::MAX).unwrap(),
                expected,
                "{start}..{end}"
            );
            let bytes_max = usize::try_from(random.below(20_000)).unwrap();
            let found = store.read(start..end, bytes_max).unwrap();
            let bytes: usize = found.iter().map(|entry| entry.payload.len()).sum();
            assert!(bytes <= bytes_max || found.len() == 1);
            assert_eq!(found[..], expected[..found.len()]);
            assert_eq!(found.is_empty(), expected.is_empty());
        }
    }
}

/// Entries are evicted from memory while earlier ones are read from the database.
#[test]
fn a_read_is_complete_while_entries_are_appended() {
    let dir = scratch::in_memory();
    let disk = open_with_cache(dir.path(), 20_000);
    let (memory, _) = MemoryStore::open(&MemoryDisk::new(NODE, InstanceId::from_bytes([5; 16])));
    memory.bind_to_cluster(ready()).unwrap();
    for store in [&disk as &dyn Store, &memory] {
        let ended = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let readers = [usize::MAX, 100_000].map(|bytes_max| {
                let ended = &ended;
                scope.spawn(move || {
                    while !ended.load(Ordering::Relaxed) {
                        let end = store.log_state().next_index();
                        let start = end.saturating_sub(1_000);
                        let found = store.read(start..end, bytes_max).unwrap();
                        let next = start + found.len() as u64;
                        assert!(found.iter().map(|entry| entry.index).eq(start..next));
                        let bytes: usize = found.iter().map(|entry| entry.payload.len()).sum();
                        let full = bytes + entry(1, next).payload.len() > bytes_max;
                        assert!(next == end || full, "{start}..{end} ended at {next}");
                    }
                })
            });
            for group in 0..400 {
                if readers.iter().any(|reader| reader.is_finished()) {
                    break;
                }
                let appended = store.append_blocking(entries(1, group * 20..group * 20 + 20));
                appended.unwrap();
            }
            ended.store(true, Ordering::Relaxed);
        });
    }
}

#[test]
fn readers_see_consecutive_entries_during_appends_truncations_and_purges() {
    let dir = scratch::in_memory();
    let store = open_with_cache(dir.path(), 3_000);
    store.append_blocking(entries(1, 0..100)).unwrap();
    let ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for reader in 0..2 {
            let (store, ended) = (&store, &ended);
            scope.spawn(move || {
                let mut random = Rng::new(reader);
                while !ended.load(Ordering::Relaxed) {
                    let state = store.log_state();
                    let start = state.first_index() + random.below(60);
                    let found = store
                        .read(start..start + random.below(80), usize::MAX)
                        .unwrap();
                    for pair in found.windows(2) {
                        assert_eq!(pair[0].index + 1, pair[1].index);
                        assert!(pair[0].term <= pair[1].term);
                    }
                    found
                        .iter()
                        .for_each(|read| assert_eq!(*read, entry(read.term, read.index)));
                }
            });
        }
        let mut random = Rng::new(9);
        for term in 2..300 {
            let next = store.log_state().next_index();
            store
                .append_blocking(entries(term, next..next + random.below(30)))
                .unwrap();
            let state = store.log_state();
            if term % 3 == 0 {
                let keep = state.next_index() - 1 - random.below(20);
                let kept = store.read(keep..keep + 1, 0).unwrap()[0].log_id();
                store.truncate_blocking(Some(kept)).unwrap();
            }
            if term % 4 == 0 && state.next_index() - state.first_index() > 100 {
                let upto = state.first_index() + random.below(40);
                let upto = store.read(upto..upto + 1, 0).unwrap()[0].log_id();
                store.purge_blocking(upto).unwrap();
            }
        }
        ended.store(true, Ordering::Relaxed);
    });
    assert!(store.failure().borrow().is_none());
}

#[test]
fn a_reader_of_a_replaced_snapshot_gets_an_error() {
    let dir = scratch::in_memory();
    let (store, _) = open(dir.path()).unwrap();
    store
        .save_snapshot_blocking(snapshot(log_id(1, 1), 3 << 20))
        .unwrap();
    let mut reader = store.read_snapshot().unwrap().unwrap();
    let mut first = reader.next().unwrap().unwrap().to_vec();
    for last in 2..5 {
        store
            .save_snapshot_blocking(snapshot(log_id(1, last), 100))
            .unwrap();
    }
    let rest: Result<Vec<_>, _> = reader.collect();
    // The reader either finished before the deletion or got an error, but never returns partial
    // data.
    match rest {
        Ok(pieces) => {
            pieces
                .iter()
                .for_each(|piece| first.extend_from_slice(piece));
            assert_eq!(first, snapshot_content(log_id(1, 1), 3 << 20));
        }
        Err(error) => {
            assert_eq!(
                error.kind,
                fencepost_server::store::StoreErrorKind::Superseded
            );
        }
    }
    assert!(store.failure().borrow().is_none(), "the store goes on");
    store.append_blocking(entries(1, 0..5)).unwrap();
}
