//! The schedule of renewals for all leases of one client. It does no I/O, and callers pass the current time.
//!
//! The schedule contains the next event of each lease: its renewal, or the time at which it is lost. Leases
//! that are due at almost the same time are renewed in one batch, and stay synchronized after that. Thousands
//! of leases therefore need only a few messages per second.
//!
//! Renewals can overlap: if a response is late, the client sends the next renewal and still waits for the
//! earlier responses. Any response that arrives before the lease is lost extends it, so leases also survive
//! on a slow link.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fencepost_core::grant::EndedHow;
use fencepost_core::limits::RENEWALS_PER_COMMAND_MAX;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::Token;

use super::lease::Lease;
use super::lost::LockLost;
use super::sent_ttls::SentTtls;
use crate::base::clock::BootInstant;
use crate::base::error::{Error, ErrorKind};
use crate::base::loss_reason::LossReason;
use crate::base::outcome::{RenewOutcome, Renewal};

/// How much earlier than scheduled a lease may be renewed to share a batch. The limit for each lease is a
/// twelfth of its duration.
const BATCH_WINDOW: Duration = Duration::from_millis(250);
/// The delay after a failed renewal, for example during an election; at most a sixth of the lease duration.
/// Each attempt goes to the next node, so it takes about 100 ms to try all three nodes of a cluster.
const RETRY_DELAY: Duration = Duration::from_millis(30);
/// The delay after an error that a retry is unlikely to fix, or that reports overload. The client still
/// retries until the lease is lost.
const SLOW_RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long to wait for a response before sending the next renewal. The delay doubles with each renewal
/// without a response, up to a sixth of the lease duration, and is at least 50 ms.
const RESEND_DELAY: Duration = Duration::from_secs(1);
const RESEND_DELAY_MIN: Duration = Duration::from_millis(50);
/// The client avoids a silent node this long before the next renewal, so that this renewal goes to another node. The two
/// events have separate timers, and that of the renewal is started earlier and is more exact.
const AVOIDANCE_LEAD: Duration = Duration::from_millis(10);

const REVOKED: LossReason = LossReason::Ended(EndedHow::Revoked);

/// Identifies a lease of this client. Later leases have higher ids.
pub(crate) type LeaseId = u64;

#[derive(Default)]
pub(crate) struct Schedule {
    leases: BTreeMap<LeaseId, Entry>,
    due: BTreeSet<(BootInstant, LeaseId)>,
    /// The latest grant for each resource and holder. It supersedes earlier grants.
    newest: BTreeMap<(ResourceName, Holder), LeaseId>,
    last_id: LeaseId,
    pub(super) sent_ttls: SentTtls,
    is_closed: bool,
    /// Grants that a cluster in memory has revoked. Their responses may still be on the way.
    #[cfg(feature = "testing")]
    revoked: BTreeSet<Token>,
}

struct Entry {
    lease: Arc<Lease>,
    renew_at: BootInstant,
    /// The number of renewals sent since the last response.
    unanswered: u32,
    /// The time of this entry in `due`.
    next: BootInstant,
}

impl Entry {
    /// How long to wait for a response before sending the next renewal.
    fn resend_delay(&self, lease: Duration) -> Duration {
        let doubled = RESEND_DELAY.saturating_mul(1 << self.unanswered.min(20));
        doubled.min(longest_resend_delay(lease))
    }
}

/// How long a renewal of this lease may stay without a response before the client sends another.
pub(crate) fn longest_resend_delay(lease: Duration) -> Duration {
    (lease / 6).max(RESEND_DELAY_MIN)
}

pub(crate) struct RenewalBatch {
    pub(crate) ids: Vec<LeaseId>,
    pub(crate) renewals: Vec<Renewal>,
    /// A lease may leave the schedule while its renewal is on the way.
    leases: Vec<Arc<Lease>>,
    sent: BootInstant,
    /// When the last lease of the batch is lost if no renewal succeeds.
    pub(crate) lost_at: BootInstant,
    /// If the node does not respond within this time, further renewals avoid it.
    pub(crate) patience: Duration,
    /// The timeout of the call, which is never shorter than the time until `lost_at`.
    pub(crate) timeout: Duration,
    /// A call can be late and then fail, which is one event.
    has_failed: AtomicBool,
}

