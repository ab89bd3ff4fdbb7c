//! The handle of a held lock.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::thread;
use std::time::Duration;

use fencepost_core::grant::EndedHow;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::sequencer::Sequencer;
use fencepost_core::token::Token;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use super::renewer;
use crate::api::Client;
use crate::base::clock::BootInstant;
use crate::base::error::{Error, ErrorKind};
use crate::base::loss_reason::LossReason;
use crate::base::outcome::{AcquiredGrant, ReleaseOutcome};
use crate::leases::cleanup::{CleanupResult, Job, Request};
use crate::leases::lease::{Lease, LeaseState};
use crate::leases::limits::HoldLimits;
use crate::leases::lost::LockLost;
use crate::leases::schedule::LeaseId;

/// A held lock. The client renews its lease in the background, after each third of the TTL and then again
/// until a renewal succeeds. Renewals stop when the handle is [released](Self::release) or dropped, or when
/// the lock is [lost](Self::lost).
///
/// Send the [`token`](Self::token) or [`sequencer`](Self::sequencer) with every request to the resource. Only
/// they protect it: this process may be paused between a check of the lock and the following write.
///
/// A lost lock stays lost. The client never acquires it again by itself, and releases a grant whose renewal
/// succeeds too late.
#[must_use = "dropping the lock releases it"]
pub struct HeldLock {
    pub(super) client: Client,
    pub(super) lease: Arc<Lease>,
    pub(super) id: LeaseId,
    pub(super) ownership: Ownership,
    /// Set if it comes from a hold of several resources or of a shared lock.
    pub(super) why_not_detachable: Option<&'static str>,
    /// The default until the work starts.
    limits: HoldLimits,
}

/// Whether the handle still has to release its grant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ownership {
    Held,
    /// A release has begun.
    Released,
    /// The grant belongs to a ticket, or is left to expire.
    Detached,
}

impl HeldLock {
    pub(super) fn new(client: &Client, grant: AcquiredGrant) -> Self {
        let lease = Arc::new(Lease::new(grant, client.now()));
        let id = renewer::keep(client, Arc::clone(&lease));
        Self {
            client: client.clone(),
            lease,
            id,
            ownership: Ownership::Held,
            why_not_detachable: None,
            limits: HoldLimits::default(),
        }
    }

    /// The work starts now, and with it the minimum and the maximum hold.
    pub(super) fn start_work(&mut self, limits: HoldLimits) {
        self.limits = limits;
        let holds = &self.client.state.cleanup.minimum_holds;
        holds.insert(self.client.now(), self.token().value(), limits);
        if let Some(at_most) = limits.at_most {
            // A lock that is lost already needs no maximum.
            let _ = self.move_at_most(at_most);
        }
    }

    /// Counts the minimum and the maximum hold from now, because the work starts later than the hold has returned.
    pub(super) fn restart_work(&mut self) {
        let has_limit = self.has_minimum() || self.limits.at_most.is_some();
        if has_limit && self.check().is_ok() {
            self.start_work(self.limits);
        }
    }

    /// Ends the minimum hold, whatever its options are, because the work never starts.
    pub(super) fn cancel_work(&self) {
        let holds = &self.client.state.cleanup.minimum_holds;
        holds.remove(self.token().value());
    }

    fn has_minimum(&self) -> bool {
        self.limits.at_least.is_some()
    }

    /// Moves the [maximum hold](super::Hold::at_most) to `at_most` from now, also if there was none. Call it after each step
    /// of a job, so that a job that is stuck loses its lock. It does not contact the cluster, and the TTL stays.
    ///
    /// # Errors
    ///
    /// If the lock is lost.
    pub fn move_at_most(&self, at_most: Duration) -> Result<(), LockLost> {
        let (now, lease) = (self.client.now(), (self.id, &*self.lease));
        let renewer = &self.client.renewer;
        renewer.move_maximum(now, lease, now.plus(at_most))
    }

