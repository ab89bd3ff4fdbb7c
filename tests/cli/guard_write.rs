//! `fencepost guard write`. `tests/system/cli` has the kills, the power cuts and other users.

use std::{fs, os::unix::process::CommandExt as _};

use fencepost_guards::file::FileStore;
use fencepost_testing::{nodes::Cluster, running::Running, scratch, size::short_or_full};
use futures_util::future::join_all;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::guarded_file::{GuardedFile, LOCK, MARK};

async fn old_file() -> (TempDir, GuardedFile) {
    let directory = scratch::in_memory();
    let file = GuardedFile::create(directory.path()).await;
    (directory, file)
}

/// Starts a script, and waits until it prints `paused`. A line of input continues it.
fn paused(file: &GuardedFile, token: u64, script: &str) -> Running {
    let mut writer = Running::start_typed(&mut file.shell(token, script));
    writer.wait_for("paused");
    writer
}

fn resume(writer: &mut Running) -> Option<i32> {
    writer.type_in("\n");
    writer.end().code()
}

const APPEND: &str = "$WRITE report -- sh -c 'cat report; echo $FENCEPOST_TOKEN'";
const SLOW_APPEND: &str =
    "exec $WRITE report -- sh -c 'cat report; echo paused >&2; read _; echo $FENCEPOST_TOKEN'";
const UNGUARDED_APPEND: &str =
    "{ cat report; echo paused >&2; read _; echo $FENCEPOST_TOKEN; } >$$; mv $$ report";

#[tokio::test]
async fn the_output_replaces_the_file_and_the_mark_is_a_released_frame() {
    let (directory, file) = old_file().await;
    for token in [5, 6] {
        let run = file.expect(0, token, APPEND).await;
        assert_eq!(run.stdout + &run.stderr, "");
    }
    file.assert_only("old\n5\n6\n");
    let root = directory.path();
    fs::copy(root.join(MARK), root.join("reports%2F1.value")).unwrap();
    let store = FileStore::open(root).unwrap();
    let (value, mark) = store
        .read(&"reports/1".parse().unwrap())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        (value.len(), mark.issuer.as_str(), mark.token.get()),
        (0, "prod", 6)
    );
}

#[tokio::test]
async fn a_paused_holder_is_refused_once_the_next_has_read() {
    let (_directory, file) = old_file().await;
    let mut older = paused(&file, 6, SLOW_APPEND);
    older.signal(Signal::STOP);
    let mut newer = paused(&file, 7, SLOW_APPEND);
    older.signal(Signal::CONT);
    assert_eq!(resume(&mut older), Some(3));
    assert!(older.printed().contains("7 is required"));
    assert_eq!(file.content(), "old\n");
    assert_eq!(resume(&mut newer), Some(0));
    file.assert_only("old\n7\n");
}

#[tokio::test]
async fn overlapping_holders_lose_updates_only_without_the_guard() {
    for (script, tokens, expected_lost) in [
        (SLOW_APPEND, [6, 7, 8], 0),
        (SLOW_APPEND, [6, 6, 6], 0),
        (UNGUARDED_APPEND, [6, 7, 8], 2),
    ] {
        let (_directory, file) = old_file().await;
        let mut writers = tokens.map(|token| paused(&file, token, script));
        writers.iter_mut().for_each(|writer| writer.type_in("\n"));
        let codes = writers.map(|mut writer| writer.end().code());
        let acknowledged = codes.iter().filter(|code| **code == Some(0)).count();
        assert_eq!(file.content().lines().count(), 2);
        assert_eq!(acknowledged - 1, expected_lost, "{script}: {codes:?}");
    }
}

#[tokio::test]
async fn racing_holders_leave_exactly_the_acknowledged_updates() {
    let (_directory, file) = old_file().await;
    let mut expected = file.content();
    for round in 1..=short_or_full(8, 200) {
        let tokens = [0, 1, 1, 2].map(|nth| 10 * round + nth);
        let runs = join_all(tokens.map(|token| file.run(token, APPEND))).await;
        assert_eq!(runs[3].code, Some(0), "{}", runs[3].stderr);
        for (token, run) in tokens.iter().zip(runs) {
            match run.code {
                Some(0) => expected += &format!("{token}\n"),
                code => assert_eq!(code, Some(3), "{}", run.stderr),
            }
        }
        file.assert_only(&expected);
    }
}

