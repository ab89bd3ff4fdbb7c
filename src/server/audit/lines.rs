//! The line format of the audit log.
//!
//! Readers must ignore unknown fields. `v` increases when a field changes its meaning. Hashes and
//! numbers that may exceed 2^53 are strings.

use std::time::{Duration, SystemTime};

use fencepost_core::grant::ClusterId;
use fencepost_issuer::{Command, Event, LogId, Machine, Outcome};
use serde_json::{Map, Value, json};

use crate::raft::AppliedRecordKind;

use super::CallRecord;

const VERSION: u32 = 1;

/// A snapshot line lists its grants or marks only if there are at most this many.
const LISTED_MAX: usize = 1_000;

/// The end of the year 9999, after which formatting a time fails.
const RFC3339_MS_MAX: u64 = 253_402_300_799_999;

/// The fields that all lines begin with.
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
            hash: hash.iter().map(|byte| format!("{byte:02x}")).collect(),
            written: rfc3339(now_ms),
        }
    }

    fn line(&self, kind: &str) -> Map<String, Value> {
        let fields = [
            ("v", json!(VERSION)),
            ("kind", json!(kind)),
            ("term", json!(self.at.term)),
            ("index", json!(self.at.index)),
            ("hash", json!(self.hash)),
            ("at", json!(self.written)),
        ];
        fields
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    }
}

/// Writes the line for a call. It has no log position, because the node decides about it alone.
pub(super) fn call(out: &mut Vec<u8>, call: &CallRecord<'_>, left_out: u64, now_ms: u64) {
    let fields = json!({
        "v": VERSION,
        "kind": if call.refusal.is_some() { "refused_call" } else { "operator_call" },
        "at": rfc3339(now_ms),
        "method": call.method,
        "caller": call.caller,
        "client": call.client.map(|client| client.to_string()),
        "resource": call.resource,
        "why": call.refusal,
        "left_out": (left_out > 0).then_some(left_out),
    });
    if let Value::Object(mut line) = fields {
        line.retain(|_, value| !value.is_null());
        push(out, &line);
    }
}

fn rfc3339(unix_ms: u64) -> String {
    // The stamp of a command comes from another node, and may be any number.
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms.min(RFC3339_MS_MAX));
    humantime::format_rfc3339_millis(time).to_string()
}

fn push(out: &mut Vec<u8>, line: &Map<String, Value>) {
    serde_json::to_writer(&mut *out, line).expect("serializing JSON to memory does not fail");
    out.push(b'\n');
}

pub(super) fn start(out: &mut Vec<u8>, head: &LineHeader, life: &ProcessStart) {
    let mut line = head.line("start");
    let cluster = life.cluster.map(|cluster| cluster.to_string());
    line.insert("cluster_id".to_owned(), json!(cluster));
    line.insert("node_id".to_owned(), json!(life.node_id));
    line.insert("boot".to_owned(), json!(life.boot));
    push(out, &line);
}

/// Writes the line for a snapshot from the leader. The entries that it contains are not in this
/// file.
pub(super) fn snapshot(out: &mut Vec<u8>, head: &LineHeader, machine: &Machine) {
    let mut line = head.line("snapshot");
    if machine.grants_len() <= LISTED_MAX {
        let grants = machine.grants().map(|grant| {
            json!({
                "resource": grant.resource.as_str(),
                "holder": grant.holder.as_str(),
                "token": grant.token.to_string(),
            })
        });
        line.insert("grants".to_owned(), grants.collect());
    }
    if machine.marks_len() <= LISTED_MAX {
        let marks = machine.marks().map(
            |(resource, token)| json!({ "resource": resource.as_str(), "token": token.to_string() }),
        );
        line.insert("marks".to_owned(), marks.collect());
    }
    push(out, &line);
}

pub(super) fn entry(out: &mut Vec<u8>, head: &LineHeader, kind: &AppliedRecordKind) {
    let line = match kind {
        AppliedRecordKind::Blank => head.line("blank"),
        AppliedRecordKind::Members(members) => {
            let mut line = head.line("membership");
            let ids: Vec<_> = members.iter().map(|(id, _)| id).collect();
            line.insert("members".to_owned(), json!(ids));
            line
        }
        AppliedRecordKind::Command {
            command,
            outcome,
            events,
        } => {
            let mut line = head.line("entry");
            if let Some(at_ms) = command.proposed_at_ms() {
                line.insert("proposed_at".to_owned(), json!(rfc3339(at_ms)));
            }
            line.insert("command".to_owned(), command_json(command));
            line.insert("outcome".to_owned(), outcome_json(outcome));
            line.insert("events".to_owned(), events.iter().map(event_json).collect());
            line
        }
    };
    push(out, &line);
}

