//! Each test changes one thing in a valid history. Times are in milliseconds.

use fencepost_proto::v1::{self, acquire_response::Outcome, resume_response};
use serde_json::{Value, json};
use tonic::Code;

use super::{
    CHECKS, CallHistory, Circumstances, MachineClock, failure::DEADLINE_IN_QUEUE, key, resume_key,
};
use crate::{
    checks::{CheckResult, RunHistory, RunInfo, builder::ms},
    history::{
        Timestamp,
        audit::{AuditLine, NodeAudit},
        calls::{Call, CallFailure, Request, Response},
    },
};

const TOKEN: v1::Token = v1::Token {
    value: 65_537,
    term: 1,
    index: 1,
};

/// One node, and one resource.
struct Run {
    audit: NodeAudit,
    calls: Vec<Call>,
    circumstances: Circumstances,
}

fn request(holder: &str, wait_ms: u64) -> v1::AcquireRequest {
    v1::AcquireRequest {
        resource: "r".into(),
        holder: holder.into(),
        ttl_ms: 10_000,
        request_id: vec![1].into(),
        attempt: 1,
        asked_at: None,
        wait_ms,
        accepts_uncommitted: false,
    }
}

fn waiter() -> v1::AcquireRequest {
    request("b", 6_000)
}

fn header(applied_index: u64) -> Option<v1::ResponseHeader> {
    Some(v1::ResponseHeader {
        cluster_id: "c".into(),
        issuer: "fencepost".into(),
        applied_index,
        leader: Some(v1::Leader {
            node_id: 1,
            address: String::new(),
            term: 1,
        }),
        node_id: 1,
        ..Default::default()
    })
}

fn failure(code: Code, reason: &str, has_no_effect: bool, message: &str) -> CallFailure {
    CallFailure {
        code,
        reason: reason.into(),
        has_no_effect,
        asks_to_retry_at_once: false,
        message: message.into(),
    }
}

fn live_grant(remaining_ms: u64) -> v1::Grant {
    v1::Grant {
        resource: "r".into(),
        holder: "a".into(),
        token: Some(TOKEN),
        ttl_ms: 10_000,
        remaining_ms,
        expires_at_unix_ms: 10_000,
        ..v1::Grant::default()
    }
}

impl Run {
    /// `a` is granted at 100. `b` joins the queue at 200, and its call stays open.
    fn new() -> Self {
        let start = r#"{"kind":"start","term":0,"index":0,"hash":"","node_id":1,"cluster_id":"c"}"#;
        let mut run = Self {
            audit: NodeAudit::parse(1, start),
            calls: Vec::new(),
            circumstances: Circumstances::default(),
        };
        let granted = json!({"event": "granted", "resource": "r", "holder": "a", "token": "65537", "lease_ms": 10_000});
        run.acquire(100, request("a", 0), "granted", &[granted]);
        run.answer(Outcome::Granted(v1::Granted {
            token: Some(TOKEN),
            lease_ms: 10_000,
            ..v1::Granted::default()
        }));
        let queued = json!({"event": "queued", "resource": "r", "holder": "b", "position": 1});
        run.acquire(200, waiter(), "queued", &[queued]);
        run
    }

    fn log(&mut self, at: u64, command: &Value, result: &str, events: &[Value]) {
        let line = json!({
            "kind": "entry", "term": 1, "index": self.audit.lines.len(), "hash": "",
            "command": command, "outcome": {"result": result}, "events": events,
        });
        self.audit.lines.push(AuditLine {
            line: serde_json::from_value(line).unwrap(),
            seen_at: ms(at),
        });
    }

    fn send(&mut self, at: u64, request: Request) {
        self.calls.push(Call {
            client_id: 1,
            node: 1,
            request,
            sent_at: ms(at),
            deadline: None,
            closed_at: Timestamp::MAX,
            result: None,
        });
    }

    /// Closes the last call 10 ms after it was sent.
    fn close(&mut self, result: Result<Response, CallFailure>) {
        let call = self.calls.last_mut().unwrap();
        (call.closed_at, call.result) = (call.sent_at + ms(10), Some(result));
    }

    fn acquire(&mut self, at: u64, sent: v1::AcquireRequest, result: &str, events: &[Value]) {
        let command = json!({
            "op": "acquire", "resource": "r", "holder": sent.holder, "request_id": key(&sent),
            "attempt": 1, "ttl_ms": sent.ttl_ms, "wait_ms": sent.wait_ms,
        });
        self.log(at, &command, result, events);
        self.send(at - 5, sent.into());
    }

