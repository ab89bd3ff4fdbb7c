//! The responses: 200 if the caller got what it asked for, 409 if the locking rules refuse it, and another status for a failure.
//!
//! Tokens are strings, because many parsers round large numbers. No refusal has a field `token`, so that a script that
//! ignores the status cannot use the token of its rival.

use bytes::Bytes;
use fencepost_proto::{
    convert::{ended_how, left_how},
    failure::{Effect, Failure, Reason},
    v1::{self, admit_response::Outcome as Admission, release_response::Outcome as Release},
};
use http::{
    HeaderValue, Response, StatusCode,
    header::{ALLOW, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE},
};
use serde::Serialize;
use serde_json::{Value, json};
use tonic::Code;

fn respond(status: StatusCode, body: &impl Serialize) -> Response<Bytes> {
    let mut text = serde_json::to_vec(body).expect("all keys are strings");
    // For curl in a terminal.
    text.push(b'\n');
    let mut response = Response::new(text.into());
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

fn success(outcome: &str) -> Response<Bytes> {
    respond(StatusCode::OK, &json!({ "outcome": outcome }))
}

fn refusal(outcome: &str, message: &str, mut details: Value) -> Response<Bytes> {
    details["outcome"] = outcome.into();
    details["message"] = message.into();
    respond(StatusCode::CONFLICT, &details)
}

pub(super) fn lease(grant: &v1::RenewItem, issuer: &str, valid_ms: u64) -> Response<Bytes> {
    #[derive(Serialize)]
    struct Lease<'a> {
        resource: &'a str,
        holder: &'a str,
        token: String,
        issuer: &'a str,
        valid_ms: u64,
    }
    let lease = Lease {
        resource: &grant.resource,
        holder: &grant.holder,
        token: grant.token.to_string(),
        issuer,
        valid_ms,
    };
    respond(StatusCode::OK, &lease)
}

pub(super) fn held(held: &v1::Held) -> Response<Bytes> {
    let message = match held.replayed {
        false => "another holder has the lock: retry later with a new request_id, or set wait_ms",
        true => "this request_id was refused before: use a new one for a new try",
    };
    let details = json!({
        "held_by": given(&held.holder),
        "remaining_ms": held.remaining_ms,
        "queue": held.queue,
    });
    refusal("held", message, details)
}

pub(super) fn left(how: i32) -> Response<Bytes> {
    let message =
        "the request has left the queue without the lock: use a new request_id for a new try";
    let how = left_how(how).ok().map(|how| how.as_str());
    refusal("left", message, json!({ "how": how }))
}

pub(super) fn ended(how: i32) -> Response<Bytes> {
    let message = match how == i32::from(v1::EndedHow::Revoked) {
        true => {
            "this lease is revoked: stop the work and release it, unless you have done so, because the next holder may wait for that"
        }
        false => "this lease has ended: to get the lock again, acquire it with a new request_id",
    };
    let how = ended_how(how).ok().map(|how| how.as_str());
    refusal("ended", message, json!({ "how": how }))
}

pub(super) fn refused_ticket(how: i32) -> Response<Bytes> {
    let message =
        "this lease was resumed before, or has ended: that does not mean that its work is done";
    let how = ended_how(how).ok().map(|how| how.as_str());
    refusal("ended", message, json!({ "how": how }))
}

pub(super) fn unknown() -> Response<Bytes> {
    let message = "the cluster does not know this lease: it has ended long ago, or resource, holder and token do not belong \
                   together";
    refusal("unknown", message, json!({}))
}

pub(super) fn release(outcome: Release) -> Response<Bytes> {
    match outcome {
        Release::Released(_) => success("released"),
        Release::Ended(how) => ended(how.how),
        Release::Unknown(_) => unknown(),
    }
}

pub(super) fn admission(outcome: Admission) -> Response<Bytes> {
    match outcome {
        Admission::Admitted(_) => success("admitted"),
        Admission::Stale(stale) => refusal(
            "stale",
            "a newer holder was admitted or, with `once`, this token was used before: do not write",
            json!({ "required": stale.required.to_string() }),
        ),
        Admission::Foreign(foreign) => refusal(
            "foreign",
            "the token is from another issuer",
            json!({ "expected_issuer": foreign.expected_issuer }),
        ),
        Admission::Ahead(ahead) => refusal("ahead", &ahead.advice, json!({})),
    }
}