impl RenewalBatch {
    /// Returns two batches that share the leases of this one.
    pub(crate) fn halves(&self) -> [Self; 2] {
        let middle = self.ids.len() / 2;
        [0..middle, middle..self.ids.len()].map(|half| Self {
            ids: self.ids[half.clone()].to_vec(),
            renewals: self.renewals[half.clone()].to_vec(),
            leases: self.leases[half].to_vec(),
            has_failed: AtomicBool::new(false),
            ..*self
        })
    }
}

#[derive(Default)]
pub(crate) struct DueWork {
    pub(crate) batches: Vec<RenewalBatch>,
    /// Grants whose lease has expired on this client. The caller releases them, because the cluster may have
    /// renewed them without the response arriving. Each has its longest TTL.
    pub(crate) expired: Vec<(Renewal, Duration)>,
    /// The same for holds that have reached their maximum.
    pub(crate) overdue: Vec<(Renewal, Duration)>,
}

impl Schedule {
    pub(super) fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    pub(super) fn tokens(&self) -> impl Iterator<Item = Token> {
        self.leases.values().map(|entry| entry.lease.grant.token)
    }

    pub(super) fn next(&self) -> Option<BootInstant> {
        self.due.first().map(|(moment, _)| *moment)
    }

    /// Returns whether there is a lease of `resource`, for whichever holder. `any` only completes the key of the search.
    pub(super) fn has_resource(&self, resource: &ResourceName, any: &Holder) -> bool {
        let key = (resource.clone(), any.clone());
        let before = self.newest.range(..&key).next_back();
        let mut neighbours = before.into_iter().chain(self.newest.range(&key..).next());
        neighbours.any(|((name, _), _)| name == resource)
    }

    /// Adds `lease`. An older grant of the same holder is superseded.
    pub(crate) fn insert(&mut self, now: BootInstant, lease: Arc<Lease>) -> LeaseId {
        self.last_id += 1;
        let id = self.last_id;
        let (resource, holder) = (&lease.grant.resource, &lease.grant.holder);
        let other = self.newest.get(&(resource.clone(), holder.clone()));
        let token = |id: &LeaseId| self.leases.get(id).map(|entry| entry.lease.grant.token);
        let superseded = match other.map(|id| (*id, token(id))) {
            Some((_, Some(other))) if other > lease.grant.token => Some(id),
            other => {
                let key = (resource.clone(), holder.clone());
                self.newest.insert(key, id);
                other.map(|(id, _)| id)
            }
        };
        let shortest = self.sent_ttls.shortest(lease.grant.token.value());
        if shortest.is_some_and(|ttl| ttl < lease.grant.lease) {
            lease.forget_deadline();
        }
        if self.is_closed {
            lease.ask_to_stop(now);
        }
        #[cfg(feature = "testing")]
        if self.revoked.remove(&lease.grant.token) {
            lease.mark_lost(REVOKED);
        }
        let state = lease.state(now);
        let entry = Entry {
            lease,
            renew_at: state.renew_at(now),
            unanswered: 0,
            next: now,
        };
        self.leases.insert(id, entry);
        self.due.insert((now, id));
        self.reschedule(id, now);
        if let Some(id) = superseded
            && let Some(lease) = self.remove(id)
        {
            lease.mark_lost(LossReason::Ended(EndedHow::Superseded));
        }
        id
    }

    /// Records the TTL of a renewal before it is sent, and shortens the lease if this client keeps it alive.
    pub(super) fn record_ttl(&mut self, now: BootInstant, renewal: &Renewal, ttl: Duration) {
        self.sent_ttls.insert(now, renewal.token, ttl);
        let key = (renewal.resource.clone(), renewal.holder.clone());
        if let Some(&id) = self.newest.get(&key)
            && let Some(entry) = self.leases.get_mut(&id)
            && entry.lease.grant.token.value() == renewal.token
        {
            entry.lease.shorten(now, ttl);
            entry.renew_at = entry.renew_at.min(entry.lease.state(now).renew_at(now));
            self.reschedule(id, now);
        }
    }

    pub(super) fn remove(&mut self, id: LeaseId) -> Option<Arc<Lease>> {
        let entry = self.leases.remove(&id)?;
        self.due.remove(&(entry.next, id));
        let grant = &entry.lease.grant;
        let key = (grant.resource.clone(), grant.holder.clone());
        if self.newest.get(&key) == Some(&id) {
            self.newest.remove(&key);
        }
        Some(entry.lease)
    }

