//! The sequential model: a fenced mutex with leases and a queue, as a client sees it.
//!
//! A step applies an action to a state. It returns `None` if the action is impossible in that state. Time matters only
//! for leases: a state contains the earliest time at which its lease can expire.

use std::time::Duration;

use crate::history::Timestamp;

/// The number of a holder or of a place in the queue, within one history.
pub(super) type Id = u32;

/// An action that happens at one point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Grants a free resource, or supersedes the holder's own grant.
    Grant {
        token: u64,
        holder: Id,
        lease: Duration,
    },
    /// Adds a holder to the end of the queue. If it already waits, its new request takes the same place.
    Enqueue {
        place: Id,
        holder: Id,
    },
    /// Grants the resource to the head of the queue.
    GrantQueued {
        place: Id,
        token: u64,
        holder: Id,
        lease: Duration,
    },
    /// Removes a place from the queue without a grant.
    Dequeue {
        place: Id,
    },
    /// A client is refused because this grant is live.
    HeldBy {
        token: u64,
    },
    /// A client reads the current grant.
    Inspected(Option<u64>),
    Renew {
        token: u64,
        lease: Duration,
    },
    /// A renewal, a release or a revocation finds that the grant has ended, or that its revocation is pending.
    NotLive {
        token: u64,
    },
    /// Releases a grant. A repeated release has the same response.
    Release {
        token: u64,
    },
    Revoke {
        token: u64,
    },
    /// The grant stays, but its holder can neither renew nor supersede it. Only `Revoke` ends it.
    BeginRevocation {
        token: u64,
    },
}