    fn answer(&mut self, outcome: Outcome) {
        self.close(Ok(Response::Acquire(v1::AcquireResponse {
            header: header(self.audit.lines.len() as u64 - 1),
            outcome: Some(outcome),
        })));
    }

    fn remove_waiter(&mut self, at: u64, how: &str) {
        let places = [json!({"request_id": key(&waiter()), "attempt": 1})];
        let left = json!({"event": "left", "resource": "r", "holder": "b", "how": how});
        let command = json!({"op": "withdraw", "how": how, "places": places});
        self.log(at, &command, "withdraw", &[left]);
    }

    fn list(&mut self, at: u64, index: u64, grants: Vec<v1::Grant>) {
        self.send(at, v1::ListRequest::default().into());
        self.close(Ok(Response::List(v1::ListResponse {
            header: header(index),
            grants,
            next_page_token: String::new(),
        })));
    }

    /// Entries that show that the leader works.
    fn refuse_others(&mut self, times: &[u64]) {
        for at in times {
            self.acquire(*at, request(&format!("at {at}"), 0), "held", &[]);
        }
    }

    /// Sends a resume for the grant of `a`.
    fn send_resume(&mut self, at: u64, id: u8) -> v1::ResumeRequest {
        let sent = v1::ResumeRequest {
            resource: "r".into(),
            holder: "a".into(),
            token: TOKEN.value,
            issuer: "fencepost".into(),
            ttl_ms: 10_000,
            request_id: vec![id].into(),
            attempt: 1,
        };
        self.send(at, sent.clone().into());
        sent
    }

    /// Logs a resume. Unless it is a copy, it supersedes the grant `old`.
    fn log_resume(&mut self, at: u64, sent: &v1::ResumeRequest, old: Option<u64>) {
        let command = json!({
            "op": "acquire", "resource": "r", "holder": "a", "request_id": resume_key(sent),
            "attempt": 1, "ttl_ms": 10_000, "wait_ms": 0,
        });
        let token = (65_536 + self.audit.lines.len()).to_string();
        let events = old.map(|old| [
            json!({"event": "superseded", "resource": "r", "holder": "a", "token": old.to_string()}),
            json!({"event": "granted", "resource": "r", "holder": "a", "token": token, "lease_ms": 10_000}),
        ]);
        self.log(
            at,
            &command,
            "granted",
            events.as_ref().map_or(&[], |it| it),
        );
    }

    /// The first resume is granted at 300, with the token 65,539.
    fn resume(&mut self) {
        let sent = self.send_resume(295, 2);
        self.log_resume(300, &sent, Some(TOKEN.value));
    }

    fn answer_resume(&mut self, outcome: resume_response::Outcome) {
        self.close(Ok(Response::Resume(v1::ResumeResponse {
            header: header(self.audit.lines.len() as u64 - 1),
            outcome: Some(outcome),
        })));
    }

    fn make_healthy(&mut self) {
        self.circumstances.healthy = ms(150)..ms(5_000);
        self.circumstances.call_time = ms(400);
    }
}

/// Returns the names of the checks that reject the changed history.
fn violated(change: impl FnOnce(&mut Run)) -> Vec<&'static str> {
    let mut run = Run::new();
    change(&mut run);
    let history = RunHistory::new(Vec::new(), vec![run.audit], RunInfo::default());
    let history = CallHistory::new(&history, &run.calls, run.circumstances).unwrap();
    let checks = CHECKS.iter();
    let violated = checks.filter(|(_, check)| !matches!(check(&history), CheckResult::Valid(_)));
    violated.map(|(name, _)| *name).collect()
}

const NONE: [&str; 0] = [];

#[test]
fn a_request_must_not_pass_its_tombstone() {
    let late_copy = |result: &'static str, events: Vec<Value>| {
        violated(move |run| {
            let places = [json!({"request_id": key(&request("c", 100)), "attempt": 1})];
            let command = json!({"op": "withdraw", "how": "withdrawn", "places": places});
            let withdrawal = v1::WithdrawRequest {
                resource: "r".into(),
                holder: "c".into(),
                request_id: vec![1].into(),
                ..v1::WithdrawRequest::default()
            };
            run.send(295, withdrawal.into());
            run.log(300, &command, "withdraw", &[]);
            run.acquire(400, request("c", 100), result, &events);
        })
    };
    let queued = json!({"event": "queued", "resource": "r", "holder": "c", "position": 2});
    assert_eq!(late_copy("left", Vec::new()), NONE);
    assert_eq!(late_copy("queued", vec![queued]), ["MODEL"]);
}

