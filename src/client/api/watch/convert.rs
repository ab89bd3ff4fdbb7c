//! Conversions from the protobuf messages of a watch. An unknown event is an error, because skipping it would
//! leave a gap.

use std::time::Duration;

use fencepost_core::grant::{EndedHow, LeftHow, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_proto::convert;
use fencepost_proto::v1::{self, WatchEventKind as Kind};

use super::event::{Change, EventBatch, WatchEvent};
use crate::api::convert::{DecodeError, given, required};
use crate::base::cursor::Cursor;

pub(super) fn cursor(wire: v1::Cursor) -> Result<Cursor, DecodeError> {
    Ok(Cursor {
        cluster: wire.cluster_id.parse()?,
        index: wire.index,
    })
}

pub(crate) fn event_batch(wire: v1::WatchResponse) -> Result<EventBatch, DecodeError> {
    let events: Result<Vec<_>, _> = wire.events.into_iter().map(event).collect();
    Ok(EventBatch {
        cursor: cursor(required(wire.cursor, "cursor")?)?,
        events: events?,
    })
}

fn event(wire: v1::WatchEvent) -> Result<WatchEvent, DecodeError> {
    let kind = Kind::try_from(wire.kind);
    let kind = kind.map_err(|_| DecodeError(format!("event kind {} is not known", wire.kind)))?;
    let token = wire.token;
    let ended = |how, reason: String| -> Result<Change, DecodeError> {
        Ok(Change::Ended {
            token: convert::token(token)?,
            how,
            reason: given(reason),
        })
    };
    let change = match kind {
        Kind::Unspecified => return Err(DecodeError("event kind is missing".to_owned())),
        Kind::Granted => Change::Granted {
            token: convert::token(token)?,
            lease: Duration::from_millis(wire.lease_ms),
            after_wait: wire.after_wait,
        },
        Kind::Renewed => Change::Renewed {
            token: convert::token(token)?,
            lease: Ttl::from_ms(wire.lease_ms)?,
        },
        Kind::Released => ended(EndedHow::Released, wire.reason)?,
        Kind::Expired => ended(EndedHow::Expired, wire.reason)?,
        Kind::Revoked => ended(EndedHow::Revoked, wire.reason)?,
        Kind::Superseded => ended(EndedHow::Superseded, wire.reason)?,
        Kind::RevocationPending => Change::RevocationPending {
            token: convert::token(token)?,
            reason: given(wire.reason),
        },
        Kind::Queued => Change::Queued {
            position: wire.position,
        },
        Kind::Withdrawn => left(LeftHow::Withdrawn),
        Kind::WaitedOut => left(LeftHow::WaitedOut),
        Kind::PlaceSuperseded => left(LeftHow::Superseded),
        Kind::Detached => left(LeftHow::Detached),
    };
    Ok(WatchEvent {
        resource: ResourceName::new(wire.resource)?,
        holder: Holder::new(wire.holder)?,
        change,
        operator: given(wire.operator),
        at_unix_ms: wire.at_unix_ms,
    })
}

const fn left(how: LeftHow) -> Change {
    Change::LeftQueue { how }
}
