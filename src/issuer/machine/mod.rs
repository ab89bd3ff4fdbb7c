//! The state machine: the replicated state and the functions that change it.

mod acquire;
mod admit;
mod end;
mod floor;
mod forecast;
mod members;
mod queue;
mod read;
mod renew;
mod revoke;
mod withdraw;

use std::collections::BTreeMap;

use fencepost_core::grant::ClusterId;
use fencepost_core::limits::{
    GRANTS_BYTES_MAX, GRANTS_PER_HOLDER_MAX, LIVE_GRANTS_MAX, MARKS_BYTES_MAX, MARKS_MAX,
    REQUEST_IDS_SETTLED_MAX, TOKEN_TERM_SHIFT, TOKEN_VALUE_MAX, WAITERS_MAX,
    WAITERS_PER_RESOURCE_MAX,
};
use fencepost_core::resource::IssuerName;
use fencepost_core::token::{Token, TokenValue};

use crate::grants::Grants;
use crate::holders::HolderUsage;
use crate::marks::Marks;
use crate::queues::Queues;
use crate::requests::Requests;
use crate::revocations::Revocations;
use crate::{Command, Event, InvariantViolation, Level, LogId, Outcome, codec};

pub use admit::AdmitCheck;
pub use forecast::Forecast;
pub use members::{InstanceId, NodeId};
pub use read::{Page, RequestStatus, StateDigest};

/// The replicated state. The [crate documentation](crate) lists its guarantees.
#[derive(Debug)]
pub struct Machine {
    pub(super) issuer: IssuerName,
    pub(super) cluster: ClusterId,
    pub(super) bounds: Bounds,
    pub(super) level: Level,
    /// The last applied entry, of any kind.
    pub(super) applied: LogId,
    /// The value of the last issued token; 0 if none.
    pub(super) last_token: u64,
    pub(super) floor: u64,
    /// The highest number above which the floor was raised. All later tokens are greater.
    pub(super) raised_above: u64,
    pub(super) chain: [u8; 32],
    pub(super) grants: Grants,
    pub(super) revocations: Revocations,
    pub(super) queues: Queues,
    pub(super) holders: HolderUsage,
    pub(super) requests: Requests,
    pub(super) marks: Marks,
    pub(super) node_ids: BTreeMap<NodeId, InstanceId>,
    /// The buffer for hashing an entry, kept to avoid allocations.
    pub(super) scratch: Vec<u8>,
}

/// The limits of the state. They are part of the state, so that they cannot differ between replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// The maximum number of settled request ids that are remembered.
    pub settled_ids_max: u32,
    /// The maximum number of live grants, including those that a queue is about to get.
    pub live_grants_max: u64,
    /// The maximum memory charged for live grants and waiters: see
    /// [`GRANT_BYTES`](fencepost_core::limits::GRANT_BYTES).
    pub grants_bytes_max: u64,
    /// The maximum number of grants and waiting requests of one holder.
    pub grants_per_holder_max: u32,
    /// The maximum number of waiters.
    pub waiters_max: u32,
    /// The maximum number of waiters for one resource, and of resources for which one holder waits.
    pub waiters_per_resource_max: u32,
    /// The maximum number of marks in the guard register.
    pub marks_max: u64,
    /// The maximum memory charged for marks: see [`MARK_BYTES`](fencepost_core::limits::MARK_BYTES).
    pub marks_bytes_max: u64,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            settled_ids_max: REQUEST_IDS_SETTLED_MAX,
            live_grants_max: LIVE_GRANTS_MAX as u64,
            grants_bytes_max: GRANTS_BYTES_MAX,
            grants_per_holder_max: GRANTS_PER_HOLDER_MAX,
            waiters_max: WAITERS_MAX,
            waiters_per_resource_max: WAITERS_PER_RESOURCE_MAX,
            marks_max: MARKS_MAX,
            marks_bytes_max: MARKS_BYTES_MAX,
        }
    }
}

/// The result of applying one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedEntry {
    /// The outcome for the caller.
    pub outcome: Outcome,
    /// The changes, in order.
    pub events: Vec<Event>,
}

impl Machine {
    /// Makes the state of a new cluster, before its first entry.
    #[must_use]
    pub fn new(issuer: IssuerName, cluster: ClusterId) -> Self {
        Self::with_bounds(issuer, cluster, Bounds::default())
    }

