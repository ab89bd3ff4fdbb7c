//! Tests of the `Store` contract, run with the store on disk and the one in memory.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering},
    mpsc,
};

use bytes::Bytes;
use fencepost_server::store::{
    BindingError, ClusterBinding, ClusterId, IdentityState, InstanceId, LogEntry, LogState,
    MemoryDisk, MemoryStore, NewSnapshot, Store, StoreErrorKind, completion,
};
use fencepost_testing::scratch;

use crate::fixture::*;

#[test]
fn a_new_store_is_empty_and_forming() {
    let dir = scratch::in_memory();
    let (disk, recovered) =
        fencepost_server::store::DiskStore::open(dir.path(), &options()).unwrap();
    let (memory, of_memory) =
        MemoryStore::open(&MemoryDisk::new(NODE, InstanceId::from_bytes([5; 16])));
    assert_eq!(recovered, of_memory);
    assert_eq!(recovered.boots, 1);
    assert_eq!(recovered.identity.state, IdentityState::Forming);
    for store in [&disk as &dyn Store, &memory] {
        assert_eq!(store.log_state(), LogState::default());
        assert_eq!(
            (store.vote(), store.committed(), store.snapshot()),
            (None, None, None)
        );
        assert!(store.read_all_entries().is_empty());
        assert!(store.read_snapshot().unwrap().is_none());
    }
}

#[test]
fn a_forming_node_accepts_no_writes() {
    let dir = scratch::in_memory();
    let (disk, _) = fencepost_server::store::DiskStore::open(dir.path(), &options()).unwrap();
    let (memory, _) = MemoryStore::open(&MemoryDisk::new(NODE, InstanceId::from_bytes([5; 16])));
    for store in [&disk as &dyn Store, &memory] {
        let refused = [
            store.save_vote_blocking(vote(1, false)).unwrap_err(),
            store.append_blocking(entries(1, 0..1)).unwrap_err(),
            store
                .save_snapshot_blocking(snapshot(log_id(1, 5), 10))
                .unwrap_err(),
        ];
        assert!(
            refused
                .iter()
                .all(|error| error.kind == StoreErrorKind::Invalid),
            "{refused:?}"
        );
        assert_eq!(
            (store.vote(), store.log_state()),
            (None, LogState::default())
        );
        store.bind_to_cluster(ready()).unwrap();
        store.save_vote_blocking(vote(1, false)).unwrap();
    }
}

#[test]
fn a_node_belongs_to_one_cluster_for_ever() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        store.bind_to_cluster(ready()).unwrap();
        let other = ClusterBinding {
            cluster: ClusterId::new(9),
            ..ready()
        };
        let refused = store.bind_to_cluster(other).unwrap_err();
        assert!(
            matches!(refused, BindingError::OtherCluster { .. }),
            "{refused}"
        );
        drop(store);
        let (store, recovered) = disk.open();
        assert_eq!(recovered.identity.binding(), Some(&ready()));
        assert_eq!(store.identity(), recovered.identity);
        assert_eq!(recovered.boots, 2);
    }
}

#[test]
fn acknowledged_data_survives_a_restart() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        store.save_vote_blocking(vote(4, true)).unwrap();
        store.append_blocking(entries(1, 0..200)).unwrap();
        store.append_blocking(entries(4, 200..201)).unwrap();
        store.save_committed(Some(log_id(1, 150)));
        store
            .save_snapshot_blocking(snapshot(log_id(1, 120), 100_000))
            .unwrap();
        drop(store);
        let (store, recovered) = disk.open();
        assert_eq!(recovered.vote, Some(vote(4, true)));
        assert_eq!(
            recovered.log,
            LogState {
                purged: None,
                last: Some(log_id(4, 200))
            }
        );
        assert_eq!(recovered.committed, Some(log_id(1, 150)));
        let expected: Vec<_> = entries(1, 0..200)
            .into_iter()
            .chain(entries(4, 200..201))
            .collect();
        assert_eq!(store.read_all_entries(), expected);
        let reader = store.read_snapshot().unwrap().unwrap();
        assert_eq!(Some(&reader.manifest), recovered.snapshot.as_ref());
        assert_eq!(reader.manifest.last, Some(log_id(1, 120)));
        assert_eq!(&reader.manifest.meta[..], b"meta of 120");
        let content = reader.read_all().unwrap();
        assert_eq!(content, snapshot_content(log_id(1, 120), 100_000));
    }
}

