//! Tells an outage from a busy lock at the end of a wait.

use fencepost_core::grant::LeftHow;

use super::HoldError;
use crate::api::Client;
use crate::base::clock::BootInstant;
use crate::base::error::{Error, ErrorKind};

impl Client {
    /// Awaits `acquisition`, whose wait ends at `deadline`. If the client's calls fail at that time or later, it reports
    /// that outage in place of a refusal. The holder may have finished meanwhile and only failed to release the lock, so a
    /// job that skips a busy lock would not run at all.
    ///
    /// Each hold does this by itself. It is public for the `fencepost` command, and is not a stable interface.
    #[doc(hidden)]
    pub async fn unless_in_outage<T>(
        &self,
        deadline: BootInstant,
        acquisition: impl Future<Output = Result<T, HoldError>>,
    ) -> Result<T, HoldError> {
        let has_wait = self.now() < deadline;
        let result = acquisition.await;
        let is_busy = matches!(
            result,
            Err(HoldError::HeldByOther { .. }
                | HoldError::LeftQueue {
                    how: LeftHow::WaitedOut,
                    ..
                })
        );
        if !has_wait || !is_busy {
            return result;
        }
        let outage = self
            .state
            .view()
            .last_failure
            .outage_since(deadline)
            .cloned();
        if outage.is_none() {
            return result;
        }
        let error = Error::new("acquire", ErrorKind::Unavailable);
        Err(error.with_cause(outage, self.leader()).into())
    }
}
