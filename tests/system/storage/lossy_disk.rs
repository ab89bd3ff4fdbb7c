//! Simulates repeated power cuts while the store writes to a real file system.

use std::{
    fs::{self, File},
    time::{Duration, Instant},
};

use fencepost_server::store::{LogEntry, NewSnapshot};
use fencepost_testing::{
    disk::{Disk, FlushMode, Loss},
    rng::Rng,
    size::{env_number, seed},
};

use crate::{
    acknowledged::AcknowledgedHistory,
    fixture::*,
    worker::{self, TIMEOUT, Worker},
};

/// Number of power cuts. `FENCEPOST_POWER_CUTS` overrides it.
const CUTS: u64 = 15;

#[test]
fn a_disk_keeps_what_was_flushed_unless_it_lies() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let mut disk = Disk::new(&dir);
    let flushed = |name: &str| {
        fs::write(dir.join(name), name).unwrap();
        File::open(dir.join(name)).unwrap().sync_all().unwrap();
    };
    flushed("kept");
    fs::write(dir.join("lost"), "lost").unwrap();
    disk.set_flush_mode(FlushMode::Lie);
    flushed("lost, too");
    disk.cut_power(Loss::Unflushed);
    assert!(
        File::create(dir.join("late"))
            .and_then(|file| file.sync_all())
            .is_err()
    );
    disk.restart();
    let names = fs::read_dir(&dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    assert_eq!(names.collect::<Vec<_>>(), ["kept"]);
    assert_eq!(fs::read_to_string(dir.join("kept")).unwrap(), "kept");
}

#[test]
fn nothing_acknowledged_is_lost_by_power_cuts_and_no_healthy_directory_is_refused() {
    if let Some((dir, seed)) = worker::role() {
        worker::work(&dir, seed);
    }
    let seed = seed("FENCEPOST_POWER_SEED");
    let cuts = env_number("FENCEPOST_POWER_CUTS").unwrap_or(CUTS);
    let test = "lossy_disk::nothing_acknowledged_is_lost_by_power_cuts_and_no_healthy_directory_is_refused";
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let mut disk = Disk::new(&dir);
    let (mut history, mut rng) = (AcknowledgedHistory::default(), Rng::new(seed));
    for cut in 0.. {
        if !history.needs_more_rounds(cut, cuts) {
            break;
        }
        // Cut the power of one process in four while it opens the store, of the others while they
        // write.
        let flush = rng.below(if cut % 4 == 3 { 15 } else { 200 });
        disk.hang_after(flush);
        let worker = Worker::spawn(worker::command(test, &dir, rng.next()));
        let began = Instant::now();
        while !disk.is_hanging() {
            assert!(began.elapsed() < TIMEOUT, "flush {flush} never happened");
            if let Some(line) = worker.next_line(Duration::from_millis(1)) {
                history.record(&line);
            }
        }
        disk.cut_power(Loss::Partial(rng.fork(cut)));
        for line in worker.kill() {
            history.record(&line);
        }
        disk.restart();
        println!("cut {cut} at flush {flush}");
        history.check(&dir);
    }
    println!("after the power cuts: {:?}", history.counts);
}

#[test]
fn a_start_after_a_failed_sync_uses_only_what_is_on_the_disk() {
    const UNWRITABLE: &[u8] = b"these bytes never reach the disk";
    let root = tempfile::tempdir().unwrap();
    let mountpoint = root.path().join("data");
    let mut disk = Disk::new(&mountpoint);
    for file in ["database", "growing database", "journal"] {
        let dir = mountpoint.join(file);
        if file == "database" {
            // At its second start, sled allocates the blocks for its next writes.
            drop(open(&dir).unwrap());
        }
        let (store, _) = open(&dir).unwrap();
        store.append_blocking(entries(1, 0..5)).unwrap();
        disk.set_unwritable(Some(UNWRITABLE));
        let payload = UNWRITABLE.repeat(1_000).into();
        let failed = match file {
            "journal" => store.append_blocking(vec![LogEntry {
                payload,
                ..entry(1, 5)
            }]),
            _ => store.save_snapshot_blocking(NewSnapshot {
                meta: payload,
                ..snapshot(log_id(1, 3), 100)
            }),
        };
        assert!(failed.unwrap_err().is_fatal());
        drop(store);
        disk.set_unwritable(None);

        let (store, recovered) = open(&dir).unwrap_or_else(|error| {
            // Some kernels refuse to read blocks that they failed to add to a file.
            assert_eq!(file, "growing database", "{error}");
            assert!(error.to_string().contains("unmount and mount"), "{error}");
            disk.cut_power(Loss::Unflushed);
            disk.restart();
            open(&dir).unwrap()
        });
        assert_eq!(recovered.log.last, Some(log_id(1, 4)), "{file}");
        store.append_blocking(entries(1, 5..9)).unwrap();
        drop(store);
        disk.cut_power(Loss::Unflushed);
        disk.restart();
        let (store, _) = open(&dir).unwrap();
        assert_eq!(store.read_all_entries(), entries(1, 0..9), "{file}");
    }
}
