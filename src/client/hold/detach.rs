//! Ends a hold without releasing its lock: turns it into a ticket, or lets it expire.

use std::sync::Arc;

use fencepost_core::grant::Ttl;
use tokio::runtime::Handle;

use super::handle::{HeldLock, Ownership};
use crate::api::ticket::Ticket;
use crate::base::error::Error;
use crate::base::loss_reason::LossReason;
use crate::base::outcome::{AcquiredGrant, RenewOutcome, Renewal};
use crate::leases::lost::LockLost;
use crate::leases::schedule::longest_resend_delay;
use crate::transport::method::Renew;

/// Why a lock was not [detached](HeldLock::detach).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DetachError {
    /// The lock was lost, or detached before.
    #[error(transparent)]
    Lost(#[from] LockLost),
    /// This lock cannot be detached, or the call has failed.
    #[error(transparent)]
    Failed(#[from] Error),
}

impl DetachError {
    /// Returns whether the same job can succeed if it runs again later, with a new hold.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Lost(lost) => lost.is_temporary(),
            Self::Failed(error) => error.is_temporary(),
        }
    }
}

impl HeldLock {
    /// Ends this hold without releasing the resource, and returns a *ticket*: one line of text, with which another
    /// process can [resume](crate::Client::resume) the lock within `keep`. After that time, the lock expires.
    ///
    /// ```no_run
    /// # use fencepost::{Client, grant::Ttl};
    /// # async fn enqueue(_: &str) {}
    /// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut lock = client.hold(&"datasets/7".parse()?).await?;
    /// let ticket = lock.detach(Ttl::from_ms(600_000)?).await?;
    /// enqueue(&ticket).await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Finish your writes first: the handle counts as released from now on, and dropping or releasing it has no effect on
    /// the ticket. Waiters keep their positions. To give the ticket up, call
    /// [`release_ticket`](crate::Client::release_ticket).
    ///
    /// # Errors
    ///
    /// Nothing changes if the lock is lost, comes from [`hold_all`](crate::Client::hold_all) or a shared lock, or is
    /// within its [minimum hold](super::Hold::at_least). After any other error, or if the future is dropped, the hold
    /// has ended and the client releases the lock in the background.
    pub async fn detach(&mut self, keep: Ttl) -> Result<String, DetachError> {
        self.check()?;
        self.check_detachable()?;
        let renewer = Arc::clone(&self.client.renewer);
        let _busy = renewer.busy();
        let runtime = self.stop_renewing();
        self.ownership = Ownership::Released;
        let on_drop = ReleaseOnDrop {
            lock: self,
            keep,
            runtime,
        };
        let lock = &mut *on_drop.lock;
        // The lease may have been lost since the check, and its release may be on the way.
        if let Err(lost) = lock.check()
            && lost.reason != LossReason::Released
        {
            return Err(lost.into());
        }
        let renewals = [Renewal {
            ttl: Some(keep),
            ..lock.grant().renewal()
        }];
        // A silent node must leave time to reach another one before the lease ends.
        let patience = longest_resend_delay(lock.lease.state(lock.client.now()).lease);
        let attempts = lock.client.attempts::<Renew>().with_patience(patience);
        let outcomes = lock.client.renew_with(attempts, &renewals).await;
        let outcomes = outcomes.map_err(|error| error.for_operation("detach", false))?;
        let reason = match outcomes[0] {
            RenewOutcome::Renewed { .. } => {
                lock.ownership = Ownership::Detached;
                lock.client.renewer.forget_ttls(lock.token().value());
                let ticket = Ticket::new(lock.sequencer().clone(), lock.holder().clone());
                return Ok(ticket.to_string());
            }
            RenewOutcome::Ended(ended) => LossReason::Ended(ended.how),
            RenewOutcome::Unknown => LossReason::Unknown,
        };
        Err(DetachError::Lost(lock.reported_loss(reason)))
    }

    /// Stops the renewals, and leaves the resource locked until the lease expires. Use it if work that you cannot stop
    /// still runs. Returns the grant, with the lease of its last renewal, which you can still
    /// [renew](crate::Client::renew) or [release](crate::Client::release).
    ///
    /// If the lease has already run out on this client, its release may be on the way.
    pub fn let_expire(mut self) -> AcquiredGrant {
        let state = self.lease.state(self.client.now());
        self.stop_renewing();
        self.ownership = Ownership::Detached;
        AcquiredGrant {
            lease: state.lease,
            safe_until: state.safe_until,
            ..self.grant().clone()
        }
    }

    /// Ends the hold in this process. Returns the runtime for a release.
    fn stop_renewing(&self) -> Option<Handle> {
        // In this order, because the renewer releases a grant that it finds lost, or renewed and no longer held.
        self.lease.mark_detached();
        let (_, runtime) = self.client.renewer.remove(self.id);
        self.lease.mark_lost(LossReason::Released);
        runtime
    }

    /// Fails if [`detach`](Self::detach) would refuse this lock. This is for Python, and is not a stable interface.
    #[doc(hidden)]
    pub fn check_detachable(&self) -> Result<(), Error> {
        if let Some(why) = self.why_not_detachable {
            return Err(Error::invalid("detach", "lease", why.to_owned()));
        }
        let minimum_holds = &self.client.state.cleanup.minimum_holds;
        let now = self.client.now();
        let why = match minimum_holds.end(now, self.token().value()) {
            Some(end) => format!(
                "its minimum hold lasts another {} ms, and would not move with the ticket",
                end.since(now).as_millis()
            ),
            None => return Ok(()),
        };
        Err(Error::invalid("detach", "lease", why))
    }
}

/// Releases the grant unless it has become a ticket.
struct ReleaseOnDrop<'a> {
    lock: &'a mut HeldLock,
    keep: Ttl,
    runtime: Option<Handle>,
}

impl Drop for ReleaseOnDrop<'_> {
    fn drop(&mut self) {
        if self.lock.ownership != Ownership::Detached {
            let mut job = self.lock.release_job();
            // The last renewal may still arrive.
            job.lifetime = job.lifetime.max(self.keep.as_duration());
            self.lock.client.clean_up(job, self.runtime.as_ref());
        }
    }
}