#[test]
fn a_list_must_have_all_grants_with_their_remaining_time() {
    let list = |grants| violated(|run| run.list(1_100, 2, grants));
    assert_eq!(list(vec![live_grant(9_000)]), NONE);
    assert_eq!(list(Vec::new()), ["RESPONSE"]);
    assert_eq!(list(vec![live_grant(10_000)]), ["RESPONSE"]);
    assert_eq!(list(vec![live_grant(8_000)]), ["RESPONSE"]);
}

#[test]
fn a_refusal_must_have_the_length_of_the_queue() {
    let refusal = |queue| {
        violated(|run| {
            run.refuse_others(&[1_100]);
            run.answer(Outcome::Held(v1::Held {
                holder: "a".into(),
                token: Some(TOKEN),
                remaining_ms: 9_000,
                queue,
                replayed: false,
            }));
        })
    };
    assert_eq!(refusal(1), NONE);
    assert_eq!(refusal(0), ["RESPONSE"]);
}

#[test]
fn a_read_must_not_show_an_old_state() {
    let list_at = |at| violated(|run| run.list(at, 1, vec![live_grant(9_900)]));
    assert_eq!(list_at(199), NONE);
    assert_eq!(list_at(200), ["FRESH"]);
}

#[test]
fn a_read_may_show_an_old_state_only_after_a_token_that_is_live_there() {
    let list_after = |after_token| {
        violated(|run| {
            run.list(200, 1, vec![live_grant(9_900)]);
            let request = v1::ListRequest {
                after_token,
                ..v1::ListRequest::default()
            };
            run.calls.last_mut().unwrap().request = request.into();
        })
    };
    assert_eq!(list_after(TOKEN.value), NONE);
    assert_eq!(list_after(TOKEN.value + 1), ["FRESH"]);
}

#[test]
fn a_failure_must_have_a_cause_and_the_right_effect() {
    let fail = |code, reason, has_no_effect| {
        violated(|run| {
            run.send(300, request("c", 0).into());
            run.close(Err(failure(code, reason, has_no_effect, "")));
        })
    };
    assert_eq!(fail(Code::Unavailable, "UNKNOWN_OUTCOME", false), NONE);
    assert_eq!(
        fail(Code::Unavailable, "UNKNOWN_OUTCOME", true),
        ["FAILURE"]
    );
    assert_eq!(fail(Code::Aborted, "TOO_OLD", false), ["FAILURE"]);
}

#[test]
fn a_call_must_not_miss_the_end_of_its_wait() {
    let deadline_at = |at| {
        violated(|run| {
            let code = Code::DeadlineExceeded;
            run.close(Err(failure(
                code,
                "UNKNOWN_OUTCOME",
                false,
                DEADLINE_IN_QUEUE,
            )));
            (run.calls[1].deadline, run.calls[1].closed_at) = (Some(ms(at)), ms(at));
            run.remove_waiter(6_200, "waited_out");
        })
    };
    assert_eq!(deadline_at(6_000), NONE);
    assert_eq!(deadline_at(7_000), ["FAILURE"]);
}

#[test]
fn an_entry_needs_its_own_call_that_may_have_had_an_effect() {
    let no_effect = failure(Code::Unavailable, "NO_LEADER", true, "");
    assert_eq!(violated(|run| run.close(Err(no_effect))), ["ONCE"]);
    let applied_twice = |run: &mut Run| {
        run.acquire(300, waiter(), "queued", &[]);
        run.calls.pop();
    };
    assert_eq!(violated(applied_twice), ["ONCE"]);
}

#[test]
fn a_wait_must_end_neither_early_nor_late() {
    let ends_at = |at| violated(|run| run.remove_waiter(at, "waited_out"));
    assert_eq!(ends_at(6_200), NONE);
    assert_eq!(ends_at(6_190), ["DEADLINE"]);
    assert_eq!(violated(|run| run.refuse_others(&[6_300, 9_000])), NONE);
    assert_eq!(
        violated(|run| run.refuse_others(&[6_300, 6_600, 6_900])),
        ["DEADLINE"]
    );
}