    /// Marks all leases as lost, because the runtime that renews them is shutting down.
    pub(crate) fn lose_all(&mut self) {
        self.due.clear();
        self.newest.clear();
        // `last_id` is not reset, so that the id of an old handle never refers to a new lease.
        for entry in std::mem::take(&mut self.leases).into_values() {
            entry.lease.mark_lost(LossReason::RuntimeStopped);
        }
    }

    /// Moves the maximum of the hold whose lease has `id`, unless the lock is lost.
    pub(super) fn move_maximum(
        &mut self,
        now: BootInstant,
        (id, lease): (LeaseId, &Lease),
        at: BootInstant,
    ) -> Result<(), LockLost> {
        lease.set_maximum(now, at)?;
        self.reschedule(id, now);
        Ok(())
    }

    /// Reports all present and later leases as lost because the client closes. They stay in the schedule.
    pub(crate) fn ask_to_stop(&mut self, now: BootInstant) {
        self.is_closed = true;
        for entry in self.leases.values() {
            entry.lease.ask_to_stop(now);
        }
    }

    /// Stops the renewals of all leases that are not spared, without a release. Returns their resources.
    pub(super) fn let_expire(&mut self, is_spared: impl Fn(Token) -> bool) -> Vec<ResourceName> {
        let ids: Vec<LeaseId> = self
            .leases
            .iter()
            .filter(|(_, entry)| !is_spared(entry.lease.grant.token))
            .map(|(id, _)| *id)
            .collect();
        ids.into_iter()
            .filter_map(|id| self.remove(id))
            .map(|lease| {
                lease.mark_detached();
                lease.mark_lost(LossReason::RuntimeStopped);
                lease.grant.resource.clone()
            })
            .collect()
    }

    /// Marks the lease of a grant that has ended as revoked, now or when it is inserted.
    #[cfg(feature = "testing")]
    pub(crate) fn revoke(&mut self, token: Token) {
        let mut entries = self.leases.iter();
        let id = entries.find_map(|(id, entry)| (entry.lease.grant.token == token).then_some(*id));
        match id.and_then(|id| self.remove(id)) {
            Some(lease) => lease.mark_lost(REVOKED),
            None => self.revoked.extend([token]),
        }
    }

    /// Marks the leases with lower tokens as lost, because their cluster was replaced.
    pub(crate) fn lose_below(&mut self, lowest_token: u64) {
        let entries = self.leases.iter();
        let lost = entries.filter(|(_, entry)| {
            let token = entry.lease.grant.token.value();
            token.get() < lowest_token
        });
        let lost: Vec<LeaseId> = lost.map(|(id, _)| *id).collect();
        for lease in lost.into_iter().filter_map(|id| self.remove(id)) {
            lease.mark_lost(LossReason::Unknown);
        }
    }

    fn reschedule(&mut self, id: LeaseId, now: BootInstant) {
        let Some(entry) = self.leases.get_mut(&id) else {
            return;
        };
        self.due.remove(&(entry.next, id));
        let state = entry.lease.state(now);
        entry.next = match state.end() {
            Some(REVOKED) => state.ends_at(),
            _ => entry.renew_at.min(state.ends_at()),
        };
        entry.lease.attend(now, entry.next);
        self.due.insert((entry.next, id));
    }

    /// Returns the work that is due at `now`: expired grants and batches of renewals. If any renewal is due,
    /// its batch also contains leases that are due soon.
    pub(super) fn take_due(&mut self, now: BootInstant) -> DueWork {
        let mut work = DueWork::default();
        let mut candidates = Vec::new();
        let mut is_renewal_due = false;
        let horizon = (now.plus(BATCH_WINDOW), LeaseId::MAX);
        let ids: Vec<_> = self.due.range(..=horizon).map(|(_, id)| *id).collect();
        for id in ids {
            let Some(entry) = self.leases.get(&id) else {
                continue;
            };
            let state = entry.lease.state(now);
            if let Some(end) = state.end() {
                let grant = (entry.lease.grant.renewal(), entry.lease.longest_ttl());
                match end {
                    // The work may still run, so only the maximum releases a revoked grant.
                    REVOKED if now < state.ends_at() => {
                        self.reschedule(id, now);
                        continue;
                    }
                    REVOKED if state.ends_at() == state.lost_at => {}
                    REVOKED | LossReason::MaximumHold => work.overdue.push(grant),
                    _ => work.expired.push(grant),
                }
                self.remove(id);
            } else if entry.renew_at.since(now) <= state.lease / 12 {
                is_renewal_due |= entry.renew_at <= now;
                candidates.push((state.lease, state.lost_at, id));
            }
        }
        if is_renewal_due {
            // Sorted by duration, because the shortest lease of a batch limits its patience.
            candidates.sort_unstable();
            for chunk in candidates.chunks(RENEWALS_PER_COMMAND_MAX) {
                let batch = self.batch(chunk, now);
                work.batches.push(batch);
            }
        }
        work
    }

