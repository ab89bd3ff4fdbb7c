//! Cuts the power behind every write, sync, rename and deletion of the store. The next start must find exactly the
//! contents before or after the interrupted action, and must not refuse the directory.
//!
//! Some windows are too short for a random cut to hit. So these tests run each action once, record its system calls
//! ([`recorder`]), and compute the files that a cut behind each call may leave ([`file_system`]). They need no root.
//!
//! After some cuts and kills, the next start is recorded and cut in the same way. `FENCEPOST_POWER_SECOND_STARTS` is
//! their share in percent.

mod actions;
mod contents;
mod directories;
mod file_system;
mod recorder;
mod search;

use fencepost_testing::size::short_or_full;

use self::actions::Action::{self, *};
use self::actions::Directory;
use self::recorder::{Call, with_recorder};
use self::search::Search;

/// A running store with entries that are only in its journal.
const RUNNING: [Action; 3] = [Start, Vote, Append(30)];

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// Runs `setup` on each directory of a member, and cuts each step of `actions`. The short size takes the first two.
fn cut_members(setup: &[Action], actions: &[Action]) {
    with_recorder(|| {
        let mut search = Search::new();
        let rng = search.rng.clone();
        let count = short_or_full(2, usize::MAX);
        for (name, directory) in directories::of_members(&rng).take(count) {
            search.run(&name, &directory, setup, actions);
        }
        search.assert_no_failure();
    });
}

#[test]
fn a_start_survives_a_cut_behind_every_step() {
    cut_members(&[], &[Start, Append(3)]);
}

#[test]
fn a_second_start_after_a_cut_in_the_first_survives_a_cut_behind_every_step() {
    with_recorder(|| {
        let mut search = Search::new();
        search.second_starts_percent = search.second_starts_percent.max(short_or_full(5, 25));
        let directory = directories::with_dead_segments();
        search.run("dead segments", &directory, &[], &[Start]);
        search.assert_no_failure();
    });
}

#[test]
fn the_first_start_survives_a_cut_behind_every_step() {
    with_recorder(|| {
        let mut search = Search::new();
        search.run("no directory", &Directory::missing(), &[], &[Start, Bind]);
        search.assert_no_failure();
    });
}

/// The second start sees a renamed file, whose name is not durable yet.
#[test]
fn a_start_after_a_kill_in_the_first_one_survives_a_cut_behind_every_step() {
    with_recorder(|| {
        let mut search = Search::new();
        let mut killed = Directory::empty();
        let stages = killed.record(&[Start]);
        for step in &stages[0].steps {
            killed.files.apply(step);
            if matches!(step.call, Call::Rename(_)) {
                search.run(&format!("killed behind: {step}"), &killed, &[], &[Start]);
            }
        }
        search.assert_no_failure();
    });
}

#[test]
fn appends_and_votes_survive_a_cut_behind_every_step() {
    cut_members(&[Start], &[Append(2), Append(600), Vote, Append(2)]);
}

#[test]
fn a_snapshot_survives_a_cut_behind_every_step() {
    cut_members(&RUNNING, &[Snapshot(300_000), Append(2)]);
}

#[test]
fn the_installation_of_a_snapshot_survives_a_cut_behind_every_step() {
    cut_members(&RUNNING, &[Truncate(20), Receive(500), Purge, Append(2)]);
}

#[test]
fn a_purge_survives_a_cut_behind_every_step() {
    let setup = [Start, Append(300), Snapshot(10_000), Append(30)];
    cut_members(&setup, &[Purge, Append(2)]);
}

#[test]
fn a_truncation_survives_a_cut_behind_every_step() {
    cut_members(&RUNNING, &[Truncate(10), Append(120), Overwrite(130)]);
}

/// The snapshot is then the newest entry before and after the truncation, but the last synced watermark names the log.
#[test]
fn a_truncation_after_a_conflicting_snapshot_survives_a_cut_behind_every_step() {
    with_recorder(|| {
        let mut search = Search::new();
        let setup = [Start, Bind, Append(40), Vote];
        let actions = [Receive(-10), Truncate(20), Purge];
        search.run("a longer log", &Directory::empty(), &setup, &actions);
        search.assert_no_failure();
    });
}

#[test]
fn a_replacement_survives_a_cut_behind_every_step() {
    with_recorder(|| {
        let mut search = Search::new();
        let old = directories::with_dead_segments();
        search.run("the old directory", &old, &RUNNING, &[Retire]);
        let blank = [Start, Stop, Renumber(7), Start];
        let actions = [&blank[..], &[Bind, Vote, Receive(500), Purge, Append(2)]].concat();
        search.run("the new directory", &Directory::empty(), &[], &actions);
        search.assert_no_failure();
    });
}

/// The control: the cuts must reach the state in which only the unrenamed file leads sled to its data.
#[test]
fn a_start_that_deletes_a_complete_engine_snapshot_loses_the_log() {
    with_recorder(|| {
        let mut search = Search::new();
        search.second_starts_percent = 0;
        search.before_start =
            |dir| directories::delete_engine_files(dir, |name| name.ends_with(".generating"));
        search.run("", &directories::with_dead_segments(), &[], &[Start]);
        search.print_counts();
        assert!(!search.failures.is_empty());
    });
}

/// A free segment can hold messages of a torn write. They are valid again under the next header with the same number.
#[test]
fn a_start_syncs_the_segments_that_sled_zeroes_before_it_writes_data() {
    with_recorder(|| {
        let stages = directories::with_dead_segments().record(&[Start]);
        let steps = stages[0].steps.iter();
        let (mut segments, mut is_synced) = (0, true);
        for step in steps.filter(|step| step.path.ends_with("log.sled/db")) {
            match &step.call {
                Call::Write { data, .. } if *data == vec![0; data.len()] => {
                    segments += usize::from(data.len() == 512 << 10);
                    is_synced = false;
                }
                Call::Write { .. } => assert!(is_synced, "{step}"),
                Call::Sync => is_synced = true,
                _ => {}
            }
        }
        assert!(segments > 0, "the directory has no dead segment");
    });
}
