//! A directory that the system does not let the store use is not damaged, and opens once the cause is gone.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
};

use fencepost_server::store::{DiskStore, OpenError};
use fencepost_testing::{preload, scratch};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::{
    damage::template,
    fixture::*,
    verify::check_directory,
    worker::{self, assert_passes, in_child},
};

const FILES: [&str; 6] = [
    "LOCK",
    "IDENTITY",
    "WATERMARK",
    "JOURNAL",
    "log.sled",
    "log.sled/db",
];

fn assert_no_damage(error: &OpenError, parts: &[&str]) {
    let text = error.to_string();
    assert!(matches!(error, OpenError::Io { .. }), "{text}");
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

#[test]
fn missing_permissions_are_no_damage() {
    in_child("inaccessible::missing_permissions_are_no_damage", || {
        let (template, expected) = template();
        let unreadable = FILES
            .iter()
            .chain(&["", "log.sled/conf"])
            .map(|name| (*name, 0));
        let others = [("JOURNAL", 0o400), ("log.sled", 0o600)];
        for (name, mode) in unreadable.chain(others) {
            let dir = image(template.path());
            let path = dir.path().join(name);
            let before = fs::metadata(&path).unwrap().permissions();
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            let error = open(dir.path()).unwrap_err();
            fs::set_permissions(&path, before).unwrap();
            assert_no_damage(&error, &[name, "Permission denied", "must own"]);
            check_directory(dir.path(), &expected).expect_intact();
        }
    });
}

#[test]
fn too_few_file_descriptors_are_no_damage() {
    in_child(
        "inaccessible::too_few_file_descriptors_are_no_damage",
        || {
            let (template, expected) = template();
            let usual = getrlimit(Resource::Nofile);
            // Each limit lets the start get one step further.
            let enough = (3..100).find(|limit| {
                let dir = image(template.path());
                let current = Some(*limit);
                setrlimit(Resource::Nofile, Rlimit { current, ..usual }).unwrap();
                let opened = DiskStore::open(dir.path(), &options()).map(drop);
                setrlimit(Resource::Nofile, usual).unwrap();
                if let Err(error) = &opened {
                    assert_no_damage(error, &["limit of open files"]);
                }
                check_directory(dir.path(), &expected).expect_intact();
                opened.is_ok()
            });
            assert!(enough.unwrap() > 5);
        },
    );
}

#[test]
fn a_link_to_a_volume_that_is_not_mounted_is_no_damage() {
    let (template, expected) = template();
    for name in FILES
        .iter()
        .map(|name| format!("data/{name}"))
        .chain(["data".into()])
    {
        let root = scratch::in_memory();
        let [dir, link, mounted, unmounted] =
            ["data", &name, "mounted", "unmounted"].map(|name| root.path().join(name));
        copy(template.path(), &dir);
        fs::rename(&link, &unmounted).unwrap();
        symlink(&mounted, &link).unwrap();
        assert_no_damage(&open(&dir).unwrap_err(), &[&name, "is mounted"]);
        fs::rename(&unmounted, &mounted).unwrap();
        check_directory(&dir, &expected).expect_intact();
    }
}

#[test]
fn an_empty_mount_point_names_the_mount_before_the_replacement() {
    let (dir, _) = template();
    fs::remove_dir_all(database(dir.path())).unwrap();
    fs::create_dir(database(dir.path())).unwrap();
    let text = open(dir.path()).unwrap_err().to_string();
    let (before, _) = text.split_once("replace the node").unwrap();
    assert!(before.contains("not mounted"), "{text}");
}

/// Fails each positioned read of `JOURNAL`, as a bad sector does.
const BAD_SECTOR: &str = r#"
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread64(int fd, void *buffer, size_t count, off64_t offset) {
    char link[64], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/JOURNAL")) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, fd, buffer, count, offset);
}
"#;

#[test]
fn a_node_whose_journal_stays_unreadable_can_be_replaced() {
    let name = "inaccessible::a_node_whose_journal_stays_unreadable_can_be_replaced";
    if worker::role().is_none() {
        let mut child = worker::command(name, Path::new("/"), 0);
        return assert_passes(child.env("LD_PRELOAD", preload::build("bad-sector", BAD_SECTOR)));
    }
    let dir = scratch::in_memory();
    let error = open(dir.path()).unwrap_err().to_string();
    let (before, _) = error.split_once("replace the node").expect(&error);
    assert!(before.contains("Fix the disk"), "{error}");
}