    /// As [`Machine::new`], with other limits. Tests use small ones.
    #[must_use]
    pub fn with_bounds(issuer: IssuerName, cluster: ClusterId, bounds: Bounds) -> Self {
        // Without at least one entry, no id would be remembered at all.
        let bounds = Bounds {
            settled_ids_max: bounds.settled_ids_max.max(1),
            ..bounds
        };
        let mut hasher = blake3::Hasher::new_derive_key("fencepost chain of applied entries v1");
        hasher.update(&cluster.get().to_be_bytes());
        hasher.update(issuer.as_str().as_bytes());
        Self {
            issuer,
            cluster,
            bounds,
            level: Level::INITIAL,
            applied: LogId::default(),
            last_token: 0,
            floor: 0,
            raised_above: 0,
            chain: *hasher.finalize().as_bytes(),
            grants: Grants::default(),
            revocations: Revocations::default(),
            queues: Queues::default(),
            holders: HolderUsage::default(),
            requests: Requests::new(bounds.settled_ids_max),
            marks: Marks::default(),
            node_ids: BTreeMap::new(),
            scratch: Vec::new(),
        }
    }

    /// Applies the next log entry.
    ///
    /// On an error an invariant does not hold, and the state may be partly changed. The node must stop: it
    /// must not answer, apply another entry or make a snapshot.
    pub fn apply(
        &mut self,
        at: LogId,
        command: &Command,
    ) -> Result<AppliedEntry, InvariantViolation> {
        self.check_next(at)?;
        let mut events = Vec::new();
        let outcome = match command {
            _ if command.level() > self.level => Outcome::LevelTooLow,
            Command::Acquire(acquire) => {
                Outcome::Acquire(self.acquire(at, acquire, &mut events)?)
            }
            Command::Renew(renew) => Outcome::Renew(self.renew(at, renew, &mut events)),
            Command::Release(release) => {
                Outcome::Release(self.release(at, *release, &mut events)?)
            }
            Command::Expire(expire) => self.expire(at, expire, &mut events)?,
            Command::Revoke(revoke) => Outcome::Revoke(self.revoke(at, revoke, &mut events)?),
            Command::BeginRevocation(revoke) => {
                Outcome::Revoke(self.begin_revocation(at, revoke, &mut events)?)
            }
            Command::Finish(finish) => Outcome::Finish(self.finish(at, *finish, &mut events)?),
            Command::RaiseLevel(raise) => {
                self.level = self.level.max(raise.level);
                Outcome::RaiseLevel { level: self.level }
            }
            Command::RaiseFloor(raise) => {
                Outcome::RaiseFloor(self.raise_floor(at, *raise, &mut events))
            }
            Command::Withdraw(withdraw) => {
                Outcome::Withdraw(self.withdraw(at, withdraw, &mut events)?)
            }
            Command::Promote(promote) => {
                Outcome::Promote(self.promote(at, promote, &mut events)?)
            }
            Command::Admit(admit) => Outcome::Admit(self.admit(admit, &mut events)),
        };
        self.scratch.clear();
        codec::put_entry(&mut self.scratch, command, &outcome, &events);
        self.advance(at);
        Ok(AppliedEntry { outcome, events })
    }

    /// Applies an entry without a command, as each new leader appends one.
    pub fn apply_blank(&mut self, at: LogId) -> Result<(), InvariantViolation> {
        self.check_next(at)?;
        self.scratch.clear();
        codec::put_blank(&mut self.scratch);
        self.advance(at);
        Ok(())
    }

    /// Indexes are consecutive, and terms never fall (Raft paper, section 5.3).
    pub(super) fn check_next(&self, at: LogId) -> Result<(), InvariantViolation> {
        let next = at.index.checked_sub(self.applied.index) == Some(1);
        if next && at.term >= self.applied.term {
            return Ok(());
        }
        Err(InvariantViolation::NotNext {
            last: self.applied,
            next: at,
        })
    }

    /// Adds the entry encoded in `scratch` to the hash chain and makes it the last applied one.
    pub(super) fn advance(&mut self, at: LogId) {
        let mut link = blake3::Hasher::new();
        link.update(&self.chain);
        link.update(&at.term.to_be_bytes())
            .update(&at.index.to_be_bytes());
        link.update(&self.scratch);
        self.chain = *link.finalize().as_bytes();
        self.applied = at;
    }

    /// Returns a number that every later token exceeds.
    #[must_use]
    pub fn token_lower_bound(&self) -> u64 {
        let sum = position_value(self.applied).unwrap_or(u64::MAX);
        sum.saturating_add(self.floor)
    }

