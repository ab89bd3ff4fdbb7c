//! Converts the history of a resource to the actions of the search.
//!
//! Operations with a definite outcome are converted directly. The applied log resolves all others. If the log contains
//! the operation, it happened before the earliest response that depends on this entry or a later one. If not, it never
//! happened. The log may also contain operations that no client recorded, such as renewals of the client library. They
//! become actions within the bounds of the timeline.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use super::{
    model::{Action, Id},
    search::TimedAction,
};
use crate::{
    checks::{RunHistory, timeline::Timeline},
    history::{
        Invocation, Operation, Outcome, Timestamp,
        applied::{AppliedLog, EndReason, LoggedGrant},
    },
};

/// The initial lease of a grant from the queue is the TTL, but at most this.
const UNCLAIMED_MAX: Duration = Duration::from_secs(2);

/// Leaves out the resources without operations: no response needs an explanation there.
pub(super) fn by_resource(history: &RunHistory) -> BTreeMap<&str, Vec<TimedAction>> {
    let log = LogIndex::new(&history.applied);
    let mut operations: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for op in &history.operations {
        operations.entry(&op.resource).or_default().push(op);
    }
    let actions = operations.into_iter().map(|(resource, operations)| {
        let mut builder = ActionBuilder {
            log: &log,
            applied: &history.applied,
            timeline: &history.timeline,
            ids: HashMap::new(),
            actions: Vec::new(),
        };
        builder.add_operations(resource, &operations);
        builder.find_entries();
        (resource, builder.actions)
    });
    actions.collect()
}

struct LogIndex<'a> {
    by_request: HashMap<&'a str, &'a LoggedGrant>,
    by_token: HashMap<u64, &'a LoggedGrant>,
    by_resource: HashMap<&'a str, Vec<&'a LoggedGrant>>,
    /// The entries in which a request id was queued, and in which it left the queue without a grant.
    queued: HashMap<&'a str, u64>,
    left: HashMap<&'a str, u64>,
}

impl<'a> LogIndex<'a> {
    fn new(applied: &'a AppliedLog) -> Self {
        let entries = |kind: &'static str| {
            let events = applied.events.iter().filter(move |(_, e)| e.event == kind);
            events.map(|(index, event)| (event.request_id.as_str(), *index))
        };
        let mut by_resource: HashMap<&str, Vec<&LoggedGrant>> = HashMap::new();
        for grant in &applied.grants {
            by_resource.entry(&grant.resource).or_default().push(grant);
        }
        let grants = || applied.grants.iter();
        Self {
            by_request: grants().map(|g| (g.request_id.as_str(), g)).collect(),
            by_token: grants().map(|grant| (grant.token, grant)).collect(),
            by_resource,
            queued: entries("queued").collect(),
            left: entries("left").collect(),
        }
    }
}

struct ActionBuilder<'a> {
    log: &'a LogIndex<'a>,
    applied: &'a AppliedLog,
    timeline: &'a Timeline,
    ids: HashMap<String, Id>,
    actions: Vec<TimedAction>,
}

#[derive(Default)]
struct GrantOperations<'a> {
    renewed: usize,
    unknown_renewals: Vec<&'a Operation>,
    unknown_ends: Vec<&'a Operation>,
    ended: bool,
}

