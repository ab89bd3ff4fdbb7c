//! The state of one lease, shared by its handle and the background task: its deadline, and whether it is lost.
//!
//! All of it changes in one step. Every observer (a future, the background task, an arriving renewal) therefore
//! comes to the same result, and a lease that one of them has found lost stays lost. Events are sent within this
//! step, so they are in order.

use std::convert::identity;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fencepost_core::limits::{TTL_MS_MAX, UNCLAIMED_LEASE_MS};
use tokio::sync::watch;

use super::lost::LockLost;
use super::stalls::Stalls;
use crate::base::clock::BootInstant;
use crate::base::error::Error;
use crate::base::events::{Event, EventKind, EventQueue};
use crate::base::loss_reason::LossReason;
use crate::base::outcome::AcquiredGrant;

/// A lease counts as lost a twentieth of its duration before its deadline, at most this long, so that the
/// holder can react.
pub(crate) const MARGIN_MAX: Duration = Duration::from_millis(100);

/// How long a healthy renewal may take, if the lease is long enough.
const RENEWAL_TIME_MAX: Duration = Duration::from_secs(1);

pub(crate) struct Lease {
    pub(crate) grant: AcquiredGrant,
    state: watch::Sender<LeaseState>,
    /// With the time at which the application got the lock. Empty before that, and without a listener.
    events: OnceLock<(Arc<EventQueue>, BootInstant)>,
    is_detached: AtomicBool,
}

#[derive(Debug, Clone)]
pub(crate) struct LeaseState {
    /// Until when the lease certainly lives. `None` if its start is not known and no renewal was acknowledged
    /// yet.
    pub(crate) safe_until: Option<BootInstant>,
    /// When the lease counts as lost, unless a renewal is acknowledged first.
    pub(crate) lost_at: BootInstant,
    /// The duration of the lease as of the grant or the last renewal.
    pub(crate) lease: Duration,
    /// The last failed renewal since then.
    cause: Option<Arc<Error>>,
    stalls: Stalls,
    /// When the hold reaches its maximum.
    maximum: Option<BootInstant>,
    /// The loss that the holder sees. The first one stays.
    lost: Option<LockLost>,
    /// Why the renewals have ended. They continue after the loss of a closing client, until the work has stopped.
    end: Option<LossReason>,
}

impl LeaseState {
    fn new(safe_until: BootInstant, lease: Duration) -> Self {
        Self {
            safe_until: Some(safe_until),
            lost_at: safe_until.minus(margin(lease)),
            lease,
            cause: None,
            stalls: Stalls::default(),
            maximum: None,
            lost: None,
            end: None,
        }
    }

    fn restart(&mut self, safe_until: BootInstant, lease: Duration) {
        *self = Self {
            maximum: self.maximum,
            lost: self.lost.take(),
            ..Self::new(safe_until, lease)
        };
    }

    pub(super) fn end(&self) -> Option<LossReason> {
        self.end
    }

    /// When the lock is lost, unless it is renewed or its maximum moves.
    pub(crate) fn ends_at(&self) -> BootInstant {
        self.before_maximum(self.lost_at)
    }

    fn before_maximum(&self, time: BootInstant) -> BootInstant {
        self.maximum.map_or(time, |maximum| maximum.min(time))
    }

    /// The [`safe_until`](Self::safe_until) of a lock that is not lost, or its maximum if that comes first.
    pub(crate) fn held_until(&self) -> Option<BootInstant> {
        let safe_until = self.safe_until.filter(|_| self.lost.is_none());
        safe_until.map(|until| self.before_maximum(until))
    }

    /// The longest notice that a healthy lease never reaches, even while its renewal is on the way.
    pub(crate) fn notice_max(&self) -> Duration {
        let renewal = (self.lease / 12).min(RENEWAL_TIME_MAX);
        self.lease - self.lease / 3 - margin(self.lease) - renewal
    }

    pub(crate) fn lost(&self) -> Option<&LockLost> {
        self.lost.as_ref()
    }

    /// The last failed renewal since the grant or the last acknowledged renewal.
    pub(crate) fn cause(&self) -> Option<&Arc<Error>> {
        self.lost
            .as_ref()
            .map_or(&self.cause, |lost| &lost.cause)
            .as_ref()
    }

