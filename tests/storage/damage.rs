//! A damaged directory must either be refused with a description of the damage, or open with all
//! acknowledged data.

use std::fs;
use std::path::Path;

use fencepost_server::store::{DiskStore, OpenError, Store};
use fencepost_testing::{rng::Rng, scratch, size::short_or_full};

use crate::fixture::*;
use crate::verify::{ExpectedState, OpenOutcome, check_directory};

/// Creates a directory with votes, runs of many sizes, a truncation, a purge and a snapshot. The
/// store stays open, so that an image of the directory looks like that of a killed process.
pub(crate) fn create_history(dir: &Path) -> (DiskStore, ExpectedState) {
    let (store, _) = open(dir).unwrap();
    store.save_vote_blocking(vote(1, true)).unwrap();
    for group in 0..30 {
        store
            .append_blocking(entries(1, group * 10..group * 10 + 10))
            .unwrap();
    }
    store
        .save_snapshot_blocking(snapshot(log_id(1, 200), 60_000))
        .unwrap();
    store.purge_blocking(log_id(1, 100)).unwrap();
    store.truncate_blocking(Some(log_id(1, 282))).unwrap();
    store.save_vote_blocking(vote(2, false)).unwrap();
    store.save_vote_blocking(vote(2, true)).unwrap();
    for index in 283..320 {
        store.append_blocking(entries(2, index..index + 1)).unwrap();
    }
    let entries = store
        .read_all_entries()
        .iter()
        .map(|entry| entry.log_id())
        .collect();
    let expected = ExpectedState {
        vote: store.vote(),
        entries,
        snapshot: store.snapshot(),
    };
    (store, expected)
}

/// Returns an image of such a directory, and its expected state.
pub(crate) fn template() -> (tempfile::TempDir, ExpectedState) {
    let dir = scratch::in_memory();
    let (store, expected) = create_history(dir.path());
    let image = image(dir.path());
    drop(store);
    (image, expected)
}

#[test]
fn an_image_of_a_running_store_is_healthy() {
    let (dir, expected) = template();
    for _ in 0..3 {
        let copy = image(dir.path());
        check_directory(copy.path(), &expected).expect_intact();
        // The first start may have repaired the directory. Check it again.
        check_directory(copy.path(), &expected).expect_intact();
    }
}

#[test]
fn a_missing_database_is_not_a_new_node() {
    let (dir, expected) = template();
    let without = |names: &[&str]| {
        let copy = image(dir.path());
        for name in names {
            let path = copy.path().join(name);
            if path.is_dir() {
                fs::remove_dir_all(path).unwrap();
            } else {
                fs::remove_file(path).unwrap();
            }
        }
        check_directory(copy.path(), &expected).expect_refused()
    };
    assert!(without(&["log.sled"]).contains("database file log.sled/db is missing"));
    assert!(without(&["log.sled/db"]).contains("database file log.sled/db is missing"));
    assert!(without(&["WATERMARK"]).contains("WATERMARK is missing"));
    assert!(without(&["JOURNAL"]).contains("JOURNAL is missing"));
    assert!(without(&["IDENTITY"]).contains("IDENTITY is missing"));
    assert!(without(&["IDENTITY", "log.sled"]).contains("IDENTITY is missing"));
    assert!(without(&["IDENTITY", "WATERMARK"]).contains("IDENTITY is missing"));
}

#[test]
fn an_empty_database_in_place_of_the_real_one_is_refused() {
    let (dir, expected) = template();
    let other = scratch::in_memory();
    drop(open(other.path()).unwrap());
    fs::remove_dir_all(database(dir.path())).unwrap();
    copy(&database(other.path()), &database(dir.path()));
    let what = check_directory(dir.path(), &expected).expect_refused();
    assert!(what.contains("vote") && what.contains("missing"), "{what}");
    // A lost directory entry or a failed file system repair leaves an empty file.
    fs::write(database(dir.path()).join("db"), b"").unwrap();
    check_directory(dir.path(), &expected).expect_refused();
}

#[test]
fn the_database_of_another_node_is_refused() {
    let (dir, expected) = template();
    let other = scratch::in_memory();
    let options = fencepost_server::store::Options {
        new_instance: fencepost_server::store::InstanceId::from_bytes([6; 16]),
        ..options()
    };
    let (store, _) = DiskStore::open(other.path(), &options).unwrap();
    store.bind_to_cluster(ready()).unwrap();
    store.save_vote_blocking(vote(2, true)).unwrap();
    store.append_blocking(entries(2, 0..400)).unwrap();
    drop(store);
    fs::remove_dir_all(database(dir.path())).unwrap();
    copy(&database(other.path()), &database(dir.path()));
    let what = check_directory(dir.path(), &expected).expect_refused();
    assert!(what.contains("belongs to node 3 (instance 0606"), "{what}");
}