impl Action {
    /// The order of actions in one log entry. A release grants to the head of the queue. A new request takes the place
    /// of the old one, which is only then removed.
    pub(super) fn rank(&self) -> u8 {
        match self {
            Self::Release { .. } | Self::Revoke { .. } | Self::BeginRevocation { .. } => 0,
            Self::Enqueue { .. } => 1,
            Self::Grant { .. } | Self::GrantQueued { .. } | Self::Renew { .. } => 2,
            Self::Dequeue { .. } => 3,
            Self::HeldBy { .. } | Self::Inspected(_) | Self::NotLive { .. } => 4,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    current_grant: Option<CurrentGrant>,
    /// The earliest time since which the resource can be free. Only used without a grant.
    free_since: Timestamp,
    /// The places and their holders, the head first.
    queue: Vec<(Id, Id)>,
    pub(super) last_token: u64,
    /// Ended grants that later actions refer to.
    ended: Vec<(u64, EndKind)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct CurrentGrant {
    token: u64,
    holder: Id,
    /// The earliest time at which the lease can expire.
    may_expire: Timestamp,
    is_revoked: bool,
}

impl CurrentGrant {
    fn yields_to(&self, holder: Id) -> bool {
        self.holder == holder && !self.is_revoked
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum EndKind {
    Released,
    Revoked,
    Other,
}

impl State {
    /// The state after `action` of an operation that was invoked at `invoked_at`. `None` if the action is impossible.
    pub(super) fn step(&self, action: &Action, invoked_at: Timestamp) -> Option<Self> {
        match *action {
            Action::Grant {
                token,
                holder,
                lease,
            } => self.grant(token, holder, invoked_at + lease),
            Action::Enqueue { place, holder } => self.enqueue(place, holder),
            Action::GrantQueued {
                place,
                token,
                holder,
                lease,
            } => self.grant_queued(place, token, holder, invoked_at, lease),
            Action::Dequeue { place } => {
                let mut after = self.clone();
                after.queue.retain(|(queued, _)| *queued != place);
                Some(after)
            }
            Action::HeldBy { token } => self.unchanged_if(self.holder_of(token).is_some()),
            Action::Inspected(token) => {
                self.unchanged_if(self.current_grant.as_ref().map(|h| h.token) == token)
            }
            Action::NotLive { token } => {
                let issued = token <= self.last_token;
                self.unchanged_if(issued && !self.is_usable(token))
            }
            Action::Renew { token, lease } => {
                let mut after = self.unchanged_if(self.is_usable(token))?;
                after.current_grant.as_mut()?.may_expire = invoked_at + lease;
                Some(after)
            }
            Action::Release { token } => self.end(token, EndKind::Released, invoked_at),
            Action::Revoke { token } => self.end(token, EndKind::Revoked, invoked_at),
            Action::BeginRevocation { token } => {
                let mut after = self.unchanged_if(self.is_usable(token))?;
                after.current_grant.as_mut()?.is_revoked = true;
                Some(after)
            }
        }
    }

    /// The state after the lease has expired. `None` if it cannot have expired by `now`.
    pub(super) fn expired(&self, now: Timestamp) -> Option<Self> {
        let current_grant = self
            .current_grant
            .as_ref()
            .filter(|h| h.may_expire <= now && !h.is_revoked)?;
        Some(self.without_grant(EndKind::Other, current_grant.may_expire))
    }

    /// Removes ended grants that no later action refers to.
    pub(super) fn forget(&mut self, is_needed: impl Fn(u64) -> bool) {
        self.ended.retain(|(token, _)| is_needed(*token));
    }

    fn unchanged_if(&self, condition: bool) -> Option<Self> {
        condition.then(|| self.clone())
    }

    fn holder_of(&self, token: u64) -> Option<Id> {
        let current_grant = self.current_grant.as_ref().filter(|h| h.token == token)?;
        Some(current_grant.holder)
    }

    /// Whether the grant is live, and has no pending revocation.
    fn is_usable(&self, token: u64) -> bool {
        let current_grant = self.current_grant.as_ref();
        current_grant.is_some_and(|h| h.token == token && !h.is_revoked)
    }

    fn without_grant(&self, how: EndKind, free_since: Timestamp) -> Self {
        let mut after = self.clone();
        if let Some(grant) = after.current_grant.take() {
            after.ended.push((grant.token, how));
            after.free_since = free_since;
        }
        after
    }

    fn with_grant(&self, token: u64, holder: Id, may_expire: Timestamp) -> Option<Self> {
        if token <= self.last_token {
            return None;
        }
        let mut after = self.without_grant(EndKind::Other, self.free_since);
        after.last_token = token;
        after.current_grant = Some(CurrentGrant {
            token,
            holder,
            may_expire,
            is_revoked: false,
        });
        Some(after)
    }

    fn grant(&self, token: u64, holder: Id, may_expire: Timestamp) -> Option<Self> {
        let mut after = self.with_grant(token, holder, may_expire)?;
        match (&self.current_grant, self.queue.first()) {
            (Some(before), _) if before.yields_to(holder) => {}
            (Some(_), _) => return None,
            (None, None) => {}
            // The holder replaced its own place at the head, in the same entry that grants to the head.
            (None, Some((_, head))) if *head == holder => {
                after.queue.remove(0);
            }
            (None, Some(_)) => return None,
        }
        Some(after)
    }

    fn enqueue(&self, place: Id, holder: Id) -> Option<Self> {
        let mut after = self.clone();
        if let Some(own_place) = after.queue.iter_mut().find(|(_, waiter)| *waiter == holder) {
            own_place.0 = place;
            return Some(after);
        }
        let waits = match &self.current_grant {
            Some(before) => !before.yields_to(holder),
            None => !self.queue.is_empty(),
        };
        after.queue.push((place, holder));
        waits.then_some(after)
    }

    fn grant_queued(
        &self,
        place: Id,
        token: u64,
        holder: Id,
        invoked_at: Timestamp,
        lease: Duration,
    ) -> Option<Self> {
        if self.current_grant.is_some() || self.queue.first() != Some(&(place, holder)) {
            return None;
        }
        let start = invoked_at.max(self.free_since);
        let mut after = self.with_grant(token, holder, start + lease)?;
        after.queue.remove(0);
        Some(after)
    }

    fn end(&self, token: u64, how: EndKind, invoked_at: Timestamp) -> Option<Self> {
        if self.is_usable(token) || (how == EndKind::Revoked && self.holder_of(token).is_some()) {
            return Some(self.without_grant(how, invoked_at));
        }
        self.unchanged_if(self.ended.contains(&(token, how)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::builder::ms;

    fn after(actions: &[Action]) -> Option<State> {
        let first = Some(State::default());
        actions
            .iter()
            .fold(first, |state, action| state?.step(action, ms(100)))
    }

    fn grant(token: u64, holder: Id) -> Action {
        let lease = ms(1_000);
        Action::Grant {
            token,
            holder,
            lease,
        }
    }

    fn grant_queued(place: Id, token: u64, holder: Id) -> Action {
        let lease = ms(500);
        Action::GrantQueued {
            place,
            token,
            holder,
            lease,
        }
    }

    #[test]
    fn another_holder_is_granted_only_after_the_end() {
        assert_eq!(after(&[grant(1, 1), grant(2, 2)]), None);
        assert!(after(&[grant(1, 1), Action::Release { token: 1 }, grant(2, 2)]).is_some());
        let held = after(&[grant(1, 1)]).unwrap();
        assert_eq!(held.expired(ms(1_099)), None);
        let free = held.expired(ms(1_100)).unwrap();
        assert!(free.step(&grant(2, 2), ms(1_100)).is_some());
    }

    #[test]
    fn tokens_increase_and_a_renewal_extends_the_lease() {
        assert_eq!(after(&[grant(2, 1), grant(1, 1)]), None);
        let lease = ms(5_000);
        let renewed = after(&[grant(2, 1), Action::Renew { token: 2, lease }]).unwrap();
        assert_eq!(renewed.expired(ms(5_099)), None);
        assert!(renewed.expired(ms(5_100)).is_some());
        let late = after(&[
            grant(2, 1),
            Action::Release { token: 2 },
            Action::Renew { token: 2, lease },
        ]);
        assert_eq!(late, None);
    }

    #[test]
    fn only_the_head_of_the_queue_is_granted() {
        let enqueue = |place, holder| Action::Enqueue { place, holder };
        let queued = [
            grant(1, 1),
            enqueue(1, 2),
            enqueue(2, 3),
            Action::Release { token: 1 },
        ];
        let queued = after(&queued).unwrap();
        assert_eq!(queued.step(&grant_queued(2, 2, 3), ms(100)), None);
        assert_eq!(queued.step(&grant(2, 4), ms(100)), None);
        let head = queued.step(&grant_queued(1, 2, 2), ms(50)).unwrap();
        // The lease started when the resource became free, not at the invocation.
        assert_eq!(head.expired(ms(599)), None);
        assert!(head.expired(ms(600)).is_some());
        // A place that was removed does not block the queue.
        let left = queued.step(&Action::Dequeue { place: 1 }, ms(100)).unwrap();
        assert!(left.step(&grant_queued(2, 2, 3), ms(100)).is_some());
        // A holder cannot queue for a free resource.
        assert_eq!(after(&[enqueue(1, 2)]), None);
    }

    #[test]
    fn a_pending_revocation_keeps_the_resource_from_everyone() {
        let pending = after(&[grant(1, 1), Action::BeginRevocation { token: 1 }]).unwrap();
        let step = |action: Action| pending.step(&action, ms(100));
        let lease = ms(1_000);
        assert_eq!(step(Action::Renew { token: 1, lease }), None);
        assert_eq!(step(Action::Release { token: 1 }), None);
        assert_eq!(step(grant(2, 1)), None);
        assert_eq!(step(grant(2, 2)), None);
        assert!(step(Action::NotLive { token: 1 }).is_some());
        assert!(step(Action::HeldBy { token: 1 }).is_some());
        assert!(
            step(Action::Enqueue {
                place: 1,
                holder: 1
            })
            .is_some()
        );
        let ended = step(Action::Revoke { token: 1 }).unwrap();
        assert!(ended.step(&grant(2, 2), ms(100)).is_some());
    }

    #[test]
    fn responses_match_the_state() {
        let step = |action: Action| {
            after(&[
                grant(1, 1),
                Action::Release { token: 1 },
                grant(2, 2),
                action,
            ])
        };
        assert!(step(Action::HeldBy { token: 2 }).is_some());
        assert_eq!(step(Action::HeldBy { token: 1 }), None);
        assert!(step(Action::Inspected(Some(2))).is_some());
        assert_eq!(step(Action::Inspected(None)), None);
        assert!(step(Action::NotLive { token: 1 }).is_some());
        assert_eq!(step(Action::NotLive { token: 2 }), None);
        assert!(step(Action::Release { token: 1 }).is_some());
        assert_eq!(step(Action::Revoke { token: 1 }), None);
    }
}
