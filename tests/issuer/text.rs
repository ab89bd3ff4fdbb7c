//! Formats outcomes, events and queries for the golden scripts.

use std::fmt::Write as _;

use fencepost_core::grant::{Grant, GrantStage, Revocation};
use fencepost_core::resource::ResourceName;
use fencepost_issuer::{
    AcquireOutcome, AdmitOutcome, CurrentHolder, DueLease, Event, LimitScope, Outcome,
    PromoteOutcome, RaiseFloorOutcome, ReleaseOutcome, RenewOutcome, RequestStatus, RevokeOutcome,
    Waiter, WithdrawOutcome,
};

use crate::fixture::Fixture;

pub(crate) fn outcome_text(fixture: &Fixture, outcome: &Outcome) -> String {
    match outcome {
        Outcome::Acquire(outcome) => acquire_text(fixture, outcome),
        Outcome::Renew(each) => {
            let each: Vec<_> = each.iter().map(renewal_text).collect();
            format!("renewals: {}", each.join("; "))
        }
        Outcome::Release(ReleaseOutcome::Released) => "released".to_owned(),
        Outcome::Release(ReleaseOutcome::Ended { how })
        | Outcome::Revoke(RevokeOutcome::Ended { how }) => format!("had ended: {how}"),
        Outcome::Release(ReleaseOutcome::Unknown) | Outcome::Revoke(RevokeOutcome::Unknown) => {
            "unknown".to_owned()
        }
        Outcome::Expire { ended } => format!("{ended} expired"),
        Outcome::Revoke(RevokeOutcome::Revoked) => "revoked".to_owned(),
        Outcome::Revoke(RevokeOutcome::OtherResource) => {
            "refused: the token is of another resource".to_owned()
        }
        Outcome::Revoke(RevokeOutcome::Pending) => "pending".to_owned(),
        Outcome::Finish(renewal) => format!("last renewal: {}", renewal_text(renewal)),
        Outcome::RaiseLevel { level } => format!("level {level}"),
        Outcome::LevelTooLow => "refused: the level is too low".to_owned(),
        Outcome::RaiseFloor(RaiseFloorOutcome::Raised { floor }) => format!("floor {floor}"),
        Outcome::RaiseFloor(RaiseFloorOutcome::BeyondClock { limit }) => {
            format!("refused: beyond the clock, at most {limit}")
        }
        Outcome::Withdraw(each) => {
            let each: Vec<_> = each.iter().map(withdrawal_text).collect();
            format!("withdrawals: {}", each.join("; "))
        }
        Outcome::Promote(PromoteOutcome::Granted { token, .. }) => format!("promoted: {token}"),
        Outcome::Promote(PromoteOutcome::Nothing) => "nothing to promote".to_owned(),
        Outcome::Admit(outcome) => admit_text(outcome),
    }
}

fn admit_text(outcome: &AdmitOutcome) -> String {
    match outcome {
        AdmitOutcome::Admitted => "admitted".to_owned(),
        AdmitOutcome::Stale { required } => format!("stale: {required} is required"),
        AdmitOutcome::Ahead { last_token } => format!("ahead: the last token is {last_token}"),
        AdmitOutcome::TooManyMarks { limit } => format!("refused: {limit} marks already"),
        AdmitOutcome::TooManyBytes { limit } => {
            format!("refused: marks may take {limit} bytes")
        }
    }
}

fn withdrawal_text(outcome: &WithdrawOutcome) -> String {
    match outcome {
        WithdrawOutcome::Left { how } => format!("the place is {how}"),
        WithdrawOutcome::Granted { token } => format!("has token {token}, release it"),
        WithdrawOutcome::Ended { token, how } => format!("had token {token}, which {how}"),
        WithdrawOutcome::Refused => "was refused".to_owned(),
        WithdrawOutcome::Marked => "not known, marked".to_owned(),
        WithdrawOutcome::Stale => "stale".to_owned(),
        WithdrawOutcome::Unknown => "not known".to_owned(),
    }
}

