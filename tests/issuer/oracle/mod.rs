//! The oracle: a second implementation of the locking rules, written to be obviously correct.
//!
//! It stores the whole history in a few lists, never forgets, and searches the lists for each answer. It
//! shares only the core types with the state machine.

mod requests;
mod stages;

use std::sync::Arc;

use fencepost_core::grant::{ClusterId, EndedHow, GrantStage, LeftHow, Revocation, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::{Token, TokenValue};
use fencepost_issuer::{
    Admit, AdmitOutcome, Bounds, Command, Event, Expire, Finish, Level, LimitScope, LogId, Outcome,
    RaiseFloor, RaiseFloorOutcome, Release, ReleaseOutcome, Renew, RenewOutcome, RequestKey,
    Revoke, RevokeOutcome,
};

/// A grant, live or ended.
#[derive(Debug, Clone)]
pub(crate) struct Grant {
    pub(crate) resource: ResourceName,
    pub(crate) holder: Holder,
    pub(crate) token: Token,
    pub(crate) ttl: Ttl,
    pub(crate) after_wait: bool,
    pub(crate) renewals: u64,
    pub(crate) granted_at_ms: u64,
    pub(crate) expires_at_ms: u64,
    pub(crate) stage: GrantStage,
    /// The texts of a pending revocation, if there was room for them.
    pub(crate) revocation: Option<Arc<Revocation>>,
    pub(crate) ended: Option<EndedHow>,
    request: usize,
}

impl Grant {
    /// The current lease, which is short while a grant from the queue is unclaimed.
    pub(crate) fn lease(&self) -> Ttl {
        if self.after_wait && self.renewals == 0 {
            Ttl::from_ms(self.ttl.as_ms().min(2_000)).unwrap()
        } else {
            self.ttl
        }
    }
}

/// A request id that an acquire or a withdrawal used.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) key: RequestKey,
    pub(crate) resource: ResourceName,
    pub(crate) holder: Holder,
    pub(crate) attempt: u32,
    first_index: u64,
    ttl: Ttl,
    wait_ms: u32,
    pub(crate) state: RequestState,
    /// When it settled, as a number from 1.
    settled: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum RequestState {
    /// It waits in the queue.
    Waiting,
    /// The index of its grant.
    Granted(usize),
    Held,
    TooMany,
    TooManyBytes,
    TooManyWaiters {
        scope: LimitScope,
    },
    TooManyOfHolder,
    Left(LeftHow),
    /// Withdrawn before it arrived.
    Tombstone,
    /// A former tombstone. The request arrived with a later attempt and has another entry.
    Replaced,
}

pub(crate) struct Oracle {
    cluster: ClusterId,
    bounds: Bounds,
    pub(crate) level: Level,
    pub(crate) floor: u128,
    pub(crate) grants: Vec<Grant>,
    pub(crate) requests: Vec<Request>,
    /// The indexes of all waiting requests, in order.
    queue: Vec<usize>,
    settlements: u64,
    /// Every token that the register admitted, with its resource.
    admitted: Vec<(ResourceName, TokenValue)>,
    /// Every number above which the floor was raised.
    raised_above: Vec<u64>,
    /// The highest of them before the first grant. No token up to it was issued here.
    first_floor: Option<TokenValue>,
}

impl Oracle {
    pub(crate) fn new(cluster: ClusterId, bounds: Bounds) -> Self {
        Self {
            cluster,
            bounds,
            level: Level::INITIAL,
            floor: 0,
            grants: Vec::new(),
            requests: Vec::new(),
            queue: Vec::new(),
            settlements: 0,
            admitted: Vec::new(),
            raised_above: Vec::new(),
            first_floor: None,
        }
    }

    pub(crate) fn apply(&mut self, at: LogId, command: &Command) -> (Outcome, Vec<Event>) {
        let mut events = Vec::new();
        let outcome = match command {
            _ if self.lacks_level(command) => Outcome::LevelTooLow,
            Command::RaiseLevel(raise) => {
                self.level = raise.level;
                Outcome::RaiseLevel { level: raise.level }
            }
            Command::BeginRevocation(revoke) => {
                Outcome::Revoke(self.begin_revocation(revoke, &mut events))
            }
            Command::Finish(finish) => Outcome::Finish(self.finish(*finish, &mut events)),
            Command::Acquire(acquire) => Outcome::Acquire(self.acquire(at, acquire, &mut events)),
            Command::Renew(renew) => Outcome::Renew(self.renew(renew, &mut events)),
            Command::Release(release) => Outcome::Release(self.release(*release, &mut events)),
            Command::Expire(expire) => Outcome::Expire {
                ended: self.expire(expire, &mut events),
            },
            Command::Revoke(revoke) => Outcome::Revoke(self.revoke(revoke, &mut events)),
            Command::Withdraw(withdraw) => {
                Outcome::Withdraw(self.withdraw(at, withdraw, &mut events))
            }
            Command::Promote(promote) => Outcome::Promote(self.promote(at, promote, &mut events)),
            Command::RaiseFloor(raise) => {
                Outcome::RaiseFloor(self.raise_floor(at, *raise, &mut events))
            }
            Command::Admit(admit) => Outcome::Admit(self.admit(admit, &mut events)),
        };
        self.grant_freed_resource(at, command, &mut events);
        (outcome, events)
    }

    /// If an entry ended one grant and made none, grants the resource to the head of its queue.
    fn grant_freed_resource(&mut self, at: LogId, command: &Command, events: &mut Vec<Event>) {
        let stamp = match command {
            Command::Release(Release { stamped_at_ms, .. })
            | Command::Expire(Expire { stamped_at_ms, .. })
            | Command::Finish(Finish { stamped_at_ms, .. })
            | Command::BeginRevocation(Revoke { stamped_at_ms, .. })
            | Command::Revoke(Revoke { stamped_at_ms, .. }) => *stamped_at_ms,
            _ => return,
        };
        if let [Event::Ended { resource, .. }] = &events[..] {
            let resource = resource.clone();
            self.grant_to_head(at, &resource, stamp, events);
        }
    }

    pub(crate) fn live(&self) -> impl Iterator<Item = &Grant> {
        self.grants.iter().filter(|grant| grant.ended.is_none())
    }

    pub(crate) fn how_ended(&self, token: TokenValue) -> Option<EndedHow> {
        let grant = self
            .grants
            .iter()
            .find(|grant| grant.token.value() == token)?;
        if self.forgotten(&self.requests[grant.request]) {
            None
        } else {
            grant.ended
        }
    }

    pub(crate) fn request_ids_len(&self) -> usize {
        self.requests
            .iter()
            .filter(|request| self.knows(request))
            .count()
    }

    /// Returns the queue of a resource, in order.
    pub(crate) fn queue_of(&self, resource: &ResourceName) -> Vec<usize> {
        let queue = self.queue.iter().copied();
        queue
            .filter(|place| self.requests[*place].resource == *resource)
            .collect()
    }

    /// Returns all waiting requests.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Request> {
        self.queue.iter().map(|place| &self.requests[*place])
    }

    pub(crate) fn knows(&self, request: &Request) -> bool {
        !self.forgotten(request) && request.state != RequestState::Replaced
    }

    /// An id is forgotten when the configured number of later ids have settled.
    fn forgotten(&self, request: &Request) -> bool {
        let kept = u64::from(self.bounds.settled_ids_max);
        request
            .settled
            .is_some_and(|settled| self.settlements >= settled + kept)
    }

    fn settlement(&mut self) -> u64 {
        self.settlements += 1;
        self.settlements
    }

    fn end_grant(
        &mut self,
        grant: usize,
        how: EndedHow,
        revocation: Option<Arc<Revocation>>,
        events: &mut Vec<Event>,
    ) {
        let settlement = self.settlement();
        let grant = &mut self.grants[grant];
        let is_revoked = grant.stage == GrantStage::RevocationPending;
        let how = if is_revoked { EndedHow::Revoked } else { how };
        grant.ended = Some(how);
        self.requests[grant.request].settled = Some(settlement);
        events.push(Event::Ended {
            resource: grant.resource.clone(),
            holder: grant.holder.clone(),
            token: grant.token,
            how,
            renewals: grant.renewals,
            revocation: stages::merge(revocation, grant.revocation.clone()),
        });
    }

    fn live_index(&self, token: TokenValue) -> Option<usize> {
        self.grants
            .iter()
            .position(|grant| grant.ended.is_none() && grant.token.value() == token)
    }

    fn renew(&mut self, renew: &Renew, events: &mut Vec<Event>) -> Vec<RenewOutcome> {
        let mut each = Vec::new();
        for renewal in &renew.renewals {
            let Some(live_index) = self.live_index(renewal.token) else {
                each.push(match self.how_ended(renewal.token) {
                    Some(how) => RenewOutcome::Ended { how },
                    None => RenewOutcome::Unknown,
                });
                continue;
            };
            let grant = &mut self.grants[live_index];
            if grant.stage == GrantStage::RevocationPending {
                each.push(RenewOutcome::Ended {
                    how: EndedHow::Revoked,
                });
                continue;
            }
            if let Some(ttl) = renewal.ttl {
                grant.ttl = ttl;
            }
            grant.renewals += 1;
            grant.expires_at_ms = renew.stamped_at_ms + grant.ttl.as_ms();
            let Grant {
                resource,
                holder,
                token,
                ttl,
                renewals,
                ..
            } = grant.clone();
            events.push(Event::Renewed {
                resource,
                holder,
                token,
                ttl,
                renewals,
            });
            each.push(RenewOutcome::Renewed {
                lease: ttl,
                renewals,
            });
        }
        each
    }

    fn release(&mut self, release: Release, events: &mut Vec<Event>) -> ReleaseOutcome {
        if let Some(live_index) = self.live_index(release.token) {
            self.end_grant(live_index, EndedHow::Released, None, events);
        }
        match self.how_ended(release.token) {
            Some(EndedHow::Released) => ReleaseOutcome::Released,
            Some(how) => ReleaseOutcome::Ended { how },
            None => ReleaseOutcome::Unknown,
        }
    }

    fn expire(&mut self, expire: &Expire, events: &mut Vec<Event>) -> u32 {
        let mut ended = 0;
        for lease in &expire.leases {
            match self.live_index(lease.token) {
                Some(live_index) if self.grants[live_index].renewals == lease.renewals => {
                    self.end_grant(live_index, EndedHow::Expired, None, events);
                    ended += 1;
                }
                _ => {}
            }
        }
        ended
    }

    fn revoke(&mut self, revoke: &Revoke, events: &mut Vec<Event>) -> RevokeOutcome {
        if let Some(live_index) = self.live_index(revoke.token) {
            if self.grants[live_index].resource != revoke.resource {
                return RevokeOutcome::OtherResource;
            }
            self.end_grant(live_index, EndedHow::Revoked, stages::texts(revoke), events);
        }
        match self.how_ended(revoke.token) {
            Some(EndedHow::Revoked) => RevokeOutcome::Revoked,
            Some(how) => RevokeOutcome::Ended { how },
            None => RevokeOutcome::Unknown,
        }
    }

    fn raise_floor(
        &mut self,
        at: LogId,
        raise: RaiseFloor,
        events: &mut Vec<Event>,
    ) -> RaiseFloorOutcome {
        let limit = raise.stamped_at_us.min(i64::MAX as u64 / 2);
        if raise.above > limit {
            return RaiseFloorOutcome::BeyondClock { limit };
        }
        self.raised_above.push(raise.above);
        if self.grants.is_empty() {
            self.first_floor = self.first_floor.max(TokenValue::new(raise.above).ok());
        }
        let position = u128::from(at.term) * 65_536 + u128::from(at.index);
        let wanted = u128::from(raise.above).saturating_sub(position);
        if wanted > self.floor {
            self.floor = wanted;
            events.push(Event::FloorRaised {
                floor: u64::try_from(wanted).unwrap(),
            });
        }
        RaiseFloorOutcome::Raised {
            floor: u64::try_from(self.floor).unwrap(),
        }
    }

    /// Returns the highest token that was ever admitted for a resource.
    pub(crate) fn high_water(&self, resource: &ResourceName) -> Option<TokenValue> {
        let admitted = self.admitted.iter();
        let matching = admitted.filter(|(name, _)| name == resource);
        matching.map(|(_, token)| *token).max()
    }

    /// Returns the number of resources for which a token was admitted.
    pub(crate) fn marks_len(&self) -> usize {
        let mut names: Vec<_> = self.admitted.iter().map(|(name, _)| name).collect();
        names.sort();
        names.dedup();
        names.len()
    }

    /// Returns the memory charged for marks: 80 bytes each, and their names.
    pub(crate) fn marks_bytes(&self) -> u64 {
        let mut names: Vec<_> = self
            .admitted
            .iter()
            .map(|(name, _)| name.as_str())
            .collect();
        names.sort_unstable();
        names.dedup();
        names.iter().map(|name| 80 + name.len() as u64).sum()
    }

    /// Whether a token was issued, or all later ones are known to be greater.
    pub(crate) fn accounts_for(&self, token: TokenValue) -> bool {
        let issued = self.grants.iter().any(|grant| grant.token.value() >= token);
        issued || self.raised_above.iter().any(|above| *above >= token.get())
    }

    fn admit(&mut self, admit: &Admit, events: &mut Vec<Event>) -> AdmitOutcome {
        let mark = self.high_water(&admit.resource);
        if let Some(first_floor) = self.first_floor.filter(|floor| admit.token <= *floor) {
            let required = TokenValue::new(first_floor.get() + 1).unwrap();
            return AdmitOutcome::Stale { required };
        }
        if let Some(mark) = mark {
            let next = TokenValue::new(mark.get() + 1).unwrap();
            let required = if admit.once { next } else { mark };
            if admit.token < required {
                return AdmitOutcome::Stale { required };
            }
            if admit.token == mark {
                return AdmitOutcome::Admitted;
            }
        }
        let last_token = self
            .grants
            .last()
            .map_or(0, |grant| grant.token.value().get());
        if admit.token.get() > last_token {
            return AdmitOutcome::Ahead { last_token };
        }
        let limit = self.bounds.marks_max;
        if mark.is_none() && self.marks_len() as u64 == limit {
            return AdmitOutcome::TooManyMarks { limit };
        }
        let limit = self.bounds.marks_bytes_max;
        let bytes = 80 + admit.resource.as_str().len() as u64;
        if mark.is_none() && self.marks_bytes() + bytes > limit {
            return AdmitOutcome::TooManyBytes { limit };
        }
        self.admitted.push((admit.resource.clone(), admit.token));
        events.push(Event::Admitted {
            resource: admit.resource.clone(),
            token: admit.token,
        });
        AdmitOutcome::Admitted
    }
}