fn command_json(command: &Command) -> Value {
    let mut value = match command {
        Command::Acquire(acquire) => json!({
            "resource": acquire.resource.as_str(),
            "holder": acquire.holder.as_str(),
            "ttl_ms": acquire.ttl.as_ms(),
            "request_id": acquire.request.to_string(),
            "attempt": acquire.attempt,
            "wait_ms": acquire.wait_ms,
        }),
        Command::Renew(renew) => {
            let renewals = renew.renewals.iter().map(|renewal| match renewal.ttl {
                Some(ttl) => json!({ "token": renewal.token.to_string(), "ttl_ms": ttl.as_ms() }),
                None => json!({ "token": renewal.token.to_string() }),
            });
            json!({ "renewals": renewals.collect::<Vec<_>>() })
        }
        Command::Release(release) => json!({ "token": release.token.to_string() }),
        Command::Expire(expire) => {
            let leases = expire.leases.iter().map(
                |lease| json!({ "token": lease.token.to_string(), "renewals": lease.renewals }),
            );
            json!({ "leases": leases.collect::<Vec<_>>() })
        }
        Command::Revoke(revoke) => json!({
            "resource": revoke.resource.as_str(),
            "token": revoke.token.to_string(),
            "reason": revoke.reason.as_ref().map(|reason| reason.as_str()),
        }),
        Command::RaiseFloor(raise) => json!({ "above": raise.above.to_string() }),
        Command::Withdraw(withdraw) => {
            let places = withdraw.withdrawals.iter().map(|leaving| {
                json!({
                    "request_id": leaving.request.to_string(),
                    "attempt": leaving.attempt,
                })
            });
            json!({
                "how": withdraw.how.as_str(),
                "places": places.collect::<Vec<_>>(),
            })
        }
        Command::Promote(promote) => json!({ "resource": promote.resource.as_str() }),
        Command::Admit(admit) => json!({
            "resource": admit.resource.as_str(),
            "token": admit.token.to_string(),
            "once": admit.once,
        }),
    };
    value["op"] = json!(command.name());
    value
}

/// Returns the name of the outcome. A withdrawal also lists the outcome for each request.
fn outcome_json(outcome: &Outcome) -> Value {
    match outcome {
        Outcome::Withdraw(each) => {
            let places: Vec<_> = each.iter().map(|place| place.name()).collect();
            json!({ "result": outcome.name(), "places": places })
        }
        _ => json!({ "result": outcome.name() }),
    }
}

fn event_json(event: &Event) -> Value {
    let mut value = match event {
        Event::Granted {
            token,
            ttl,
            lease,
            request,
            after_wait,
            ..
        } => json!({
            "token": token.to_string(),
            "ttl_ms": ttl.as_ms(),
            "lease_ms": lease.as_ms(),
            "request_id": request.to_string(),
            "after_wait": after_wait,
        }),
        Event::Renewed {
            token,
            ttl,
            renewals,
            ..
        } => json!({
            "token": token.to_string(),
            "ttl_ms": ttl.as_ms(),
            "renewals": renewals,
        }),
        Event::Ended {
            token, renewals, ..
        } => json!({
            "token": token.to_string(),
            "renewals": renewals,
        }),
        Event::Queued {
            request,
            attempt,
            position,
            ttl,
            wait_ms,
            ..
        } => json!({
            "request_id": request.to_string(),
            "attempt": attempt,
            "position": position,
            "ttl_ms": ttl.as_ms(),
            "wait_ms": wait_ms,
        }),
        Event::Left { request, how, .. } => json!({
            "request_id": request.to_string(),
            "how": how.as_str(),
        }),
        Event::FloorRaised { floor } => json!({ "floor": floor.to_string() }),
        Event::Admitted { token, .. } => json!({ "token": token.to_string() }),
    };
    if let Some(resource) = event.resource() {
        value["resource"] = json!(resource.as_str());
    }
    if let Some(holder) = event.holder() {
        value["holder"] = json!(holder.as_str());
    }
    value["event"] = json!(event.name());
    value
}

#[cfg(test)]
mod tests {
    use super::*;
    use fencepost_core::{
        grant::Ttl,
        resource::{Holder, ResourceName},
        token::{Token, TokenValue},
    };
    use fencepost_issuer::{Acquire, AcquireOutcome, Admit, AdmitOutcome, RequestKey};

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