#[test]
fn an_old_copy_of_the_database_is_refused() {
    let dir = scratch::in_memory();
    let (store, _) = open(dir.path()).unwrap();
    store.save_vote_blocking(vote(1, true)).unwrap();
    store.append_blocking(entries(1, 0..50)).unwrap();
    let old = image(dir.path());
    store.append_blocking(entries(1, 50..51)).unwrap();
    let longer = image(dir.path());
    store.save_vote_blocking(vote(2, true)).unwrap();
    let voted = image(dir.path());
    store.truncate_blocking(Some(log_id(1, 45))).unwrap();
    store.append_blocking(entries(2, 46..48)).unwrap();
    let expected = ExpectedState {
        vote: store.vote(),
        entries: vec![log_id(2, 47)],
        snapshot: None,
    };
    drop(store);
    for (older, newer, says) in [
        (&old, &longer, "entry 50 of term 1"),
        (&longer, &voted, "vote"),
        (&voted, &dir, "entry 47 of term 2"),
        (&old, &dir, "vote"),
    ] {
        let mixed = image(newer.path());
        fs::remove_dir_all(database(mixed.path())).unwrap();
        copy(&database(older.path()), &database(mixed.path()));
        // Otherwise, the journal has the last entries.
        fs::copy(older.path().join("JOURNAL"), mixed.path().join("JOURNAL")).unwrap();
        let what = check_directory(mixed.path(), &expected).expect_refused();
        assert!(what.contains(says), "{what}");
    }
    check_directory(dir.path(), &expected).expect_intact();
}

#[test]
fn an_old_copy_of_identity_or_watermark_is_refused() {
    let (dir, expected) = template();
    let forming = scratch::in_memory();
    drop(DiskStore::open(forming.path(), &options()).unwrap());
    let copy = image(dir.path());
    fs::copy(
        forming.path().join("IDENTITY"),
        copy.path().join("IDENTITY"),
    )
    .unwrap();
    assert!(
        check_directory(copy.path(), &expected)
            .expect_refused()
            .contains("IDENTITY was replaced by an older")
    );
    fs::copy(
        forming.path().join("WATERMARK"),
        copy.path().join("WATERMARK"),
    )
    .unwrap();
    assert!(
        check_directory(copy.path(), &expected)
            .expect_refused()
            .contains("IDENTITY was replaced by an older")
    );

    let old = fs::read(dir.path().join("WATERMARK")).unwrap();
    drop(open(dir.path()).unwrap());
    fs::write(dir.path().join("WATERMARK"), old).unwrap();
    assert!(
        check_directory(dir.path(), &expected)
            .expect_refused()
            .contains("WATERMARK was replaced by an older")
    );
}

#[test]
fn the_watermark_of_another_directory_is_refused() {
    let (dir, expected) = template();
    let other = scratch::in_memory();
    let options = fencepost_server::store::Options {
        new_instance: fencepost_server::store::InstanceId::from_bytes([6; 16]),
        ..options()
    };
    drop(DiskStore::open(other.path(), &options).unwrap());
    fs::copy(other.path().join("WATERMARK"), dir.path().join("WATERMARK")).unwrap();
    let what = check_directory(dir.path(), &expected).expect_refused();
    assert!(what.contains("WATERMARK belongs to another"), "{what}");
    assert!(what.contains(&"06".repeat(16)), "{what}");
}

#[test]
fn a_truncated_database_is_refused_or_intact() {
    let (dir, expected) = template();
    let bytes = fs::metadata(database(dir.path()).join("db")).unwrap().len();
    let mut random = Rng::new(77);
    let mut cuts: Vec<u64> = (0..bytes).step_by(64 * 1024).collect();
    cuts.extend((0..40).map(|_| random.below(bytes)));
    let mut refused = 0;
    for cut in &cuts {
        let copy = image(dir.path());
        let file = fs::OpenOptions::new()
            .write(true)
            .open(database(copy.path()).join("db"));
        file.unwrap().set_len(*cut).unwrap();
        if let OpenOutcome::Refused(_) = check_directory(copy.path(), &expected) {
            refused += 1;
        }
    }
    println!("{} cuts: {refused} refused, the others whole", cuts.len());
    assert!(refused > cuts.len() / 2);
}

