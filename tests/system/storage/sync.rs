//! Checks with strace that a flush calls fdatasync.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::Command,
};

use crate::{
    fixture::*,
    worker::{self, in_child},
};

/// Appends and votes several times, with a flush for each.
fn append(dir: &Path) {
    let (store, _) = open(dir).unwrap();
    for index in 0..20 {
        store.append_blocking(entries(1, index..index + 1)).unwrap();
    }
    for term in 2..12 {
        store.save_vote_blocking(vote(term, true)).unwrap();
    }
}

#[test]
fn a_flush_is_an_fdatasync_and_never_a_sync_file_range() {
    if let Some((dir, _)) = worker::role() {
        return append(&dir);
    }
    let test = "sync::a_flush_is_an_fdatasync_and_never_a_sync_file_range";
    let root = tempfile::tempdir().unwrap();
    let (dir, trace) = (root.path().join("data"), root.path().join("trace"));
    let child = worker::command(test, &dir, 0);
    let mut command = Command::new("strace");
    command
        .args([
            "-f",
            "-y",
            "-e",
            "trace=fdatasync,sync_file_range,fsync",
            "-o",
        ])
        .arg(&trace);
    command.arg(child.get_program()).args(child.get_args());
    command.envs(
        child
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    let run = command.output().expect("strace is installed");
    assert!(run.status.success(), "{run:?}");
    let trace = std::fs::read_to_string(&trace).unwrap();
    let count = |call: &str, file: &str| {
        trace
            .lines()
            .filter(|line| line.contains(call) && line.contains(file))
            .count()
    };
    let flushes = count("fdatasync", "log.sled/db>") + count("fdatasync", "JOURNAL>");
    let watermarks = count("fdatasync", "WATERMARK>");
    println!("fdatasync: {flushes} of the database and its journal, {watermarks} of the watermark");
    assert!(flushes >= 30, "30 writes made {flushes} fdatasyncs");
    assert!(watermarks >= 10, "10 votes made {watermarks} fdatasyncs");
    assert!(
        count("fsync", "IDENTITY") >= 2,
        "once when it is created, once when the node joins a cluster"
    );
    assert_eq!(count("sync_file_range", ""), 0);
}

#[test]
fn a_new_directory_in_an_unreadable_parent_is_durable_before_it_gets_an_identity() {
    let run = Command::new("strace")
        .args(["-f", "-y", "-e", "trace=syncfs,fsync"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "sync::the_parents_need_not_be_readable"])
        .output()
        .unwrap();
    assert!(run.status.success(), "{run:?}");
    let trace = String::from_utf8(run.stderr).unwrap();
    let mut steps: Vec<_> = trace
        .lines()
        .filter_map(|line| {
            ["syncfs(", "IDENTITY"]
                .into_iter()
                .find(|step| line.contains(step))
        })
        .collect();
    steps.dedup();
    assert_eq!(steps, ["syncfs(", "IDENTITY"].repeat(2), "{trace}");
}

#[test]
fn the_parents_need_not_be_readable() {
    in_child("sync::the_parents_need_not_be_readable", || {
        let parent = tempfile::tempdir().unwrap();
        fs::set_permissions(&parent, Permissions::from_mode(0o300)).unwrap();
        for name in ["data", "data", "nested/data"] {
            open(&parent.path().join(name)).unwrap();
        }
        fs::set_permissions(&parent, Permissions::from_mode(0o700)).unwrap();
    });
}