    /// When the grant or the last acknowledged renewal was sent; `None` if that is not known.
    fn start(&self) -> Option<BootInstant> {
        self.safe_until.map(|until| until.minus(self.lease))
    }

    /// When to renew the lease: after a third of its duration, or immediately if its start is not known.
    pub(super) fn renew_at(&self, now: BootInstant) -> BootInstant {
        self.safe_until
            .map_or(now, |until| until.minus(self.lease - self.lease / 3))
    }
}

fn margin(lease: Duration) -> Duration {
    (lease / 20).min(MARGIN_MAX)
}

impl Lease {
    /// The lease of a grant whose answer arrived at `now`.
    pub(crate) fn new(grant: AcquiredGrant, now: BootInstant) -> Self {
        let lease = grant.lease;
        let known = grant
            .safe_until()
            .map(|until| LeaseState::new(until, lease))
            .filter(|state| now < state.lost_at);
        // The start is not known, or is so long ago that the lease may have expired. Only a renewal shows this.
        // Without one, the lease has certainly expired after its full duration from now.
        let state = known.unwrap_or_else(|| LeaseState {
            safe_until: None,
            ..LeaseState::new(now.plus(lease), lease)
        });
        let (state, _) = watch::channel(state);
        Self {
            grant,
            state,
            events: OnceLock::new(),
            is_detached: AtomicBool::new(false),
        }
    }

    /// Reports that a hold which began at `start` has acquired this lease, and from now on what happens to it.
    pub(crate) fn report_to(&self, events: &Arc<EventQueue>, start: BootInstant) {
        let state = self.state.borrow();
        let (_, now) = self
            .events
            .get_or_init(|| (Arc::clone(events), events.clock.now()));
        self.report(&state, EventKind::Acquired, identity, |_| now.since(start));
        self.report_end(&state);
    }

    fn report_end(&self, state: &LeaseState) {
        if let Some((lost, (_, acquired_at))) = state.lost().zip(self.events.get()) {
            let held = |now: BootInstant| now.since(*acquired_at);
            match lost.reason {
                LossReason::Released => self.report(state, EventKind::Released, identity, held),
                reason => {
                    let explain = |event: Event| Event {
                        loss_reason: Some(reason),
                        ..event.because(lost.clone())
                    };
                    self.report(state, EventKind::Lost, explain, held);
                }
            }
        }
    }

    /// `duration` gets the current time.
    fn report(
        &self,
        state: &LeaseState,
        kind: EventKind,
        explain: impl FnOnce(Event) -> Event,
        duration: impl FnOnce(BootInstant) -> Duration,
    ) {
        if let Some((events, _)) = self.events.get() {
            events.send(explain(Event {
                resource: Some(self.grant.resource.clone()),
                token: Some(self.grant.token),
                ttl: state.lease,
                ..Event::new(kind, duration(events.clock.now()))
            }));
        }
    }

    /// The state at `now`. The clock decides first: an expired lease is lost, even if a renewal succeeds later.
    pub(crate) fn state(&self, now: BootInstant) -> LeaseState {
        self.state
            .send_if_modified(|state| self.end_if_due(state, now));
        self.state.borrow().clone()
    }

    /// Returns whether this call has ended the lease.
    fn end_if_due(&self, state: &mut LeaseState, now: BootInstant) -> bool {
        let is_due = state.end.is_none() && state.ends_at() <= now;
        if is_due && state.ends_at() < state.lost_at {
            self.mark_lost_in(state, LossReason::MaximumHold, None);
        } else if is_due {
            let stall = state.stalls.explaining_a_loss(now, state.lease);
            self.mark_lost_in(state, LossReason::NotRenewed, stall);
        }
        is_due
    }

    /// Moves the maximum of the hold, unless the lock is lost at `now`.
    pub(super) fn set_maximum(&self, now: BootInstant, at: BootInstant) -> Result<(), LockLost> {
        let mut result = Ok(());
        self.state.send_modify(|state| {
            self.end_if_due(state, now);
            match &state.lost {
                Some(lost) => result = Err(lost.clone()),
                None => state.maximum = Some(at),
            }
        });
        result
    }