#[test]
fn an_entry_can_be_read_before_it_is_durable() {
    let disk = MemoryDisk::new(NODE, InstanceId::from_bytes([5; 16]));
    let (store, _) = MemoryStore::open(&disk);
    store.bind_to_cluster(ready()).unwrap();
    disk.pause_writes();
    let (done, mut completed) = tokio::sync::oneshot::channel();
    store.append(
        entries(1, 0..3),
        Box::new(move |result| drop(done.send(result))),
    );
    assert_eq!(store.read_all_entries(), entries(1, 0..3));
    assert!(
        completed.try_recv().is_err(),
        "acknowledged before it was durable"
    );
    disk.resume_writes();
    completed.try_recv().unwrap().unwrap();
}

#[test]
fn completions_are_called_in_order() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        let order = Arc::new(Mutex::new(Vec::new()));
        for index in 0..100 {
            let order = Arc::clone(&order);
            let done = Box::new(move |result: Result<(), _>| {
                result.unwrap();
                order.lock().unwrap().push(index);
            });
            match index % 10 {
                9 => store.save_vote(vote(index, false), done),
                _ => store.append(entries(1, index - index / 10..index - index / 10 + 1), done),
            }
        }
        store.save_vote_blocking(vote(1_000, false)).unwrap();
        assert_eq!(*order.lock().unwrap(), (0..100).collect::<Vec<_>>());
    }
}

#[test]
fn a_read_stops_at_its_limits_and_gives_at_least_one() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        let all: Vec<_> = (0..10)
            .map(|index| LogEntry {
                index,
                term: 1,
                payload: vec![7; 100].into(),
            })
            .collect();
        store.append_blocking(all.clone()).unwrap();
        assert_eq!(store.read(2..5, usize::MAX).unwrap(), all[2..5]);
        assert_eq!(store.read(2..9, 300).unwrap(), all[2..5]);
        assert_eq!(store.read(2..9, 0).unwrap(), all[2..3]);
        assert_eq!(store.read(8..20, usize::MAX).unwrap(), all[8..]);
        assert!(store.read(5..5, usize::MAX).unwrap().is_empty());
        assert!(store.read(10..20, usize::MAX).unwrap().is_empty());
    }
}

#[test]
fn an_invalid_append_is_refused_completely() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        let first = store.append_blocking(entries(1, 1..2)).unwrap_err();
        assert_eq!(
            first.kind,
            StoreErrorKind::Invalid,
            "an empty log begins at 0"
        );
        store.append_blocking(entries(2, 0..5)).unwrap();
        let large = LogEntry {
            index: 5,
            term: 2,
            payload: vec![0; 64 * 1024 + 1].into(),
        };
        let hole = vec![entry(2, 5), entry(2, 7)];
        for bad in [
            entries(2, 6..8),
            entries(2, 4..6),
            entries(1, 5..6),
            vec![large],
            hole,
        ] {
            let refused = store.append_blocking(bad).unwrap_err();
            assert_eq!(refused.kind, StoreErrorKind::Invalid);
            assert_eq!(store.log_state().last, Some(log_id(2, 4)));
        }
        let largest = LogEntry {
            index: 5,
            term: 2,
            payload: vec![9; 64 * 1024].into(),
        };
        store.append_blocking(vec![largest.clone()]).unwrap();
        drop(store);
        assert_eq!(disk.open().0.read(5..6, 0).unwrap(), [largest]);
    }
}

#[test]
fn a_flush_completes_although_nothing_has_changed() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        store.save_vote_blocking(vote(5, false)).unwrap();
        let (done, flushed) = completion();
        store.flush(done);
        flushed.wait().unwrap();
        drop(store);
        assert_eq!(disk.open().1.vote, Some(vote(5, false)));
    }
}

