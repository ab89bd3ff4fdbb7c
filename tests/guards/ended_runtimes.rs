//! A runtime that shuts down during a write: the lock outlasts the write.

use std::{fs, path::Path, thread};

use fencepost_guards::{
    fenced::{ConditionalStore, FencedResource},
    file::{FileStore, VALUE_BYTES_MAX},
    object::GuardedObjects,
};
use fencepost_testing::waiting::block_until;
use tokio::runtime::Runtime;

use crate::fixtures::{Judged as _, resource, rules, sequencer};

/// The ways in which a program ends a runtime.
const ENDINGS: [fn(Runtime); 2] = [
    Runtime::shutdown_background,
    // As at the end of `#[tokio::main]`, which waits. Here this must not delay the newer holder.
    |runtime| drop(thread::spawn(move || drop(runtime))),
];
const ROUNDS_MAX: u64 = 20;

/// Whether a new value is being written: a staged file of an object store, or a temporary file of a file
/// store.
fn is_under_way(directory: &Path) -> bool {
    let below = [directory.to_owned(), directory.join(".fencepost")];
    let entries = below.iter().flat_map(|path| fs::read_dir(path).unwrap());
    let mut names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.any(|name| name.contains('#') || name.ends_with(".new"))
}

/// Returns whether the runtime ended during the older write.
fn round<S>(open: fn(&Path) -> S, directory: &Path, end: fn(Runtime), older: u64) -> bool
where
    S: ConditionalStore<Mutation = [u8]> + Send + Sync + 'static,
{
    let account = resource("account/1");
    let ended = Runtime::new().unwrap();
    let fenced = FencedResource::new(open(directory), rules());
    let write = ended.spawn(async move {
        let value = vec![b'o'; VALUE_BYTES_MAX];
        let older = sequencer(older);
        fenced.apply(&older.resource, &value, &older).await.is_ok()
    });
    block_until("the older value is being written", || {
        is_under_way(directory) || write.is_finished()
    });
    end(ended);
    let halfway = is_under_way(directory);
    // A second store of the directory, as in another process.
    let newer = sequencer(older + 1);
    Runtime::new().unwrap().block_on(async {
        let fenced = FencedResource::new(open(directory), rules());
        let applied = fenced.apply(&account, b"newer", &newer).await.verdict();
        assert_eq!(applied, Ok(()));
        block_until("no write is under way", || !is_under_way(directory));
        let mark = fenced.mark(&account).await.unwrap().unwrap();
        assert_eq!(mark.token, newer.token, "the older value was written last");
    });
    halfway
}

fn every_ending<S>(open: fn(&Path) -> S)
where
    S: ConditionalStore<Mutation = [u8]> + Send + Sync + 'static,
{
    for end in ENDINGS {
        let directory = tempfile::tempdir().unwrap();
        let mut rounds = (0..ROUNDS_MAX).map(|n| 2 * n + 1);
        let caught = rounds.any(|older| round(open, directory.path(), end, older));
        assert!(caught, "no write was caught halfway");
    }
}

#[test]
fn a_local_object_is_put_to_its_end_under_the_lock() {
    every_ending(|directory| GuardedObjects::local(directory).unwrap());
}

#[test]
fn a_file_is_written_to_its_end_under_the_lock() {
    every_ending(|directory| FileStore::open(directory).unwrap());
}