#[tokio::test]
async fn a_refusal_or_bad_input_runs_nothing_and_changes_nothing() {
    let (_directory, file) = old_file().await;
    for (code, start, message) in [
        (3, "FENCEPOST_TOKEN=4 $WRITE report", "5 is required"),
        (3, "FENCEPOST_ISSUER=test $WRITE report", "by \"prod\""),
        (3, "FENCEPOST_RESOURCE=b $WRITE report", "\"reports/1\""),
        (
            3,
            "$WRITE report --issuer prod --resource reports/1 --token 4",
            "stale",
        ),
        (2, "unset FENCEPOST_TOKEN; $WRITE report", "fencepost hold"),
        (2, "FENCEPOST_TOKEN=0 $WRITE report", "FENCEPOST_TOKEN"),
        (2, "FENCEPOST_SEQUENCERS=[1] $WRITE report", "each lock"),
        (2, "$WRITE report --token 9", "--issuer"),
        (2, "$WRITE report --resource b", "prod:reports/1:6"),
        (2, "$WRITE report --issuer test", "no lock"),
        (2, "$WRITE .", "not a regular file"),
        (2, "$WRITE new/", "names a directory"),
        (2, "$WRITE missing/report", "cannot find its directory"),
        (2, "$WRITE .report.fencepost-mark", "belong to the guard"),
        (2, "$WRITE $(printf %0240d 0)", "the limit is 239"),
        (2, "mkfifo odd; $WRITE odd", "not a regular file"),
        (2, "ln -s missing odd; $WRITE odd", "cannot follow"),
        (2, "ln report odd; $WRITE odd", "2 hard links"),
    ] {
        let script = format!("trap 'rm -f odd' EXIT; {start} -- touch ran");
        file.expect(code, 6, &script).await.assert_reports(message);
        file.assert_only("old\n");
        assert_eq!(file.mark(), 5);
    }
}

#[tokio::test]
async fn a_damaged_mark_admits_no_token() {
    let (directory, file) = old_file().await;
    let path = directory.path().join(MARK);
    let lowered = fs::read_to_string(&path).unwrap().replace(":5 ", ":1 ");
    for damaged in ["", &lowered] {
        fs::write(&path, damaged).unwrap();
        file.expect(1, 6, APPEND).await.assert_reports("is damaged");
        file.assert_only("old\n");
        assert_eq!(fs::read_to_string(&path).unwrap(), damaged);
    }
}

#[tokio::test]
async fn a_failed_command_leaves_the_file_and_passes_its_code_on() {
    let (_directory, file) = old_file().await;
    for (code, command) in [
        (42, "sh -c 'echo half; exit 42'"),
        (42, "sh -c 'while echo more; do sleep 0.1; done & exit 42'"),
        (137, "sh -c 'echo half; kill -KILL $$'"),
        (126, "./report"),
        (127, "./missing"),
    ] {
        file.expect(code, 6, &format!("$WRITE report -- {command}"))
            .await;
        file.assert_only("old\n");
    }
}

#[tokio::test]
async fn a_change_that_bypasses_the_guard_is_not_overwritten() {
    let (_directory, file) = old_file().await;
    for command in ["sed -i s/old/new/ report", &format!("rm {MARK}")] {
        let run = file
            .expect(3, 6, &format!("$WRITE report -- {command}"))
            .await;
        run.assert_reports("without the guard");
        assert_eq!(file.content(), "new\n");
    }
}

