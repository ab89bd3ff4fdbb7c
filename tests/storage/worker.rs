//! Runs the test binary again as a child process, which the test kills while it writes.
//!
//! The child runs the same test and finds its task in environment variables. It reports each
//! acknowledged write as a line on standard output. The parent ignores incomplete lines.

use std::{
    io::{BufRead, BufReader, Write},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::mpsc::{self, Receiver},
    time::{Duration, Instant},
};

use fencepost_server::store::{CompletionReceiver, LogId, Store, completion};
use fencepost_testing::{process::Process, rng::Rng};
use rustix::process::geteuid;

use crate::fixture::*;

const DIR: &str = "FENCEPOST_TEST_STORE_DIR";
const SEED: &str = "FENCEPOST_TEST_STORE_SEED";
const LINE_PREFIX: &str = "store-worker ";

/// Maximum time to wait for a line.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the directory and seed if this process is a child.
pub(crate) fn role() -> Option<(PathBuf, u64)> {
    let dir = std::env::var_os(DIR)?;
    let seed = std::env::var(SEED).unwrap().parse().unwrap();
    Some((dir.into(), seed))
}

/// Writes a line for the parent.
pub(crate) fn report(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "\n{LINE_PREFIX}{line}").unwrap();
    out.flush().unwrap();
}

/// Returns the command that runs `test` in a child process.
pub(crate) fn command(test: &str, dir: &Path, seed: u64) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args([
        "--include-ignored",
        "--exact",
        test,
        "--nocapture",
        "--test-threads=1",
    ]);
    command.env(DIR, dir).env(SEED, seed.to_string());
    command
}

/// A running child and its lines. Killed when dropped.
pub(crate) struct Worker {
    process: Process,
    lines: Receiver<String>,
}

impl Worker {
    pub(crate) fn spawn(mut command: Command) -> Self {
        command.stdin(Stdio::null()).stderr(Stdio::null());
        let mut process = Process::spawn(command.stdout(Stdio::piped()));
        let out = BufReader::new(process.child.stdout.take().unwrap());
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            for line in out.split(b'\n') {
                let Ok(line) = line else { return };
                let line = String::from_utf8_lossy(&line).into_owned();
                if let Some(text) = line.strip_prefix(LINE_PREFIX)
                    && sender.send(text.to_owned()).is_err()
                {
                    return;
                }
            }
        });
        Self { process, lines }
    }

    /// Returns the next line, or `None` after `timeout` or when the child exits.
    pub(crate) fn next_line(&self, timeout: Duration) -> Option<String> {
        self.lines.recv_timeout(timeout).ok()
    }

    /// Kills the child with SIGKILL and returns its remaining lines.
    pub(crate) fn kill(mut self) -> Vec<String> {
        self.process.child.kill().unwrap();
        self.process.child.wait().unwrap();
        self.remaining_lines()
    }

    /// Waits until the child exits. Returns its status and remaining lines.
    pub(crate) fn wait(mut self) -> (std::process::ExitStatus, Vec<String>) {
        let status = self.process.child.wait().unwrap();
        (status, self.remaining_lines())
    }

    fn remaining_lines(&mut self) -> Vec<String> {
        let start = Instant::now();
        let mut lines_read = Vec::new();
        // The channel closes at the end of the pipe.
        while let Ok(line) = self
            .lines
            .recv_timeout(TIMEOUT.saturating_sub(start.elapsed()))
        {
            lines_read.push(line);
        }
        lines_read
    }
}

/// Writes until the process is killed: appends mixed with votes, truncations, purges and snapshots.
pub(crate) fn work(dir: &Path, seed: u64) -> ! {
    report("opening");
    let (store, recovered) = open(dir).unwrap();
    report(&format!("open {}", recovered.boots));
    let mut random = Rng::new(seed);
    // Each process starts with a higher term than the previous one.
    let mut term = recovered.boots * 1_000;
    loop {
        append_burst(&store, term, &mut random);
        let state = store.log_state();
        match random.below(8) {
            0 => {
                term += 1;
                store
                    .save_vote_blocking(vote(term, random.below(2) == 0))
                    .unwrap();
                report(&format!("voted {term}"));
            }
            1 => {
                let span = state.next_index() - state.first_index();
                let keep = state.next_index() - 1 - random.below(span.min(40));
                if keep > state.first_index() {
                    truncate(&store, keep);
                    term += 1;
                }
            }
            2 => snapshot_and_purge(&store, &mut random),
            _ => {}
        }
    }
}

/// Starts several appends at once and reports them in order.
fn append_burst(store: &dyn Store, term: u64, random: &mut Rng) {
    let mut waiting: Vec<(LogId, CompletionReceiver)> = Vec::new();
    for _ in 0..=random.below(12) {
        let first = store.log_state().next_index();
        let next = first + 1 + random.below(20);
        let (done, completed) = completion();
        store.append(entries(term, first..next), done);
        waiting.push((log_id(term, next - 1), completed));
    }
    for (last, completed) in waiting {
        completed.wait().unwrap();
        report(&format!("appended {} {}", last.term, last.index));
    }
}

fn truncate(store: &dyn Store, keep: u64) {
    let kept = store.read(keep..keep + 1, 0).unwrap().remove(0).log_id();
    report(&format!("cutting {}", kept.index));
    store.truncate_blocking(Some(kept)).unwrap();
    report(&format!("cut {}", kept.index));
}

fn snapshot_and_purge(store: &dyn Store, random: &mut Rng) {
    let state = store.log_state();
    let span = state.next_index() - state.first_index();
    let at = state.first_index() + random.below(span);
    let Some(last) = store
        .read(at..at + 1, 0)
        .unwrap()
        .first()
        .map(|entry| entry.log_id())
    else {
        return;
    };
    let bytes = usize::try_from(random.below(200_000)).unwrap();
    store.save_snapshot_blocking(snapshot(last, bytes)).unwrap();
    report(&format!("saved {} {}", last.term, last.index));
    report(&format!("purging {}", last.index));
    store.purge_blocking(last).unwrap();
    report(&format!("purged {}", last.index));
}

const NOBODY: u32 = 65_534;

/// Runs `body` in a separate process, without the privileges of root.
pub(crate) fn in_child(test: &str, body: fn()) {
    if role().is_some() {
        return body();
    }
    let child = command(test, Path::new("/"), 0);
    // Another user may be unable to enter the directory of this program.
    let mut command = Command::new("/proc/self/exe");
    command.args(child.get_args());
    command.envs(child.get_envs().map(|(name, value)| (name, value.unwrap())));
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY).env_remove("TMPDIR");
    }
    assert_passes(&mut command);
}

pub(crate) fn assert_passes(command: &mut Command) {
    let run = command.output().unwrap();
    let printed = String::from_utf8([run.stdout, run.stderr].concat()).unwrap();
    assert!(printed.contains("ok. 1 passed"), "{printed}");
}
