//! Simulated crashes in the middle of a write, and between two steps whose order matters.

use std::fs;
use std::path::Path;
use std::sync::{Arc, Barrier, Mutex, mpsc};

use fencepost_server::store::{
    Completion, DiskStore, GroupCommit, Options, Store, StoreObserver, completion,
};
use fencepost_testing::{rng::Rng, scratch, size::short_or_full};

use crate::damage::create_history;
use crate::fixture::*;
use crate::verify::{ExpectedState, OpenOutcome, check_directory};

#[test]
fn a_torn_last_write_loses_nothing_that_was_acknowledged() {
    tear_last_write("JOURNAL", |store, done| {
        store.append(entries(2, 320..350), done);
    });
    tear_last_write("log.sled/db", |store, done| {
        store.save_vote(vote(3, true), done);
    });
}

fn tear_last_write(file: &str, write: impl Fn(&DiskStore, Completion)) {
    let dir = scratch::in_memory();
    let (store, _) = create_history(dir.path());
    let before = image(dir.path());
    let expected = ExpectedState::of(image(before.path()).path());
    // The storage thread takes this image, before a periodic sync can copy the journal to the database.
    let (sender, images) = mpsc::channel();
    let path = dir.path().to_owned();
    let done: Completion =
        Box::new(move |result| sender.send(result.map(|()| image(&path))).unwrap());
    write(&store, done);
    let after = images.recv().unwrap().unwrap();
    let watermark = fs::read(before.path().join("WATERMARK")).unwrap();
    let acknowledged = ExpectedState::of(image(after.path()).path());
    drop(store);
    let old = fs::read(before.path().join(file)).unwrap();
    let new = fs::read(after.path().join(file)).unwrap();
    let (first, last) = changed_range(&old, &new).unwrap();
    let mut refused = 0;
    let sectors = (last - first) / 512 + 1;
    let stride = short_or_full(sectors.div_ceil(16), 1);
    for cut in (first..=last).step_by(512 * stride) {
        // The write was torn before its flush returned, so it was not acknowledged.
        let mut torn = old.clone();
        torn.resize(new.len(), 0);
        torn[first..cut].copy_from_slice(&new[first..cut]);
        // A periodic sync may have preceded the write, so the other files are from the later image.
        let copy = image(after.path());
        fs::write(copy.path().join("WATERMARK"), &watermark).unwrap();
        fs::write(copy.path().join(file), &torn).unwrap();
        check_directory(copy.path(), &expected).expect_intact();
        // The same damage after the write was acknowledged, as with a disk that lies or loses data
        // later.
        let copy = image(after.path());
        fs::write(copy.path().join(file), &torn).unwrap();
        if let OpenOutcome::Refused(_) = check_directory(copy.path(), &acknowledged) {
            refused += 1;
        }
    }
    println!(
        "{file} torn at {} places, {refused} refused",
        sectors.div_ceil(stride)
    );
    assert!(refused > 0);
}

#[test]
fn a_crash_around_a_truncation_is_not_damage() {
    let dir = scratch::in_memory();
    let (store, before) = create_history(dir.path());
    let whole = image(dir.path());
    store.truncate_blocking(Some(log_id(2, 290))).unwrap();
    let cut = image(dir.path());
    let mut expected = before.clone();
    expected.entries.retain(|entry| entry.index <= 290);
    drop(store);
    // A truncated log without a new append is not damage.
    check_directory(image(cut.path()).path(), &expected).expect_intact();
    // The watermark was lowered, but the truncation did not reach the disk.
    let lowered = image(whole.path());
    fs::copy(
        cut.path().join("WATERMARK"),
        lowered.path().join("WATERMARK"),
    )
    .unwrap();
    check_directory(lowered.path(), &before).expect_intact();
    // The log is truncated, but the watermark was not lowered: entries were lost.
    let lost = image(cut.path());
    fs::copy(
        whole.path().join("WATERMARK"),
        lost.path().join("WATERMARK"),
    )
    .unwrap();
    let what = check_directory(lost.path(), &before).expect_refused();
    assert!(what.contains("acknowledged entries are missing"), "{what}");
}