#[tokio::test]
async fn input_from_a_replaced_version_of_the_file_is_refused() {
    let (_directory, file) = old_file().await;
    for (redirection, write, input) in [
        ("<report", "report -- cat", "standard input"),
        ("<report", "report -- cat /dev/stdin", "standard input"),
        ("<link", "report -- cat", "standard input"),
        ("<report", "link -- cat", "standard input"),
        ("3<report", "report -- sh -c 'cat <&3'", "file descriptor 3"),
        ("3<report", "report -- cat /dev/fd/3", "file descriptor 3"),
        ("<>report", "report -- cat", "standard input"),
    ] {
        let script = format!(
            "trap 'rm link' EXIT; ln -s report link; $WRITE report -- echo old
            {{ $WRITE report -- echo newer; $WRITE {write}; }} {redirection}"
        );
        let run = file.expect(3, 6, &script).await;
        run.assert_reports(&format!("{input} is an outdated version"));
        assert!(run.stderr.contains("Let the command open the file"));
        file.assert_only("newer\n");
    }
    let empty =
        "$WRITE report -- true; { $WRITE report -- echo newer; $WRITE report -- cat; } <report";
    file.expect(3, 6, empty).await;
    file.assert_only("newer\n");
}

#[tokio::test]
async fn other_input_is_accepted() {
    let (_directory, file) = old_file().await;
    for script in [
        "$WRITE report -- sed s/old/new/ <report",
        "echo new | $WRITE report -- cat",
        "echo new >other; $WRITE report -- cat <other",
        "echo new >other; { rm other; $WRITE report -- cat; } <other",
        "mkdir a; echo new >a/report; { rm a/report; $WRITE report -- cat; } <a/report",
        "echo new >'report (deleted)'; $WRITE report -- cat <'report (deleted)'",
        // Bash puts a text that does not fit into a pipe into a deleted file.
        r#"TMPDIR=$PWD; $WRITE report -- tail -1 <<<"$(seq 99999; echo new)""#,
        "{ $WRITE report -- echo newer; $WRITE report -- sed s/er// report; } 3<report",
        "{ read _; $WRITE report -- echo newer; $WRITE report -- sed s/er// report; } <report",
        "{ $WRITE report -- echo newer; $WRITE report -- echo new; } 9>report",
        "{ $WRITE report -- echo newer; $WRITE report -- sh -c 'echo new; echo log >&2'; } 2>>report",
    ] {
        let script = format!("$WRITE report -- echo old; {script}");
        file.expect(0, 6, &script).await;
        assert_eq!(file.content(), "new\n", "{script}");
    }
}