    fn batch(
        &mut self,
        chunk: &[(Duration, BootInstant, LeaseId)],
        now: BootInstant,
    ) -> RenewalBatch {
        let longest = chunk.last().map_or(Duration::ZERO, |(lease, ..)| *lease);
        let mut batch = RenewalBatch {
            ids: Vec::with_capacity(chunk.len()),
            renewals: Vec::with_capacity(chunk.len()),
            leases: Vec::with_capacity(chunk.len()),
            sent: now,
            lost_at: now,
            patience: RESEND_DELAY,
            timeout: longest,
            has_failed: AtomicBool::new(false),
        };
        for (lease, lost_at, id) in chunk {
            if let Some(entry) = self.leases.get_mut(id) {
                let delay = entry.resend_delay(*lease);
                entry.unanswered += 1;
                entry.renew_at = now.plus(delay);
                batch.patience = batch.patience.min(delay.saturating_sub(AVOIDANCE_LEAD));
                batch.ids.push(*id);
                batch.renewals.push(entry.lease.grant.renewal());
                batch.leases.push(Arc::clone(&entry.lease));
                batch.lost_at = batch.lost_at.max(*lost_at);
            }
            self.reschedule(*id, now);
        }
        batch
    }

    /// Applies the outcomes of a batch. Returns the grants that were renewed although this client no longer
    /// holds their lease, each with its TTL. The caller must release them.
    pub(crate) fn apply_outcomes(
        &mut self,
        now: BootInstant,
        batch: &RenewalBatch,
        outcomes: Result<Vec<RenewOutcome>, Option<Arc<Error>>>,
    ) -> Vec<(Renewal, Duration)> {
        let outcomes = match outcomes {
            Ok(outcomes) => outcomes,
            Err(cause) => {
                self.retry(now, batch, cause);
                return Vec::new();
            }
        };
        let mut late = Vec::new();
        let sent = batch.ids.iter().zip(&batch.renewals).zip(&batch.leases);
        for (((id, renewal), lease), mut outcome) in sent.zip(outcomes) {
            if lease.is_detached() {
                continue;
            }
            self.sent_ttls.limit(now, renewal.token, &mut outcome);
            let shortest = self.sent_ttls.shortest(renewal.token);
            let renewed_for = match outcome {
                RenewOutcome::Renewed { lease, .. } => Some(lease),
                RenewOutcome::Ended(_) | RenewOutcome::Unknown => None,
            };
            let is_alive = self.leases.get_mut(id).is_some_and(|entry| match outcome {
                RenewOutcome::Renewed { lease, safe_until } => {
                    let lease = shortest.map_or(lease, |ttl| ttl.min(lease));
                    let is_alive = entry.lease.apply_renewal(now, safe_until, lease);
                    entry.unanswered = 0;
                    entry.renew_at = entry.lease.state(now).renew_at(now);
                    is_alive
                }
                RenewOutcome::Ended(ended) => {
                    entry.lease.mark_lost(LossReason::Ended(ended.how));
                    false
                }
                RenewOutcome::Unknown => {
                    entry.lease.mark_lost(LossReason::Unknown);
                    false
                }
            });
            // `take_due` decides when to release a revoked grant, and one that has reached its maximum.
            let is_deferred = || match lease.state(now).end() {
                Some(REVOKED) => true,
                Some(LossReason::MaximumHold) => self.leases.contains_key(id),
                _ => false,
            };
            if is_alive || is_deferred() {
                self.reschedule(*id, now);
                continue;
            }
            self.remove(*id);
            late.extend(renewed_for.map(|ttl| (renewal.clone(), ttl)));
        }
        late
    }

