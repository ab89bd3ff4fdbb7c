//! Values in files: several processes, crashes, and files that other programs wrote.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use fencepost_guards::{
    EqualTokens, GuardError, Refusal,
    fenced::{ApplyError, FencedResource},
    file::{Damage, FileError, FileStore},
};
use fencepost_testing::{binary::rerun_test, process::Process, scratch, waiting::TIMEOUT};
use futures_util::future::join_all;

use crate::fixtures::{Judged as _, Verdict, resource, rules, sequencer, sequencer_for};

/// Set in a process that is to write; the value is the directory.
const WRITER: &str = "FENCEPOST_TEST_FILE_WRITER";
/// The number of tokens that a writing process presents.
const TOKENS: u64 = 400;

fn account_file(directory: &Path) -> PathBuf {
    directory.join("account%2F1.value")
}

async fn put(store: &FileStore, value: &[u8], token: u64) -> Verdict {
    let fenced = FencedResource::new(store.clone(), rules());
    let (account, sequencer) = (resource("account/1"), sequencer(token));
    fenced.apply(&account, value, &sequencer).await.verdict()
}

#[tokio::test]
async fn the_files_are_readable_text() {
    let directory = scratch::in_memory();
    let store = FileStore::open(directory.path()).unwrap();
    assert_eq!(put(&store, b"hello\n", 7).await, Ok(()));
    let text = fs::read_to_string(account_file(directory.path())).unwrap();
    let (mark, value) = text.split_once('\n').unwrap();
    assert!(mark.contains(" bank:account/1:7 "), "{mark}");
    assert_eq!(value, "hello\n");
}

/// If something else is in the place of a value's file, its mark is unknown, and every write fails.
#[tokio::test]
async fn an_unreadable_file_never_counts_as_no_mark() {
    let directory = scratch::in_memory();
    let store = FileStore::open(directory.path()).unwrap();
    let (file, moved) = (
        account_file(directory.path()),
        directory.path().join("moved"),
    );
    assert_eq!(put(&store, b"hello", 7).await, Ok(()));
    fs::rename(&file, &moved).unwrap();
    std::os::unix::fs::symlink(&moved, &file).unwrap();
    let fenced = FencedResource::new(store.clone(), rules());
    let (account, late) = (resource("account/1"), sequencer(6));
    let refused = fenced.apply(&account, b"late", &late).await.verdict();
    assert!(matches!(refused, Err(Refusal::Stale { .. })), "{refused:?}");
    // The target is missing, as on a disk that is not mounted.
    let good = fs::read(&moved).unwrap();
    fs::remove_file(&moved).unwrap();
    let failed = fenced.apply(&account, b"late", &late).await.unwrap_err();
    assert!(failed.to_string().contains("account%2F1.value"), "{failed}");
    assert!(fs::symlink_metadata(&file).unwrap().is_symlink());
    fs::write(&moved, good).unwrap();
    let refused = fenced.apply(&account, b"late", &late).await.verdict();
    assert!(matches!(refused, Err(Refusal::Stale { .. })), "{refused:?}");
    // A pipe would block forever.
    fs::remove_file(&file).unwrap();
    let made = Command::new("mkfifo").arg(&file).status().unwrap();
    assert!(made.success());
    let failed = fenced.apply(&account, b"late", &late).await.unwrap_err();
    assert!(
        failed.to_string().contains("not a regular file"),
        "{failed}"
    );
}

