//! `fencepost guard write` with kills, pauses, failing disks, power cuts and other users.

use std::{fs, process::Stdio};

use fencepost_testing::{
    disk::{Disk, Loss},
    process::Process,
    rng::Rng,
    running::Running,
    scratch,
    size::short_or_full,
    waiting::wait_until,
};
use futures_util::future::join_all;
use rustix::process::Signal;

use crate::guarded_file::{GuardedFile, LOCK};

const WRITE_NEW: &str = "$WRITE report -- echo new";
/// Limits `strace` to the calls of the guard.
const PATHS: &str = "-P $PWD -P $PWD/.report.fencepost-new -P $PWD/.report.fencepost-lock";

/// Checks a file whose write with token 6 was interrupted, and that the next holder can write it.
async fn check_recovery(file: &GuardedFile, is_acknowledged: bool) {
    match (file.content().as_str(), file.mark(), is_acknowledged) {
        ("new\n", 6, _) | ("old\n", 5 | 6, false) => {}
        state => panic!("{state:?}"),
    }
    file.expect(0, 7, "$WRITE report -- echo next").await;
    file.assert_only("next\n");
}

/// Injects the fault into each call in turn. Returns the exit codes, and checks that they tell the truth.
async fn fail_each(call: &str, fault: &str) -> Vec<Option<i32>> {
    let mut codes = Vec::new();
    loop {
        let directory = scratch::in_memory();
        let file = GuardedFile::create(directory.path()).await;
        let inject = format!(
            "-e trace=/^{call} -e inject=/^{call}:{fault}:when={}",
            codes.len() + 1
        );
        let run = file
            .run(6, &format!("exec strace {PATHS} {inject} {WRITE_NEW}"))
            .await;
        if let Some(code) = run.code {
            assert_eq!(file.content() == "new\n", matches!(code, 0 | 5));
        }
        check_recovery(&file, run.code == Some(0)).await;
        if run.code == Some(0) {
            return codes;
        }
        codes.push(run.code);
        assert!(codes.len() < 20, "{}", run.stderr);
    }
}

#[tokio::test]
async fn a_kill_at_each_step_leaves_a_whole_file_under_its_mark() {
    for call in ["flock", "unlink", "write", "fsync", "rename"] {
        let codes = fail_each(call, "signal=KILL").await;
        assert!(
            codes.len() >= 2 && codes.iter().all(Option::is_none),
            "{call}: {codes:?}"
        );
    }
}

#[tokio::test]
async fn a_full_disk_at_each_step_is_reported() {
    assert_eq!(fail_each("write", "error=ENOSPC").await, [1, 1].map(Some));
    assert_eq!(fail_each("rename", "error=ENOSPC").await, [1, 1].map(Some));
    assert_eq!(
        fail_each("fsync", "error=ENOSPC").await,
        [1, 1, 1, 5].map(Some)
    );
}

#[tokio::test]
async fn a_power_cut_at_each_flush_leaves_a_whole_file_under_its_mark() {
    let directory = scratch::in_memory();
    let mountpoint = directory.path().join("files");
    let mut disk = Disk::new(&mountpoint);
    let partial = (0..short_or_full(0, 10)).map(|seed| Loss::Partial(Rng::new(seed)));
    for (round, loss) in partial.chain([Loss::Unflushed]).enumerate() {
        for flushes in 0.. {
            let folder = mountpoint.join(format!("{round}-{flushes}"));
            fs::create_dir(&folder).unwrap();
            let file = GuardedFile::create(&folder).await;
            disk.hang_after(flushes);
            let mut writer = Process::spawn(file.shell(6, WRITE_NEW).stderr(Stdio::null()));
            wait_until("the write hangs or ends", || {
                disk.is_hanging() || writer.try_exit().is_some()
            })
            .await;
            let has_ended = !disk.is_hanging();
            disk.cut_power(loss.clone());
            let is_acknowledged = writer.block_until_exit().success();
            disk.restart();
            check_recovery(&file, is_acknowledged).await;
            if has_ended {
                assert!(is_acknowledged && flushes >= 4, "{flushes} flushes");
                break;
            }
        }
    }
}