    /// Schedules another attempt after the whole batch has failed.
    fn retry(&mut self, now: BootInstant, batch: &RenewalBatch, cause: Option<Arc<Error>>) {
        let must_slow_down =
            |cause: &Arc<Error>| !cause.may_retry() || *cause.kind() == ErrorKind::Exhausted;
        let delay = match cause.as_ref().is_some_and(must_slow_down) {
            true => SLOW_RETRY_DELAY,
            false => RETRY_DELAY,
        };
        if let Some(cause) = &cause {
            self.record_failure(now, batch, cause);
        }
        for id in &batch.ids {
            let Some(entry) = self.leases.get_mut(id) else {
                continue;
            };
            let lease = entry.lease.state(now).lease;
            // Another renewal may be due earlier.
            entry.renew_at = entry.renew_at.min(now.plus(delay.min(lease / 6)));
            self.reschedule(*id, now);
        }
    }

    /// Records `cause` for all leases in the batch. If one of them is lost later, its error contains the
    /// cause.
    pub(super) fn record_failure(
        &self,
        now: BootInstant,
        batch: &RenewalBatch,
        cause: &Arc<Error>,
    ) {
        let leases = batch.ids.iter().filter_map(|id| self.leases.get(id));
        let is_new = !batch.has_failed.swap(true, Ordering::Relaxed);
        leases.for_each(|entry| entry.lease.record_failure(now, batch.sent, cause, is_new));
    }
}

#[cfg(test)]
mod tests {
    use super::super::lease::tests::{at, granted};
    use super::*;
    use crate::base::error::Cause;
    use crate::base::outcome::EndedGrant;

    const TTL: Duration = Duration::from_secs(30);

    fn insert(schedule: &mut Schedule, name: &str, index: u64, start: u64) -> Arc<Lease> {
        let grant = granted(name, index, TTL, Some(at(start)));
        let lease = Arc::new(Lease::new(grant, at(start)));
        schedule.insert(at(start), Arc::clone(&lease));
        lease
    }

    fn renewed(sent: u64) -> RenewOutcome {
        RenewOutcome::Renewed {
            lease: TTL,
            safe_until: at(sent).plus(TTL),
        }
    }

    fn take_batch(schedule: &mut Schedule, now: u64) -> RenewalBatch {
        let mut work = schedule.take_due(at(now));
        assert_eq!(work.batches.len(), 1);
        work.batches.remove(0)
    }

    #[test]
    fn a_lease_is_renewed_after_each_third_of_its_duration() {
        let mut schedule = Schedule::default();
        insert(&mut schedule, "a", 1, 0);
        assert_eq!(schedule.next(), Some(at(10_000)));
        assert!(schedule.take_due(at(9_999)).batches.is_empty());
        let batch = take_batch(&mut schedule, 10_000);
        assert_eq!(batch.lost_at, at(29_900));
        schedule.apply_outcomes(at(10_050), &batch, Ok(vec![renewed(10_000)]));
        assert_eq!(schedule.next(), Some(at(20_000)));
    }

    #[test]
    fn leases_that_are_due_at_almost_the_same_time_share_a_batch() {
        let mut schedule = Schedule::default();
        for (index, start) in [(1, 0), (2, 100), (3, 240), (4, 2_000)] {
            insert(&mut schedule, &format!("r{index}"), index, start);
        }
        let batch = take_batch(&mut schedule, 10_000);
        assert_eq!(batch.ids.len(), 3);
        schedule.apply_outcomes(at(10_001), &batch, Ok(vec![renewed(10_000); 3]));
        let batch = take_batch(&mut schedule, 12_000);
        assert_eq!(batch.ids.len(), 1);
        schedule.apply_outcomes(at(12_001), &batch, Ok(vec![renewed(12_000)]));
        assert_eq!(take_batch(&mut schedule, 20_000).ids.len(), 3);
    }

    #[test]
    fn a_batch_has_no_more_renewals_than_the_protocol_allows() {
        let mut schedule = Schedule::default();
        for index in 0..1_000 {
            insert(&mut schedule, &format!("r{index}"), index + 1, 0);
        }
        let sizes: Vec<_> = schedule.take_due(at(10_000)).batches;
        let sizes: Vec<_> = sizes.iter().map(|batch| batch.renewals.len()).collect();
        assert_eq!(sizes, [400, 400, 200]);
    }