/// The fields of `fencepost inspect --output json` for one resource, without the list of waiters, which can be large.
pub(super) fn inspection(resource: &str, found: &v1::InspectResponse) -> Response<Bytes> {
    let grant = found.grant.as_ref().map(grant);
    let body = json!({ "resource": resource, "free": grant.is_none(), "queue": found.queue, "grant": grant });
    respond(StatusCode::OK, &body)
}

pub(super) fn page(page: &v1::ListResponse) -> Response<Bytes> {
    let grants: Vec<_> = page.grants.iter().map(grant).collect();
    let mut body = json!({ "next_page_token": given(&page.next_page_token) });
    body["grants"] = grants.into();
    respond(StatusCode::OK, &body)
}

fn grant(grant: &v1::Grant) -> Value {
    let token = grant.token.unwrap_or_default();
    json!({
        "resource": grant.resource,
        "holder": grant.holder,
        "token": token.value.to_string(),
        "term": token.term,
        "index": token.index,
        "ttl_ms": grant.ttl_ms,
        "remaining_ms": grant.remaining_ms,
        "renewals": grant.renewals,
        "granted_at_unix_ms": grant.granted_at_unix_ms,
        "expires_at_unix_ms": grant.expires_at_unix_ms,
        "revocation": grant.revocation.as_ref().map(revocation),
        "finished": grant.finished,
    })
}

/// The protocol has an empty text where JSON has `null`.
fn given(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn revocation(revocation: &v1::Revocation) -> Value {
    json!({ "reason": given(&revocation.reason), "operator": given(&revocation.operator) })
}

pub(super) fn failure(failure: &Failure) -> Response<Bytes> {
    let mut body = json!({
        "reason": failure.reason.name(),
        // These callers do not count their attempts.
        "message": failure.message.replace(", with a higher attempt", ""),
        "effect": if failure.effect == Effect::None { "none" } else { "unknown" },
    });
    if let Some((field, limit)) = failure.field.as_deref().zip(failure.limit.as_deref()) {
        body["field"] = field.into();
        body["limit"] = limit.into();
    }
    let text = HeaderValue::from_static;
    // A waiter keeps its position only if it returns at once.
    let is_urgent = failure.reason == Reason::UnknownOutcome;
    let retry = Some((RETRY_AFTER, text(if is_urgent { "0" } else { "1" })));
    let (status, header) = match failure.reason.code() {
        Code::InvalidArgument => (StatusCode::BAD_REQUEST, None),
        // Not 409, which scripts take for a busy lock.
        Code::FailedPrecondition if failure.retry_after.is_none() => {
            (StatusCode::BAD_REQUEST, None)
        }
        Code::Unauthenticated => (
            StatusCode::UNAUTHORIZED,
            Some((WWW_AUTHENTICATE, text("Bearer"))),
        ),
        Code::PermissionDenied => (StatusCode::FORBIDDEN, None),
        Code::ResourceExhausted => (StatusCode::TOO_MANY_REQUESTS, retry),
        _ => (StatusCode::SERVICE_UNAVAILABLE, retry),
    };
    let mut response = respond(status, &body);
    response.headers_mut().extend(header);
    response
}

pub(super) fn wrong_path() -> Response<Bytes> {
    let limit = "must be /v1/acquire, /v1/renew, /v1/release, /v1/resume, /v1/admit, /v1/inspect or /v1/list";
    let mut response = failure(&Failure::invalid("path", limit));
    *response.status_mut() = StatusCode::NOT_FOUND;
    response
}

pub(super) fn wrong_method() -> Response<Bytes> {
    let mut response = failure(&Failure::invalid("method", "must be POST"));
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response
        .headers_mut()
        .insert(ALLOW, HeaderValue::from_static("POST"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_advises_no_attempt_which_a_request_cannot_have() {
        let advice = "send it again, with a higher attempt, to another node";
        let response = failure(&Failure::new(Reason::UnknownOutcome, advice));
        let body: serde_json::Value = serde_json::from_slice(response.body()).unwrap();
        assert_eq!(body["message"], "send it again, to another node");
    }
}
