//! What a worker has acknowledged, and so must survive.

use std::path::Path;

use fencepost_server::store::Store as _;

use crate::fixture::*;

/// What the child processes have reported as acknowledged.
#[derive(Debug, Default)]
pub(crate) struct AcknowledgedHistory {
    /// Terms of acknowledged entries by index.
    pub(crate) entries: std::collections::BTreeMap<u64, u64>,
    /// Terms by index of the entries that the last truncation was asked to remove.
    pub(crate) cutting: std::collections::BTreeMap<u64, u64>,
    /// Index and term of the entries whose truncation was acknowledged.
    pub(crate) truncated: std::collections::BTreeSet<(u64, u64)>,
    pub(crate) voted: u64,
    pub(crate) saved: u64,
    pub(crate) boots: u64,
    pub(crate) purging: u64,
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
