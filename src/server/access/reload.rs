//! Applies changes of the access file, with the reloader that certificates use too.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use fencepost_core::input_file;
use fencepost_tls::reload::{Reload, Reloader};
use tokio::sync::watch;

use super::{AccessControl, AccessRules};

/// How often a node reads its access file.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// How long reading the access file may take before this is reported.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

impl AccessControl {
    /// Applies each change of the file, until the future is dropped. If the new contents have a mistake, the
    /// old rules stay.
    pub async fn reload(self) -> ! {
        self.log_warnings();
        loop {
            let (is_reading, reads) = watch::channel(false);
            let file = AccessFile {
                access: self.clone(),
                is_reading,
            };
            let used = ParsedFile(self.current());
            let error = match Reloader::start("fencepost-access", RELOAD_INTERVAL, file, used) {
                Ok(_reloader) => {
                    self.report_hangs(reads, READ_TIMEOUT).await;
                    "its thread panicked".to_owned()
                }
                Err(error) => format!("cannot start a thread: {error}"),
            };
            self.reload_failures.inc();
            tracing::error!(path = %self.path.display(), %error, "cannot reload the access file: the old rules stay");
            tokio::time::sleep(RELOAD_INTERVAL).await;
        }
    }

    fn log_warnings(&self) {
        for warning in &self.current().warnings {
            tracing::warn!(path = %self.path.display(), %warning, "an entry of the access file has no effect");
        }
    }

    /// Counts a failure for each `timeout` that a read takes. Returns when the reading thread has ended.
    async fn report_hangs(&self, mut is_reading: watch::Receiver<bool>, timeout: Duration) {
        loop {
            match tokio::time::timeout(timeout, is_reading.changed()).await {
                Ok(Err(_)) => return,
                Err(_) if *is_reading.borrow() => {
                    self.has_failed.store(true, Ordering::Relaxed);
                    self.reload_failures.inc();
                    tracing::error!(path = %self.path.display(), "reading the access file hangs: the old rules stay");
                }
                Ok(Ok(())) | Err(_) => {}
            }
        }
    }
}

struct AccessFile {
    access: AccessControl,
    is_reading: watch::Sender<bool>,
}

/// Rules that are equal if they come from the same text.
#[derive(Clone)]
struct ParsedFile(Arc<AccessRules>);

impl PartialEq for ParsedFile {
    fn eq(&self, other: &Self) -> bool {
        self.0.hash == other.0.hash
    }
}

impl Reload for AccessFile {
    type Contents = ParsedFile;
    type Error = String;

    fn read(&mut self) -> Result<ParsedFile, String> {
        let path = &self.access.path;
        self.is_reading.send_replace(true);
        let regular = input_file::require_regular(path).map_err(|error| error.to_string());
        let rules = regular.and_then(|()| AccessRules::load(path));
        self.is_reading.send_replace(false);
        let rules = rules.inspect_err(|_| self.access.reload_failures.inc())?;
        Ok(ParsedFile(Arc::new(rules)))
    }

    fn apply(&mut self, ParsedFile(rules): &ParsedFile) -> Result<(), String> {
        let path = self.access.path.display();
        tracing::info!(%path, "loaded the changed access file");
        self.access.hash.set(rules.hash);
        self.access.rules.send_replace(Arc::clone(rules));
        self.access.log_warnings();
        Ok(())
    }

    fn report(&mut self, result: Result<(), String>, _is_new: bool) {
        (self.access.has_failed).store(result.is_err(), Ordering::Relaxed);
        if let Err(error) = result {
            let path = self.access.path.display();
            tracing::error!(%path, %error, "cannot use the changed access file: the old rules stay");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::Metrics;

    #[tokio::test]
    async fn a_read_that_hangs_is_a_failure_and_a_pause_between_reads_is_not() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "[ops]").unwrap();
        let metrics = Metrics::new("issuer", 1);
        let access = AccessControl::open(file.path(), &metrics, None).unwrap();
        let timeout = Duration::from_millis(1);
        for is_reading in [false, true] {
            let (_thread, reads) = watch::channel(is_reading);
            let mut reports = std::pin::pin!(access.report_hangs(reads, timeout));
            // The first poll starts the timeout, and the second one finds it elapsed.
            for _ in 0..2 {
                assert!(futures_util::FutureExt::now_or_never(&mut reports).is_none());
                tokio::time::sleep(5 * timeout).await;
            }
            let text = metrics.encode(Vec::new());
            let has_failed = !text.contains("fencepost_access_reload_failures_total 0");
            assert_eq!(has_failed, is_reading);
        }
    }
}