#[test]
fn flipped_bits_are_refused_or_harmless() {
    let (dir, expected) = template();
    let (mut refused, mut whole) = (0, 0);
    for seed in 0..short_or_full(50, 150) {
        let mut random = Rng::new(seed);
        let copy = image(dir.path());
        let names = [
            "log.sled/db",
            "log.sled/db",
            "log.sled/db",
            "log.sled/conf",
            "JOURNAL",
            "WATERMARK",
        ];
        let name = names[usize::try_from(random.below(names.len() as u64)).unwrap()];
        let path = copy.path().join(name);
        let mut content = fs::read(&path).unwrap();
        for _ in 0..=random.below(4) {
            // Flip bits only in the used part, because sled ignores the zeros after it.
            let used = content.iter().rposition(|byte| *byte != 0).unwrap() as u64 + 1;
            let at = usize::try_from(random.below(used)).unwrap();
            content[at] ^= 1 << random.below(8);
        }
        fs::write(&path, content).unwrap();
        match check_directory(copy.path(), &expected) {
            OpenOutcome::Refused(what) => {
                refused += 1;
                println!("seed {seed}: {name}: {what}");
            }
            OpenOutcome::Intact => whole += 1,
        }
    }
    println!("{refused} refused, {whole} whole");
    assert!(refused > 0 && whole > 0);
}

#[test]
fn a_purge_without_its_snapshot_is_refused() {
    let dir = scratch::in_memory();
    let (store, _) = open(dir.path()).unwrap();
    store.append_blocking(entries(1, 0..50)).unwrap();
    store
        .save_snapshot_blocking(snapshot(log_id(1, 20), 5_000))
        .unwrap();
    store.purge_blocking(log_id(1, 30)).unwrap();
    drop(store);
    let what = check_directory(dir.path(), &ExpectedState::default()).expect_refused();
    assert!(
        what.contains("purged up to entry 30, but the snapshot ends at entry 20"),
        "{what}"
    );
}

#[test]
fn a_blob_file_is_refused() {
    let (dir, expected) = template();
    let blob = database(dir.path()).join("blobs/4711");
    fs::write(&blob, b"never synced").unwrap();
    let what = check_directory(dir.path(), &expected).expect_refused();
    assert!(
        what.contains("blob files") && what.contains("4711"),
        "{what}"
    );
    fs::remove_file(blob).unwrap();
    check_directory(dir.path(), &expected).expect_intact();
}

#[test]
fn the_largest_entries_and_snapshots_make_no_blob_file() {
    let dir = scratch::in_memory();
    let (store, _) = open(dir.path()).unwrap();
    let large = |index| fencepost_server::store::LogEntry {
        index,
        term: 1,
        payload: vec![u8::try_from(index).unwrap(); 64 * 1024].into(),
    };
    // These entries share a leaf of the tree. Their total size could exceed its limit.
    store.append_blocking((0..60).map(large).collect()).unwrap();
    store
        .save_snapshot_blocking(snapshot(log_id(1, 3), 3 << 20))
        .unwrap();
    assert_eq!(
        fs::read_dir(database(dir.path()).join("blobs"))
            .unwrap()
            .count(),
        0
    );
    drop(store);
    let (store, _) = open(dir.path()).unwrap();
    assert_eq!(
        store.read_all_entries(),
        (0..60).map(large).collect::<Vec<_>>()
    );
    assert_eq!(
        fs::read_dir(database(dir.path()).join("blobs"))
            .unwrap()
            .count(),
        0
    );
}

#[test]
fn a_half_written_engine_snapshot_is_deleted_and_nothing_else_is() {
    let (dir, expected) = template();
    let half = database(dir.path()).join("snap.00000000000A1F00.generating");
    let kept = database(dir.path()).join("keep.generating");
    fs::write(&half, b"half").unwrap();
    fs::write(&kept, b"somebody's").unwrap();
    let (store, recovered) = open(dir.path()).unwrap();
    assert_eq!(
        recovered.repairs,
        ["deleted half-written snap.00000000000A1F00.generating"]
    );
    drop(store);
    assert!(!half.exists() && kept.exists());
    check_directory(dir.path(), &expected).expect_intact();
}