    #[test]
    fn each_lease_has_its_own_outcome() {
        let mut schedule = Schedule::default();
        let leases = ["a", "b", "c"].map(|name| insert(&mut schedule, name, 1, 0));
        let batch = take_batch(&mut schedule, 10_000);
        let ended = EndedGrant {
            token: leases[0].grant.token,
            how: EndedHow::Revoked,
        };
        let outcomes = vec![
            RenewOutcome::Ended(ended),
            renewed(10_000),
            RenewOutcome::Unknown,
        ];
        assert!(
            schedule
                .apply_outcomes(at(10_100), &batch, Ok(outcomes))
                .is_empty()
        );
        let reasons = leases.map(|lease| lease.state(at(10_100)).lost().map(|lost| lost.reason()));
        let revoked = LossReason::Ended(EndedHow::Revoked);
        assert_eq!(reasons, [Some(revoked), None, Some(LossReason::Unknown)]);
        assert_eq!(take_batch(&mut schedule, 20_000).ids.len(), 1);
    }

    #[test]
    fn a_failed_batch_is_retried_until_the_lease_is_lost() {
        let mut schedule = Schedule::default();
        let lease = insert(&mut schedule, "a", 1, 0);
        let mut now = 10_000;
        let mut attempts = 0;
        while lease.state(at(now)).lost().is_none() {
            let batch = take_batch(&mut schedule, now);
            schedule.apply_outcomes(at(now), &batch, Err(None));
            attempts += 1;
            now += 30;
            assert!(now > 29_900 || schedule.next() == Some(at(now).min(at(29_900))));
        }
        assert_eq!(attempts, 664);
        let work = schedule.take_due(at(now));
        assert_eq!(work.expired.len(), 1, "the expired grant is released");
        assert!(schedule.is_empty());
    }

    #[test]
    fn only_long_stalls_since_the_last_renewal_explain_a_loss() {
        // The times at which the task runs, whether the first renewal succeeds, and the stall in the message.
        for (runs, is_renewed, stall) in [
            (&[][..], false, Some("19.9 s")),
            (&[14_000, 19_000, 25_000, 29_000], false, Some("12.0 s")),
            (&[14_000, 15_000, 17_000, 21_000, 26_000], false, None),
            (
                &[21_000, 31_000, 32_000, 34_000, 38_000, 43_000, 48_000],
                true,
                None,
            ),
        ] {
            let mut schedule = Schedule::default();
            let lease = insert(&mut schedule, "a", 1, 0);
            for (index, &now) in runs.iter().enumerate() {
                let batch = take_batch(&mut schedule, now);
                if is_renewed && index == 0 {
                    schedule.apply_outcomes(at(now), &batch, Ok(vec![renewed(now)]));
                }
            }
            let lost_at = lease.state(at(0)).lost_at;
            let message = lease.state(lost_at).lost().unwrap().to_string();
            let named = message.split_once("stalled for ");
            let named = named.and_then(|(_, rest)| rest.split(':').next());
            assert_eq!(named, stall, "{runs:?}: {message}");
        }
    }

    fn refused() -> Cause {
        Cause::Unreachable {
            address: "node:1".parse().unwrap(),
            detail: "refused".to_owned(),
        }
    }

    fn fail_batch(schedule: &mut Schedule, now: u64, batch: &RenewalBatch, cause: Cause) {
        let error = Error::new("renew", ErrorKind::Unavailable).with_cause(Some(cause), None);
        schedule.apply_outcomes(at(now), batch, Err(Some(Arc::new(error))));
    }

    #[test]
    fn a_loss_after_a_stall_first_names_the_last_failure_before_the_deadline() {
        let timeout = Cause::NoAnswer {
            address: "node:1".parse().unwrap(),
            waited: Duration::from_secs(1),
        };
        let slow_connect = Cause::Unreachable {
            address: "node:1".parse().unwrap(),
            detail: std::io::ErrorKind::TimedOut.to_string(),
        };
        for (failed_at, cause, ending) in [
            (11_000, refused(), "node:1 cannot be reached: refused"),
            (11_000, timeout, "because of the stall or an outage"),
            (11_000, slow_connect, "because of the stall or an outage"),
            (40_000, refused(), "no renewal was acknowledged in time"),
        ] {
            let mut schedule = Schedule::default();
            let lease = insert(&mut schedule, "a", 1, 0);
            let batch = take_batch(&mut schedule, 10_000);
            fail_batch(&mut schedule, failed_at, &batch, cause);
            let message = lease.state(at(40_000)).lost().unwrap().to_string();
            let (before, _) = message.split_once("; this process was stalled").unwrap();
            assert!(before.ends_with(ending), "{message}");
        }
    }

