//! Describes what a node has applied or decided as the lines of [`fencepost_core::audit`].

use std::time::{Duration, SystemTime};

use fencepost_core::grant::Revocation;
use fencepost_core::{
    audit::{self, CallLine, Item, Kind, LogLine},
    grant::ClusterId,
    token::TokenValue,
};
use fencepost_issuer::{Command, Event, LogId, Machine, Outcome};
use serde::Serialize;

use crate::raft::AppliedRecordKind;

use super::CallRecord;

/// A snapshot line lists its grants or marks only if there are at most this many.
const LISTED_MAX: usize = 1_000;

/// The end of the year 9999, after which formatting a time fails.
const RFC3339_MS_MAX: u64 = 253_402_300_799_999;

/// The fields that all lines about the log have.
pub(super) struct LineHeader {
    at: LogId,
    hash: String,
    written: String,
}

/// Identifies a start of a node.
pub(super) struct ProcessStart {
    pub(super) cluster: Option<ClusterId>,
    pub(super) node_id: u64,
    pub(super) boot: u64,
}

impl LineHeader {
    pub(super) fn new(at: LogId, hash: [u8; 32], now_ms: u64) -> Self {
        LineHeader {
            at,
            hash: hex::encode(hash),
            written: rfc3339(now_ms),
        }
    }

    fn line(&self, kind: Kind) -> LogLine {
        let mut line = LogLine::default();
        line.v = audit::VERSION;
        line.kind = kind;
        line.term = self.at.term;
        line.index = self.at.index;
        line.hash = self.hash.clone();
        line.at = self.written.clone();
        line
    }
}

pub(super) fn call(out: &mut Vec<u8>, call: &CallRecord<'_>, left_out: u64, now_ms: u64) {
    let mut line = CallLine::default();
    line.v = audit::VERSION;
    line.kind = match call.refusal {
        Some(_) => Kind::RefusedCall,
        None => Kind::OperatorCall,
    };
    line.at = rfc3339(now_ms);
    line.method = call.method.to_owned();
    line.caller = call.caller.to_owned();
    line.client = call.client.map(|client| client.to_string());
    line.resource = call.resource.map(fencepost_core::secrets::hide_certain);
    line.why = call.refusal.map(fencepost_core::secrets::hide_certain);
    line.left_out = left_out;
    push(out, &line);
}

fn rfc3339(unix_ms: u64) -> String {
    // The stamp of a command comes from another node, and may be any number.
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms.min(RFC3339_MS_MAX));
    humantime::format_rfc3339_millis(time).to_string()
}

fn push(out: &mut Vec<u8>, line: &impl Serialize) {
    serde_json::to_writer(&mut *out, line).expect("serializing JSON to memory does not fail");
    out.push(b'\n');
}

pub(super) fn start(out: &mut Vec<u8>, head: &LineHeader, life: &ProcessStart) {
    let mut line = head.line(Kind::Start);
    line.cluster_id = Some(life.cluster.map(|cluster| cluster.to_string()));
    line.node_id = Some(life.node_id);
    line.boot = Some(life.boot);
    push(out, &line);
}

/// Writes the line for a snapshot from the leader. The entries that it contains are not in this
/// file.
pub(super) fn snapshot(out: &mut Vec<u8>, head: &LineHeader, machine: &Machine) {
    let mut line = head.line(Kind::Snapshot);
    if machine.grants_len() <= LISTED_MAX {
        let grants = machine.grants().map(|grant| {
            let mut item = item_of(grant.token.value());
            item.resource = grant.resource.as_str().to_owned();
            item.holder = grant.holder.as_str().to_owned();
            item
        });
        line.grants = Some(grants.collect());
    }
    if machine.marks_len() <= LISTED_MAX {
        let marks = machine.marks().map(|(resource, token)| {
            let mut item = item_of(token);
            item.resource = resource.as_str().to_owned();
            item
        });
        line.marks = Some(marks.collect());
    }
    push(out, &line);
}

pub(super) fn entry(out: &mut Vec<u8>, head: &LineHeader, kind: &AppliedRecordKind) {
    let line = match kind {
        AppliedRecordKind::Blank => head.line(Kind::Blank),
        AppliedRecordKind::Members(members) => {
            let mut line = head.line(Kind::Membership);
            line.members = Some(members.iter().map(|(id, _)| *id).collect());
            line
        }
        AppliedRecordKind::Command {
            command,
            outcome,
            events,
        } => {
            let mut line = head.line(Kind::Entry);
            line.proposed_at = command.proposed_at_ms().map(rfc3339);
            line.command = command_of(command);
            line.outcome = outcome_of(outcome);
            line.events = Some(events.iter().map(event_of).collect());
            line
        }
    };
    push(out, &line);
}

