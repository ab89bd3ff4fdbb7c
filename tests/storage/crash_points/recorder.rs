//! Records the system calls with which this process changes a directory. `recorder.c` must be preloaded.

use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Instant;

use bytes::{Buf, Bytes};
use fencepost_testing::{preload, scratch};

use super::file_system::FileSystem;
use crate::worker::{self, TIMEOUT};

/// Files whose content no start relies on. Leaving them out saves cuts.
pub(super) const IGNORED: [&str; 2] = ["LOCK", "COMMIT-TIMES"];

/// One system call.
#[derive(Clone)]
pub(super) struct Step {
    /// Relative to the recorded directory.
    pub(super) path: PathBuf,
    pub(super) call: Call,
    /// The position of the recording after this step.
    pub(super) end: u64,
}

#[derive(Clone)]
pub(super) enum Call {
    CreateFile,
    CreateDir,
    Write {
        at: usize,
        data: Bytes,
    },
    Resize(usize),
    Sync,
    /// To this name in the same directory.
    Rename(String),
    Delete,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        match &self.call {
            Call::CreateFile | Call::CreateDir => write!(f, "create {path}"),
            Call::Write { at, data } => write!(f, "write {} bytes to {path} at {at}", data.len()),
            Call::Resize(size) => write!(f, "resize {path} to {size}"),
            Call::Sync => write!(f, "sync {path}"),
            Call::Rename(to) => write!(f, "rename {path} to {to}"),
            Call::Delete => write!(f, "delete {path}"),
        }
    }
}

/// Runs the current test again in a process with the recorder, and `body` there.
pub(super) fn with_recorder(body: impl FnOnce()) {
    if worker::role().is_some() {
        return body();
    }
    let thread = std::thread::current();
    let mut child = worker::command(thread.name().unwrap(), Path::new("/"), 0);
    let library = preload::build("recorder", include_str!("recorder.c"));
    let output = child.env("LD_PRELOAD", library).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    println!("{printed}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && printed.contains(" 1 passed"));
}

pub(super) struct Recorder {
    before: FileSystem,
    parent: PathBuf,
    _scratch: tempfile::TempDir,
}

impl Recorder {
    /// Creates a directory with the visible content of `files`, and records from then on.
    pub(super) fn new(files: &FileSystem) -> Self {
        let scratch = scratch::in_memory();
        let recorder = Self {
            before: files.clone(),
            parent: scratch.path().canonicalize().unwrap(),
            _scratch: scratch,
        };
        files.write_to(&recorder.root());
        File::create(recorder.parent.join("steps")).unwrap();
        recorder
    }

    pub(super) fn root(&self) -> PathBuf {
        self.parent.join("recorded")
    }

    pub(super) fn position(&self) -> u64 {
        fs::metadata(self.parent.join("steps")).unwrap().len()
    }

    /// Returns the steps. Fails unless they explain the directory, so no kind of call can escape the recorder.
    pub(super) fn finish(self) -> Vec<Step> {
        let began = Instant::now();
        // A thread of sled may still shorten its file.
        loop {
            let steps = parse(fs::read(self.parent.join("steps")).unwrap().into());
            let mut files = self.before.clone();
            steps.iter().for_each(|step| files.apply(step));
            if files.matches(&self.root()) {
                return steps;
            }
            assert!(began.elapsed() < TIMEOUT, "a change was not recorded");
        }
    }
}

fn parse(mut records: Bytes) -> Vec<Step> {
    let length = records.len();
    let mut steps = Vec::new();
    while let Some((path, call)) = take_record(&mut records) {
        if !IGNORED.iter().any(|name| path.ends_with(name)) {
            let end = (length - records.len()) as u64;
            steps.push(Step { path, call, end });
        }
    }
    steps
}

fn take_record(records: &mut Bytes) -> Option<(PathBuf, Call)> {
    let mut take = |bytes| (bytes <= records.len()).then(|| records.split_to(bytes));
    let mut head = take(32)?;
    let [kind, number, path_bytes, data_bytes] =
        std::array::from_fn(|_| usize::try_from(head.get_u64_ne()).unwrap());
    let text = |bytes: Bytes| String::from_utf8(bytes.into()).unwrap();
    let (path, data) = (text(take(path_bytes)?), take(data_bytes)?);
    let call = match kind {
        0 => Call::CreateFile,
        1 => Call::CreateDir,
        2 => Call::Write { at: number, data },
        3 => Call::Resize(number),
        4 => Call::Sync,
        5 => Call::Rename(text(data)),
        6 => Call::Delete,
        _ => panic!("unknown kind of call: {kind}"),
    };
    Some((path.trim_start_matches('/').into(), call))
}