    /// Returns the token for a grant by this entry. Callers check it before they change anything.
    fn next_token(&self, at: LogId) -> Result<Token, InvariantViolation> {
        let value = position_value(at).and_then(|sum| sum.checked_add(self.floor));
        let value = value.filter(|value| *value <= TOKEN_VALUE_MAX);
        let Some(value) = value else {
            return Err(InvariantViolation::TokenSpaceExhausted {
                at,
                floor: self.floor,
            });
        };
        if value <= self.last_token {
            return Err(InvariantViolation::TokenNotIncreasing {
                at,
                value,
                last: self.last_token,
            });
        }
        match TokenValue::new(value) {
            Ok(value) => Ok(Token::new(value, at.term, at.index)),
            Err(_) => Err(InvariantViolation::TokenSpaceExhausted {
                at,
                floor: self.floor,
            }),
        }
    }
}

/// Returns `term * 2^16 + index`, the part of a token that comes from the log position.
fn position_value(at: LogId) -> Option<u64> {
    at.term
        .checked_mul(1 << TOKEN_TERM_SHIFT)?
        .checked_add(at.index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::Retained;
    use crate::{Acquire, Release, RequestKey};
    use fencepost_core::grant::{RequestId, Ttl};
    use fencepost_core::resource::{Holder, ResourceName};

    fn machine() -> Machine {
        Machine::new(IssuerName::new("test").unwrap(), ClusterId::new(1))
    }

    fn acquire(attempt: u32) -> Command {
        let (resource, holder) = (ResourceName::new("r").unwrap(), Holder::new("h").unwrap());
        let request = RequestKey::new(&RequestId::from([7; 16]), &resource, &holder);
        let (ttl, asked_at, wait_ms, stamped_at_ms) = (Ttl::default(), None, 0, 1);
        let acquire = Acquire {
            resource,
            holder,
            ttl,
            request,
            attempt,
            asked_at,
            wait_ms,
            stamped_at_ms,
        };
        Command::Acquire(acquire)
    }

    #[test]
    fn a_token_that_would_not_increase_violates_an_invariant() {
        // Only a damaged state leads here.
        for last in [65_537, 65_538, TOKEN_VALUE_MAX] {
            let mut machine = machine();
            machine.last_token = last;
            let at = LogId::new(1, 1);
            let broken = InvariantViolation::TokenNotIncreasing {
                at,
                value: 65_537,
                last,
            };
            assert_eq!(machine.apply(at, &acquire(1)), Err(broken));
            assert_eq!(machine.grants.len(), 0);
        }
    }

    #[test]
    fn the_highest_attempt_of_an_id_is_kept_while_it_lives_and_when_it_has_settled() {
        let mut machine = machine();
        for (index, attempt, kept) in [(1, 2, 2), (2, 1, 2), (3, 4, 4)] {
            machine
                .apply(LogId::new(1, index), &acquire(attempt))
                .unwrap();
            assert_eq!(machine.grants.iter().next().unwrap().request.attempt, kept);
        }
        let token = machine.last_token().unwrap();
        let release = Command::Release(Release {
            token,
            stamped_at_ms: 1,
        });
        machine.apply(LogId::new(1, 4), &release).unwrap();
        for (index, attempt, kept) in [(5, 3, 4), (6, 9, 9)] {
            machine
                .apply(LogId::new(1, index), &acquire(attempt))
                .unwrap();
            let Some(Retained::Settled(settled)) = machine
                .requests
                .retained()
                .iter()
                .next()
                .map(|(_, entry)| *entry)
            else {
                panic!("the id has not settled");
            };
            assert_eq!(settled.request.attempt, kept);
        }
    }

    #[test]
    fn the_hash_chain_distinguishes_histories_with_equal_results() {
        let mut chains = std::collections::BTreeSet::new();
        for attempts in [[1, 2, 3], [2, 2, 3], [1, 1, 3]] {
            let mut machine = machine();
            for (index, attempt) in (1..).zip(attempts) {
                machine
                    .apply(LogId::new(1, index), &acquire(attempt))
                    .unwrap();
            }
            chains.insert(machine.chain());
        }
        // The term is hashed too, also for entries without a command.
        for term in [1, 2] {
            let mut machine = machine();
            machine.apply_blank(LogId::new(term, 1)).unwrap();
            chains.insert(machine.chain());
        }
        assert_eq!(chains.len(), 5);
    }
}
