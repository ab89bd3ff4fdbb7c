//! Converts events to protobuf.

use fencepost_core::{
    grant::{EndedHow, LeftHow},
    resource::{Holder, ResourceName},
};
use fencepost_issuer::Event;
use fencepost_proto::v1::{Revocation, WatchEvent, WatchEventKind};

use crate::api::methods::issuer::revocation_message;

/// Returns `None` for events that a watch does not report.
pub(super) fn to_message(event: &Event, at_unix_ms: u64) -> Option<WatchEvent> {
    let Revocation { reason, operator } = revocation_message(event.revocation());
    let about = |kind: WatchEventKind, resource: &ResourceName, holder: &Holder| WatchEvent {
        kind: kind.into(),
        resource: resource.to_string(),
        holder: holder.to_string(),
        at_unix_ms,
        reason,
        operator,
        ..WatchEvent::default()
    };
    Some(match event {
        Event::Granted {
            resource,
            holder,
            token,
            lease,
            after_wait,
            ..
        } => WatchEvent {
            token: Some((*token).into()),
            lease_ms: lease.as_ms(),
            after_wait: *after_wait,
            ..about(WatchEventKind::Granted, resource, holder)
        },
        Event::Renewed {
            resource,
            holder,
            token,
            ttl,
            ..
        } => WatchEvent {
            token: Some((*token).into()),
            lease_ms: ttl.as_ms(),
            ..about(WatchEventKind::Renewed, resource, holder)
        },
        Event::Ended {
            resource,
            holder,
            token,
            how,
            ..
        } => WatchEvent {
            token: Some((*token).into()),
            ..about(ended_kind(*how), resource, holder)
        },
        Event::RevocationPending {
            resource,
            holder,
            token,
            ..
        } => WatchEvent {
            token: Some((*token).into()),
            ..about(WatchEventKind::RevocationPending, resource, holder)
        },
        Event::Queued {
            resource,
            holder,
            position,
            ..
        } => WatchEvent {
            position: *position,
            ..about(WatchEventKind::Queued, resource, holder)
        },
        Event::Left {
            resource,
            holder,
            how,
            ..
        } => about(left_kind(*how), resource, holder),
        // A mark matters to guards, not to clients that wait for a grant.
        Event::FloorRaised { .. } | Event::Admitted { .. } => return None,
    })
}

fn ended_kind(how: EndedHow) -> WatchEventKind {
    match how {
        EndedHow::Released => WatchEventKind::Released,
        EndedHow::Expired => WatchEventKind::Expired,
        EndedHow::Revoked => WatchEventKind::Revoked,
        EndedHow::Superseded => WatchEventKind::Superseded,
    }
}

fn left_kind(how: LeftHow) -> WatchEventKind {
    match how {
        LeftHow::Withdrawn => WatchEventKind::Withdrawn,
        LeftHow::WaitedOut => WatchEventKind::WaitedOut,
        LeftHow::Superseded => WatchEventKind::PlaceSuperseded,
        LeftHow::Detached => WatchEventKind::Detached,
    }
}