    /// Reports that the work has failed, so that releasing or dropping the lock frees it at once, in spite of a
    /// [minimum hold](super::Hold::at_least). A scheduler's retry can then run the job. A panic and the loss of the
    /// lock have the same effect. It does nothing with [`keep_after_failure`](super::Hold::keep_after_failure).
    ///
    /// A hold with [`release_on_mark_failed`](super::Hold::release_on_mark_failed) promises this call.
    /// [`run`](super::Hold::run) makes it by itself.
    ///
    /// ```no_run
    /// # use std::error::Error;
    /// # async fn work() -> Result<(), Box<dyn Error>> { Ok(()) }
    /// # async fn example(lock: fencepost::HeldLock) -> Result<(), Box<dyn Error>> {
    /// let result = lock.while_held(work()).await?;
    /// if result.is_err() {
    ///     lock.mark_failed();
    /// }
    /// lock.release().await?;
    /// result
    /// # }
    /// ```
    pub fn mark_failed(&self) {
        self.end_minimum();
    }

    /// As [`mark_failed`](Self::mark_failed). Returns whether the minimum hold has applied until now.
    pub(super) fn end_minimum(&self) -> bool {
        let holds = &self.client.state.cleanup.minimum_holds;
        self.has_minimum() && holds.end_after_failure(self.token().value())
    }

    /// The fencing token. It never changes, even after the lock is lost.
    #[must_use]
    pub fn token(&self) -> Token {
        self.lease.grant.token
    }

    /// Issuer, resource and token together, as a guard expects them.
    #[must_use]
    pub fn sequencer(&self) -> &Sequencer {
        &self.lease.grant.sequencer
    }

    /// The resource.
    #[must_use]
    pub fn resource(&self) -> &ResourceName {
        &self.lease.grant.resource
    }

    /// The holder.
    #[must_use]
    pub fn holder(&self) -> &Holder {
        &self.lease.grant.holder
    }

    /// The grant as it was acquired.
    #[must_use]
    pub fn grant(&self) -> &AcquiredGrant {
        &self.lease.grant
    }

    /// Until when the lease certainly lives, on the clock of [`Client::now`]: the time at which the last
    /// acknowledged renewal was sent, plus the lease. Until then the cluster grants the resource to no other holder,
    /// unless an operator revokes the grant with `--now`, or the same holder acquires the resource again. A renewal with a shorter
    /// [`ttl`](crate::Renewal::ttl) moves this time back, but only if this client sends it. It is never after the
    /// [maximum hold](super::Hold::at_most).
    ///
    /// `None` after the lock is lost. Also `None` before the first renewal if the start of the lease is not
    /// known, because the grant came from the queue or its response was repeated; see [`claimed`](Self::claimed).
    #[must_use]
    pub fn safe_until(&self) -> Option<BootInstant> {
        self.state().held_until()
    }

    /// Waits until [`safe_until`](Self::safe_until) differs from `known`, and returns it. It changes with each
    /// renewal, and when the lock is lost.
    pub async fn safe_until_changed(&self, known: Option<BootInstant>) -> Option<BootInstant> {
        let mut changes = self.lease.subscribe();
        let changed = |state: &LeaseState| {
            let current = state.held_until();
            (current != known).then_some(current)
        };
        wait_for(&mut changes, changed).await
    }

