//! Reports the tokens that monitored guards admit to their issuer.

use std::time::Duration;

use fencepost_core::guard::monitoring::Monitor;
use fencepost_core::sequencer::Sequencer;

use super::Client;
use super::register::ReportOutcome;

/// The delay between two reports. Marks increase with every grant, and only the highest matters.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The result of the last report, so that repeated failures are logged once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LastReport {
    Answered,
    Foreign,
    Failed,
}

impl Client {
    /// Reports the highest token that a monitored guard has admitted to the issuer, at most once a second. If
    /// the token was never issued, the monitor counts and logs it.
    ///
    /// This runs forever: spawn it, and abort the task when the service stops. A failed report is retried after
    /// a second, and never delays a write.
    ///
    /// ```no_run
    /// # use std::sync::Arc;
    /// # use fencepost::{Client, guard::monitoring::Monitor};
    /// # fn example(client: Client, monitor: Arc<Monitor>) {
    /// tokio::spawn(async move { client.report_admitted(&monitor).await });
    /// # }
    /// ```
    pub async fn report_admitted(&self, monitor: &Monitor) {
        let mut highest = monitor.feedback();
        let mut last = LastReport::Answered;
        loop {
            let sequencer = highest.borrow_and_update().clone();
            if let Some(sequencer) = sequencer {
                last = self.report_once(monitor, &sequencer, last).await;
                tokio::time::sleep(REPORT_INTERVAL).await;
            }
            // The sender lives as long as the monitor, which this function borrows.
            if last != LastReport::Failed && highest.changed().await.is_err() {
                return;
            }
        }
    }

    async fn report_once(
        &self,
        monitor: &Monitor,
        sequencer: &Sequencer,
        last: LastReport,
    ) -> LastReport {
        match self.report(sequencer).await {
            Ok(ReportOutcome::Fine { .. }) => LastReport::Answered,
            Ok(ReportOutcome::Ahead(ahead)) => {
                monitor.record_ahead(sequencer, ahead.last_token);
                LastReport::Answered
            }
            Ok(ReportOutcome::Foreign { expected }) => {
                if last != LastReport::Foreign {
                    let (guard, issuer) = (monitor.name().to_owned(), sequencer.issuer.clone());
                    self.state.log.write(move || {
                        tracing::warn!(guard, %issuer, %expected, "a guard reports its tokens to a cluster that did not issue them");
                    });
                }
                LastReport::Foreign
            }
            Err(error) => {
                if last != LastReport::Failed {
                    let guard = monitor.name().to_owned();
                    self.state.log.write(move || {
                        tracing::warn!(guard, %error, "could not report a token to its issuer; retrying");
                    });
                }
                LastReport::Failed
            }
        }
    }
}
