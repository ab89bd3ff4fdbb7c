//! Closes a client: ends the holds that wait, asks running work to stop, and waits for both.

use std::pin::Pin;
use std::time::Duration;

use fencepost_core::token::Token;
use tracing::warn;

use super::Client;
use crate::base::error::{Error, ErrorKind};

/// How often a closing client checks whether the work has stopped. The check makes no call.
const WORK_CHECK_INTERVAL: Duration = Duration::from_millis(2);

impl Client {
    /// Shuts this client and all its clones down, for example after SIGTERM:
    ///
    /// 1. Holds that have no lock yet leave their queues. They fail with [`ErrorKind::Closed`], as do watches and all
    ///    later calls, including [`admit`](Self::admit). Only renewals and releases still work.
    /// 2. Each held lock counts as lost, with [`LossReason::Closed`](crate::LossReason::Closed), so that its work stops.
    ///    **The client keeps renewing it** until it is released or dropped, for at most the
    ///    [timeout](crate::Options::timeout). If the work still runs then, the client logs a warning, and lets the lease
    ///    expire.
    /// 3. It waits for the releases, as [`finish`](Self::finish) does.
    ///
    /// First release the locks of the calling task, and drop its pending holds, or this waits for them until the timeout.
    /// If the future is dropped, the client stays closed, and renews the remaining locks until they are released.
    ///
    /// ```no_run
    /// # async fn example(client: fencepost::Client, sigterm: impl Future) {
    /// sigterm.await;
    /// client.close().await;
    /// # }
    /// ```
    pub async fn close(&self) {
        self.close_except(|_| false).await;
    }

    /// As [`close`](Self::close), but does not wait for the locks that `is_spared` accepts, and keeps renewing them. This is
    /// for Python, whose blocks can close their own client, and is not a stable interface.
    #[doc(hidden)]
    pub async fn close_except(&self, is_spared: impl Fn(Token) -> bool) {
        self.state.closing.begin();
        self.renewer.state().schedule.ask_to_stop(self.now());
        let stopped = async {
            while !self.renewer.is_idle(&is_spared) {
                tokio::time::sleep(WORK_CHECK_INTERVAL).await;
            }
        };
        if tokio::time::timeout(self.timeout, stopped).await.is_err() {
            for resource in self.renewer.let_expire(&is_spared) {
                let line = |resource: &str| {
                    warn!(%resource, "the client is closed while work still runs under this lock, which stays until its lease expires");
                };
                let log = &self.state.log;
                log.write_combined("work outlasts the client", resource.as_str(), line);
            }
        }
        self.finish().await;
    }

    /// Awaits `work`, but drops it when the client is closed. It is boxed, because this future would otherwise have twice
    /// its size.
    pub(crate) async fn unless_closed<T, E: From<Error>>(
        &self,
        operation: &'static str,
        work: Pin<Box<impl Future<Output = Result<T, E>>>>,
    ) -> Result<T, E> {
        let error = || Error::new(operation, ErrorKind::Closed);
        // `close` waits until the work is dropped, and so has queued its cleanup.
        let _busy = self.renewer.busy();
        let closing = &self.state.closing;
        if closing.has_begun() {
            return Err(error().into());
        }
        match closing.unless_begun(work).await {
            Some(Ok(value)) => Ok(value),
            // On another thread, closing can also make the work fail, because its new lease is lost at once.
            Some(Err(failure)) if !closing.has_begun() => Err(failure),
            Some(Err(_)) | None => Err(error().with_effect(true).into()),
        }
    }
}