/// A race seldom hits the moment between a check and its rename, and ext4 hides some missing syncs.
#[tokio::test]
async fn each_check_shares_a_lock_with_its_rename() {
    let directory = scratch::in_memory();
    let file = GuardedFile::create(directory.path()).await;
    let step = |line: &str| match line.split_once('(')?.0 {
        "flock" => Some("lock"),
        "close" if line.contains(LOCK) => Some("unlock"),
        "openat" if line.contains("-mark") => Some("check"),
        "fsync" if line.contains(".fencepost-") => Some("sync"),
        "fsync" => Some("sync-directory"),
        "write" if line.contains("\"new\\n\"") => Some("output"),
        call => call.starts_with("rename").then_some("rename"),
    };
    let run = file.expect(0, 6, &format!("strace -y {WRITE_NEW}")).await;
    let steps = run
        .stderr
        .lines()
        .filter_map(step)
        .collect::<Vec<_>>()
        .join(" ");
    let expected = "lock check sync rename sync-directory unlock output sync lock check rename sync-directory unlock";
    assert!(steps.starts_with(expected), "{steps}");
}

/// Stops a writer after the `nth` such call, and runs the next holder.
async fn pause_after(call: &str, nth: u32, is_under_lock: bool) {
    let directory = scratch::in_memory();
    let file = GuardedFile::create(directory.path()).await;
    let inject = format!("-e trace=/^{call} -e inject=/^{call}:signal=STOP:when={nth}");
    // With -D, the writer is the process that the test has started.
    let script = format!("exec strace -D {PATHS} {inject} {WRITE_NEW}");
    let mut paused = Running::start(&mut file.shell(6, &script));
    paused.wait_for("stopped by SIGSTOP");
    let next = "$WRITE report -- echo next";
    if is_under_lock {
        let run = file.expect(4, 7, next).await;
        run.assert_reports("locked by another process, which may be paused");
        run.assert_reports(&format!("{LOCK}` shows the process"));
        assert_ne!(file.content(), "next\n");
        paused.signal(Signal::CONT);
        assert_eq!(paused.end().code(), Some(0));
        file.expect(0, 7, next).await;
    } else {
        file.expect(0, 7, next).await;
        paused.signal(Signal::CONT);
        assert_eq!(paused.end().code(), Some(3));
    }
    file.assert_only("next\n");
}

#[tokio::test]
async fn a_writer_that_is_paused_under_the_lock_makes_others_give_up() {
    let raising = [
        ("flock", 1),
        ("write", 1),
        ("fsync", 1),
        ("rename", 1),
        ("fsync", 2),
    ];
    let replacing = [("flock", 2), ("rename", 2), ("fsync", 4)];
    let steps = raising.into_iter().chain(replacing);
    join_all(steps.map(|(call, nth)| pause_after(call, nth, true))).await;
}

#[tokio::test]
async fn a_writer_that_is_paused_at_its_new_content_delays_no_other() {
    pause_after("write", 2, false).await;
    pause_after("fsync", 3, false).await;
}

#[tokio::test]
async fn a_file_keeps_its_owner_unless_a_group_shares_it() {
    let directory = scratch::in_memory();
    let file = GuardedFile::create(directory.path()).await;
    // The user may be unable to reach the binary by its path.
    let as_user = r#"setpriv --reuid 60001 --regid 60001 --groups 60002 /proc/self/fd/3 \
        guard write report -- echo user 3<"$(command -v fencepost)""#;
    let owner = async || file.run(6, "stat -c %u:%g:%a report").await.stdout;
    let script =
        format!("chown 60003:60002 report; chmod 640 report; rm {LOCK}; umask 077; {WRITE_NEW}");
    file.expect(0, 6, &script).await;
    assert_eq!(owner().await, "60003:60002:640\n");
    for (mode, message) in [(755, "cannot create"), (777, "cannot keep the owner")] {
        let run = file
            .expect(1, 6, &format!("chmod {mode} .; {as_user}"))
            .await;
        run.assert_reports(message);
        run.assert_reports("chmod g+rw");
        file.assert_only("new\n");
    }
    file.expect(0, 7, &format!("chmod 660 report; {as_user}"))
        .await;
    assert_eq!(owner().await, "60001:60002:660\n");
    // The user is not in this group, which matters only if it has its own rights.
    for (code, mode) in [(1, 640), (0, 644)] {
        let script = format!("chgrp 0 report; chmod {mode} report; {as_user}");
        file.expect(code, 7, &script).await;
    }
    file.assert_only("user\n");
}

#[tokio::test]
async fn a_file_keeps_its_acl_and_inherits_none() {
    let directory = scratch::on_disk();
    let file = GuardedFile::create(directory.path()).await;
    for change in ["-d -m u:2004:rw .", "-m u:2005:rw,g::- report"] {
        let before = file
            .expect(0, 6, &format!("setfacl {change}; getfacl report"))
            .await;
        let after = file
            .expect(0, 6, &format!("{WRITE_NEW}; getfacl report"))
            .await;
        assert_eq!(after.stdout, before.stdout);
    }
}