#[test]
fn a_vote_never_goes_back() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        store.save_vote_blocking(vote(5, false)).unwrap();
        store.save_vote_blocking(vote(5, true)).unwrap();
        for backwards in [vote(4, true), vote(5, false)] {
            assert_eq!(
                store.save_vote_blocking(backwards).unwrap_err().kind,
                StoreErrorKind::Invalid
            );
        }
        assert_eq!(store.vote(), Some(vote(5, true)));
        store.save_vote_blocking(vote(6, false)).unwrap();
        drop(store);
        assert_eq!(disk.open().1.vote, Some(vote(6, false)));
    }
}

#[test]
fn a_truncation_removes_the_tail_at_any_position() {
    for keep in [
        None,
        Some(0),
        Some(1),
        Some(95),
        Some(96),
        Some(97),
        Some(150),
        Some(199),
    ] {
        for disk in TestDisk::both_kinds() {
            let (store, _) = disk.open();
            store.append_blocking(entries(1, 0..100)).unwrap();
            store.append_blocking(entries(1, 100..200)).unwrap();
            store
                .truncate_blocking(keep.map(|index| log_id(1, index)))
                .unwrap();
            let next = keep.map_or(0, |index| index + 1);
            assert_eq!(store.read_all_entries(), entries(1, 0..next));
            store.append_blocking(entries(2, next..next + 3)).unwrap();
            drop(store);
            let (store, recovered) = disk.open();
            assert_eq!(recovered.log.last, Some(log_id(2, next + 2)));
            let kept = entries(1, 0..next).into_iter();
            assert_eq!(
                store.read_all_entries(),
                kept.chain(entries(2, next..next + 3)).collect::<Vec<_>>()
            );
        }
    }
}

#[test]
fn a_purge_removes_the_head_even_beyond_the_last_entry() {
    for upto in [0, 50, 95, 96, 98, 99, 150] {
        for disk in TestDisk::both_kinds() {
            let (store, _) = disk.open();
            store.append_blocking(entries(1, 0..60)).unwrap();
            store.append_blocking(entries(1, 60..100)).unwrap();
            store
                .save_snapshot_blocking(snapshot(log_id(1, upto), 1_000))
                .unwrap();
            store.purge_blocking(log_id(1, upto)).unwrap();
            // Purging the same entries again, or fewer, changes nothing.
            store.purge_blocking(log_id(1, upto / 2)).unwrap();
            let state = LogState {
                purged: Some(log_id(1, upto)),
                last: Some(log_id(1, upto.max(99))),
            };
            assert_eq!(store.log_state(), state);
            let next = upto.max(99) + 1;
            assert_eq!(store.read_all_entries(), entries(1, upto + 1..100));
            store.append_blocking(entries(2, next..next + 2)).unwrap();
            drop(store);
            let (store, recovered) = disk.open();
            assert_eq!(
                recovered.log,
                LogState {
                    last: Some(log_id(2, next + 1)),
                    ..state
                }
            );
            let kept = entries(1, upto + 1..100).into_iter();
            assert_eq!(
                store.read_all_entries(),
                kept.chain(entries(2, next..next + 2)).collect::<Vec<_>>()
            );
            // Purged entries cannot be truncated.
            let refused = store.truncate_blocking(None).unwrap_err();
            assert_eq!(refused.kind, StoreErrorKind::Invalid);
        }
    }
}

#[test]
fn a_newer_snapshot_replaces_the_one_before() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        for last in [10, 20, 30] {
            store
                .save_snapshot_blocking(snapshot(
                    log_id(1, last),
                    70_000 + usize::try_from(last).unwrap(),
                ))
                .unwrap();
            assert_eq!(store.snapshot().unwrap().last, Some(log_id(1, last)));
        }
        drop(store);
        let (store, recovered) = disk.open();
        assert_eq!(recovered.snapshot.unwrap().number, 3);
        let content = store.read_snapshot().unwrap().unwrap().read_all().unwrap();
        assert_eq!(content, snapshot_content(log_id(1, 30), 70_030));
    }
}

