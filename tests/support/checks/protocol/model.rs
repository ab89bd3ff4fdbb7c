//! MODEL: each entry has the outcome and the events that the rules of the protocol give.
//!
//! The model applies the commands of the audit lines, and shares no code with the issuer. It keeps the state after each
//! entry, for the other checks. It has no limits and forgets nothing, because no run comes near the real limits. It knows no
//! operators, because no run has access control.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    mem,
    time::UNIX_EPOCH,
};

use fencepost_proto::v1::{self, EndedHow, LeftHow, WatchEventKind, admit_response};

use super::{
    CallHistory,
    state::{GrantRecord, LiveGrant, RequestRecord, RequestStatus, State, Waiter},
};
use crate::{
    checks::CheckResult,
    history::{
        audit::{AuditCommand, AuditLine, reason_of},
        watches::ObservedEvent,
    },
    workload::watcher::to_observed,
};

const TOKENS_PER_TERM: u64 = 65_536;

/// Reports only the first difference, because the states differ from there on.
pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let difference = history.entries().find_map(|(line, step)| {
        let logged = line.events().iter().filter_map(ObservedEvent::from_audit);
        let logged = (line.outcome.result.as_str(), Vec::from_iter(logged));
        let events = step.events.iter().cloned().map(to_observed);
        let expected = (step.result, Vec::from_iter(events));
        (logged != expected).then(|| {
            let (index, command) = (line.index, &line.command);
            format!("entry {index} has {logged:?} instead of {expected:?}: {command:?}")
        })
    });
    CheckResult::new(history.lines.len(), Vec::from_iter(difference))
}

/// The effect of one entry.
#[derive(Debug, Default)]
pub(super) struct Step {
    pub(super) state: State,
    /// The name of the outcome in the audit log.
    pub(super) result: &'static str,
    /// The command is a copy of a request that was applied before.
    pub(super) is_copy: bool,
    pub(super) events: Vec<v1::WatchEvent>,
}

#[derive(Default)]
pub(super) struct Model {
    /// By index. The first one is the empty state.
    pub(super) steps: Vec<Step>,
    pub(super) requests: HashMap<String, RequestRecord>,
    /// By token.
    pub(super) grants: BTreeMap<u64, GrantRecord>,
    /// The entry that is being applied.
    step: Step,
    term: u64,
    now_ms: u64,
}

impl Model {
    /// `lines` are the entries from 1 on. `too_old` has the requests whose `asked_at` is not from this cluster: audit
    /// lines lack this field.
    pub(super) fn new(lines: &[&AuditLine], too_old: &HashSet<&str>) -> Self {
        let mut model = Self::default();
        model.steps.push(Step::default());
        for line in lines {
            model.term = line.term;
            model.now_ms = line.proposed_at.as_deref().map_or(0, unix_ms);
            model.step.result = model.apply(&line.command, too_old);
            let next = Step {
                state: model.step.state.clone(),
                ..Step::default()
            };
            model.steps.push(mem::replace(&mut model.step, next));
        }
        model
    }

    /// The status of a request after this entry, with the entry that set it.
    pub(super) fn status(&self, request: &str, index: u64) -> Option<(u64, RequestStatus)> {
        let changes = &self.requests.get(request)?.changes;
        changes.iter().rfind(|(at, _)| *at <= index).copied()
    }

    pub(super) fn end_by(&self, token: u64, index: u64) -> Option<EndedHow> {
        Some(self.grants.get(&token)?.end_by(index)?.how())
    }

    /// Like [`Self::end_by`], but a grant with a pending revocation counts as revoked.
    pub(super) fn loss_by(&self, token: u64, index: u64) -> Option<EndedHow> {
        match self.grants.get(&token)?.revoked_at {
            Some(at) if at <= index => Some(EndedHow::Revoked),
            _ => self.end_by(token, index),
        }
    }

    fn index(&self) -> u64 {
        self.steps.len() as u64
    }

    fn position_value(&self) -> u64 {
        self.term * TOKENS_PER_TERM + self.index()
    }