#[test]
fn a_waiter_with_an_open_call_must_not_be_detached() {
    let detach = |change: fn(&mut Run)| {
        violated(|run| {
            run.remove_waiter(3_000, "detached");
            change(run);
        })
    };
    assert_eq!(detach(|_| {}), ["ATTACHED"]);
    assert_eq!(detach(|run| run.calls[1].closed_at = ms(900)), NONE);
    assert_eq!(
        detach(|run| run.circumstances.impairments.push((1, ms(500)..ms(2_900)))),
        NONE
    );
}

#[test]
fn a_healthy_cluster_keeps_a_waiter_without_a_call_for_two_seconds() {
    let detached_at = |at| {
        violated(|run| {
            run.make_healthy();
            run.calls[1].closed_at = ms(1_000);
            run.remove_waiter(at, "detached");
        })
    };
    assert_eq!(detached_at(3_200), NONE);
    assert_eq!(detached_at(2_500), ["ATTACHED"]);
    assert_eq!(detached_at(4_500), ["ATTACHED"]);
}

#[test]
fn a_healthy_cluster_must_answer() {
    let read = |change: fn(&mut Run)| {
        violated(|run| {
            run.make_healthy();
            run.list(1_100, 2, vec![live_grant(9_000)]);
            change(run);
        })
    };
    assert_eq!(read(|_| {}), NONE);
    assert_eq!(read(|run| run.calls[2].closed_at = ms(1_600)), ["HEALTHY"]);
    assert_eq!(
        read(|run| run.close(Err(failure(Code::Unavailable, "NO_LEADER", true, "")))),
        ["HEALTHY"]
    );
}

#[test]
fn an_isolated_node_must_not_claim_contact() {
    let status_at = |at| {
        violated(|run| {
            run.circumstances.isolations.push((1, ms(1_000)..ms(5_000)));
            run.send(at, v1::StatusRequest {}.into());
            run.close(Ok(Response::Status(v1::StatusResponse {
                header: header(0),
                in_touch: true,
                ..v1::StatusResponse::default()
            })));
        })
    };
    assert_eq!(status_at(2_900), NONE);
    assert_eq!(status_at(3_200), ["CONTACT"]);
}

#[test]
fn a_lease_must_have_its_margin_when_the_leader_proposes_the_expiry() {
    let proposed_at = |seconds: &str| {
        violated(|run| {
            let clock = MachineClock {
                wall_at_start: ms(0),
                rate: 1_000_000,
            };
            run.circumstances.clocks.insert(1, clock);
            run.remove_waiter(6_200, "waited_out");
            let command = json!({"op": "expire", "leases": [{"token": "65537", "renewals": 0}]});
            let expired =
                json!({"event": "expired", "resource": "r", "holder": "a", "token": "65537"});
            run.log(10_200, &command, "expire", &[expired]);
            run.audit.lines[4].line.proposed_at = Some(format!("1970-01-01T00:00:{seconds}Z"));
        })
    };
    assert_eq!(proposed_at("10.120"), NONE);
    assert_eq!(proposed_at("10.119"), ["DEADLINE"]);
}

#[test]
fn a_new_leader_must_keep_earlier_waiters_longer() {
    let detached_at = |at| {
        violated(|run| {
            run.circumstances.election_max = ms(350);
            run.circumstances.campaigns.insert(2, ms(1_000));
            run.calls[1].closed_at = ms(300);
            run.remove_waiter(at, "detached");
            run.audit.lines[3].line.term = 2;
        })
    };
    assert_eq!(detached_at(3_700), NONE);
    assert_eq!(detached_at(3_600), ["GRACE"]);
}

#[test]
fn a_read_must_wait_for_a_majority() {
    let read = |change: fn(&mut Circumstances)| {
        violated(|run| {
            run.calls[0].closed_at = ms(150);
            run.list(1_100, 2, vec![live_grant(9_000)]);
            change(&mut run.circumstances);
        })
    };
    assert_eq!(read(|it| it.resolution = ms(3)), NONE);
    assert_eq!(read(|it| it.resolution = ms(4)), ["QUORUM"]);
    assert_eq!(
        read(|it| it.silent_links.push(((2, 1), ms(1_000)..ms(1_200)))),
        ["QUORUM"]
    );
}

