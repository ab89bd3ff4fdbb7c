//! Slow and hanging syncs, without root. `preload.c` reads a node's delay from a file during each sync.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use super::{Cluster, PRELOAD};

impl Cluster {
    /// Allows [`Self::delay_syncs`] and [`Self::hang_syncs`]. Must be called before any node starts.
    pub fn attach_sync_delays(&mut self) {
        assert!(self.processes.is_empty(), "a node is already running");
        self.has_sync_delays = true;
    }

    /// Adds `delay` to every `fdatasync` and `fsync` of a node, also after a restart. The new value also applies
    /// to syncs that are waiting, so zero ends them.
    pub fn delay_syncs(&self, node: u64, delay: Duration) {
        assert!(self.has_sync_delays, "call attach_sync_delays first");
        let micros = u64::try_from(delay.as_micros()).unwrap_or(u64::MAX);
        let file = self.sync_delay_file(node);
        // The node must never read a half-written file.
        let next = file.with_extension("next");
        fs::write(&next, micros.to_string()).unwrap();
        fs::rename(next, file).unwrap();
    }

    /// Blocks every sync of a node until the next [`Self::delay_syncs`].
    pub fn hang_syncs(&self, node: u64) {
        self.delay_syncs(node, Duration::MAX);
    }

    pub(super) fn preload_sync_delays(&self, node: u64, command: &mut Command) {
        if self.has_sync_delays {
            command
                .env("LD_PRELOAD", &*PRELOAD)
                .env("PRELOAD_SYNC_DELAY_FILE", self.sync_delay_file(node));
        }
    }

    fn sync_delay_file(&self, node: u64) -> PathBuf {
        self.layout.dir().join(format!("sync-delay-{node}"))
    }
}
