//! Measures how long processes have waited for a CPU.

use std::{collections::BTreeMap, fs, path::PathBuf, time::Duration};

/// The time that each thread of some processes has spent in the run queue of Linux.
pub(crate) struct CpuWaits {
    processes: Vec<u32>,
    nanoseconds: BTreeMap<PathBuf, u64>,
}

impl CpuWaits {
    pub(crate) fn read(processes: &[u32]) -> Self {
        let threads = processes
            .iter()
            .filter_map(|id| fs::read_dir(format!("/proc/{id}/task")).ok());
        let waits = threads.flatten().flatten().filter_map(|thread| {
            let fields = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((thread.path(), fields.split(' ').nth(1)?.parse().ok()?))
        });
        Self {
            processes: processes.to_vec(),
            nanoseconds: waits.collect(),
        }
    }

    /// Returns the sum of the waits since this reading, or `None` if the system does not record them.
    pub(crate) fn growth(&self) -> Option<Duration> {
        let now = Self::read(&self.processes).nanoseconds;
        let growths = now.iter().map(|(thread, wait)| {
            wait.saturating_sub(self.nanoseconds.get(thread).copied().unwrap_or_default())
        });
        let is_recorded = now.values().any(|wait| *wait > 0);
        is_recorded.then(|| Duration::from_nanos(growths.sum()))
    }
}