#[test]
fn a_complete_engine_snapshot_gets_its_final_name() {
    let (dir, expected) = template();
    drop(open(dir.path()).unwrap());
    let names = fs::read_dir(database(dir.path())).unwrap();
    let mut names = names.map(|item| item.unwrap().file_name().into_string().unwrap());
    let name = names.find(|name| name.starts_with("snap.")).unwrap();
    let unrenamed = format!("{name}.generating");
    let path = |name: &str| database(dir.path()).join(name);
    fs::rename(path(&name), path(&unrenamed)).unwrap();
    let (store, recovered) = open(dir.path()).unwrap();
    assert_eq!(
        recovered.repairs,
        [format!("finished the rename of {unrenamed}")]
    );
    drop(store);
    check_directory(dir.path(), &expected).expect_intact();
}

#[test]
fn lost_engine_snapshots_are_refused_or_harmless() {
    let (dir, expected) = template();
    drop(open(dir.path()).unwrap());
    let names = |dir: &Path| -> Vec<_> {
        let names = fs::read_dir(database(dir))
            .unwrap()
            .map(|item| item.unwrap().path());
        names
            .filter(|path| path.to_string_lossy().contains("/snap."))
            .collect()
    };
    assert!(
        !names(dir.path()).is_empty(),
        "sled wrote no snapshot of its own"
    );
    let lost = image(dir.path());
    names(lost.path())
        .iter()
        .for_each(|path| fs::remove_file(path).unwrap());
    println!("deleted: {:?}", check_directory(lost.path(), &expected));
    for bytes in [0, 5, 100] {
        let short = image(dir.path());
        for path in names(short.path()) {
            let content = fs::read(&path).unwrap();
            fs::write(&path, &content[..bytes.min(content.len())]).unwrap();
        }
        println!(
            "cut to {bytes}: {:?}",
            check_directory(short.path(), &expected)
        );
    }
}

#[test]
fn a_forming_node_may_start_over_and_keeps_its_instance() {
    let dir = scratch::in_memory();
    let (store, first) = DiskStore::open(dir.path(), &options()).unwrap();
    drop(store);
    let halves: [&dyn Fn(); 4] = [
        &|| fs::remove_dir_all(database(dir.path())).unwrap(),
        &|| fs::write(database(dir.path()).join("conf"), b"half a conf").unwrap(),
        &|| fs::write(database(dir.path()).join("db"), vec![7; 600_000]).unwrap(),
        &|| (),
    ];
    for (boots, damage) in (2..).zip(halves) {
        damage();
        let options = fencepost_server::store::Options {
            new_instance: fencepost_server::store::InstanceId::from_bytes([9; 16]),
            ..options()
        };
        let (store, recovered) = DiskStore::open(dir.path(), &options).unwrap();
        assert_eq!(recovered.identity, first.identity);
        assert_eq!(recovered.boots, boots);
        drop(store);
    }
    let (store, _) = open(dir.path()).unwrap();
    store.append_blocking(entries(1, 0..3)).unwrap();
    drop(store);
    fs::remove_dir_all(database(dir.path())).unwrap();
    assert!(matches!(open(dir.path()), Err(OpenError::Damaged(_))));
}

#[test]
fn huge_files_and_pipes_in_the_directory_are_not_read() {
    let (dir, expected) = template();
    let with_huge = |name: &str| {
        let copy = image(dir.path());
        let file = fs::File::create(copy.path().join(name)).unwrap();
        file.set_len(100_000_000).unwrap();
        check_directory(copy.path(), &expected)
    };
    let with_pipe = |name: &str| {
        let copy = image(dir.path());
        let pipe = copy.path().join("pipe");
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).unwrap();
        fs::rename(pipe, copy.path().join(name)).unwrap();
        open(copy.path()).map(drop)
    };
    let loaded = [
        "IDENTITY",
        "log.sled/conf",
        "log.sled/snap.0000000000FFFFFF",
    ];
    for name in loaded {
        let what = with_huge(name).expect_refused();
        assert!(what.contains(name) && what.contains("limit"), "{what}");
    }
    for name in loaded
        .into_iter()
        .chain(["LOCK", "WATERMARK", "JOURNAL", "log.sled/db"])
    {
        let error = with_pipe(name).unwrap_err().to_string();
        assert!(
            error.ends_with(&format!("{name}: it is not a regular file")),
            "{error}"
        );
    }
    // This file is only a hint.
    with_huge("COMMIT-TIMES").expect_intact();
    with_pipe("COMMIT-TIMES").unwrap();
}