    /// How long the lease certainly still lives; zero if [`safe_until`](Self::safe_until) is `None`.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        let now = self.client.now();
        let safe_until = self.lease.state(now).held_until();
        safe_until.map_or(Duration::ZERO, |until| until.since(now))
    }

    /// How long it takes until the lock is [lost](Self::lost), unless it is renewed. That is up to 100 ms less than
    /// [`remaining`](Self::remaining).
    #[must_use]
    pub fn until_lost(&self) -> Duration {
        let now = self.client.now();
        let state = self.lease.state(now);
        match state.lost() {
            Some(_) => Duration::ZERO,
            None => state.ends_at().since(now),
        }
    }

    /// Checks the clock: returns an error if the lock is lost.
    ///
    /// # Errors
    ///
    /// The reason for the loss.
    pub fn check(&self) -> Result<(), LockLost> {
        self.state().lost().cloned().map_or(Ok(()), Err)
    }

    /// Why the last renewal failed; `None` if none has failed since the last one that succeeded. Use it to explain
    /// why the lease is [running out](Self::running_out). After a loss, this is [`LockLost::cause`].
    #[must_use]
    pub fn renewal_error(&self) -> Option<Arc<Error>> {
        self.state().cause().cloned()
    }

    fn state(&self) -> LeaseState {
        self.lease.state(self.client.now())
    }

    /// Completes when the lock is lost, before another holder can acquire it, even if no node can be reached.
    /// This happens a twentieth of the lease (at most 100 ms) before [`safe_until`](Self::safe_until). Each
    /// poll checks the clock first, so a loss during a suspension of the machine is noticed immediately.
    ///
    /// Two losses are only noticed at the next renewal: an operator revoked the grant, or the same holder
    /// acquired the resource in another process. Without `--now`, a revoked lock is kept until it is released or
    /// dropped, or until its lease ends.
    ///
    /// If the start of the lease is not known, the lease may expire before the first renewal arrives, so the
    /// guarantee begins when the lock is [claimed](Self::claimed). Without an acknowledged renewal, the lock is
    /// lost at the latest one lease after the response arrived.
    ///
    /// Any number of tasks may wait, and the future may outlive the handle.
    pub fn lost(&self) -> impl Future<Output = LockLost> + Send + use<> {
        let mut changes = self.lease.subscribe();
        let (lease, clock) = (
            Arc::clone(&self.lease),
            Arc::clone(&self.client.state.clock),
        );
        async move {
            let mut change = pin!(wait_for(&mut changes, |state| state.lost().cloned()));
            poll_fn(|context| {
                let state = lease.state(clock.now());
                match state.lost() {
                    Some(lost) => Poll::Ready(lost.clone()),
                    None => change.as_mut().poll(context),
                }
            })
            .await
        }
    }

    /// The longest time for [`running_out`](Self::running_out) that a healthy lease never reaches: a little less than the two
    /// thirds of the TTL that are left at each renewal, and always more than half of the TTL.
    #[must_use]
    pub fn notice_max(&self) -> Duration {
        self.state().notice_max()
    }

    /// Completes when less than `remaining` is left, because renewals fail or the [maximum hold](super::Hold::at_most) is
    /// near, or when the lock is lost. Use it to finish work in time. With more than [`notice_max`](Self::notice_max), it may
    /// also complete while renewals succeed.
    pub fn running_out(&self, remaining: Duration) -> impl Future<Output = ()> + Send + use<> {
        let mut changes = self.lease.subscribe();
        let (lease, clock) = (
            Arc::clone(&self.lease),
            Arc::clone(&self.client.state.clock),
        );
        async move {
            loop {
                changes.mark_unchanged();
                let state = lease.state(clock.now());
                let deadline = state.ends_at().minus(remaining);
                if state.lost().is_some() || deadline <= clock.now() {
                    return;
                }
                tokio::select! {
                    () = clock.sleep_until(deadline) => {}
                    // This future holds the lease, so the sender is alive.
                    _ = changes.changed() => {}
                }
            }
        }
    }

    /// Waits until [`safe_until`](Self::safe_until) is known. For most grants it is known immediately. A grant from
    /// the queue [usually](AcquiredGrant::safe_until) has to be claimed by its first renewal, which the client sends
    /// immediately. [`Client::hold`] has already waited for that.
    ///
    /// # Errors
    ///
    /// If the lock is lost first.
    pub async fn claimed(&self) -> Result<BootInstant, LockLost> {
        let mut changes = self.lease.subscribe();
        let known = wait_for(&mut changes, LeaseState::held_until);
        tokio::select! {
            biased;
            lost = self.lost() => Err(lost),
            safe_until = known => Ok(safe_until),
        }
    }

    /// Runs `work` while the lock is held, and drops it when the lock is lost.
    ///
    /// # Errors
    ///
    /// The reason for the loss. Requests that `work` had already sent may still arrive. The guard rejects them
    /// if a newer holder has written.
    pub async fn while_held<W: Future>(&self, work: W) -> Result<W::Output, LockLost> {
        tokio::select! {
            biased;
            lost = self.lost() => Err(lost),
            output = work => Ok(output),
        }
    }

    /// Releases the lock and returns the outcome. Renewals stop immediately. If the future is dropped, the release
    /// continues in the background. Within a [minimum hold](super::Hold::at_least), `Released` means that the lease ends
    /// with it. After [`detach`](Self::detach) has returned a ticket, this does nothing and returns `Released`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Lost`] if the lock was lost, also if only the release shows that it was revoked or superseded. An
    /// expiry that only the release shows is no error, because the work has ended within the lease.
    ///
    /// Another kind if no node answered in time. The client then goes on trying in the background, for one TTL.
    pub async fn release(mut self) -> Result<ReleaseOutcome, Error> {
        self.end().await.map_err(LockLost::into_release_error)?
    }

    /// As [`release`](Self::release), with a loss as the outer error.
    pub(super) async fn end(&mut self) -> Result<Result<ReleaseOutcome, Error>, LockLost> {
        let known_loss = self.loss();
        if known_loss.is_some() {
            self.mark_failed();
        }
        let result = self.give_back().await;
        match known_loss.or_else(|| self.eviction(result.as_ref().ok()?)) {
            Some(lost) => Err(lost),
            None => Ok(result),
        }
    }

    /// Returns the loss, unless this process has ended the hold.
    pub(super) fn loss(&self) -> Option<LockLost> {
        let lost = self.check().err();
        lost.filter(|lost| lost.reason != LossReason::Released)
    }

    /// Returns the loss if `outcome` shows that the lock was taken away before its lease ended.
    fn eviction(&self, outcome: &ReleaseOutcome) -> Option<LockLost> {
        let ReleaseOutcome::Ended(ended) = outcome else {
            return None;
        };
        let reason = LossReason::Ended(ended.how);
        reason.is_eviction().then(|| self.reported_loss(reason))
    }

    /// The loss that a response of the cluster has shown, after the renewals had ended.
    pub(super) fn reported_loss(&self, reason: LossReason) -> LockLost {
        LockLost {
            resource: self.resource().clone(),
            token: self.token(),
            reason,
            cause: None,
            stall: None,
        }
    }

    /// Releases the grant, and reports no loss. That is enough for a lock that no work has used.
    pub(super) async fn give_back(&mut self) -> Result<ReleaseOutcome, Error> {
        if self.ownership == Ownership::Detached {
            return Ok(ReleaseOutcome::Released);
        }
        self.ownership = Ownership::Released;
        let mut busy = Some(self.client.renewer.busy());
        let (_, renewing) = self.client.renewer.remove(self.id);
        // The runtime of the renewals may shut down in the meantime. That of the caller runs.
        for runtime in [renewing, Handle::try_current().ok()] {
            let (caller, result) = oneshot::channel();
            self.start_release(Some(caller), runtime.as_ref());
            busy.take();
            if let Some(result) = result.await.ok().and_then(Result::transpose) {
                return result;
            }
        }
        Err(Error::new("release", ErrorKind::UnknownOutcome).with_effect(true))
    }

    fn start_release(
        &self,
        caller: Option<oneshot::Sender<CleanupResult>>,
        runtime: Option<&Handle>,
    ) {
        // A lease that has expired unnoticed was lost, not released.
        if self.check().is_ok() {
            self.lease.mark_lost(LossReason::Released);
        }
        let minimum_holds = &self.client.state.cleanup.minimum_holds;
        minimum_holds.mark_finished(self.token().value());
        let job = Job {
            timeout: Some(self.client.timeout),
            caller,
            ..self.release_job()
        };
        self.client.clean_up(job, runtime);
    }

    pub(super) fn release_job(&self) -> Job {
        let request = Request::Release(self.lease.grant.renewal());
        Job::new(request, self.lease.longest_ttl())
    }
}