    /// Reports the lock as lost because the client closes. Its renewals continue.
    pub(super) fn ask_to_stop(&self, now: BootInstant) {
        self.state.send_modify(|state| {
            self.end_if_due(state, now);
            self.announce_loss(state, LossReason::Closed, None);
        });
    }

    /// How long the cluster may keep the grant without another renewal.
    pub(crate) fn longest_ttl(&self) -> Duration {
        let ttl = self.state.borrow().lease.max(self.grant.lease);
        // A grant from the queue does not name its TTL, and a renewal may have claimed it without a response.
        let needs_claim = self.grant.after_wait && self.grant.safe_until.is_none();
        match needs_claim && ttl == Duration::from_millis(UNCLAIMED_LEASE_MS) {
            true => Duration::from_millis(TTL_MS_MAX),
            false => ttl,
        }
    }

    /// Applies an acknowledged renewal, unless a later one was acknowledged first. Returns false, and changes nothing,
    /// if the lease was already lost.
    pub(super) fn apply_renewal(
        &self,
        now: BootInstant,
        safe_until: BootInstant,
        lease: Duration,
    ) -> bool {
        if self.state(now).end.is_some() {
            return false;
        }
        self.state.send_if_modified(|state| {
            let is_latest = state.end.is_none() && state.start() <= Some(safe_until.minus(lease));
            if is_latest {
                if state.lost.is_none() {
                    let left = |_| state.lost_at.since(now);
                    self.report(state, EventKind::Renewed, identity, left);
                }
                state.restart(safe_until, lease);
            }
            is_latest
        });
        self.state.borrow().end.is_none()
    }

    /// Shortens the lease, because a renewal with this TTL may arrive at any time from `now` on.
    pub(super) fn shorten(&self, now: BootInstant, ttl: Duration) {
        // A shorter lease has a smaller margin, which must not bring back an expired one.
        self.state(now);
        self.state.send_if_modified(|state| match state.safe_until {
            Some(until) if ttl < state.lease => {
                state.restart(until.min(now.plus(ttl)), ttl);
                true
            }
            _ => false,
        });
    }

    /// Makes the deadline unknown until the next renewal.
    pub(super) fn forget_deadline(&self) {
        self.state.send_modify(|state| state.safe_until = None);
    }

    /// Records a failed renewal, which says nothing about the lease itself.
    pub(super) fn record_failure(
        &self,
        now: BootInstant,
        sent: BootInstant,
        cause: &Arc<Error>,
        is_new: bool,
    ) {
        self.state.send_if_modified(|state| {
            // It explains no loss if it comes after the deadline, or a later renewal has succeeded.
            if now < state.lost_at && state.start() <= Some(sent) {
                state.cause = Some(Arc::clone(cause));
            }
            if is_new && state.lost.is_none() {
                let left = |now| state.lost_at.since(now);
                let explain = |event: Event| event.because(Error::clone(cause));
                self.report(state, EventKind::RenewalFailed, explain, left);
            }
            false
        });
    }

    /// See [`Stalls::attend`].
    pub(super) fn attend(&self, now: BootInstant, next: BootInstant) {
        self.state.send_if_modified(|state| {
            state.stalls.attend(now, next);
            false
        });
    }

    /// Marks the lease as lost. The first reason is kept.
    pub(crate) fn mark_lost(&self, reason: LossReason) {
        self.state.send_if_modified(|state| {
            let is_alive = state.end.is_none();
            if is_alive {
                self.mark_lost_in(state, reason, None);
            }
            is_alive
        });
    }

    /// Makes the client ignore the responses to renewals, which would otherwise release the grant of a ticket.
    pub(crate) fn mark_detached(&self) {
        self.is_detached.store(true, Ordering::Release);
    }

    pub(super) fn is_detached(&self) -> bool {
        self.is_detached.load(Ordering::Acquire)
    }

    fn mark_lost_in(&self, state: &mut LeaseState, reason: LossReason, stall: Option<Duration>) {
        (state.safe_until, state.end) = (None, Some(reason));
        self.announce_loss(state, reason, stall);
    }

