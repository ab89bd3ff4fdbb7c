//! Warns about a slow or stuck disk, and names its path.

use std::{path::PathBuf, time::Duration};

use crate::{
    clock::{self, running},
    config::Config,
    raft::{RaftNode, STUCK_AFTER},
    store::SharedStore,
    telemetry::Counter,
};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A sync of this length is slow: every grant waits for one, and an election for about ten.
const SLOW_SYNC: Duration = Duration::from_millis(50);

/// How many slow syncs in a row cause a warning. Single ones happen on every shared disk.
const SLOW_SYNCS_MIN: u32 = 3;

const SLOW_WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct DiskWarnings {
    raft: RaftNode,
    store: SharedStore,
    data_dir: PathBuf,
    audit_log: Option<PathBuf>,
    slow_warnings: Counter,
}

impl DiskWarnings {
    pub(super) fn new(
        config: &Config,
        raft: RaftNode,
        store: SharedStore,
        slow_warnings: Counter,
    ) -> Self {
        Self {
            raft,
            store,
            data_dir: config.data_dir.clone(),
            audit_log: config.audit_log.clone(),
            slow_warnings,
        }
    }

    pub(super) async fn run(self) {
        tokio::join!(self.warn_while_slow(), self.warn_when_stuck());
    }

    async fn warn_while_slow(&self) {
        let (mut previous, mut slow_syncs) = (Duration::ZERO, 0);
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let last = self.store.sync_times().last;
            // The same time, to the nanosecond, is the same sync.
            if std::mem::replace(&mut previous, last) == last {
                continue;
            }
            slow_syncs = if last >= SLOW_SYNC { slow_syncs + 1 } else { 0 };
            if slow_syncs == SLOW_SYNCS_MIN {
                // The time of a sync includes the wait for the CPU after it.
                let cause = match self.raft.overload().is_delayed(clock::now()) {
                    true => "the disk is slow or this node is short of CPU time, which",
                    false => "the disk is slow, and",
                };
                tracing::warn!(
                    path = %self.data_dir.display(),
                    sync_ms = last.as_millis(),
                    "{cause} delays grants and elections"
                );
                self.slow_warnings.inc();
                slow_syncs = 0;
                tokio::time::sleep(SLOW_WARNING_INTERVAL).await;
            }
        }
    }

    async fn warn_when_stuck(&self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let age = self.raft.write_age();
            if age < STUCK_AFTER || running::has_just_resumed() {
                continue;
            }
            let is_store_working = self.store.sync_times().current < STUCK_AFTER;
            let path = self.audit_log.as_ref().filter(|_| is_store_working);
            let path = path.unwrap_or(&self.data_dir).display();
            tracing::warn!(%path, age_ms = age.as_millis(), "the disk is stuck: a write does not end");
            let noticed_at = clock::now();
            while self.raft.write_age() >= STUCK_AFTER {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
            let stuck_for = age + clock::now().saturating_duration_since(noticed_at);
            tracing::info!(%path, stuck_ms = stuck_for.as_millis(), "the disk works again");
        }
    }
}
