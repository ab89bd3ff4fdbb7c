//! A hold that waits without a time limit, as the candidate of a leader election does.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tracing::warn;

use super::{HeldLock, Hold, HoldError};
use crate::base::clock::BootInstant;
use crate::base::error::Error;

/// The delay before another attempt.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How often the hold logs that it fails.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The future of [`Hold::until_held`].
#[must_use = "a hold does nothing unless awaited"]
pub struct UntilHeld {
    pub(super) hold: Hold,
    /// `None` before the first poll.
    campaign: Option<BoxFuture<'static, Result<HeldLock, Error>>>,
}

impl Future for UntilHeld {
    type Output = Result<HeldLock, Error>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { hold, campaign } = self.get_mut();
        let campaign = campaign.get_or_insert_with(|| {
            let (client, campaign) = (hold.client.clone(), Box::pin(hold.clone().campaign()));
            Box::pin(async move { client.unless_closed("acquire", campaign).await })
        });
        campaign.as_mut().poll(context)
    }
}

impl fmt::Debug for UntilHeld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("UntilHeld").field(&self.hold).finish()
    }
}

impl Hold {
    /// Waits until the resource is acquired, without a time limit, through elections and outages. The client
    /// rejoins the queue whenever it has to. A configured [wait](Self::wait) applies to each time in the queue.
    ///
    /// If the cluster cannot be reached, the client logs a warning every minute, and a listener hears
    /// [`NotAcquired`](crate::EventKind::NotAcquired) after each timeout. Dropping the future is safe: the client leaves the queue.
    ///
    /// # Errors
    ///
    /// Errors that a retry cannot fix.
    pub fn until_held(self) -> UntilHeld {
        UntilHeld {
            hold: self,
            campaign: None,
        }
    }

    async fn campaign(mut self) -> Result<HeldLock, Error> {
        if self.wait.is_zero() {
            self.wait = Duration::from_millis(fencepost_core::limits::WAIT_MS_MAX);
        }
        let pending = self.begin();
        let mut result = tokio::select! {
            biased;
            result = self.acquire_until_held() => result,
            never = pending.report_outages(&self.client) => never,
        };
        match &mut result {
            Ok(lock) => {
                pending.acquired(lock);
                lock.start_work(self.limits);
            }
            Err(error) => pending.failed(error),
        }
        result
    }

    async fn acquire_until_held(&self) -> Result<HeldLock, Error> {
        // All attempts have the same name, so that a later one takes over a grant whose response was lost.
        let holder = self.prepare()?;
        let mut next_warning = BootInstant::from_boot(Duration::ZERO);
        let mut is_nested = false;
        loop {
            let result = self.acquire(&holder).await;
            is_nested = is_nested || self.warn_if_nested(&result, || self.is_held_here(&holder));
            match result {
                Ok(lock) => return Ok(lock),
                Err(HoldError::Failed(error)) if !error.may_retry() => return Err(error),
                Err(HoldError::Failed(error)) => {
                    let (now, log) = (self.client.now(), &self.client.state.log);
                    if now >= next_warning {
                        let line = move |resource: &str| {
                            warn!(resource, %error, "cannot acquire the resource; retrying");
                        };
                        log.write_combined("a hold is retried", self.resource.as_str(), line);
                        next_warning = now.plus(WARNING_INTERVAL);
                    }
                }
                // The wait is over, or another client with the same holder name has taken the resource over. The
                // delay keeps two such clients from superseding each other in a busy loop.
                Err(_) => {}
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