    fn announce_loss(&self, state: &mut LeaseState, reason: LossReason, stall: Option<Duration>) {
        if state.lost.is_some() {
            return;
        }
        state.lost = Some(LockLost {
            resource: self.grant.resource.clone(),
            token: self.grant.token,
            reason,
            cause: state
                .cause
                .take()
                .filter(|_| reason == LossReason::NotRenewed),
            stall,
        });
        self.report_end(state);
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<LeaseState> {
        self.state.subscribe()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use fencepost_core::sequencer::Sequencer;
    use fencepost_core::token::Token;

    const TTL: Duration = Duration::from_secs(30);

    pub(in crate::leases) fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(1_000) + Duration::from_millis(ms))
    }

    /// A grant with token `index`, requested at `start` if that is known.
    pub(in crate::leases) fn granted(
        resource: &str,
        index: u64,
        lease: Duration,
        start: Option<BootInstant>,
    ) -> AcquiredGrant {
        let value = fencepost_core::token::TokenValue::new(65_536 + index).unwrap();
        let token = Token::new(value, 1, index);
        let resource: fencepost_core::resource::ResourceName = resource.parse().unwrap();
        AcquiredGrant {
            resource: resource.clone(),
            holder: "me".parse().unwrap(),
            token,
            sequencer: Sequencer {
                issuer: "test".parse().unwrap(),
                resource,
                token: token.value(),
            },
            lease,
            after_wait: false,
            replayed: start.is_none(),
            granted_at_unix_ms: 0,
            safe_until: start.map(|start| start.plus(lease)),
        }
    }

    #[test]
    fn a_lease_is_lost_shortly_before_its_deadline() {
        let lease = Lease::new(granted("a", 1, TTL, Some(at(0))), at(5));
        assert_eq!(lease.state(at(5)).safe_until, Some(at(30_000)));
        assert!(lease.state(at(29_899)).lost().is_none());
        let state = lease.state(at(29_900));
        assert_eq!(state.lost().unwrap().reason(), LossReason::NotRenewed);
        assert_eq!(state.safe_until, None);
    }

    #[test]
    fn a_late_renewal_does_not_restore_a_lost_lease() {
        let lease = Lease::new(granted("a", 1, TTL, Some(at(0))), at(5));
        // The state was not read since the lease expired, so the clock must decide before the renewal does.
        assert!(!lease.apply_renewal(at(31_000), at(59_000), TTL));
        assert!(lease.state(at(31_000)).lost().is_some());
        assert!(!lease.apply_renewal(at(31_000), at(59_000), TTL));
        assert!(lease.state(at(31_000)).lost().is_some());
    }

    #[test]
    fn the_first_loss_reason_is_kept() {
        let lease = Lease::new(granted("a", 1, TTL, Some(at(0))), at(5));
        lease.mark_lost(LossReason::Ended(fencepost_core::grant::EndedHow::Revoked));
        lease.mark_lost(LossReason::Released);
        let reason = lease.state(at(40_000)).lost().unwrap().reason();
        assert_eq!(
            reason,
            LossReason::Ended(fencepost_core::grant::EndedHow::Revoked)
        );
    }

    #[test]
    fn a_lease_with_an_unknown_start_has_no_deadline_before_its_renewal() {
        let nearly_expired = granted("a", 1, TTL, Some(at(0)));
        let two_seconds = granted("a", 1, Duration::from_secs(2), None);
        for (grant, received) in [(two_seconds, at(500)), (nearly_expired, at(29_950))] {
            let lease = Lease::new(grant, received);
            let state = lease.state(received);
            assert_eq!(state.safe_until, None);
            assert!(state.lost().is_none());
            assert_eq!(state.renew_at(received), received);
            assert!(lease.apply_renewal(received, received.plus(TTL), TTL));
            assert_eq!(lease.state(received).safe_until, Some(received.plus(TTL)));
        }
    }

    #[test]
    fn a_lease_that_is_never_renewed_is_lost() {
        let lease = Lease::new(granted("a", 1, Duration::from_secs(2), None), at(500));
        assert!(lease.state(at(2_399)).lost().is_none());
        assert!(lease.state(at(2_400)).lost().is_some());
    }
}
