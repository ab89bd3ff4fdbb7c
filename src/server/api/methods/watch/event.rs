//! Converts events to protobuf.

use fencepost_core::grant::{EndedHow, LeftHow};
use fencepost_issuer::Event;
use fencepost_proto::v1::{Revocation, WatchEvent, WatchEventKind};

use crate::api::methods::issuer::revocation_message;

/// Returns `None` for events that a watch does not report.
pub(super) fn to_message(event: &Event, at_unix_ms: u64) -> Option<WatchEvent> {
    // A mark or a floor has no holder, and does not matter to clients that wait for a grant.
    let (resource, holder) = event.resource().zip(event.holder())?;
    let Revocation { reason, operator } = revocation_message(event.revocation());
    let about = |kind: WatchEventKind| WatchEvent {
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
            token,
            lease,
            after_wait,
            ..
        } => WatchEvent {
            token: Some((*token).into()),
            lease_ms: lease.as_ms(),
            after_wait: *after_wait,
            ..about(WatchEventKind::Granted)
        },
        Event::Renewed { token, ttl, .. } => WatchEvent {
            token: Some((*token).into()),
            lease_ms: ttl.as_ms(),
            ..about(WatchEventKind::Renewed)
        },
        Event::Ended { token, how, .. } => WatchEvent {
            token: Some((*token).into()),
            ..about(ended_kind(*how))
        },
        Event::RevocationPending { token, .. } => WatchEvent {
            token: Some((*token).into()),
            ..about(WatchEventKind::RevocationPending)
        },
        Event::Queued { position, .. } => WatchEvent {
            position: *position,
            ..about(WatchEventKind::Queued)
        },
        Event::Left { how, .. } => about(left_kind(*how)),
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
