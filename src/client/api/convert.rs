//! Conversions from protobuf responses. An invalid response is an error, and is never guessed at.

use std::time::Duration;

use fencepost_core::grant::{LeftHow, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::{Token, TokenValue};
use fencepost_proto::{convert, v1};

use super::status::{Leader, Member, NodeStatus, Role};
use crate::base::cursor::Cursor;
use crate::base::outcome::{EndedGrant, HeldBy, Inspection, LiveGrant, Revocation};

/// A part of a response that is not valid; the text names it.
#[derive(Debug)]
pub(crate) struct DecodeError(pub(crate) String);

impl<E: std::error::Error> From<E> for DecodeError {
    fn from(error: E) -> Self {
        Self(error.to_string())
    }
}

/// Returns a part that the protocol requires.
pub(super) fn required<T>(part: Option<T>, name: &'static str) -> Result<T, DecodeError> {
    part.ok_or_else(|| DecodeError(format!("{name} is missing")))
}

/// Returns the token of the next page; `None` on the last one.
pub(super) fn next_page(token: String) -> Option<String> {
    Some(token).filter(|token| !token.is_empty())
}

pub(crate) fn ended(wire: v1::Ended) -> Result<EndedGrant, DecodeError> {
    Ok(EndedGrant {
        token: convert::token(wire.token)?,
        how: convert::ended_how(wire.how)?,
    })
}

pub(crate) fn left(wire: v1::Left) -> Result<LeftHow, DecodeError> {
    Ok(convert::left_how(wire.how)?)
}

pub(super) fn inspection(wire: v1::InspectResponse) -> Result<Inspection, DecodeError> {
    Ok(Inspection {
        grant: wire.grant.map(grant).transpose()?,
        queue: wire.queue,
        position: Some(wire.position).filter(|position| *position > 0),
    })
}

pub(crate) fn held(wire: v1::Held) -> Result<HeldBy, DecodeError> {
    Ok(HeldBy {
        holder: match wire.holder.as_str() {
            "" if wire.replayed => None,
            name => Some(Holder::new(name)?),
        },
        token: wire.token.map(Token::try_from).transpose()?,
        replayed: wire.replayed,
        remaining: Duration::from_millis(wire.remaining_ms),
        queue: wire.queue,
    })
}

pub(crate) fn grant(wire: v1::Grant) -> Result<LiveGrant, DecodeError> {
    Ok(LiveGrant {
        resource: ResourceName::new(wire.resource)?,
        holder: Holder::new(wire.holder)?,
        token: convert::token(wire.token)?,
        ttl: Ttl::from_ms(wire.ttl_ms)?,
        remaining: Duration::from_millis(wire.remaining_ms),
        renewals: wire.renewals,
        granted_at_unix_ms: wire.granted_at_unix_ms,
        expires_at_unix_ms: wire.expires_at_unix_ms,
        revocation: wire.revocation.map(revocation),
        is_finished: wire.finished,
    })
}

/// Returns a text that the protocol leaves empty if there is none.
pub(super) fn given(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

pub(crate) fn revocation(wire: v1::Revocation) -> Revocation {
    Revocation {
        reason: given(wire.reason),
        operator: given(wire.operator),
    }
}

pub(super) fn member(wire: v1::Member) -> Member {
    Member {
        node_id: wire.node_id,
        instance_id: wire.instance_id,
        peer_address: wire.peer_address,
        client_address: wire.client_address,
        voter: wire.voter,
        matched_index: wire.matched_index,
        last_contact: wire.last_contact_ms.map(Duration::from_millis),
    }
}

pub(crate) fn leader(wire: v1::Leader) -> Leader {
    Leader {
        node_id: wire.node_id,
        address: wire.address,
        term: wire.term,
    }
}

pub(super) fn node_status(wire: v1::StatusResponse) -> Result<NodeStatus, DecodeError> {
    let role = match wire.role() {
        v1::Role::Leader => Role::Leader,
        v1::Role::Follower => Role::Follower,
        v1::Role::Candidate => Role::Candidate,
        v1::Role::Learner => Role::Learner,
        v1::Role::Forming => Role::Forming,
        v1::Role::Unspecified => return Err(DecodeError("role is missing".to_owned())),
    };
    let header = required(wire.header, "header")?;
    Ok(NodeStatus {
        node_id: header.node_id,
        cluster_id: header.cluster_id,
        issuer: header.issuer,
        leader: header.leader.map(leader),
        role,
        in_touch: wire.in_touch,
        why_no_part: Some(header.why_no_part).filter(|why| !why.is_empty()),
        term: wire.term,
        last_log_index: wire.last_log_index,
        committed_index: wire.committed_index,
        applied_index: wire.applied_index,
        snapshot_index: wire.snapshot_index,
        purged_index: wire.purged_index,
        live_leases: wire.live_leases,
        live_leases_max: wire.live_leases_max,
        leases_bytes: wire.leases_bytes,
        leases_bytes_max: wire.leases_bytes_max,
        waiters: wire.waiters,
        waiters_max: wire.waiters_max,
        waiting_calls: wire.waiting_calls,
        watchers: wire.watchers,
        watchers_max: wire.watchers_max,
        history_oldest_index: wire.history_oldest_index,
        history_bytes: wire.history_bytes,
        connections: wire.connections,
        connections_max: wire.connections_max,
        calls: wire.calls,
        calls_max: wire.calls_max,
        floor: wire.floor,
        last_token: TokenValue::new(wire.last_token).ok(),
        state_hash: wire.state_hash,
        members: wire.members.into_iter().map(member).collect(),
        version: wire.version,
        level: wire.level,
        level_max: wire.level_max,
        uptime: Duration::from_millis(wire.uptime_ms),
        tls_expires_at: wire.tls_expires_at,
        access_file_hash: wire.access_file_hash,
        avoids_leading: wire.avoids_leading.unwrap_or_default(),
        is_promoted_automatically: wire.is_promoted_automatically.unwrap_or_default(),
        why_no_grants: Some(wire.why_no_grants).filter(|why| !why.is_empty()),
        faults: wire.faults,
        warnings: wire.warnings,
    })
}

/// The position of the state that a read has returned.
pub(crate) fn cursor(header: Option<v1::ResponseHeader>) -> Result<Cursor, DecodeError> {
    let header = required(header, "header")?;
    Ok(Cursor {
        cluster: header.cluster_id.parse()?,
        index: header.applied_index,
    })
}
