//! How the storage thread makes a group of writes durable: by a sync of the journal, or by a flush of sled.
//!
//! Both keep the same order: the data, then the watermark, then the completions. So the watermark never claims more than
//! the disk contains, and after a crash of the process it covers everything that was acknowledged.

use std::time::Duration;

use super::{Group, Writer, elapsed_since, now};
use crate::store::contract::GroupCommit;
use crate::store::entry::LogId;
use crate::store::error::StoreError;
use crate::store::watermark::DurableState;
use crate::store::{run, scan, trees};

impl Writer {
    /// Completes a group that only appends entries. sled receives them later, when there are enough for a record.
    pub(super) fn sync_journal(&mut self) -> Result<(), StoreError> {
        let started = now();
        let synced = self.journal.commit();
        synced.map_err(|e| StoreError::io("writing the journal", &e))?;
        self.on_durable(elapsed_since(started))?;
        let appends = std::mem::take(&mut self.group.appends);
        self.complete_group();
        // No caller waits for what follows.
        let together = self.journaled.iter().chain(&appends);
        let entries = together.flat_map(|append| &append.entries);
        if !run::fit_one_record(entries, self.options.record_bytes_max) {
            self.write_entries()?;
        }
        self.journaled.extend(appends);
        Ok(())
    }

    /// Makes everything in sled durable, and begins the journal again.
    ///
    /// Call [`Self::write_entries`] first: entries that are only in the journal would be lost.
    pub(super) fn flush(&mut self) -> Result<(), StoreError> {
        self.write_record(trees::JOURNAL, &self.journal.next_epoch())?;
        let started = now();
        let flushed = self.database.flush();
        flushed.map_err(|e| StoreError::sled("flushing the database", &e))?;
        let flush = elapsed_since(started);
        self.journal.restart();
        self.unflushed = false;
        if let Some(saved) = self.snapshots.on_flush() {
            self.shared.state().snapshot = Some(saved.manifest);
            self.group.done.push(saved.done);
        }
        self.on_durable(flush)
    }

    /// Tells the callers of this group that their writes are durable, and begins the next group.
    pub(super) fn complete_group(&mut self) {
        for done in std::mem::take(&mut self.group).done {
            done(Ok(()));
        }
    }

    /// Reports a group commit, and records it in the watermark.
    fn on_durable(&mut self, flush: Duration) -> Result<(), StoreError> {
        self.shared.sync_timer.on_synced(flush, now());
        let tip = self.tip();
        self.shared.state().last_durable = tip;
        let Group { entries, bytes, .. } = self.group;
        let writes = self.group.done.len();
        self.options.observer.on_group_commit(&GroupCommit {
            flush,
            writes,
            entries,
            bytes,
        });
        let boots = self.watermark.durable().boots;
        let durable = DurableState {
            boots,
            vote: self.vote,
            tip,
            purged: self.log.purged,
        };
        self.write_watermark(
            durable,
            self.group.sync_watermark || self.options.sync_watermark_always,
        )
    }

    /// The newest entry in the log or the snapshot.
    pub(super) fn tip(&self) -> Option<LogId> {
        scan::tip(
            &self.log,
            self.snapshots.current().and_then(|manifest| manifest.last),
        )
    }

    /// Records in the watermark which data is already durable.
    pub(super) fn write_watermark(
        &mut self,
        durable: DurableState,
        sync: bool,
    ) -> Result<(), StoreError> {
        let recorded = self.watermark.write(durable);
        recorded.map_err(|e| StoreError::io("writing the watermark", &e))?;
        if sync && self.watermark.is_unsynced() {
            let started = now();
            let synced = self.watermark.sync();
            synced.map_err(|e| StoreError::io("syncing the watermark", &e))?;
            let took = elapsed_since(started);
            self.shared.sync_timer.on_synced(took, now());
            self.options.observer.on_watermark_sync(took);
        }
        Ok(())
    }
}
