//! ONCE: each command in the log has its own call, with the same values. This call was sent before, and did not fail
//! with the effect "none".
//!
//! The calls of the client library are not recorded, so the check leaves out its requests and their grants.

use std::collections::{HashMap, VecDeque};

use super::{CallHistory, key, model::number, resume_key};
use crate::{
    checks::CheckResult,
    history::{
        audit::{AuditCommand, reason_of},
        calls::{Request, request_key},
    },
};

/// One command, or one item of a batch.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Change<'a> {
    Acquire {
        request: String,
        attempt: u32,
        ttl_ms: u64,
        wait_ms: u64,
    },
    Withdraw {
        request: String,
        attempt: u32,
    },
    Renew {
        grant: GrantName<'a>,
        ttl_ms: u64,
    },
    /// The flag of a last renewal, in addition to the renewal.
    Finish(GrantName<'a>),
    Release(GrantName<'a>),
    Revoke {
        resource: &'a str,
        token: u64,
        reason: &'a str,
        waits_for_holder: bool,
    },
    Admit {
        resource: &'a str,
        token: u64,
        once: bool,
    },
}

/// The resource, the holder and the token.
type GrantName<'a> = (&'a str, &'a str, u64);

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let mut unused = HashMap::<_, VecDeque<_>>::new();
    for call in history.calls {
        if !call.failure().is_some_and(|failure| failure.has_no_effect) {
            for change in requested(&call.request) {
                unused.entry(change).or_default().push_back(call.sent_at);
            }
        }
    }
    let (mut checked, mut violations) = (0, Vec::new());
    for (line, step) in history.entries() {
        if matches!(
            step.result,
            "parameters_differ" | "too_old" | "other_resource"
        ) {
            continue;
        }
        for change in logged(history, &line.command) {
            checked += 1;
            let sent_at = unused.get_mut(&change).and_then(VecDeque::pop_front);
            if sent_at.is_none_or(|sent_at| sent_at > line.seen_at) {
                violations.push(format!("no call explains entry {}: {change:?}", line.index));
            }
        }
    }
    CheckResult::new(checked, violations)
}

fn requested(request: &Request) -> Vec<Change<'_>> {
    vec![match request {
        Request::Acquire(sent) => Change::Acquire {
            request: key(sent),
            attempt: sent.attempt.max(1),
            ttl_ms: sent.ttl_ms,
            wait_ms: sent.wait_ms,
        },
        Request::Resume(sent) => Change::Acquire {
            request: resume_key(sent),
            attempt: sent.attempt.max(1),
            ttl_ms: sent.ttl_ms,
            wait_ms: 0,
        },
        Request::Withdraw(sent) => Change::Withdraw {
            request: request_key(&sent.resource, &sent.holder, &sent.request_id),
            attempt: sent.attempt.max(1),
        },
        Request::Renew(sent) => {
            let changes = sent.items.iter().flat_map(|item| {
                let grant = (item.resource.as_str(), item.holder.as_str(), item.token);
                renewal(grant, item.ttl_ms, item.finished)
            });
            return changes.collect();
        }
        Request::Release(sent) => Change::Release((&sent.resource, &sent.holder, sent.token)),
        Request::Revoke(sent) => Change::Revoke {
            resource: &sent.resource,
            token: sent.token,
            reason: &sent.reason,
            waits_for_holder: false,
        },
        Request::BeginRevocation(sent) => Change::Revoke {
            resource: &sent.resource,
            token: sent.token,
            reason: &sent.reason,
            waits_for_holder: true,
        },
        Request::Admit(sent) => Change::Admit {
            resource: &sent.resource,
            token: sent.token,
            once: sent.once,
        },
        _ => return Vec::new(),
    }]
}

fn renewal(grant: GrantName<'_>, ttl_ms: u64, is_last: bool) -> Vec<Change<'_>> {
    let mut changes = vec![Change::Renew { grant, ttl_ms }];
    changes.extend(is_last.then_some(Change::Finish(grant)));
    changes
}

fn logged<'a>(history: &'a CallHistory<'_>, command: &'a AuditCommand) -> Vec<Change<'a>> {
    let is_recorded = |request: &str| {
        history.copies.contains_key(request) || history.resumes.contains_key(request)
    };
    let recorded_grant = |token: &str| {
        let grant = history.model.grants.get(&number(token))?;
        let name = (
            grant.resource.as_str(),
            grant.holder.as_str(),
            grant.token.value,
        );
        is_recorded(&grant.request).then_some(name)
    };
    let (resource, token) = (command.resource.as_str(), number(&command.token));
    match command.op.as_str() {
        "acquire" if is_recorded(&command.request_id) => vec![Change::Acquire {
            request: command.request_id.clone(),
            attempt: command.attempt.unwrap(),
            ttl_ms: command.ttl_ms,
            wait_ms: command.wait_ms.unwrap(),
        }],
        "withdraw" if command.how == "withdrawn" => {
            let places = command.places.iter().flatten();
            let changes =
                places
                    .filter(|it| is_recorded(&it.request_id))
                    .map(|it| Change::Withdraw {
                        request: it.request_id.clone(),
                        attempt: it.attempt.unwrap(),
                    });
            changes.collect()
        }
        "renew" => {
            let changes = command.renewals.iter().flatten().filter_map(|item| {
                let (grant, ttl_ms) = (recorded_grant(&item.token)?, item.ttl_ms);
                Some(Change::Renew { grant, ttl_ms })
            });
            changes.collect()
        }
        "release" => Vec::from_iter(recorded_grant(&command.token).map(Change::Release)),
        "finish" => recorded_grant(&command.token)
            .map_or_else(Vec::new, |grant| renewal(grant, command.ttl_ms, true)),
        op @ ("revoke" | "begin_revocation") => vec![Change::Revoke {
            resource,
            token,
            reason: reason_of(command),
            waits_for_holder: op == "begin_revocation",
        }],
        "admit" => vec![Change::Admit {
            resource,
            token,
            once: command.once.unwrap(),
        }],
        _ => Vec::new(),
    }
}