/// A restarted node may build a snapshot while its leader sends a newer one.
#[test]
fn an_older_snapshot_never_replaces_a_newer_one() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        store.append_blocking(entries(1, 0..31)).unwrap();
        store
            .save_snapshot_blocking(snapshot(log_id(1, 30), 70_000))
            .unwrap();
        store.purge_blocking(log_id(1, 30)).unwrap();
        store
            .save_snapshot_blocking(snapshot(log_id(1, 20), 50_000))
            .unwrap();
        assert_eq!(store.snapshot().unwrap().last, Some(log_id(1, 30)));

        // Submit both before either is complete, the newer one first.
        let both = [
            snapshot(log_id(2, 50), 300_000),
            snapshot(log_id(1, 40), 300_000),
        ]
        .map(|snapshot| {
            let (done, completed) = completion();
            store.save_snapshot(snapshot, done);
            completed
        });
        for completed in both {
            completed.wait().unwrap();
        }
        drop(store);
        let (store, recovered) = disk.open();
        assert_eq!(recovered.snapshot.unwrap().last, Some(log_id(2, 50)));
        let content = store.read_snapshot().unwrap().unwrap().read_all().unwrap();
        assert_eq!(content, snapshot_content(log_id(2, 50), 300_000));
    }
}

#[test]
fn an_empty_snapshot_can_be_read_back() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        let empty = fencepost_server::store::NewSnapshot {
            last: None,
            meta: bytes::Bytes::new(),
            pieces: Box::new(std::iter::empty()),
        };
        store.save_snapshot_blocking(empty).unwrap();
        drop(store);
        let (store, _) = disk.open();
        let content = store.read_snapshot().unwrap().unwrap().read_all().unwrap();
        assert!(content.is_empty());
    }
}

#[test]
fn appends_go_on_while_a_large_snapshot_is_saved() {
    for disk in TestDisk::both_kinds() {
        let (store, _) = disk.open();
        store.append_blocking(entries(1, 0..10)).unwrap();
        let (done, completed) = completion();
        store.save_snapshot(snapshot(log_id(1, 9), 4 << 20), done);
        for index in 10..40 {
            store.append_blocking(entries(1, index..index + 1)).unwrap();
        }
        completed.wait().unwrap();
        drop(store);
        let (store, recovered) = disk.open();
        assert_eq!(recovered.log.last, Some(log_id(1, 39)));
        let content = store.read_snapshot().unwrap().unwrap().read_all().unwrap();
        assert_eq!(content, snapshot_content(log_id(1, 9), 4 << 20));
    }
}

#[test]
fn an_append_is_acknowledged_before_the_next_part_of_a_snapshot() {
    let dir = scratch::in_memory();
    let (store, _) = open(dir.path()).unwrap();
    // The storage thread waits in this completion until the next writes are queued.
    let (queued, all_queued) = mpsc::channel();
    store.append(
        entries(1, 0..1),
        Box::new(move |_| all_queued.recv().unwrap()),
    );
    let acknowledged = Arc::new(AtomicBool::new(false));
    let was_acknowledged = Arc::clone(&acknowledged);
    let content = std::iter::once_with(move || {
        assert!(was_acknowledged.load(Ordering::Relaxed));
        Bytes::from("state")
    });
    let (done, saved) = completion();
    let snapshot = NewSnapshot {
        pieces: Box::new(content),
        ..snapshot(log_id(1, 0), 0)
    };
    store.save_snapshot(snapshot, done);
    store.append(
        entries(1, 1..2),
        Box::new(move |_| acknowledged.store(true, Ordering::Relaxed)),
    );
    queued.send(()).unwrap();
    saved.wait().unwrap();
}

#[test]
fn writes_lost_by_a_power_cut_were_never_acknowledged() {
    for kept in 0..=4 {
        let disk = MemoryDisk::new(NODE, InstanceId::from_bytes([5; 16]));
        let (store, _) = MemoryStore::open(&disk);
        store.bind_to_cluster(ready()).unwrap();
        store.append_blocking(entries(1, 0..5)).unwrap();
        disk.pause_writes();
        let mut waiting = Vec::new();
        for index in 5..9 {
            let (done, completed) = completion();
            store.append(entries(1, index..index + 1), done);
            waiting.push(completed);
        }
        disk.cut_power(kept);
        assert!(
            waiting
                .into_iter()
                .all(|completed| completed.wait().is_err())
        );
        drop(store);
        let (_, recovered) = MemoryStore::open(&disk);
        assert_eq!(
            recovered.log.last,
            Some(log_id(1, 4 + u64::try_from(kept).unwrap()))
        );
    }
}
