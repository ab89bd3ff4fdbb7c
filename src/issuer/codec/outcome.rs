//! Encoding of outcomes for the hash chain.

use super::bytes::Put;
use super::{fields, tag};
use crate::{
    AcquireOutcome, AdmitOutcome, CurrentHolder, LimitScope, Outcome, PromoteOutcome,
    RaiseFloorOutcome, ReleaseOutcome, RenewOutcome, RevokeOutcome, WithdrawOutcome,
};

/// The numbers of outcomes, shared by all commands.
mod outcome_tag {
    pub(super) const GRANTED: u8 = 1;
    pub(super) const HELD: u8 = 2;
    pub(super) const ENDED: u8 = 3;
    pub(super) const TOO_OLD: u8 = 4;
    pub(super) const PARAMETERS_DIFFER: u8 = 5;
    pub(super) const TOO_MANY_GRANTS: u8 = 6;
    pub(super) const RENEWED: u8 = 7;
    pub(super) const UNKNOWN: u8 = 8;
    pub(super) const RELEASED: u8 = 9;
    pub(super) const REVOKED: u8 = 10;
    pub(super) const OTHER_RESOURCE: u8 = 11;
    pub(super) const RAISED: u8 = 12;
    pub(super) const BEYOND_CLOCK: u8 = 13;
    pub(super) const QUEUED: u8 = 14;
    pub(super) const LEFT: u8 = 15;
    pub(super) const TOO_MANY_WAITERS: u8 = 16;
    pub(super) const TOO_MANY_GRANTS_OF_HOLDER: u8 = 17;
    pub(super) const REFUSED: u8 = 18;
    pub(super) const MARKED: u8 = 19;
    pub(super) const STALE: u8 = 20;
    pub(super) const NOTHING: u8 = 21;
    pub(super) const ADMITTED: u8 = 22;
    pub(super) const AHEAD: u8 = 23;
    pub(super) const TOO_MANY_MARKS: u8 = 24;
    pub(super) const TOO_MANY_BYTES: u8 = 25;
    pub(super) const PENDING: u8 = 26;
    pub(super) const LEVEL_TOO_LOW: u8 = 27;
}

/// Bits of the flags byte of an acquire outcome. Later additions use new bits, so that older outcomes keep
/// their bytes.
mod flag {
    /// The request id was known.
    pub(super) const REPLAYED: u8 = 1;
    /// The grant came from the queue.
    pub(super) const AFTER_WAIT: u8 = 2;
    /// The limit counts the waiters for one resource.
    pub(super) const OF_RESOURCE: u8 = 2;
    /// The limit counts the waiters of one holder.
    pub(super) const OF_HOLDER: u8 = 4;
    /// The length of the queue follows at the end; it is not zero.
    pub(super) const QUEUE: u8 = 2;
}

/// An outcome begins with the number of its command.
pub(super) fn put(bytes: &mut Vec<u8>, outcome: &Outcome) {
    match outcome {
        Outcome::Acquire(acquire) => {
            bytes.put_u8(tag::ACQUIRE);
            put_acquire(bytes, acquire);
        }
        Outcome::Renew(each) => {
            bytes.put_u8(tag::RENEW);
            bytes.put_varint(each.len() as u64);
            each.iter().for_each(|renewal| put_renew(bytes, *renewal));
        }
        Outcome::Release(release) => {
            bytes.put_u8(tag::RELEASE);
            put_release(bytes, *release);
        }
        Outcome::Expire { ended } => {
            bytes.put_u8(tag::EXPIRE);
            bytes.put_varint(u64::from(*ended));
        }
        Outcome::Revoke(revoke) => {
            bytes.put_u8(tag::REVOKE);
            put_revoke(bytes, *revoke);
        }
        Outcome::Finish(renewal) => {
            bytes.put_u8(tag::FINISH);
            put_renew(bytes, *renewal);
        }
        Outcome::RaiseLevel { level } => {
            bytes.put(&[tag::RAISE_LEVEL, outcome_tag::RAISED]);
            fields::put_level(bytes, *level);
        }
        Outcome::LevelTooLow => bytes.put(&[tag::RAISE_LEVEL, outcome_tag::LEVEL_TOO_LOW]),
        Outcome::RaiseFloor(raise) => {
            bytes.put_u8(tag::RAISE_FLOOR);
            let (number, value) = match raise {
                RaiseFloorOutcome::Raised { floor } => (outcome_tag::RAISED, floor),
                RaiseFloorOutcome::BeyondClock { limit } => (outcome_tag::BEYOND_CLOCK, limit),
            };
            bytes.put_u8(number);
            bytes.put_u64(*value);
        }
        Outcome::Withdraw(each) => {
            bytes.put_u8(tag::WITHDRAW);
            bytes.put_varint(each.len() as u64);
            each.iter()
                .for_each(|outcome| put_withdraw(bytes, *outcome));
        }
        Outcome::Promote(promote) => {
            bytes.put_u8(tag::PROMOTE);
            put_promote(bytes, *promote);
        }
        Outcome::Admit(admit) => {
            bytes.put_u8(tag::ADMIT);
            put_admit(bytes, *admit);
        }
    }
}

