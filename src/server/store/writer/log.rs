//! How the storage thread changes the log: appends, truncations and purges.

use super::Writer;
use crate::store::entry::LogId;
use crate::store::error::StoreError;
use crate::store::queue::Append;
use crate::store::run::{self, Run};
use crate::store::watermark::DurableState;
use crate::store::{reader, trees};

/// Purged runs removed per round: about 1 ms of work.
const PURGED_RUNS_A_ROUND: usize = 128;

impl Writer {
    pub(super) fn append(&mut self, append: Append) {
        let entries = &append.entries;
        let Some(last) = entries.last() else {
            return;
        };
        self.log.last = Some(last.log_id());
        self.unflushed = true;
        self.group.entries += entries.len();
        let payloads = entries.iter().map(|entry| entry.payload.len());
        self.group.bytes += payloads.sum::<usize>();
        let mut rest = &entries[..];
        while let Some((_, records, remaining)) = run::pack(rest, self.options.record_bytes_max) {
            for (key, value) in &records {
                self.journal.add(key, value);
            }
            rest = remaining;
        }
        self.group.appends.push(append);
    }

    /// Writes all appended entries to sled, in fewer runs than to the journal.
    ///
    /// After a crash, the journal replaces the runs of its entries. So no run contains only a part of an append that fits
    /// into one record, and none contains entries both with and without a copy in the journal.
    pub(super) fn write_entries(&mut self) -> Result<(), StoreError> {
        let unjournaled = std::mem::take(&mut self.group.appends);
        for appends in [std::mem::take(&mut self.journaled), unjournaled] {
            let mut together = Append::default();
            for append in appends {
                let first = together.entries.len();
                together.entries.extend(append.entries);
                let bytes_max = self.options.record_bytes_max;
                if first > 0 && !run::fit_one_record(&together.entries, bytes_max) {
                    let entries = together.entries.split_off(first);
                    self.write_runs(&together)?;
                    together.entries = entries;
                }
                together.truncations = append.truncations;
            }
            self.write_runs(&together)?;
        }
        Ok(())
    }

    fn write_runs(&mut self, append: &Append) -> Result<(), StoreError> {
        let Some(last) = append.entries.last() else {
            return Ok(());
        };
        let log = &self.database.trees().log;
        let mut rest = &append.entries[..];
        while let Some((run, mut records, remaining)) =
            run::pack(rest, self.options.record_bytes_max)
        {
            let written = if records.len() == 1 {
                let (key, value) = records.remove(0);
                log.insert(key, value).map(drop)
            } else {
                let mut batch = sled::Batch::default();
                records
                    .into_iter()
                    .for_each(|(key, value)| batch.insert(key, value));
                log.apply_batch(batch)
            };
            written.map_err(|e| StoreError::sled("appending to the log", &e))?;
            self.runs.push_back(run);
            rest = remaining;
        }
        self.shared
            .state()
            .mark_written(append.truncations, last.index + 1);
        Ok(())
    }

    /// Removes all entries after `last` in one batch. Lowers the watermark durably first, so that it never
    /// refers to removed entries.
    pub(super) fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), StoreError> {
        let next = last.map_or(0, |last| last.index.saturating_add(1));
        if next >= self.log.next_index() {
            return Ok(());
        }
        self.write_entries()?;
        self.log.last = last;
        let recorded = *self.watermark.durable();
        let tip = recorded.tip.min(self.tip());
        // Sync even if the tip stays: it may be a new snapshot, while the synced slot names a removed entry.
        self.write_watermark(DurableState { tip, ..recorded }, true)?;
        // After a power cut, sled has everything up to some write. Wherever that includes the truncation, the
        // journal must not add the removed entries again.
        self.write_record(trees::JOURNAL, &self.journal.next_epoch())?;
        let mut batch = sled::Batch::default();
        while let Some(run) = self.runs.pop_back_if(|run| run.last >= next) {
            run.keys().for_each(|key| batch.remove(key));
            if run.first < next {
                self.keep_head(run, next, &mut batch)?;
                break;
            }
        }
        self.group.needs_flush = true;
        let applied = self.database.trees().log.apply_batch(batch);
        applied.map_err(|e| StoreError::sled("truncating the log", &e))
    }

    /// Rewrites the entries of `run` before `next`. They must be kept when a truncation splits the run.
    fn keep_head(
        &mut self,
        run: Run,
        next: u64,
        batch: &mut sled::Batch,
    ) -> Result<(), StoreError> {
        let mut entries = reader::read_run(self.database.trees(), run.first)?;
        entries.retain(|entry| entry.index < next);
        if let Some((run, records, _)) = run::pack(&entries, run::RECORD_BYTES_MAX) {
            records
                .into_iter()
                .for_each(|(key, value)| batch.insert(key, value));
            self.runs.push_back(run);
        }
        Ok(())
    }

    /// Writes the purge marker. Later rounds remove the runs, oldest first.
    pub(super) fn purge(&mut self, upto: LogId) -> Result<(), StoreError> {
        if self
            .log
            .purged
            .is_some_and(|purged| purged.index >= upto.index)
        {
            return Ok(());
        }
        // The next entry may not follow the last one.
        self.write_entries()?;
        self.log.purged = Some(upto);
        if self.log.last.is_none_or(|last| last.index <= upto.index) {
            self.log.last = Some(upto);
        }
        self.group.needs_flush = true;
        self.write_record(trees::PURGED, &upto)
    }

    pub(super) fn purge_is_behind(&self) -> bool {
        let purged = self.log.purged.map(|purged| purged.index);
        self.runs
            .front()
            .is_some_and(|run| Some(run.last) <= purged)
    }

    pub(super) fn remove_purged(&mut self) -> Result<(), StoreError> {
        for _ in 0..PURGED_RUNS_A_ROUND {
            if !self.purge_is_behind() {
                break;
            }
            let Some(run) = self.runs.pop_front() else {
                break;
            };
            let log = &self.database.trees().log;
            let removed = if run.parts == 0 {
                run.keys().try_for_each(|key| log.remove(key).map(drop))
            } else {
                // Remove all parts of a split entry atomically, in case the process is killed.
                let mut batch = sled::Batch::default();
                run.keys().for_each(|key| batch.remove(key));
                log.apply_batch(batch)
            };
            removed.map_err(|e| StoreError::sled("purging the log", &e))?;
            self.unflushed = true;
        }
        Ok(())
    }
}