    #[test]
    fn a_loss_names_no_failure_of_a_renewal_that_another_has_overtaken() {
        let mut schedule = Schedule::default();
        let lease = insert(&mut schedule, "a", 1, 0);
        let first = take_batch(&mut schedule, 10_000);
        let second = take_batch(&mut schedule, 11_000);
        schedule.apply_outcomes(at(11_001), &second, Ok(vec![renewed(11_000)]));
        fail_batch(&mut schedule, 12_000, &first, refused());
        assert!(lease.state(at(60_000)).lost().unwrap().cause().is_none());
    }

    #[test]
    fn renewals_overlap_until_one_is_answered() {
        let mut schedule = Schedule::default();
        let lease = insert(&mut schedule, "a", 1, 0);
        let batches = [10_000, 11_000, 13_000, 17_000, 22_000].map(|sent| {
            assert_eq!(schedule.next(), Some(at(sent)));
            take_batch(&mut schedule, sent)
        });
        // Every response can extend the lease, in any order. None shortens it.
        for (batch, sent, safe_until) in [
            (1, 11_000, 41_000),
            (4, 22_000, 52_000),
            (0, 10_000, 52_000),
        ] {
            schedule.apply_outcomes(at(25_000), &batches[batch], Ok(vec![renewed(sent)]));
            assert_eq!(lease.state(at(25_000)).safe_until, Some(at(safe_until)));
        }
        assert_eq!(schedule.next(), Some(at(32_000)));
    }

    #[test]
    fn a_silent_node_is_avoided_before_the_next_renewal_is_sent() {
        for ttl in [300, 4_000, 6_000, 30_000].map(Duration::from_millis) {
            let mut schedule = Schedule::default();
            let lease = Lease::new(granted("a", 1, ttl, None), at(0));
            schedule.insert(at(0), Arc::new(lease));
            let batch = take_batch(&mut schedule, 0);
            // A timer of tokio is rounded up to the next millisecond, and may fire one later.
            let avoided_at = at(2).plus(batch.patience);
            assert!(Some(avoided_at) < schedule.next(), "{ttl:?}");
            assert!(batch.patience >= RESEND_DELAY_MIN / 2, "{ttl:?}");
        }
    }

    #[test]
    fn a_grant_whose_renewal_succeeds_too_late_is_released() {
        let mut schedule = Schedule::default();
        insert(&mut schedule, "a", 1, 0);
        let batch = take_batch(&mut schedule, 10_000);
        assert_eq!(schedule.take_due(at(29_900)).expired.len(), 1);
        let late = schedule.apply_outcomes(at(29_950), &batch, Ok(vec![renewed(29_000)]));
        assert_eq!(late, [(batch.renewals[0].clone(), Duration::from_secs(30))]);
        assert!(schedule.is_empty());
    }

    #[test]
    fn a_removed_lease_is_not_renewed() {
        let mut schedule = Schedule::default();
        let lease = Arc::new(Lease::new(granted("a", 1, TTL, None), at(0)));
        let id = schedule.insert(at(0), lease);
        assert!(schedule.remove(id).is_some());
        assert_eq!((schedule.next(), schedule.is_empty()), (None, true));
    }

    #[test]
    fn a_new_grant_supersedes_an_older_one_of_the_same_holder() {
        let mut schedule = Schedule::default();
        let older = insert(&mut schedule, "a", 1, 0);
        let newer = insert(&mut schedule, "a", 2, 100);
        let late = insert(&mut schedule, "a", 1, 200);
        let reason = |lease: &Arc<Lease>| lease.state(at(300)).lost().map(|lost| lost.reason());
        let superseded = Some(LossReason::Ended(EndedHow::Superseded));
        assert_eq!(reason(&older), superseded);
        assert_eq!(
            reason(&late),
            superseded,
            "the order of arrival does not matter"
        );
        assert_eq!(reason(&newer), None);
        assert_eq!(take_batch(&mut schedule, 10_100).ids.len(), 1);
    }

    #[test]
    fn ids_are_not_reused_after_the_runtime_has_shut_down() {
        let mut schedule = Schedule::default();
        let lease = insert(&mut schedule, "a", 1, 0);
        schedule.lose_all();
        let reason = lease.state(at(1)).lost().map(|lost| lost.reason());
        assert_eq!(reason, Some(LossReason::RuntimeStopped));
        let id = schedule.insert(at(2), lease);
        assert_eq!(id, 2);
    }
}