#[tokio::test]
async fn a_damaged_file_refuses_every_write_and_is_not_changed() {
    let directory = scratch::in_memory();
    let store = FileStore::open(directory.path()).unwrap();
    assert_eq!(put(&store, b"hello", 7).await, Ok(()));
    let file = account_file(directory.path());
    let good = fs::read(&file).unwrap();
    let flipped = |at: usize| {
        let mut bytes = good.clone();
        bytes[at] ^= 1;
        bytes
    };
    let damages = [
        Vec::new(),
        good[..good.len() - 1].to_vec(),
        good[..10].to_vec(),
        [good.as_slice(), b"!"].concat(),
        flipped(20),
        flipped(40),
        b"something else entirely\n".to_vec(),
    ];
    let fenced = FencedResource::new(store.clone(), rules());
    let account = resource("account/1");
    for damaged in damages {
        fs::write(&file, &damaged).unwrap();
        let shown = String::from_utf8_lossy(&damaged).into_owned();
        let failed = fenced.apply(&account, b"new", &sequencer(9)).await;
        let failed = failed.expect_err(&shown);
        assert!(
            matches!(
                failed,
                GuardError::Failed(ApplyError::Store(FileError::Damaged { .. }))
            ),
            "{shown}: {failed}"
        );
        assert!(failed.to_string().contains("account%2F1.value is damaged"));
        assert!(
            matches!(
                fenced.raise(&account, &sequencer(9)).await,
                Err(GuardError::Failed(_))
            ),
            "{shown}"
        );
        assert!(fenced.mark(&account).await.is_err(), "{shown}");
        assert!(store.read(&account).await.is_err(), "{shown}");
        assert_eq!(fs::read(&file).unwrap(), damaged, "it was changed");
    }
    // A terabyte is refused without reading it.
    fs::File::create(&file).unwrap().set_len(1 << 40).unwrap();
    let failed = store.read(&account).await.unwrap_err();
    assert!(matches!(failed, FileError::Damaged { .. }), "{failed}");
    // A value with an intact mark may be replaced, but cannot be read until then.
    fs::write(&file, flipped(good.len() - 1)).unwrap();
    let failed = store.read(&account).await.unwrap_err();
    assert!(matches!(
        failed,
        FileError::Damaged {
            damage: Damage::Value,
            ..
        }
    ));
    assert_ne!(put(&store, b"late", 6).await, Ok(()));
    assert_eq!(put(&store, b"new", 7).await, Ok(()));
}

#[tokio::test]
async fn the_file_of_another_resource_is_refused() {
    let directory = scratch::in_memory();
    let store = FileStore::open(directory.path()).unwrap();
    assert_eq!(put(&store, b"hello", 7).await, Ok(()));
    let copy = directory.path().join("account%2F2.value");
    fs::copy(account_file(directory.path()), copy).unwrap();
    let fenced = FencedResource::new(store, rules());
    let other = sequencer_for("bank", "account/2", 9);
    let failed = fenced
        .apply(&other.resource, b"x", &other)
        .await
        .unwrap_err();
    assert!(
        failed
            .to_string()
            .contains("holds the value of resource \"account/1\"")
    );
}

#[tokio::test]
async fn a_value_has_a_limit() {
    let directory = scratch::in_memory();
    let store = FileStore::open(directory.path()).unwrap();
    let fenced = FencedResource::new(store, rules());
    let long = vec![b'x'; fencepost_guards::file::VALUE_BYTES_MAX + 1];
    let account = resource("account/1");
    let failed = fenced
        .apply(&account, &long, &sequencer(1))
        .await
        .unwrap_err();
    assert!(failed.to_string().contains("67108865 bytes"), "{failed}");
    assert_eq!(fenced.mark(&account).await.unwrap(), None);
}

#[tokio::test]
async fn the_temporary_file_of_a_dead_writer_is_removed_and_that_of_a_live_one_is_not() {
    let directory = scratch::in_memory();
    drop(FileStore::open(directory.path()).unwrap());
    let inner = directory.path().join(".fencepost");
    let left = [inner.join("03.new"), inner.join("60.new")];
    for path in &left {
        fs::write(path, "half a va").unwrap();
    }
    // A live process is writing the second one.
    let lock = fs::File::create(inner.join("60.lock")).unwrap();
    lock.lock().unwrap();
    drop(FileStore::open(directory.path()).unwrap());
    assert_eq!(left.each_ref().map(|path| path.exists()), [false, true]);
    // Closing is not enough: a process that another test is starting has a copy of the descriptor.
    lock.unlock().unwrap();
    drop(FileStore::open(directory.path()).unwrap());
    assert!(!left[1].exists());
}

