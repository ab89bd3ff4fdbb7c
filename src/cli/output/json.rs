//! The JSON objects that several commands print. An object of a single command is defined in that command.

use fencepost::{EndedGrant, HeldBy, LiveGrant, Revocation};
use fencepost_core::grant::LeftHow;
use serde::Serialize;

use super::exit::{Failure, UNEXPECTED};
use crate::text::duration::millis;

pub(crate) fn to_json(value: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string(value)
        .map_err(|error| Failure::new(UNEXPECTED, format_args!("cannot write JSON: {error}")))
}

/// A live grant.
#[derive(Serialize)]
pub(crate) struct GrantJson<'a> {
    resource: &'a str,
    holder: &'a str,
    token: String,
    term: u64,
    index: u64,
    ttl_ms: u64,
    remaining_ms: u64,
    renewals: u64,
    granted_at_unix_ms: u64,
    expires_at_unix_ms: u64,
    revocation: Option<RevocationJson<'a>>,
    finished: bool,
}

/// A pending revocation.
#[derive(Serialize)]
pub(crate) struct RevocationJson<'a> {
    reason: Option<&'a str>,
    operator: Option<&'a str>,
}

impl<'a> RevocationJson<'a> {
    pub(crate) fn new(revocation: &'a Revocation) -> Self {
        Self {
            reason: revocation.reason.as_deref(),
            operator: revocation.operator.as_deref(),
        }
    }
}

impl<'a> GrantJson<'a> {
    pub(crate) fn new(grant: &'a LiveGrant) -> Self {
        Self {
            resource: grant.resource.as_str(),
            holder: grant.holder.as_str(),
            token: grant.token.to_string(),
            term: grant.token.term(),
            index: grant.token.index(),
            ttl_ms: grant.ttl.as_ms(),
            remaining_ms: millis(grant.remaining),
            renewals: grant.renewals,
            granted_at_unix_ms: grant.granted_at_unix_ms,
            expires_at_unix_ms: grant.expires_at_unix_ms,
            revocation: grant.revocation.as_ref().map(RevocationJson::new),
            finished: grant.is_finished,
        }
    }
}

/// The refusal of a resource that another holder has.
#[derive(Serialize)]
pub(crate) struct HeldJson<'a> {
    outcome: &'static str,
    resource: &'a str,
    held_by: Option<String>,
    token: Option<String>,
    remaining_ms: u64,
    queue: u32,
    replayed: bool,
}

impl<'a> HeldJson<'a> {
    pub(crate) fn new(resource: &'a str, held: &HeldBy) -> Self {
        Self {
            outcome: "held",
            resource,
            held_by: held.holder.as_ref().map(ToString::to_string),
            token: held.token.map(|token| token.to_string()),
            remaining_ms: millis(held.remaining),
            queue: held.queue,
            replayed: held.replayed,
        }
    }
}

/// A wait that has ended without a grant.
#[derive(Serialize)]
pub(crate) struct LeftJson<'a> {
    outcome: &'static str,
    resource: &'a str,
    how: &'static str,
    #[serde(flatten)]
    holder: HolderJson,
}

impl<'a> LeftJson<'a> {
    pub(crate) fn new(resource: &'a str, how: LeftHow, grant: Option<&LiveGrant>) -> Self {
        Self {
            outcome: "left",
            resource,
            how: how.as_str(),
            holder: HolderJson::new(grant),
        }
    }

    /// A wait for the other side of a shared lock, where `held` was still ahead at the end.
    pub(crate) fn behind(resource: &'a str, held: &HeldBy) -> Self {
        Self {
            holder: HolderJson {
                held_by: held.holder.as_ref().map(ToString::to_string),
                token: held.token.map(|token| token.to_string()),
                remaining_ms: Some(millis(held.remaining)),
            },
            ..Self::new(resource, LeftHow::WaitedOut, None)
        }
    }
}

/// The fields that name a holder. They are null if it is not known.
#[derive(Serialize)]
pub(crate) struct HolderJson {
    held_by: Option<String>,
    token: Option<String>,
    remaining_ms: Option<u64>,
}

impl HolderJson {
    pub(crate) fn new(grant: Option<&LiveGrant>) -> Self {
        Self {
            held_by: grant.map(|grant| grant.holder.as_str().to_owned()),
            token: grant.map(|grant| grant.token.to_string()),
            remaining_ms: grant.map(|grant| millis(grant.remaining)),
        }
    }
}

/// The refusal of a grant that has ended.
#[derive(Serialize)]
pub(crate) struct EndedJson<'a> {
    outcome: &'static str,
    resource: &'a str,
    token: String,
    how: &'static str,
}

impl<'a> EndedJson<'a> {
    pub(crate) fn new(resource: &'a str, ended: &EndedGrant) -> Self {
        Self {
            outcome: "ended",
            resource,
            token: ended.token.to_string(),
            how: ended.how.as_str(),
        }
    }
}