#[test]
fn truncated_entries_never_return_after_a_power_cut() {
    let dir = scratch::in_memory();
    let (store, _) = open(dir.path()).unwrap();
    store.append_blocking(entries(1, 0..3)).unwrap();
    // The truncation lowers the watermark to this state before it changes the database.
    let watermark = fs::read(dir.path().join("WATERMARK")).unwrap();
    store.append_blocking(entries(1, 3..5)).unwrap();
    // Hold the storage thread after a write to the journal, so that the next two writes share a flush.
    let gate = Arc::new(Barrier::new(2));
    let held = Arc::clone(&gate);
    store.append(
        entries(1, 5..6),
        Box::new(move |_| {
            held.wait();
            held.wait();
        }),
    );
    gate.wait();
    let before = fs::read(database(dir.path()).join("db"));
    let (done, appended) = completion();
    store.truncate_after(Some(log_id(1, 2)), Box::new(drop));
    store.append(entries(2, 3..4), done);
    gate.wait();
    appended.wait().unwrap();
    let after = image(dir.path());
    drop(store);
    let old = entries(1, 0..6);
    let new = [entries(1, 0..3), entries(2, 3..4)].concat();
    let (before, flushed) = (
        before.unwrap(),
        fs::read(database(after.path()).join("db")).unwrap(),
    );
    let changed = |at: &usize| before.get(*at) != Some(&flushed[*at]);
    let first = (0..flushed.len()).find(changed).unwrap();
    let end = (0..flushed.len()).rfind(changed).unwrap() + 1;
    // A sector can end anywhere in the flush. The steps are shorter than the records.
    let mut logs = Vec::new();
    for cut in (first..end).step_by(24).chain([end]) {
        let crashed = image(after.path());
        let torn = [&flushed[..cut], before.get(cut..).unwrap_or_default()].concat();
        fs::write(database(crashed.path()).join("db"), torn).unwrap();
        fs::write(crashed.path().join("WATERMARK"), &watermark).unwrap();
        logs.push(open(crashed.path()).unwrap().0.read_all_entries());
    }
    logs.dedup();
    assert_eq!(logs, [old, entries(1, 0..3), new]);
}