#[test]
fn a_resume_must_be_new_and_have_a_ticket_that_was_live_at_its_call() {
    let second = |sent_at, id, old| {
        violated(|run| {
            run.resume();
            let sent = run.send_resume(sent_at, id);
            run.log_resume(400, &sent, old);
        })
    };
    // Only RESUMED-ONCE rejects this one.
    assert_eq!(second(299, 3, Some(65_539)), NONE);
    assert_eq!(second(300, 3, Some(65_539)), ["TICKET"]);
    assert_eq!(second(299, 2, None), ["TICKET"]);
}

#[test]
fn a_resume_that_failed_without_effect_must_have_no_entry() {
    let failed = |run: &mut Run| {
        run.resume();
        run.close(Err(failure(Code::Unavailable, "NO_LEADER", true, "")));
    };
    assert_eq!(violated(failed), ["ONCE"]);
}

#[test]
fn only_the_request_that_resumed_a_ticket_gets_its_grant() {
    use resume_response::Outcome::{Granted, Left, Refused};
    let answer = |id, outcome| {
        violated(|run| {
            run.resume();
            run.send_resume(400, id);
            run.answer_resume(outcome);
        })
    };
    let granted = |replayed| {
        Granted(v1::Granted {
            token: Some(v1::Token {
                value: 65_539,
                term: 1,
                index: 3,
            }),
            lease_ms: 10_000,
            replayed,
            ..v1::Granted::default()
        })
    };
    let refused = |how: v1::EndedHow| Refused(v1::TicketRefused { how: how.into() });
    let (used, how) = (
        refused(v1::EndedHow::Superseded),
        v1::LeftHow::Withdrawn.into(),
    );
    assert_eq!(answer(2, granted(true)), NONE);
    assert_eq!(answer(3, used), NONE);
    for (id, wrong) in [
        (2, granted(false)),
        (2, used),
        (3, granted(true)),
        (3, refused(v1::EndedHow::Expired)),
        (3, Left(v1::Left { how })),
    ] {
        assert_eq!(answer(id, wrong), ["RESPONSE"], "{id}: {wrong:?}");
    }
}

/// Begins the revocation of the grant of `a` at 300, and leaves the call open.
fn begin_revocation(run: &mut Run) {
    let sent = v1::BeginRevocationRequest {
        resource: "r".into(),
        token: TOKEN.value,
        reason: String::new(),
    };
    run.send(295, sent.into());
    let command = json!({"op": "begin_revocation", "resource": "r", "token": "65537"});
    let event =
        json!({"event": "revocation_pending", "resource": "r", "holder": "a", "token": "65537"});
    run.log(300, &command, "pending", &[event]);
}

#[test]
fn a_revocation_must_say_that_it_is_pending_and_new() {
    use v1::begin_revocation_response::Outcome::{Pending, Revoked};
    let answer = |outcome| {
        violated(|run| {
            begin_revocation(run);
            run.close(Ok(Response::BeginRevocation(v1::BeginRevocationResponse {
                header: header(3),
                outcome: Some(outcome),
            })));
        })
    };
    let pending = |already| {
        Pending(v1::RevocationPending {
            holder: "a".into(),
            remaining_ms: 9_800,
            already,
        })
    };
    assert_eq!(answer(pending(false)), NONE);
    assert_eq!(answer(pending(true)), ["RESPONSE"]);
    assert_eq!(answer(Revoked(v1::Revoked::default())), ["RESPONSE"]);
}

#[test]
fn a_list_must_show_a_pending_revocation() {
    let list = |revocation| {
        violated(|run| {
            begin_revocation(run);
            let grant = v1::Grant {
                revocation,
                ..live_grant(9_000)
            };
            run.list(1_100, 3, vec![grant]);
        })
    };
    assert_eq!(list(Some(v1::Revocation::default())), NONE);
    assert_eq!(list(None), ["RESPONSE"]);
}

#[test]
fn a_pending_revocation_must_not_shorten_the_lease() {
    let expired_at = |at| {
        violated(|run| {
            begin_revocation(run);
            run.remove_waiter(6_200, "waited_out");
            let command = json!({"op": "expire", "leases": [{"token": "65537", "renewals": 0}]});
            let event =
                json!({"event": "revoked", "resource": "r", "holder": "a", "token": "65537"});
            run.log(at, &command, "expire", &[event]);
        })
    };
    assert_eq!(expired_at(10_100), NONE);
    assert_eq!(expired_at(10_000), ["DEADLINE"]);
}
