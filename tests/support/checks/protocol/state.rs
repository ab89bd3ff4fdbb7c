//! The data of the model: what the protocol lets a client see, in the protocol's own messages.

use std::collections::BTreeMap;

use fencepost_proto::v1::{self, admit_response};

/// A grant from the queue lasts at most this long until its first renewal.
pub(super) const UNCLAIMED_LEASE_MS: u64 = 2_000;

/// The locks and marks after one entry. All maps are by resource.
#[derive(Clone, Debug, Default)]
pub(super) struct State {
    pub(super) grants: BTreeMap<String, LiveGrant>,
    pub(super) queues: BTreeMap<String, Vec<Waiter>>,
    pub(super) marks: BTreeMap<String, u64>,
    pub(super) level: u32,
    pub(super) floor: u64,
    pub(super) last_token: u64,
    /// The highest number above which the floor was raised.
    pub(super) raised_above: u64,
    /// The same before the first grant. Tokens up to it are those of an earlier cluster.
    pub(super) inherited: u64,
}

#[derive(Clone, Debug)]
pub(super) struct LiveGrant {
    /// Without `remaining_ms`.
    pub(super) message: v1::Grant,
    pub(super) token: v1::Token,
    pub(super) after_wait: bool,
    /// The entry that began the current lease.
    pub(super) leased_at: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Waiter {
    pub(super) request: String,
    pub(super) holder: String,
    pub(super) attempt: u32,
    pub(super) ttl_ms: u64,
    pub(super) wait_ms: u64,
    /// The entry that began the wait.
    pub(super) index: u64,
    /// When the holder joined the queue, perhaps with an earlier request.
    pub(super) queued_at_ms: u64,
    /// It has taken over the position of an earlier request.
    pub(super) is_replacement: bool,
}

/// What has become of a request id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestStatus {
    /// A withdrawal of this attempt came before the request.
    Tombstone(u32),
    Waiting,
    /// The grant may have ended.
    Granted(u64),
    Left(v1::LeftHow),
    Refused,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RequestRecord {
    pub(super) resource: String,
    pub(super) ttl_ms: u64,
    pub(super) wait_ms: u64,
    /// Each status, with the entry that set it.
    pub(super) changes: Vec<(u64, RequestStatus)>,
}

/// A grant from its start to its end.
#[derive(Clone, Debug)]
pub(super) struct GrantRecord {
    pub(super) resource: String,
    pub(super) holder: String,
    pub(super) request: String,
    pub(super) token: v1::Token,
    pub(super) granted_at_ms: u64,
    /// The entry that has made its revocation pending.
    pub(super) revoked_at: Option<u64>,
    /// The first entry with which the holder has said that its work has ended: a release, or a last renewal.
    pub(super) stopped_at: Option<u64>,
    /// With the index of the entry.
    pub(super) end: Option<(u64, v1::GrantEnd)>,
}

impl State {
    pub(super) fn grant(&self, token: u64) -> Option<&LiveGrant> {
        self.grants.values().find(|live| live.token.value == token)
    }

    pub(super) fn queue(&self, resource: &str) -> &[Waiter] {
        self.queues.get(resource).map_or(&[], Vec::as_slice)
    }

    pub(super) fn queue_len(&self, resource: &str) -> u32 {
        self.queue(resource).len().try_into().unwrap()
    }

    pub(super) fn waiters(&self) -> impl Iterator<Item = &Waiter> {
        self.queues.values().flatten()
    }

    pub(super) fn waiter(&self, request: &str) -> Option<&Waiter> {
        self.waiters().find(|waiter| waiter.request == request)
    }

    /// The decision of the guard register, without the text for people.
    pub(super) fn admission(
        &self,
        resource: &str,
        presented: u64,
        once: bool,
    ) -> admit_response::Outcome {
        let mark = self.marks.get(resource);
        let required = match presented <= self.inherited {
            true => self.inherited + 1,
            false => mark.map_or(0, |mark| mark + u64::from(once)),
        };
        if presented < required {
            admit_response::Outcome::Stale(v1::StaleToken {
                presented,
                required,
            })
        } else if presented > self.last_token {
            admit_response::Outcome::Ahead(self.ahead(presented))
        } else {
            admit_response::Outcome::Admitted(v1::Admitted {})
        }
    }

    pub(super) fn ahead(&self, presented: u64) -> v1::AheadToken {
        v1::AheadToken {
            presented,
            last_token: self.last_token,
            advice: String::new(),
        }
    }
}

impl LiveGrant {
    pub(super) fn is_revoked(&self) -> bool {
        self.message.revocation.is_some()
    }

    pub(super) fn lease_ms(&self) -> u64 {
        match self.after_wait && self.message.renewals == 0 {
            true => self.message.ttl_ms.min(UNCLAIMED_LEASE_MS),
            false => self.message.ttl_ms,
        }
    }
}

impl GrantRecord {
    /// Its end, if that is at or before this entry.
    pub(super) fn end_by(&self, index: u64) -> Option<&v1::GrantEnd> {
        let end = self.end.as_ref().filter(|(at, _)| *at <= index);
        end.map(|(_, end)| end)
    }
}