fn item_of(token: TokenValue) -> Item {
    let mut item = Item::default();
    item.token = token.to_string();
    item
}

fn command_of(command: &Command) -> audit::Command {
    let mut json = audit::Command::default();
    json.op = command.name().to_owned();
    match command {
        Command::Acquire(acquire) => {
            json.resource = acquire.resource.as_str().to_owned();
            json.holder = acquire.holder.as_str().to_owned();
            json.ttl_ms = acquire.ttl.as_ms();
            json.request_id = acquire.request.to_string();
            json.attempt = Some(acquire.attempt);
            json.wait_ms = Some(acquire.wait_ms.into());
        }
        Command::Renew(renew) => {
            let renewals = renew.renewals.iter().map(|renewal| {
                let mut item = item_of(renewal.token);
                item.ttl_ms = renewal.ttl.map_or(0, |ttl| ttl.as_ms());
                item
            });
            json.renewals = Some(renewals.collect());
        }
        Command::Release(release) => json.token = release.token.to_string(),
        Command::Expire(expire) => {
            let leases = expire.leases.iter().map(|lease| {
                let mut item = item_of(lease.token);
                item.renewals = Some(lease.renewals);
                item
            });
            json.leases = Some(leases.collect());
        }
        Command::Revoke(revoke) | Command::BeginRevocation(revoke) => {
            let Revocation { reason, operator } = &revoke.revocation;
            json.resource = revoke.resource.as_str().to_owned();
            json.token = revoke.token.to_string();
            json.reason = Some(reason.as_ref().map(ToString::to_string));
            json.operator = operator
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default();
        }
        Command::Finish(finish) => {
            json.token = finish.renewal.token.to_string();
            json.ttl_ms = finish.renewal.ttl.map_or(0, |ttl| ttl.as_ms());
        }
        Command::RaiseLevel(raise) => json.level = raise.level.get(),
        Command::RaiseFloor(raise) => json.above = raise.above.to_string(),
        Command::Withdraw(withdraw) => {
            let places = withdraw.withdrawals.iter().map(|leaving| {
                let mut item = Item::default();
                item.request_id = leaving.request.to_string();
                item.attempt = Some(leaving.attempt);
                item
            });
            json.how = withdraw.how.as_str().to_owned();
            json.places = Some(places.collect());
        }
        Command::Promote(promote) => json.resource = promote.resource.as_str().to_owned(),
        Command::Admit(admit) => {
            json.resource = admit.resource.as_str().to_owned();
            json.token = admit.token.to_string();
            json.once = Some(admit.once);
        }
    }
    json
}

fn outcome_of(outcome: &Outcome) -> audit::Outcome {
    let mut json = audit::Outcome::default();
    json.result = outcome.name().to_owned();
    if let Outcome::Withdraw(each) = outcome {
        json.places = Some(each.iter().map(|place| place.name().to_owned()).collect());
    }
    json
}