/// Waits until `select` returns a value for the lease state.
async fn wait_for<T>(
    changes: &mut watch::Receiver<LeaseState>,
    select: impl Fn(&LeaseState) -> Option<T>,
) -> T {
    loop {
        if let Some(value) = select(&changes.borrow_and_update()) {
            return value;
        }
        if changes.changed().await.is_err() {
            // Unreachable: the callers hold the lease, and with it the sender.
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for HeldLock {
    fn drop(&mut self) {
        if self.ownership != Ownership::Held {
            return;
        }
        let _busy = self.client.renewer.busy();
        let (was_kept, runtime) = self.client.renewer.remove(self.id);
        let loss = self.loss().map(|lost| lost.reason);
        if loss.is_some() || thread::panicking() {
            self.mark_failed();
        }
        let may_be_live = match loss {
            // A revoked grant waits for this release.
            Some(
                LossReason::RuntimeStopped
                | LossReason::Closed
                | LossReason::Ended(EndedHow::Revoked),
            ) => true,
            // The background task has released it, but may have kept its minimum hold.
            Some(LossReason::NotRenewed | LossReason::MaximumHold) => self.has_minimum(),
            _ => false,
        };
        if was_kept || may_be_live {
            self.start_release(None, runtime.as_ref());
        }
    }
}

impl fmt::Debug for HeldLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeldLock")
            .field("sequencer", self.sequencer())
            .field("holder", self.holder())
            .field("safe_until", &self.safe_until())
            .finish_non_exhaustive()
    }
}