#[tokio::test]
async fn a_process_stopped_under_the_lock_makes_others_fail_and_not_hang() {
    let directory = scratch::in_memory();
    let store = FileStore::open(directory.path()).unwrap();
    let store = store.lock_timeout(Duration::from_millis(30));
    assert_eq!(put(&store, b"five", 5).await, Ok(()));
    let locks: Vec<_> = (0..64)
        .map(|number| {
            let path = directory
                .path()
                .join(format!(".fencepost/{number:02}.lock"));
            let lock = fs::File::create(path).unwrap();
            lock.lock().unwrap();
            lock
        })
        .collect();
    let fenced = FencedResource::new(store.clone(), rules());
    let account = resource("account/1");
    let six = sequencer(6);
    // If their timeouts added up, these writers would take a minute.
    let writers = join_all((0..2_000).map(|_| fenced.apply(&account, b"six", &six)));
    for result in tokio::time::timeout(TIMEOUT, writers).await.unwrap() {
        let Err(GuardError::Failed(ApplyError::Store(failed))) = result else {
            panic!("{result:?}")
        };
        assert!(
            matches!(failed, FileError::Busy { .. }) && failed.may_retry(),
            "{failed}"
        );
    }
    // A later writer gets its whole timeout.
    let started = Instant::now();
    fenced.apply(&account, b"six", &six).await.unwrap_err();
    assert!(started.elapsed() >= Duration::from_millis(30));
    // Reading needs no lock.
    let (value, _) = store.read(&account).await.unwrap().unwrap();
    assert_eq!(value, b"five");
    for lock in locks {
        lock.unlock().unwrap();
    }
    assert_eq!(put(&store, b"six", 6).await, Ok(()));
}

/// The body of a writing process. It prints the accepted tokens.
#[tokio::main(flavor = "current_thread")]
async fn write_all_tokens(directory: PathBuf) {
    let store = FileStore::open(directory).unwrap();
    let once = rules().equal_tokens(EqualTokens::Once);
    let fenced = FencedResource::new(store, once);
    for token in 1..=TOKENS {
        // Large enough that the process can be killed during a write.
        let value = token.to_string().repeat(20_000);
        let (account, sequencer) = (resource("account/1"), sequencer(token));
        let applied = fenced.apply(&account, value.as_bytes(), &sequencer);
        if applied.await.verdict().is_ok() {
            println!("\naccepted {token}");
        }
    }
}

fn start_writer(directory: &Path) -> (Process, impl Iterator<Item = u64> + use<>) {
    let mut command = rerun_test("files::racing_processes_never_write_under_one_token");
    let mut writer = Process::spawn(command.env(WRITER, directory).stdout(Stdio::piped()));
    let stdout = writer.child.stdout.take().unwrap();
    let lines = BufReader::new(stdout).lines().map_while(Result::ok);
    let accepted = lines.filter_map(|line| line.strip_prefix("accepted ")?.parse().ok());
    (writer, accepted)
}

#[test]
fn racing_processes_never_write_under_one_token() {
    if let Some(directory) = std::env::var_os(WRITER) {
        return write_all_tokens(directory.into());
    }
    let directory = scratch::in_memory();
    let (children, outputs): (Vec<_>, Vec<_>) =
        (0..3).map(|_| start_writer(directory.path())).unzip();
    let readers: Vec<_> = outputs
        .into_iter()
        .map(|output| std::thread::spawn(move || output.collect::<Vec<_>>()))
        .collect();
    let mut all = Vec::new();
    for reader in readers {
        let accepted = reader.join().unwrap();
        assert!(accepted.is_sorted());
        all.extend(accepted);
    }
    for mut child in children {
        assert!(child.block_until_exit().success());
    }
    all.sort_unstable();
    let count = all.len();
    all.dedup();
    assert_eq!(all.len(), count, "two processes wrote under one token");
    assert_eq!(all.last(), Some(&TOKENS));
}

#[tokio::test]
async fn a_killed_writer_leaves_a_whole_value_and_all_that_was_accepted() {
    for lives in [1, 2, 5, 9, 14, 20] {
        let directory = scratch::in_memory();
        let (child, mut accepted) = start_writer(directory.path());
        let reported: Vec<u64> = accepted.by_ref().take(lives).collect();
        child.kill();
        let store = FileStore::open(directory.path()).unwrap();
        let (value, mark) = store.read(&resource("account/1")).await.unwrap().unwrap();
        let token = mark.token.get();
        assert!(Some(&token) >= reported.last(), "{token} < {reported:?}");
        assert_eq!(value, token.to_string().repeat(20_000).into_bytes());
        // The dead process has released its lock, and its partial file is removed.
        let inner = fs::read_dir(directory.path().join(".fencepost")).unwrap();
        let left = inner.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        assert_eq!(left.filter(|name| name.ends_with(".new")).count(), 0);
        assert_eq!(put(&store, b"next", token + 1).await, Ok(()));
    }
}