#[tokio::test]
async fn a_signal_leaves_the_file_even_if_the_command_then_succeeds() {
    let (_directory, file) = old_file().await;
    for (code, command) in [
        (130, r#"trap "exit 0" INT; echo half; kill -INT 0"#),
        (143, r#"trap "exit 0" TERM; echo half; kill 0"#),
        // The command gets SIGTERM, and a second signal kills it.
        (129, "kill -HUP $PPID; read _"),
        (
            143,
            r#"trap "kill $PPID" TERM; kill $PPID; while sleep 0.1; do :; done"#,
        ),
    ] {
        let mut shell = file.shell(6, &format!("exec $WRITE report -- sh -c '{command}'"));
        let mut writer = Running::start_typed(shell.process_group(0));
        assert_eq!(writer.end().code(), Some(code), "{command}");
        file.assert_only("old\n");
    }
}

#[tokio::test]
async fn a_signal_ends_the_wait_for_a_locked_file() {
    let (directory, file) = old_file().await;
    let kills_later =
        "(while kill -0 $$; do sleep 0.1; done; sleep 0.1; kill $PPID) >/dev/null 2>&1 &";
    let script = format!("exec $WRITE report -- sh -c 'echo paused >&2; read _; {kills_later}'");
    let mut writer = paused(&file, 6, &script);
    let lock = fs::File::open(directory.path().join(LOCK)).unwrap();
    lock.lock().unwrap();
    writer.type_in("\n");
    assert_eq!(writer.end().code(), Some(143));
    assert_eq!(file.content(), "old\n");

    lock.unlock().unwrap();
    file.expect(0, 7, "$WRITE report -- echo next").await;
    file.assert_only("next\n");
}

#[tokio::test]
async fn the_command_can_clean_up_after_ctrl_c() {
    let (_directory, file) = old_file().await;
    let script = r#"exec $WRITE report -- sh -c 'trap "head -c 9M /dev/zero && echo cleaned >&2" INT; kill -INT 0'"#;
    let mut writer = Running::start(file.shell(6, script).process_group(0));
    assert_eq!(writer.end().code(), Some(130));
    assert!(writer.printed().starts_with("cleaned"));
}

#[tokio::test]
async fn the_output_of_background_processes_is_awaited() {
    let (_directory, file) = old_file().await;
    let script = "exec $WRITE report -- sh -c 'echo first; (read _ <&3; echo last) &' 3<&0";
    let mut writer = Running::start_typed(&mut file.shell(6, script));
    writer.wait_for("waiting for its background processes");
    assert_eq!(file.content(), "old\n");
    assert_eq!(resume(&mut writer), Some(0));
    file.assert_only("first\nlast\n");
}

#[tokio::test]
async fn a_file_keeps_its_mode_and_a_new_one_follows_the_umask() {
    let (_directory, file) = old_file().await;
    let script = "umask 027
        for mode in 600 444 4775; do chmod $mode report; $WRITE report -- echo new; stat -c %a report; done
        $WRITE new -- true; stat -c %a new
        chmod 600 report; $WRITE report -- stat -c %a .report.fencepost-new";
    assert_eq!(
        file.expect(0, 6, script).await.stdout,
        "600\n444\n4775\n640\n"
    );
    assert_eq!(file.content(), "600\n");
}

#[tokio::test]
async fn symbolic_links_lead_to_the_same_file_and_mark() {
    let (_directory, file) = old_file().await;
    let script =
        "mkdir a; ln -s ../report a/link; ln -s .. a/up; $WRITE a/link -- echo new; test -L a/link";
    file.expect(0, 7, script).await;
    file.expect(3, 6, "$WRITE a/up/report -- true").await;
    assert_eq!((file.content().as_str(), file.mark()), ("new\n", 7));
}

#[tokio::test]
async fn names_and_content_may_have_any_bytes() {
    let (_directory, file) = old_file().await;
    let script = r#"export FENCEPOST_RESOURCE='../$(a): 100% é'
        for name in $'\xff\n $(a)' $(printf %0239d 0); do
            $WRITE "$name" -- true
            printf '\0\377' | $WRITE "$name" -- cat
            test "$(od -An -tx1 "$name")" = ' 00 ff'
        done"#;
    file.expect(0, 6, script).await;
}

#[tokio::test]
async fn memory_does_not_grow_with_the_output() {
    let directory = scratch::on_disk();
    let file = GuardedFile::create(directory.path()).await;
    let script = "$WRITE report -- sh -c 'for size in 1M 80M; do
            head -c $size /dev/zero; grep VmHWM /proc/$PPID/status >&2
        done'; stat -c %s report";
    let run = file.expect(0, 6, script).await;
    assert_eq!(run.stdout.trim().parse(), Ok(81 << 20));
    let peak_kib: Vec<u64> = run.stderr.split_whitespace().flat_map(str::parse).collect();
    assert!(peak_kib[1] < peak_kib[0] + 8 * 1024, "{peak_kib:?}");
}

#[tokio::test]
async fn the_token_comes_from_hold_with_one_lock_or_several() {
    let cluster = Cluster::start_patient().await;
    let (_directory, file) = old_file().await;
    let page = include_str!("../../docs/guards/files.md");
    let example = page.lines().find(|line| line.starts_with("    ")).unwrap();
    let script = format!(
        "export FENCEPOST_ENDPOINTS={} FENCEPOST_TIMEOUT=50s
        echo Bo >names.txt; echo Al >new-names.txt
        {example}
        fencepost hold a names -- $WRITE names.txt --resource names -- sed s/o/ob/ names.txt
        cat names.txt
        fencepost hold a names -- $WRITE names.txt -- true",
        cluster.endpoints()
    );
    let run = file.expect(2, 1, &script).await;
    run.assert_reports("select one with --resource");
    assert_eq!(run.stdout, "Al\nBob\n");
}