fn put_acquire(bytes: &mut Vec<u8>, outcome: &AcquireOutcome) {
    match outcome {
        AcquireOutcome::Granted {
            token,
            lease,
            replayed,
            after_wait,
        } => {
            bytes.put_u8(outcome_tag::GRANTED);
            put_flags(bytes, *replayed, *after_wait, flag::AFTER_WAIT);
            fields::put_token(bytes, token);
            fields::put_ttl(bytes, *lease);
        }
        AcquireOutcome::Queued {
            position,
            queue,
            replayed,
        } => {
            bytes.put(&[outcome_tag::QUEUED, u8::from(*replayed)]);
            bytes.put_varint(u64::from(*position));
            bytes.put_varint(u64::from(*queue));
        }
        AcquireOutcome::Left { how } => {
            bytes.put_u8(outcome_tag::LEFT);
            fields::put_left_how(bytes, *how);
        }
        AcquireOutcome::Held {
            by,
            queue,
            replayed,
        } => put_held(bytes, by.as_ref(), *queue, *replayed),
        AcquireOutcome::Ended { token, how } => {
            bytes.put_u8(outcome_tag::ENDED);
            fields::put_token(bytes, token);
            fields::put_ended_how(bytes, *how);
        }
        AcquireOutcome::TooOld => bytes.put_u8(outcome_tag::TOO_OLD),
        AcquireOutcome::ParametersDiffer => bytes.put_u8(outcome_tag::PARAMETERS_DIFFER),
        AcquireOutcome::TooManyGrants { limit, replayed } => {
            bytes.put(&[outcome_tag::TOO_MANY_GRANTS, u8::from(*replayed)]);
            bytes.put_u64(*limit);
        }
        AcquireOutcome::TooManyBytes { limit, replayed } => {
            bytes.put(&[outcome_tag::TOO_MANY_BYTES, u8::from(*replayed)]);
            bytes.put_u64(*limit);
        }
        AcquireOutcome::TooManyWaiters {
            limit,
            scope,
            replayed,
        } => {
            let bit = match scope {
                LimitScope::Cluster => 0,
                LimitScope::Resource => flag::OF_RESOURCE,
                LimitScope::Holder => flag::OF_HOLDER,
            };
            bytes.put_u8(outcome_tag::TOO_MANY_WAITERS);
            put_flags(bytes, *replayed, true, bit);
            bytes.put_varint(u64::from(*limit));
        }
        AcquireOutcome::TooManyGrantsOfHolder { limit, replayed } => {
            bytes.put(&[outcome_tag::TOO_MANY_GRANTS_OF_HOLDER, u8::from(*replayed)]);
            bytes.put_varint(u64::from(*limit));
        }
    }
}

fn put_held(bytes: &mut Vec<u8>, by: Option<&CurrentHolder>, queue: u32, replayed: bool) {
    bytes.put_u8(outcome_tag::HELD);
    put_flags(bytes, replayed, queue > 0, flag::QUEUE);
    bytes.put_u8(u8::from(by.is_some()));
    if let Some(CurrentHolder { holder, token }) = by {
        bytes.put_text(holder.as_str());
        fields::put_token(bytes, token);
    }
    if queue > 0 {
        bytes.put_varint(u64::from(queue));
    }
}

