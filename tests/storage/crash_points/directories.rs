//! The directories on which the tests begin.
//!
//! sled divides its file into segments of 512 KiB. A segment is *dead* if all its pages were rewritten in later ones.

use std::fs;
use std::path::Path;

use fencepost_testing::{rng::Rng, scratch};

use super::actions::Action::{self, *};
use super::actions::Directory;
use super::contents::{data_dir, start};
use super::setting;
use crate::fixture::database;

const JOIN: [Action; 4] = [Start, Bind, Vote, Append(40)];

/// Returns the directory of a killed node whose last but one segment is dead. sled begins its search for the end of its
/// log there, unless it has the snapshot file of the start that zeroed this segment.
pub(super) fn with_dead_segments() -> Directory {
    // Small snapshots rewrite the same few pages. But sled also moves the others, at times that depend on its threads.
    for bytes in (0..30).map(|attempt| 20_000 - 400 * attempt) {
        let actions = [&JOIN[..], &[Stop, Start], &[Snapshot(bytes); 120]].concat();
        let mut directory = Directory::empty();
        for (number, stage) in directory.record(&actions).into_iter().enumerate() {
            stage.apply_to(&mut directory.files);
            directory.allowed = stage.allowed[stage.allowed.len() - 1..].to_vec();
            if number >= 40 && number % 4 == 0 && needs_engine_snapshot(&directory) {
                return directory;
            }
        }
    }
    panic!("sled never left a dead segment before its last one");
}

fn needs_engine_snapshot(directory: &Directory) -> bool {
    let root = scratch::in_memory();
    directory.files.write_to(root.path());
    drop(start(root.path()).unwrap());
    delete_engine_files(&data_dir(root.path()), |name| name.starts_with("snap."));
    start(root.path()).is_err()
}

pub(super) fn delete_engine_files(dir: &Path, matches: fn(&str) -> bool) {
    for item in fs::read_dir(database(dir)).unwrap() {
        let item = item.unwrap();
        if matches(item.file_name().to_str().unwrap()) {
            fs::remove_file(item.path()).unwrap();
        }
    }
}

/// Returns directories of a member, with their names. `FENCEPOST_POWER_DIRECTORIES` is the number of random ones.
pub(super) fn of_members(rng: &Rng) -> impl Iterator<Item = (String, Directory)> {
    let long = [Append(1_000), Snapshot(600_000), Append(300), Stop, Start];
    let fixed = [
        ("only a journal, killed", JOIN.to_vec()),
        (
            "a long log and a large snapshot, purged and stopped",
            [
                &JOIN[..],
                &long,
                &[Snapshot(20_000), Purge, Append(30), Stop],
            ]
            .concat(),
        ),
    ];
    let fixed = fixed.map(|(name, actions)| (name.to_owned(), actions));
    let random = (0..setting("FENCEPOST_POWER_DIRECTORIES", 1)).map(|number| {
        let actions = random_history(&mut rng.fork(number));
        (format!("random directory {number}"), actions)
    });
    let built = fixed.into_iter().chain(random);
    let built = built.map(|(name, actions)| (name, Directory::empty().after(&actions)));
    std::iter::once(("dead segments, killed".to_owned(), with_dead_segments())).chain(built)
}

fn random_history(rng: &mut Rng) -> Vec<Action> {
    let mut actions = JOIN.to_vec();
    for _ in 0..4 + rng.below(12) {
        let size = usize::try_from(rng.below(100)).unwrap();
        actions.extend(match rng.below(7) {
            0 => vec![Append(1 + rng.below(500))],
            1 => vec![Vote, Overwrite(1 + rng.below(200))],
            2 => vec![Snapshot(size * 4_000), Purge],
            3 => vec![Receive(50), Purge, Append(10)],
            4 => vec![Stop, Start],
            _ => [Append(5), Snapshot(30_000), Purge].repeat(size / 10),
        });
    }
    actions.extend(rng.one_in(2).then_some(Stop));
    actions
}