    fn apply(&mut self, command: &AuditCommand, too_old: &HashSet<&str>) -> &'static str {
        let token = number(&command.token);
        match command.op.as_str() {
            "acquire" if too_old.contains(command.request_id.as_str()) => "too_old",
            "acquire" => self.acquire(command),
            "renew" => {
                for item in command.renewals.iter().flatten() {
                    self.renew(number(&item.token), item.ttl_ms);
                }
                "renew"
            }
            "finish" => self.finish(token, command.ttl_ms),
            "release" => {
                self.record_stop(token);
                self.end_on_request(token, EndedHow::Released, "released", "")
            }
            op @ ("revoke" | "begin_revocation") => match self.step.state.grant(token) {
                Some(live) if live.message.resource != command.resource => "other_resource",
                Some(live) if op == "begin_revocation" && !live.message.finished => {
                    self.begin_revocation(token, reason_of(command));
                    "pending"
                }
                _ => {
                    let reason = reason_of(command);
                    self.end_on_request(token, EndedHow::Revoked, "revoked", reason)
                }
            },
            "expire" => {
                self.expire(command);
                "expire"
            }
            "withdraw" => {
                let how = format!("LEFT_HOW_{}", command.how.to_uppercase());
                let how = LeftHow::from_str_name(&how).unwrap();
                for item in command.places.iter().flatten() {
                    self.withdraw(&item.request_id, item.attempt.unwrap(), how);
                }
                "withdraw"
            }
            "promote" => match self.serve_queue(&command.resource) {
                true => "granted",
                false => "nothing",
            },
            "admit" => self.admit(&command.resource, token, command.once.unwrap()),
            "raise_floor" => {
                self.raise_floor(number(&command.above));
                "raised"
            }
            "raise_level" => {
                self.step.state.level = self.step.state.level.max(command.level);
                "raised"
            }
            _ => "",
        }
    }

    fn acquire(&mut self, command: &AuditCommand) -> &'static str {
        let request = &command.request_id;
        match self.status(request, self.index()) {
            Some((_, RequestStatus::Tombstone(attempt))) if command.attempt.unwrap() <= attempt => {
                "left"
            }
            None | Some((_, RequestStatus::Tombstone(_))) => self.acquire_new(command),
            Some((_, status)) => {
                let known = &self.requests[request];
                if (known.ttl_ms, known.wait_ms) != (command.ttl_ms, command.wait_ms.unwrap()) {
                    return "parameters_differ";
                }
                self.step.is_copy = true;
                let waiters = self.step.state.queues.values_mut().flatten();
                for waiter in waiters.filter(|waiter| waiter.request == *request) {
                    waiter.attempt = waiter.attempt.max(command.attempt.unwrap());
                }
                match status {
                    RequestStatus::Waiting => "queued",
                    RequestStatus::Granted(token) if self.grants[&token].end.is_some() => "ended",
                    RequestStatus::Granted(_) => "granted",
                    RequestStatus::Refused => "held",
                    RequestStatus::Left(_) | RequestStatus::Tombstone(_) => "left",
                }
            }
        }
    }

    fn acquire_new(&mut self, command: &AuditCommand) -> &'static str {
        let (resource, request) = (&command.resource, &command.request_id);
        let record = self.requests.entry(request.clone()).or_default();
        record.resource.clone_from(resource);
        (record.ttl_ms, record.wait_ms) = (command.ttl_ms, command.wait_ms.unwrap());
        let waiter = Waiter {
            request: request.clone(),
            holder: command.holder.clone(),
            attempt: command.attempt.unwrap(),
            ttl_ms: command.ttl_ms,
            wait_ms: command.wait_ms.unwrap(),
            index: self.index(),
            queued_at_ms: self.now_ms,
            is_replacement: false,
        };
        let state = &self.step.state;
        let (live, head) = (state.grants.get(resource), state.queue(resource).first());
        match (live.cloned(), head.cloned()) {
            (None, None) => {}
            (Some(live), _) if live.message.holder == command.holder && !live.is_revoked() => {
                self.end(live.token.value, EndedHow::Superseded, "");
            }
            (None, Some(head)) if head.holder == command.holder => {
                self.leave(&head.request, LeftHow::Superseded);
            }
            _ => {
                let result = self.queue_or_refuse(resource, waiter);
                self.serve_queue(resource);
                return result;
            }
        }
        self.grant(resource, waiter, false);
        "granted"
    }

    fn queue_or_refuse(&mut self, resource: &str, mut waiter: Waiter) -> &'static str {
        if waiter.wait_ms == 0 {
            self.set_status(&waiter.request, RequestStatus::Refused);
            return "held";
        }
        let queue = self.step.state.queue(resource);
        let own = queue.iter().position(|old| old.holder == waiter.holder);
        let position = own.unwrap_or(queue.len());
        if let Some(old) = queue.get(position).cloned() {
            self.leave(&old.request, LeftHow::Superseded);
            (waiter.is_replacement, waiter.queued_at_ms) = (true, old.queued_at_ms);
        }
        self.set_status(&waiter.request, RequestStatus::Waiting);
        let event = self.emit(WatchEventKind::Queued, resource, &waiter.holder);
        event.position = u32::try_from(position).unwrap() + 1;
        let queue = self.step.state.queues.entry(resource.into()).or_default();
        queue.insert(position, waiter);
        "queued"
    }

    /// Grants a free resource to its first waiter. Returns whether there was one.
    fn serve_queue(&mut self, resource: &str) -> bool {
        let state = &mut self.step.state;
        if state.grants.contains_key(resource) || state.queue(resource).is_empty() {
            return false;
        }
        let head = state.queues.get_mut(resource).unwrap().remove(0);
        self.grant(resource, head, true);
        true
    }

    fn grant(&mut self, resource: &str, to: Waiter, after_wait: bool) {
        let token = v1::Token {
            value: self.step.state.floor + self.position_value(),
            term: self.term,
            index: self.index(),
        };
        let mut live = LiveGrant {
            message: v1::Grant {
                resource: resource.into(),
                holder: to.holder.clone(),
                token: Some(token),
                ttl_ms: to.ttl_ms,
                granted_at_unix_ms: self.now_ms,
                ..v1::Grant::default()
            },
            token,
            after_wait,
            leased_at: token.index,
        };
        live.message.expires_at_unix_ms = self.now_ms + live.lease_ms();
        let event = self.emit(WatchEventKind::Granted, resource, &to.holder);
        (event.token, event.lease_ms, event.after_wait) =
            (Some(token), live.lease_ms(), after_wait);
        self.set_status(&to.request, RequestStatus::Granted(token.value));
        self.step.state.grants.insert(resource.into(), live);
        self.step.state.last_token = token.value;
        let record = GrantRecord {
            resource: resource.into(),
            holder: to.holder,
            request: to.request,
            token,
            granted_at_ms: self.now_ms,
            revoked_at: None,
            stopped_at: None,
            end: None,
        };
        self.grants.insert(token.value, record);
    }

    fn renew(&mut self, token: u64, ttl_ms: u64) {
        let (index, now_ms) = (self.index(), self.now_ms);
        let Some(live) = self.working_grant(token) else {
            return;
        };
        if ttl_ms > 0 {
            live.message.ttl_ms = ttl_ms;
        }
        live.message.renewals += 1;
        live.message.expires_at_unix_ms = now_ms + live.message.ttl_ms;
        live.leased_at = index;
        let grant = live.message.clone();
        let event = self.emit(WatchEventKind::Renewed, &grant.resource, &grant.holder);
        (event.token, event.lease_ms) = (grant.token, grant.ttl_ms);
    }

    /// The live grant with this token, unless its revocation is pending.
    fn working_grant(&mut self, token: u64) -> Option<&mut LiveGrant> {
        let mut grants = self.step.state.grants.values_mut();
        grants.find(|live| live.token.value == token && !live.is_revoked())
    }

    /// The last renewal of a grant completes a pending revocation, like a release.
    fn finish(&mut self, token: u64, ttl_ms: u64) -> &'static str {
        self.record_stop(token);
        let Some(live) = self.working_grant(token) else {
            return self.end_on_request(token, EndedHow::Revoked, "ended", "");
        };
        live.message.finished = true;
        self.renew(token, ttl_ms);
        "renewed"
    }

    fn record_stop(&mut self, token: u64) {
        let index = self.index();
        if let Some(record) = self.grants.get_mut(&token).filter(|it| it.end.is_none()) {
            record.stopped_at.get_or_insert(index);
        }
    }

    /// A second revocation changes nothing.
    fn begin_revocation(&mut self, token: u64, reason: &str) {
        let index = self.index();
        let Some(live) = self.working_grant(token) else {
            return;
        };
        live.message.revocation = Some(v1::Revocation {
            reason: reason.into(),
            operator: String::new(),
        });
        let grant = live.message.clone();
        self.grants.get_mut(&token).unwrap().revoked_at = Some(index);
        let event = self.emit(
            WatchEventKind::RevocationPending,
            &grant.resource,
            &grant.holder,
        );
        (event.token, event.reason) = (grant.token, reason.into());
    }

    /// A release or a revocation. A copy gets the same `result`.
    fn end_on_request(
        &mut self,
        token: u64,
        how: EndedHow,
        result: &'static str,
        reason: &str,
    ) -> &'static str {
        if self.step.state.grant(token).is_some() {
            let resource = self.end(token, how, reason);
            self.serve_queue(&resource);
        }
        match self.end_by(token, self.index()) {
            Some(ended) if ended == how => result,
            Some(_) => "ended",
            None => "unknown",
        }
    }

    /// An entry issues at most one token, so it serves no queue if it ends several grants.
    fn expire(&mut self, command: &AuditCommand) {
        let mut freed = Vec::new();
        for lease in command.leases.iter().flatten() {
            let token = number(&lease.token);
            let live = self.step.state.grant(token);
            if live.is_some_and(|live| live.message.renewals == lease.renewals.unwrap()) {
                freed.push(self.end(token, EndedHow::Expired, ""));
            }
        }
        if let [resource] = &freed[..] {
            self.serve_queue(resource);
        }
    }

    /// Returns the resource. A pending revocation decides how the grant ends, and why unless `reason` says so.
    fn end(&mut self, token: u64, how: EndedHow, reason: &str) -> String {
        let live = self.step.state.grant(token).unwrap();
        let pending = live.message.revocation.clone();
        let (how, reason) = match &pending {
            Some(pending) if reason.is_empty() => (EndedHow::Revoked, pending.reason.as_str()),
            Some(_) => (EndedHow::Revoked, reason),
            None => (how, reason),
        };
        let end = v1::GrantEnd {
            at_unix_ms: self.now_ms,
            how: how.into(),
            reason: reason.into(),
            operator: String::new(),
        };
        let index = self.index();
        let record = self.grants.get_mut(&token).unwrap();
        record.end = Some((index, end));
        let record = record.clone();
        self.step.state.grants.remove(&record.resource);
        let kind = match how {
            EndedHow::Released => WatchEventKind::Released,
            EndedHow::Expired => WatchEventKind::Expired,
            EndedHow::Revoked => WatchEventKind::Revoked,
            EndedHow::Superseded | EndedHow::Unspecified => WatchEventKind::Superseded,
        };
        let event = self.emit(kind, &record.resource, &record.holder);
        (event.token, event.reason) = (Some(record.token), reason.into());
        record.resource
    }

    fn withdraw(&mut self, request: &str, attempt: u32, how: LeftHow) {
        if let Some(waiter) = self.step.state.waiter(request) {
            if how == LeftHow::WaitedOut || attempt >= waiter.attempt {
                self.leave(request, how);
            }
            return;
        }
        let is_new = match self.status(request, self.index()) {
            Some((_, RequestStatus::Tombstone(covered))) => attempt > covered,
            status => status.is_none(),
        };
        if is_new && how == LeftHow::Withdrawn {
            self.set_status(request, RequestStatus::Tombstone(attempt));
        }
    }

    fn leave(&mut self, request: &str, how: LeftHow) {
        let resource = self.requests[request].resource.clone();
        let queue = self.step.state.queues.get_mut(&resource).unwrap();
        let position = queue.iter().position(|waiter| waiter.request == request);
        let waiter = queue.remove(position.unwrap());
        self.set_status(request, RequestStatus::Left(how));
        let kind = match how {
            LeftHow::Withdrawn => WatchEventKind::Withdrawn,
            LeftHow::WaitedOut => WatchEventKind::WaitedOut,
            LeftHow::Detached => WatchEventKind::Detached,
            LeftHow::Superseded | LeftHow::Unspecified => WatchEventKind::PlaceSuperseded,
        };
        self.emit(kind, &resource, &waiter.holder);
    }

    fn admit(&mut self, resource: &str, token: u64, once: bool) -> &'static str {
        match self.step.state.admission(resource, token, once) {
            admit_response::Outcome::Admitted(_) => {
                self.step.state.marks.insert(resource.into(), token);
                "admitted"
            }
            admit_response::Outcome::Stale(_) => "stale",
            _ => "ahead",
        }
    }

    fn raise_floor(&mut self, above: u64) {
        let floor = above.saturating_sub(self.position_value());
        let state = &mut self.step.state;
        state.floor = state.floor.max(floor);
        state.raised_above = state.raised_above.max(above);
        if state.last_token == 0 {
            state.inherited = state.raised_above;
        }
    }

    fn set_status(&mut self, request: &str, status: RequestStatus) {
        let change = (self.index(), status);
        let record = self.requests.entry(request.into()).or_default();
        record.changes.push(change);
    }

    fn emit(&mut self, kind: WatchEventKind, resource: &str, holder: &str) -> &mut v1::WatchEvent {
        self.step.events.push(v1::WatchEvent {
            kind: kind.into(),
            resource: resource.into(),
            holder: holder.into(),
            at_unix_ms: self.now_ms,
            ..v1::WatchEvent::default()
        });
        self.step.events.last_mut().unwrap()
    }
}

/// Audit lines have large numbers as text. A missing one counts as 0.
pub(super) fn number(text: &str) -> u64 {
    text.parse().unwrap_or(0)
}

fn unix_ms(rfc3339: &str) -> u64 {
    let time = humantime::parse_rfc3339(rfc3339).unwrap();
    let millis = time.duration_since(UNIX_EPOCH).unwrap().as_millis();
    millis.try_into().unwrap()
}
