//! Converts events to protobuf.

use fencepost_core::{
    grant::{EndedHow, LeftHow},
    resource::{Holder, ResourceName},
};
use fencepost_issuer::Event;
use fencepost_proto::v1::{WatchEvent, WatchEventKind};

/// Returns `None` for events that a watch does not report.
pub(super) fn to_message(event: &Event, at_unix_ms: u64) -> Option<WatchEvent> {
    let about = |kind: WatchEventKind, resource: &ResourceName, holder: &Holder| WatchEvent {
        kind: kind.into(),
        resource: resource.to_string(),
        holder: holder.to_string(),
        at_unix_ms,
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
            reason,
            ..
        } => WatchEvent {
            token: Some((*token).into()),
            reason: reason.as_ref().map(ToString::to_string).unwrap_or_default(),
            ..about(ended_kind(*how), resource, holder)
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
