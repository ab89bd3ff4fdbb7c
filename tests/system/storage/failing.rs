//! After a disk error the store acknowledges nothing, and a restart recovers all acknowledged data.

use std::path::Path;
use std::process::Command;

use fencepost_server::store::{DiskSpace, Store, StoreErrorKind, StoreObserver};

use crate::fixture::*;
use crate::worker::{self, Worker};

/// Appends until an error occurs, and reports what happens after it.
fn append_until_failure(dir: &Path) {
    let (store, _) = open(dir).unwrap();
    let failure = store.failure();
    assert!(failure.borrow().is_none());
    worker::report("open");
    let error = loop {
        let next = store.log_state().next_index();
        match store.append_blocking(entries(1, next..next + 20)) {
            Ok(()) => worker::report(&format!("appended {}", next + 19)),
            Err(error) => break error,
        }
    };
    worker::report(&format!("failed {:?}", error.kind));
    assert_eq!(
        failure.borrow().as_ref().map(|error| error.kind),
        Some(error.kind)
    );
    // Nothing more may be acknowledged, even if the disk works again.
    let next = store.log_state().next_index();
    for refused in [
        store.append_blocking(entries(1, next..next + 1)),
        store.save_vote_blocking(vote(9, true)),
        store.save_snapshot_blocking(snapshot(log_id(1, 3), 100)),
        store.truncate_blocking(Some(log_id(1, 5))),
        store.purge_blocking(log_id(1, 5)),
    ] {
        assert_eq!(refused.unwrap_err().kind, error.kind);
    }
    drop(store);
    worker::report("ended");
}

/// Runs the child under `shell`, which limits its disk, and checks its report. Returns the last
/// acknowledged index.
fn run_until_disk_fails(test: &str, dir: &Path, shell: &str, kind: StoreErrorKind) -> u64 {
    let child = worker::command(test, dir, 0);
    let mut command = Command::new("sh");
    command
        .arg("-c")
        .arg(shell)
        .arg("sh")
        .arg(child.get_program())
        .args(child.get_args());
    command.envs(
        child
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    let (status, lines) = Worker::spawn(command).wait();
    assert!(status.success(), "{lines:?}");
    assert_eq!(lines.first().map(String::as_str), Some("open"));
    let end = [format!("failed {kind:?}"), "ended".to_owned()];
    assert_eq!(lines[lines.len() - 2..], end, "{lines:?}");
    let mut appended = lines
        .iter()
        .filter_map(|line| line.strip_prefix("appended "));
    appended
        .next_back()
        .expect("nothing was appended before it failed")
        .parse()
        .unwrap()
}

#[test]
fn a_write_error_is_final_and_a_restart_recovers_all_acknowledged_data() {
    if let Some((dir, _)) = worker::role() {
        return append_until_failure(&dir);
    }
    let test = "failing::a_write_error_is_final_and_a_restart_recovers_all_acknowledged_data";
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()).unwrap());
    // Limit files to 3 MiB, in blocks of 512 bytes, and ignore the signal for it.
    let shell = "trap '' XFSZ; ulimit -f 6144; exec \"$@\"";
    let last = run_until_disk_fails(test, dir.path(), shell, StoreErrorKind::Io);
    let (store, recovered) = open(dir.path()).unwrap();
    assert!(recovered.log.last.unwrap().index >= last);
    assert_eq!(
        store.read(0..last + 1, usize::MAX).unwrap(),
        entries(1, 0..last + 1)
    );
    assert_eq!(recovered.vote, None);
}

#[test]
fn a_full_disk_is_reported_and_a_restart_with_space_recovers_everything() {
    if let Some((dir, _)) = worker::role() {
        return append_until_failure(&dir);
    }
    let test = "failing::a_full_disk_is_reported_and_a_restart_with_space_recovers_everything";
    let root = tempfile::tempdir().unwrap();
    let (small, saved) = (root.path().join("small"), root.path().join("saved"));
    std::fs::create_dir(&small).unwrap();
    std::fs::create_dir(&saved).unwrap();
    // The file system of 6 MiB disappears with the child, so copy its contents to `saved`.
    let shell = format!(
        "exec unshare -Urm sh -c 'mount -t tmpfs -o size=6m small {small} && \"$@\"; \
         status=$?; cp -a {small}/. {saved}; exit $status' sh \"$@\"",
        small = small.display(),
        saved = saved.display(),
    );
    let last = run_until_disk_fails(test, &small, &shell, StoreErrorKind::DiskFull);
    let (store, recovered) = open(&saved).unwrap();
    assert!(recovered.log.last.unwrap().index >= last);
    assert_eq!(
        store.read(0..last + 1, usize::MAX).unwrap(),
        entries(1, 0..last + 1)
    );
    let next = store.log_state().next_index();
    store.append_blocking(entries(1, next..next + 100)).unwrap();
}

#[test]
fn free_space_below_the_floor_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    for (floor, low) in [(0, false), (u64::MAX, true)] {
        let watcher = std::sync::Arc::new(SpaceWatcher::default());
        let options = fencepost_server::store::Options {
            space_floor_bytes: floor,
            observer: std::sync::Arc::clone(&watcher) as _,
            ..options()
        };
        let (store, _) = fencepost_server::store::DiskStore::open(dir.path(), &options).unwrap();
        let space = watcher.wait_for_space();
        assert_eq!((space.low, store.space_low()), (low, low));
        assert!(space.used_bytes > 0 && space.free_bytes > 0, "{space:?}");
    }
}

/// Waits for the first notification about disk space.
#[derive(Default)]
struct SpaceWatcher(std::sync::Mutex<Option<DiskSpace>>, std::sync::Condvar);

impl SpaceWatcher {
    fn wait_for_space(&self) -> DiskSpace {
        let space = self.0.lock().unwrap();
        let waited = self
            .1
            .wait_timeout_while(space, worker::TIMEOUT, |space| space.is_none());
        waited.unwrap().0.expect("the disk space was never checked")
    }
}

impl StoreObserver for SpaceWatcher {
    fn on_disk_space(&self, space: &DiskSpace) {
        *self.0.lock().unwrap() = Some(*space);
        self.1.notify_all();
    }
}