/// Name of a write, the write itself, and the last entry it keeps if it is a truncation.
type WriteCase = (&'static str, fn(&DiskStore), Option<u64>);

const WRITES: [WriteCase; 6] = [
    (
        "append",
        |store| store.append_blocking(entries(2, 320..420)).unwrap(),
        None,
    ),
    (
        "large append",
        |store| store.append_blocking(entries(2, 320..700)).unwrap(),
        None,
    ),
    (
        "vote",
        |store| store.save_vote_blocking(vote(3, false)).unwrap(),
        None,
    ),
    (
        "truncation",
        |store| store.truncate_blocking(Some(log_id(2, 290))).unwrap(),
        Some(290),
    ),
    (
        "purge",
        |store| store.purge_blocking(log_id(1, 199)).unwrap(),
        None,
    ),
    (
        "snapshot",
        |store| {
            store
                .save_snapshot_blocking(snapshot(log_id(2, 300), 90_000))
                .unwrap()
        },
        None,
    ),
];

#[test]
fn a_power_cut_in_the_middle_of_any_write_loses_nothing_that_was_acknowledged() {
    for (name, write, cut) in WRITES {
        let dir = scratch::in_memory();
        let (store, mut expected) = create_history(dir.path());
        drop(store);
        expected
            .entries
            .retain(|entry| cut.is_none_or(|cut| entry.index <= cut));
        let mut before = None;
        let images = record_images(dir.path(), |store| {
            before = Some(image(dir.path()));
            write(store);
        });
        let mut states = vec![before.unwrap()];
        states.extend(images);
        // The drive's cache may contain all writes between two flushes. During the second flush the
        // watermark is that of the later image: already lowered, but not raised yet.
        for pair in states.windows(2) {
            for seed in 0..short_or_full(4, 15) {
                let crashed =
                    simulate_power_cut(pair[0].path(), pair[1].path(), &mut Rng::new(seed));
                if let OpenOutcome::Refused(what) = check_directory(crashed.path(), &expected) {
                    panic!("{name}, seed {seed}: a healthy directory was refused: {what}");
                }
            }
        }
    }
}

/// Returns the first and the last byte of the sectors that differ.
fn changed_range(old: &[u8], new: &[u8]) -> Option<(usize, usize)> {
    let sector = |start: usize| start..new.len().min(start + 512);
    let is_changed = |start: &usize| old.get(sector(*start)) != new.get(sector(*start));
    let mut starts = (0..new.len()).step_by(512);
    let first = starts.clone().find(is_changed)?;
    Some((first, sector(starts.rfind(is_changed)?).end - 1))
}

/// Simulates a power cut between two flushes: the drive has written some of the cached sectors, in
/// any order.
fn simulate_power_cut(before: &Path, after: &Path, random: &mut Rng) -> tempfile::TempDir {
    let old = fs::read(database(before).join("db")).unwrap();
    let new = fs::read(database(after).join("db")).unwrap();
    let (first, last) = changed_range(&old, &new).unwrap_or_default();
    let in_order = random.below(2) == 0;
    // Either keep the sectors up to some position, or keep each one with the same probability.
    let share = random.below(100);
    let end = first + usize::try_from(share).unwrap() * (last - first) / 100;
    let mut mixed = old.clone();
    mixed.resize(new.len(), 0);
    let sectors = mixed.chunks_mut(512).zip(new.chunks(512));
    for (at, (sector, written)) in sectors.enumerate() {
        let reached = if in_order {
            at * 512 < end
        } else {
            random.below(100) < share
        };
        if reached {
            sector.copy_from_slice(written);
        }
    }
    let crashed = image(after);
    fs::write(database(crashed.path()).join("db"), &mixed).unwrap();
    crashed
}

/// Copies the directory after each flush, before the watermark is updated.
#[derive(Default)]
struct ImageRecorder {
    images: Mutex<Vec<tempfile::TempDir>>,
    dir: Mutex<Option<std::path::PathBuf>>,
}

impl StoreObserver for ImageRecorder {
    fn on_group_commit(&self, _: &GroupCommit) {
        if let Some(dir) = &*self.dir.lock().unwrap() {
            self.images.lock().unwrap().push(image(dir));
        }
    }
}

/// Returns the images recorded during a write.
fn record_images(dir: &Path, write: impl FnOnce(&DiskStore)) -> Vec<tempfile::TempDir> {
    let recorder = Arc::new(ImageRecorder::default());
    let options = Options {
        observer: Arc::clone(&recorder) as _,
        ..options()
    };
    let (store, _) = DiskStore::open(dir, &options).unwrap();
    *recorder.dir.lock().unwrap() = Some(dir.to_owned());
    write(&store);
    *recorder.dir.lock().unwrap() = None;
    drop(store);
    std::mem::take(&mut *recorder.images.lock().unwrap())
}

#[test]
fn the_watermark_is_lowered_before_a_truncation_and_raised_after_a_flush() {
    let dir = scratch::in_memory();
    let (store, expected) = create_history(dir.path());
    drop(store);
    let before = image(dir.path());
    for image_dir in record_images(dir.path(), |store| {
        store.append_blocking(entries(2, 320..400)).unwrap()
    }) {
        // The data is flushed, but the watermark is not raised yet, so the old database must be
        // valid too.
        let older = image(before.path());
        fs::copy(
            image_dir.path().join("WATERMARK"),
            older.path().join("WATERMARK"),
        )
        .unwrap();
        check_directory(older.path(), &expected).expect_intact();
        check_directory(image_dir.path(), &expected).expect_intact();
    }
    let mut kept = expected.clone();
    kept.entries.retain(|entry| entry.index <= 295);
    let images = record_images(dir.path(), |store| {
        store.truncate_blocking(Some(log_id(2, 295))).unwrap()
    });
    assert!(!images.is_empty());
    for image_dir in images {
        check_directory(image_dir.path(), &kept).expect_intact();
    }
    // Truncate and append in one group, with a new term.
    let images = record_images(dir.path(), |store| {
        let (cut, _cut) = completion();
        store.truncate_after(Some(log_id(2, 285)), cut);
        store.append_blocking(entries(7, 286..290)).unwrap();
    });
    kept.entries.retain(|entry| entry.index <= 285);
    for image_dir in images {
        check_directory(image_dir.path(), &kept).expect_intact();
    }
}
