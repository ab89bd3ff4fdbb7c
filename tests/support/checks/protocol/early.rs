//! EARLY: a grant that is marked as uncommitted goes only to a request that accepts one. It comes true in all its fields,
//! unless its entry is lost. Then its token is never issued.

use fencepost_proto::v1::{self, AcquireRequest, acquire_response::Outcome};

use super::{CallHistory, Verdict, key, require, state::UNCLAIMED_LEASE_MS};
use crate::{
    checks::CheckResult,
    history::calls::{Call, Request, Response},
};

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    history.check_calls(|call| {
        let (sent, got) = early_grant(call)?;
        Some(check_grant(history, sent, got))
    })
}

pub(super) fn early_grant(call: &Call) -> Option<(&AcquireRequest, &v1::Granted)> {
    match (&call.request, call.response()?) {
        (Request::Acquire(sent), Response::Acquire(got)) => match &got.outcome {
            Some(Outcome::Granted(granted)) if granted.uncommitted => Some((sent, granted)),
            _ => None,
        },
        _ => None,
    }
}

fn check_grant(history: &CallHistory<'_>, sent: &AcquireRequest, got: &v1::Granted) -> Verdict {
    require(sent.accepts_uncommitted, "the request has not asked for it")?;
    let token = got.token.ok_or("no token")?;
    let Some(issued) = history.model.grants.get(&token.value) else {
        let line = history.line(token.index);
        let is_lost = line.is_none_or(|line| line.term != token.term);
        return require(is_lost, "its entry was committed, but has not issued it");
    };
    require(issued.request == key(sent), "another request has got it")?;
    let expected = v1::Granted {
        token: Some(issued.token),
        lease_ms: sent.ttl_ms.min(UNCLAIMED_LEASE_MS),
        after_wait: true,
        replayed: true,
        granted_at_unix_ms: issued.granted_at_ms,
        uncommitted: true,
    };
    require(*got == expected, &format!("expected {expected:?}"))
}