impl<'a> ActionBuilder<'a> {
    fn add_operations(&mut self, resource: &str, operations: &[&'a Operation]) {
        let mut grant_operations: BTreeMap<u64, GrantOperations> = BTreeMap::new();
        let mut recorded: HashSet<u64> = HashSet::new();
        for op in operations {
            match &op.invocation {
                Invocation::Acquire { .. } => {
                    recorded.extend(self.add_acquire(op));
                    if let (Some(token), Outcome::TicketRefused { .. }) = (op.ticket(), &op.outcome)
                    {
                        self.add_answered(op, Action::NotLive { token });
                    }
                }
                Invocation::Renew { token, ttl } => {
                    self.add_renewal(
                        op,
                        *token,
                        *ttl,
                        grant_operations.entry(*token).or_default(),
                    );
                }
                Invocation::Release { token } => {
                    let action = Action::Release { token: *token };
                    self.add_end(
                        op,
                        *token,
                        action,
                        grant_operations.entry(*token).or_default(),
                    );
                }
                Invocation::Revoke { token } => {
                    let action = Action::Revoke { token: *token };
                    self.add_end(
                        op,
                        *token,
                        action,
                        grant_operations.entry(*token).or_default(),
                    );
                }
                Invocation::Inspect => {
                    if let Outcome::Inspected(token) = op.outcome {
                        self.add_answered(op, Action::Inspected(token));
                    }
                }
                // The action for a withdrawal comes from its acquire.
                Invocation::Withdraw { .. }
                | Invocation::LeaseCheck { .. }
                | Invocation::Admit { .. } => {}
            }
        }
        let logged = self.log.by_resource.get(resource).cloned();
        for grant in logged.unwrap_or_default() {
            if !recorded.contains(&grant.token) {
                self.add_unrecorded_grant(grant);
            }
            let grant_operations = grant_operations.remove(&grant.token).unwrap_or_default();
            self.add_renewals_from_log(grant, &grant_operations);
            self.add_end_from_log(grant.token, &grant_operations);
        }
    }

    /// Adds an acquire. Returns the token if it was granted.
    fn add_acquire(&mut self, op: &Operation) -> Option<u64> {
        let Invocation::Acquire {
            holder,
            request_id,
            ttl,
            ..
        } = &op.invocation
        else {
            return None;
        };
        let (holder, place) = (self.id(holder), self.id(request_id));
        let completed_at = op.completed_at.unwrap_or(Timestamp::MAX);
        let (token, after_wait, to) = match &op.outcome {
            Outcome::Granted(granted) => {
                // If the grant has already ended, the response does not tell whether it came from the queue.
                let logged = self.log.by_token.get(&granted.token);
                let after_wait = logged.is_some_and(|logged| logged.after_wait);
                (
                    granted.token,
                    granted.after_wait || after_wait,
                    completed_at,
                )
            }
            Outcome::HeldByOther(token) => {
                self.add_answered(op, Action::HeldBy { token: *token });
                return None;
            }
            Outcome::Refused(_) | Outcome::Failed(_) => return None,
            _ => {
                let Some(logged) = self.log.by_request.get(request_id.as_str()).copied() else {
                    self.add_place_without_grant(op, request_id, place, holder);
                    return None;
                };
                let to = self.timeline.not_after(logged.index);
                (
                    logged.token,
                    logged.after_wait,
                    to.unwrap_or(Timestamp::MAX),
                )
            }
        };
        let interval = (op.invoked_at, to);
        // The ticket was live during the call. It may have ended before the grant.
        if let Some(token) = op.ticket() {
            self.add(Action::HeldBy { token }, interval);
        }
        if after_wait {
            let lease = (*ttl).min(UNCLAIMED_MAX);
            self.add(Action::Enqueue { place, holder }, interval);
            let action = Action::GrantQueued {
                place,
                token,
                holder,
                lease,
            };
            self.add(action, interval);
        } else {
            let lease = *ttl;
            let action = Action::Grant {
                token,
                holder,
                lease,
            };
            self.add(action, interval);
        }
        Some(token)
    }

    /// Adds a place in the queue that ended without a grant, or never ended.
    fn add_place_without_grant(&mut self, op: &Operation, request: &str, place: Id, holder: Id) {
        let Some(queued) = self.log.queued.get(request) else {
            return;
        };
        let to = self.timeline.not_after(*queued).unwrap_or(Timestamp::MAX);
        self.add(Action::Enqueue { place, holder }, (op.invoked_at, to));
        if let Some(left) = self.log.left.get(request) {
            let to = self.timeline.not_after(*left).unwrap_or(Timestamp::MAX);
            self.add(Action::Dequeue { place }, (op.invoked_at, to));
        }
    }

    fn add_renewal(
        &mut self,
        op: &'a Operation,
        token: u64,
        lease: Duration,
        grant_operations: &mut GrantOperations<'a>,
    ) {
        match op.outcome {
            Outcome::Renewed => {
                grant_operations.renewed += 1;
                self.add_answered(op, Action::Renew { token, lease });
            }
            Outcome::Refused(_) => self.add_answered(op, Action::NotLive { token }),
            Outcome::Unknown(_) => grant_operations.unknown_renewals.push(op),
            _ => {}
        }
    }

    fn add_end(
        &mut self,
        op: &'a Operation,
        token: u64,
        action: Action,
        grant_operations: &mut GrantOperations<'a>,
    ) {
        match op.outcome {
            Outcome::Released | Outcome::Revoked => {
                grant_operations.ended = true;
                self.add_answered(op, action);
            }
            Outcome::Refused(_) => self.add_answered(op, Action::NotLive { token }),
            Outcome::Unknown(_) => grant_operations.unknown_ends.push(op),
            _ => {}
        }
    }

    /// Adds renewals without a response that took effect. If only some of them did, it is unknown which, and all are
    /// omitted. That only allows the lease to end sooner.
    fn add_renewals_from_log(&mut self, grant: &LoggedGrant, grant_operations: &GrantOperations) {
        let Some(logged) = self.applied.renewals.get(&grant.token) else {
            return;
        };
        let unknown = grant_operations.unknown_renewals.len();
        if logged.len() == grant_operations.renewed + unknown {
            let last = logged.last().map_or(0, |renewal| renewal.index);
            let to = self.timeline.not_after(last).unwrap_or(Timestamp::MAX);
            for op in &grant_operations.unknown_renewals {
                if let Invocation::Renew { token, ttl: lease } = op.invocation {
                    self.add(Action::Renew { token, lease }, (op.invoked_at, to));
                }
            }
        } else if logged.len() > grant_operations.renewed + unknown {
            for renewal in logged {
                let (token, lease) = (grant.token, renewal.ttl);
                let interval = self.bounds(renewal.index);
                self.add(Action::Renew { token, lease }, interval);
            }
        }
    }

    /// Adds a release or revocation that took effect without a response.
    fn add_end_from_log(&mut self, token: u64, grant_operations: &GrantOperations) {
        let pending = self.applied.pending_revocations.get(&token);
        if let Some(index) = pending {
            self.add(Action::BeginRevocation { token }, self.bounds(*index));
        }
        let (action, index) = match self.applied.ends.get(&token) {
            Some((EndReason::Released, index)) => (Action::Release { token }, *index),
            Some((EndReason::Revoked, index)) => (Action::Revoke { token }, *index),
            _ => return,
        };
        let (from, to) = self.bounds(index);
        // A release or an expiry may have completed the revocation. REVOKED judges when.
        if pending.is_some() {
            self.add(action, (from, to));
            return;
        }
        let is_same_kind = |op: &&&Operation| {
            matches!(op.invocation, Invocation::Release { .. })
                == matches!(action, Action::Release { .. })
        };
        for op in grant_operations.unknown_ends.iter().filter(is_same_kind) {
            let timed = self.add(action.clone(), (op.invoked_at, to));
            timed.is_required = false;
        }
        if !grant_operations.ended
            && grant_operations
                .unknown_ends
                .iter()
                .filter(is_same_kind)
                .count()
                == 0
        {
            self.add(action, (from, to));
        }
    }

    fn add_unrecorded_grant(&mut self, grant: &LoggedGrant) {
        let (holder, place) = (self.id(&grant.holder), self.id(&grant.request_id));
        let (token, lease) = (grant.token, grant.lease);
        let interval = self.bounds(grant.index);
        if grant.after_wait {
            let queued = self.log.queued.get(grant.request_id.as_str());
            let enqueue_interval = queued.map_or(interval, |index| self.bounds(*index));
            self.add(Action::Enqueue { place, holder }, enqueue_interval);
            let action = Action::GrantQueued {
                place,
                token,
                holder,
                lease,
            };
            self.add(action, interval);
        } else {
            let action = Action::Grant {
                token,
                holder,
                lease,
            };
            self.add(action, interval);
        }
    }

    fn bounds(&self, index: u64) -> (Timestamp, Timestamp) {
        let to = self.timeline.not_after(index).unwrap_or(Timestamp::MAX);
        (self.timeline.not_before(index), to)
    }

    fn add_answered(&mut self, op: &Operation, action: Action) {
        let to = op.completed_at.unwrap_or(Timestamp::MAX);
        let timed = self.add(action, (op.invoked_at, to));
        // Right for reads, and replaced for the others. Some refusals have no index.
        timed.entry = op.applied_index.unwrap_or(u64::MAX);
    }

    fn add(&mut self, action: Action, (from, to): (Timestamp, Timestamp)) -> &mut TimedAction {
        self.actions.push(TimedAction {
            action,
            from,
            to,
            is_required: true,
            entry: 0,
        });
        self.actions.last_mut().unwrap()
    }

    /// Finds the log entry of each action that changes the state. A renewal has none, so it is tried first.
    fn find_entries(&mut self) {
        let requests: HashMap<Id, &str> = self
            .ids
            .iter()
            .map(|(name, id)| (*id, name.as_str()))
            .collect();
        let of_request =
            |entries: &HashMap<&str, u64>, place| entries.get(requests[place]).copied();
        for timed in &mut self.actions {
            let entry = match &timed.action {
                Action::Grant { token, .. } | Action::GrantQueued { token, .. } => {
                    self.log.by_token.get(token).map(|grant| grant.index)
                }
                Action::Enqueue { place, .. } => of_request(&self.log.queued, place),
                Action::Dequeue { place } => of_request(&self.log.left, place),
                Action::Release { token } | Action::Revoke { token } => {
                    self.applied.ends.get(token).map(|(_, index)| *index)
                }
                Action::BeginRevocation { token } => {
                    self.applied.pending_revocations.get(token).copied()
                }
                Action::Renew { .. } => None,
                Action::HeldBy { .. } | Action::Inspected(_) | Action::NotLive { .. } => continue,
            };
            timed.entry = entry.unwrap_or(0);
        }
    }

    fn id(&mut self, name: &str) -> Id {
        let next = Id::try_from(self.ids.len()).expect("a history has fewer names");
        *self.ids.entry(name.to_owned()).or_insert(next)
    }
}