fn event_of(event: &Event) -> audit::Event {
    let mut json = audit::Event::default();
    json.event = event.name().to_owned();
    if let Some(resource) = event.resource() {
        json.resource = resource.as_str().to_owned();
    }
    if let Some(holder) = event.holder() {
        json.holder = holder.as_str().to_owned();
    }
    if let Some(Revocation { reason, operator }) = event.revocation() {
        json.reason = reason.as_ref().map(ToString::to_string).unwrap_or_default();
        json.operator = operator
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default();
    }
    match event {
        Event::Granted {
            token,
            ttl,
            lease,
            request,
            after_wait,
            ..
        } => {
            json.token = token.to_string();
            json.ttl_ms = ttl.as_ms();
            json.lease_ms = lease.as_ms();
            json.request_id = request.to_string();
            json.after_wait = Some(*after_wait);
        }
        Event::Renewed {
            token,
            ttl,
            renewals,
            ..
        } => {
            json.token = token.to_string();
            json.ttl_ms = ttl.as_ms();
            json.renewals = Some(*renewals);
        }
        Event::Ended {
            token, renewals, ..
        } => {
            json.token = token.to_string();
            json.renewals = Some(*renewals);
        }
        Event::Queued {
            request,
            attempt,
            position,
            ttl,
            wait_ms,
            ..
        } => {
            json.request_id = request.to_string();
            json.attempt = Some(*attempt);
            json.position = *position;
            json.ttl_ms = ttl.as_ms();
            json.wait_ms = Some((*wait_ms).into());
        }
        Event::Left { request, how, .. } => {
            json.request_id = request.to_string();
            json.how = how.as_str().to_owned();
        }
        Event::RevocationPending { token, .. } => json.token = token.to_string(),
        Event::FloorRaised { floor } => json.floor = floor.to_string(),
        Event::Admitted { token, .. } => json.token = token.to_string(),
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;
    use fencepost_core::{
        grant::Ttl,
        resource::{Holder, ResourceName},
        token::Token,
    };
    use fencepost_issuer::{Acquire, AcquireOutcome, Admit, AdmitOutcome, RequestKey};
    use serde_json::{Value, json};

    fn granted() -> AppliedRecordKind {
        let resource = ResourceName::new("jobs/1").unwrap();
        let holder = Holder::new("h").unwrap();
        let token = Token::new(TokenValue::new((1 << 60) + 1).unwrap(), 3, 4);
        let request = RequestKey::from_bytes([0xab; 16]);
        AppliedRecordKind::Command {
            command: Command::Acquire(Acquire {
                resource: resource.clone(),
                holder: holder.clone(),
                ttl: Ttl::default(),
                request,
                attempt: 1,
                asked_at: None,
                wait_ms: 0,
                stamped_at_ms: 5,
            }),
            outcome: Outcome::Acquire(AcquireOutcome::Granted {
                token,
                lease: Ttl::default(),
                replayed: false,
                after_wait: false,
            }),
            events: vec![Event::Granted {
                resource,
                holder,
                token,
                ttl: Ttl::default(),
                lease: Ttl::default(),
                request,
                after_wait: false,
            }],
        }
    }

    #[test]
    fn a_grant_is_one_line_with_its_token_as_a_string() {
        let mut out = Vec::new();
        let head = LineHeader::new(LogId::new(3, 4), [0x0f; 32], 1_000);
        entry(&mut out, &head, &granted());
        assert_eq!(out.iter().filter(|byte| **byte == b'\n').count(), 1);
        let line: Value = serde_json::from_slice(&out).unwrap();
        assert_eq!(line["v"], 1);
        assert_eq!(line["kind"], "entry");
        assert_eq!((&line["term"], &line["index"]), (&json!(3), &json!(4)));
        assert_eq!(line["hash"], "0f".repeat(32));
        assert_eq!(line["at"], "1970-01-01T00:00:01.000Z");
        assert_eq!(line["proposed_at"], "1970-01-01T00:00:00.005Z");
        assert_eq!(rfc3339(u64::MAX), "9999-12-31T23:59:59.999Z");
        assert_eq!(line["command"]["op"], "acquire");
        assert_eq!(line["command"]["request_id"], "ab".repeat(16));
        assert_eq!(line["outcome"]["result"], "granted");
        assert_eq!(line["events"][0]["event"], "granted");
        assert_eq!(line["events"][0]["token"], "1152921504606846977");
    }

    #[test]
    fn an_admission_names_its_resource_and_no_holder() {
        let resource = ResourceName::new("door").unwrap();
        let token = TokenValue::new(70_000).unwrap();
        let admitted = AppliedRecordKind::Command {
            command: Command::Admit(Admit {
                resource: resource.clone(),
                token,
                once: true,
                stamped_at_ms: 5,
            }),
            outcome: Outcome::Admit(AdmitOutcome::Admitted),
            events: vec![Event::Admitted { resource, token }],
        };
        let mut out = Vec::new();
        let head = LineHeader::new(LogId::new(3, 4), [0x0f; 32], 1_000);
        entry(&mut out, &head, &admitted);
        let line: Value = serde_json::from_slice(&out).unwrap();
        assert_eq!(
            line["command"],
            json!({ "op": "admit", "resource": "door", "token": "70000", "once": true })
        );
        assert_eq!(line["outcome"]["result"], "admitted");
        let events = json!([{ "event": "admitted", "resource": "door", "token": "70000" }]);
        assert_eq!(line["events"], events);
    }

    #[test]
    fn a_start_line_identifies_node_and_boot() {
        let mut out = Vec::new();
        let life = ProcessStart {
            cluster: Some(ClusterId::new(7)),
            node_id: 2,
            boot: 9,
        };
        start(
            &mut out,
            &LineHeader::new(LogId::default(), [0; 32], 0),
            &life,
        );
        let line: Value = serde_json::from_slice(&out).unwrap();
        assert_eq!(line["kind"], "start");
        assert_eq!(line["cluster_id"], ClusterId::new(7).to_string());
        assert_eq!((&line["node_id"], &line["boot"]), (&json!(2), &json!(9)));
    }
}
