//! Kills the writing process repeatedly on the same directory.

use std::path::Path;
use std::time::Duration;

use fencepost_server::store::Store;
use fencepost_testing::{rng::Rng, scratch};

use crate::fixture::*;
use crate::worker::{self, TIMEOUT, Worker};

/// Number of kills. `FENCEPOST_TEST_KILLS` overrides it.
const KILLS: u64 = 30;

/// What the child processes have reported as acknowledged.
#[derive(Debug, Default)]
pub(crate) struct AcknowledgedHistory {
    /// Terms of acknowledged entries by index.
    entries: std::collections::BTreeMap<u64, u64>,
    /// Terms by index of the entries that the last truncation was asked to remove.
    cutting: std::collections::BTreeMap<u64, u64>,
    /// Index and term of the entries whose truncation was acknowledged.
    truncated: std::collections::BTreeSet<(u64, u64)>,
    voted: u64,
    saved: u64,
    boots: u64,
    purging: u64,
    pub(crate) counts: std::collections::BTreeMap<String, u64>,
}

impl AcknowledgedHistory {
    /// Returns whether another round is needed: at least `rounds`, and more until each kind of
    /// write was interrupted.
    pub(crate) fn needs_more_rounds(&self, round: u64, rounds: u64) -> bool {
        let kinds = ["appended", "voted", "cut", "saved", "purged"];
        let missing = kinds.iter().find(|kind| !self.counts.contains_key(**kind));
        assert!(
            round < 10 * rounds,
            "{missing:?} never happened, so the test proves nothing"
        );
        round < rounds || missing.is_some()
    }

    pub(crate) fn record(&mut self, line: &str) {
        let mut words = line.split(' ');
        let what = words.next().unwrap();
        let numbers: Vec<u64> = words.map(|word| word.parse().unwrap()).collect();
        *self.counts.entry(what.to_owned()).or_default() += 1;
        match (what, numbers[..].first(), numbers.get(1)) {
            ("open", Some(boots), _) => {
                // A process that was killed before its report may or may not have counted its
                // start.
                assert!(
                    (1..=2).contains(&(boots - self.boots)),
                    "a start was not counted"
                );
                self.boots = *boots;
            }
            ("appended", Some(term), Some(last)) => {
                // All entries since the last acknowledged one are from this process and term.
                let first = self
                    .entries
                    .last_key_value()
                    .map_or(0, |(index, _)| index + 1);
                self.entries
                    .extend((first..=*last).map(|index| (index, *term)));
            }
            // The tail may or may not be truncated from now on.
            ("cutting", Some(keep), _) => self.cutting = self.entries.split_off(&(keep + 1)),
            ("cut", ..) => self.truncated.extend(std::mem::take(&mut self.cutting)),
            ("voted", Some(term), _) => self.voted = *term,
            ("saved", Some(_), Some(last)) => self.saved = *last,
            ("purging", Some(upto), _) => self.purging = *upto,
            _ => {}
        }
    }

    /// Opens the directory and checks that it contains everything that was reported.
    pub(crate) fn check(&mut self, dir: &Path) {
        let (store, recovered) = open(dir).unwrap_or_else(|e| panic!("refused after a kill: {e}"));
        self.record(&format!("open {}", recovered.boots));
        let state = store.log_state();
        assert!(
            state.first_index() <= self.purging + 1,
            "purged more than requested"
        );
        let found = store.read_all_entries();
        for entry in &found {
            assert_eq!(*entry, crate::fixture::entry(entry.term, entry.index));
            assert!(
                !self.truncated.contains(&(entry.index, entry.term)),
                "the truncated entry {} returned",
                entry.log_id()
            );
        }
        for (index, term) in self.entries.range(state.first_index()..) {
            let at = usize::try_from(index - state.first_index()).unwrap();
            let entry = found
                .get(at)
                .unwrap_or_else(|| panic!("entry {index} of {term} is lost"));
            assert_eq!(
                entry.log_id(),
                log_id(*term, *index),
                "an acknowledged entry was lost"
            );
        }
        assert!(
            recovered.vote.is_none_or(|vote| vote.term >= self.voted),
            "a vote was lost"
        );
        assert!(
            recovered.vote.is_some() || self.voted == 0,
            "the vote was lost"
        );
        let snapshot = store.read_snapshot().unwrap();
        assert!(
            snapshot.is_some() || self.saved == 0,
            "the snapshot was lost"
        );
        if let Some(reader) = snapshot {
            let last = reader.manifest.last.unwrap();
            assert!(
                last.index >= self.saved,
                "the snapshot is older than the acknowledged one"
            );
            let bytes = usize::try_from(reader.manifest.bytes).unwrap();
            let expected = crate::fixture::snapshot_content(last, bytes);
            assert_eq!(reader.read_all().unwrap(), expected);
        }
        // The recovered entries are durable now, and Raft will acknowledge them.
        self.entries = found
            .iter()
            .map(|entry| (entry.index, entry.term))
            .collect();
        if self.entries.is_empty()
            && let Some(last) = state.last
        {
            self.entries.insert(last.index, last.term);
        }
    }
}

#[test]
fn nothing_acknowledged_is_lost_by_kill_9_and_no_healthy_directory_is_refused() {
    if let Some((dir, seed)) = worker::role() {
        worker::work(&dir, seed);
    }
    let kills = std::env::var("FENCEPOST_TEST_KILLS").map_or(KILLS, |text| text.parse().unwrap());
    let test = "kill::nothing_acknowledged_is_lost_by_kill_9_and_no_healthy_directory_is_refused";
    let dir = scratch::in_memory();
    let mut history = AcknowledgedHistory::default();
    let mut random = Rng::new(4);
    for kill in 0.. {
        if !history.needs_more_rounds(kill, kills) {
            break;
        }
        let worker = Worker::spawn(worker::command(test, dir.path(), kill));
        assert_eq!(worker.next_line(TIMEOUT).as_deref(), Some("opening"));
        // Kill one process in four while it opens the store, the others while they write.
        let lines = if kill % 4 == 3 {
            0
        } else {
            1 + random.below(60)
        };
        for _ in 0..lines {
            history.record(
                &worker
                    .next_line(TIMEOUT)
                    .expect("the worker exited unexpectedly"),
            );
        }
        let instant = Duration::from_micros(random.below(4_000));
        if let Some(line) = worker.next_line(instant) {
            history.record(&line);
        }
        for line in worker.kill() {
            history.record(&line);
        }
        history.check(dir.path());
    }
    println!("after the kills: {:?}", history.counts);
}