/// Encodes `replayed` and one more flag.
fn put_flags(bytes: &mut Vec<u8>, replayed: bool, other: bool, bit: u8) {
    let replayed = if replayed { flag::REPLAYED } else { 0 };
    bytes.put_u8(replayed | if other { bit } else { 0 });
}

fn put_renew(bytes: &mut Vec<u8>, outcome: RenewOutcome) {
    match outcome {
        RenewOutcome::Renewed { lease, renewals } => {
            bytes.put_u8(outcome_tag::RENEWED);
            fields::put_ttl(bytes, lease);
            bytes.put_varint(renewals);
        }
        RenewOutcome::Ended { how } => {
            bytes.put_u8(outcome_tag::ENDED);
            fields::put_ended_how(bytes, how);
        }
        RenewOutcome::Unknown => bytes.put_u8(outcome_tag::UNKNOWN),
    }
}

fn put_release(bytes: &mut Vec<u8>, outcome: ReleaseOutcome) {
    match outcome {
        ReleaseOutcome::Released => bytes.put_u8(outcome_tag::RELEASED),
        ReleaseOutcome::Ended { how } => {
            bytes.put_u8(outcome_tag::ENDED);
            fields::put_ended_how(bytes, how);
        }
        ReleaseOutcome::Unknown => bytes.put_u8(outcome_tag::UNKNOWN),
    }
}

fn put_revoke(bytes: &mut Vec<u8>, outcome: RevokeOutcome) {
    match outcome {
        RevokeOutcome::Revoked => bytes.put_u8(outcome_tag::REVOKED),
        RevokeOutcome::Pending => bytes.put_u8(outcome_tag::PENDING),
        RevokeOutcome::Ended { how } => {
            bytes.put_u8(outcome_tag::ENDED);
            fields::put_ended_how(bytes, how);
        }
        RevokeOutcome::OtherResource => bytes.put_u8(outcome_tag::OTHER_RESOURCE),
        RevokeOutcome::Unknown => bytes.put_u8(outcome_tag::UNKNOWN),
    }
}

fn put_withdraw(bytes: &mut Vec<u8>, outcome: WithdrawOutcome) {
    match outcome {
        WithdrawOutcome::Left { how } => {
            bytes.put_u8(outcome_tag::LEFT);
            fields::put_left_how(bytes, how);
        }
        WithdrawOutcome::Granted { token } => {
            bytes.put_u8(outcome_tag::GRANTED);
            fields::put_token(bytes, &token);
        }
        WithdrawOutcome::Ended { token, how } => {
            bytes.put_u8(outcome_tag::ENDED);
            fields::put_token(bytes, &token);
            fields::put_ended_how(bytes, how);
        }
        WithdrawOutcome::Refused => bytes.put_u8(outcome_tag::REFUSED),
        WithdrawOutcome::Marked => bytes.put_u8(outcome_tag::MARKED),
        WithdrawOutcome::Stale => bytes.put_u8(outcome_tag::STALE),
        WithdrawOutcome::Unknown => bytes.put_u8(outcome_tag::UNKNOWN),
    }
}

fn put_promote(bytes: &mut Vec<u8>, outcome: PromoteOutcome) {
    match outcome {
        PromoteOutcome::Granted { token, request } => {
            bytes.put_u8(outcome_tag::GRANTED);
            fields::put_token(bytes, &token);
            bytes.put(request.as_bytes());
        }
        PromoteOutcome::Nothing => bytes.put_u8(outcome_tag::NOTHING),
    }
}

fn put_admit(bytes: &mut Vec<u8>, outcome: AdmitOutcome) {
    match outcome {
        AdmitOutcome::Admitted => bytes.put_u8(outcome_tag::ADMITTED),
        AdmitOutcome::Stale { required } => {
            bytes.put_u8(outcome_tag::STALE);
            bytes.put_u64(required.get());
        }
        AdmitOutcome::Ahead { last_token } => {
            bytes.put_u8(outcome_tag::AHEAD);
            bytes.put_u64(last_token);
        }
        AdmitOutcome::TooManyMarks { limit } => {
            bytes.put_u8(outcome_tag::TOO_MANY_MARKS);
            bytes.put_u64(limit);
        }
        AdmitOutcome::TooManyBytes { limit } => {
            bytes.put_u8(outcome_tag::TOO_MANY_BYTES);
            bytes.put_u64(limit);
        }
    }
}