fn acquire_text(fixture: &Fixture, outcome: &AcquireOutcome) -> String {
    let suffix = |replayed: &bool| if *replayed { ", replayed" } else { "" };
    match outcome {
        AcquireOutcome::Granted {
            token,
            lease,
            replayed,
            after_wait,
        } => {
            let evidence = format!("from {}.{}", token.term(), token.index());
            let waited = if *after_wait { ", after waiting" } else { "" };
            format!(
                "granted token {token} ({evidence}), lease {lease}{waited}{}",
                suffix(replayed)
            )
        }
        AcquireOutcome::Queued {
            position,
            queue,
            replayed,
        } => format!("waits, {position} of {queue}{}", suffix(replayed)),
        AcquireOutcome::Left { how } => format!("waited, place {how}"),
        AcquireOutcome::Held {
            by: Some(CurrentHolder { holder, token }),
            queue,
            replayed,
        } => {
            let clock = fixture.replica.clock();
            let left = clock.remaining(token.value(), fixture.now);
            let left = left.unwrap_or_default().as_millis();
            let waiting = match queue {
                0 => String::new(),
                many => format!(", {many} waiting"),
            };
            let again = suffix(replayed);
            format!("refused: held by {holder} with token {token}, {left} ms left{waiting}{again}")
        }
        AcquireOutcome::Held {
            by: None, replayed, ..
        } => {
            format!("refused: was held, is free now{}", suffix(replayed))
        }
        AcquireOutcome::Ended { token, how } => format!("had token {token}, which {how}"),
        AcquireOutcome::TooOld => "too old: outcome unknown".to_owned(),
        AcquireOutcome::ParametersDiffer => "refused: parameters differ".to_owned(),
        AcquireOutcome::TooManyGrants { limit, replayed } => {
            format!("refused: {limit} grants live already{}", suffix(replayed))
        }
        AcquireOutcome::TooManyBytes { limit, replayed } => {
            let again = suffix(replayed);
            format!("refused: grants and waiters may take {limit} bytes{again}")
        }
        AcquireOutcome::TooManyWaiters {
            limit,
            scope,
            replayed,
        } => {
            let whose = match scope {
                LimitScope::Cluster => "in all",
                LimitScope::Resource => "for it",
                LimitScope::Holder => "of one holder",
            };
            format!("refused: {limit} wait {whose} already{}", suffix(replayed))
        }
        AcquireOutcome::TooManyGrantsOfHolder { limit, replayed } => {
            format!(
                "refused: the holder has {limit} already{}",
                suffix(replayed)
            )
        }
    }
}

pub(crate) fn lines(lines: impl Iterator<Item = String>) -> String {
    let mut text = String::new();
    lines.for_each(|line| writeln!(text, "{line}").unwrap());
    text
}

pub(crate) fn due_lease_text(lease: &DueLease) -> String {
    format!("token {}, renewed {} times", lease.token, lease.renewals)
}

fn renewal_text(outcome: &RenewOutcome) -> String {
    match outcome {
        RenewOutcome::Renewed { lease, renewals } => format!("lease {lease}, renewal {renewals}"),
        RenewOutcome::Ended { how } => format!("had ended: {how}"),
        RenewOutcome::Unknown => "unknown".to_owned(),
    }
}

pub(crate) fn grant_text(grant: &Grant) -> String {
    let Grant {
        resource,
        holder,
        token,
        ttl,
        renewals,
        ..
    } = grant;
    let stage = match grant.stage {
        GrantStage::Working => "",
        GrantStage::Finished => ", finished",
        GrantStage::RevocationPending => ", revocation pending",
    };
    format!(
        "{resource} is held by {holder}: token {token}, ttl {ttl}, renewed {renewals} times{stage}"
    )
}

pub(crate) fn revocation_text(revocation: Option<&Revocation>) -> String {
    let Revocation { reason, operator } = revocation.cloned().unwrap_or_default();
    let by = operator.map(|name| format!(", by {name}"));
    let why = reason.map(|reason| format!(": {reason}"));
    by.into_iter().chain(why).collect()
}

pub(crate) fn event_text(event: &Event) -> String {
    match event {
        Event::Granted {
            resource,
            holder,
            token,
            lease,
            after_wait,
            ..
        } => {
            let lease = match after_wait {
                true => format!(", unclaimed for {lease}"),
                false => String::new(),
            };
            format!("granted {resource} to {holder}, token {token}{lease}")
        }
        Event::Queued {
            resource,
            holder,
            position,
            ..
        } => format!("queued {holder} for {resource} at {position}"),
        Event::Left {
            resource,
            holder,
            how,
            ..
        } => format!("{holder} left the queue for {resource}: {how}"),
        Event::Renewed {
            resource, token, ..
        } => format!("renewed {resource}, token {token}"),
        Event::Ended {
            resource,
            holder,
            token,
            how,
            ..
        } => {
            let why = revocation_text(event.revocation());
            format!("{how} {resource} of {holder}, token {token}{why}")
        }
        Event::RevocationPending {
            resource,
            holder,
            token,
            ..
        } => {
            let why = revocation_text(event.revocation());
            format!("revoking {resource} of {holder}, token {token}{why}")
        }
        Event::FloorRaised { floor } => format!("floor raised to {floor}"),
        Event::Admitted { resource, token } => format!("mark of {resource} at {token}"),
    }
}

pub(crate) fn waiter_text(waiter: &Waiter) -> String {
    let Waiter {
        holder,
        attempt,
        ttl,
        wait_ms,
        ..
    } = waiter;
    format!("{holder} waits {wait_ms} ms at most, for a ttl of {ttl}, attempt {attempt}")
}

pub(crate) fn names(names: &[ResourceName]) -> impl Iterator<Item = String> {
    names.iter().map(ResourceName::to_string)
}

pub(crate) fn status_text(status: &RequestStatus) -> String {
    match status {
        RequestStatus::Waiting {
            position,
            queue,
            attempt,
        } => format!("waits, {position} of {queue}, attempt {attempt}"),
        RequestStatus::Granted {
            token,
            lease,
            after_wait,
        } => {
            let waited = if *after_wait { ", after waiting" } else { "" };
            format!("has token {token}, lease {lease}{waited}")
        }
        RequestStatus::Ended { token, how } => format!("had token {token}, which {how}"),
        RequestStatus::Left { how } => format!("waited, place {how}"),
        RequestStatus::Refused => "was refused".to_owned(),
        RequestStatus::Unknown => "not known".to_owned(),
    }
}
