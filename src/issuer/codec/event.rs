//! Encoding of events for the hash chain. They are never decoded.

use super::bytes::Put;
use super::fields;
use crate::Event;

const GRANTED: u8 = 1;
const RENEWED: u8 = 2;
const ENDED: u8 = 3;
const FLOOR_RAISED: u8 = 4;
/// A grant from the queue, whose first lease differs from the TTL.
const GRANTED_AFTER_WAIT: u8 = 5;
const QUEUED: u8 = 6;
const LEFT: u8 = 7;
const ADMITTED: u8 = 8;
/// Follows the `ENDED` of a grant whose revocation has an operator.
const OPERATOR: u8 = 9;
const REVOCATION_PENDING: u8 = 10;

pub(super) fn put(bytes: &mut Vec<u8>, event: &Event) {
    match event {
        Event::Granted { .. } => put_granted(bytes, event),
        Event::Renewed {
            resource,
            // The token identifies the grant, and its `Granted` event contains the holder.
            holder: _,
            token,
            ttl,
            renewals,
        } => {
            bytes.put_u8(RENEWED);
            bytes.put_text(resource.as_str());
            fields::put_token(bytes, token);
            fields::put_ttl(bytes, *ttl);
            bytes.put_varint(*renewals);
        }
        Event::Ended {
            resource,
            holder,
            token,
            how,
            renewals,
            revocation,
        } => {
            bytes.put_u8(ENDED);
            bytes.put_text(resource.as_str());
            bytes.put_text(holder.as_str());
            fields::put_token(bytes, token);
            fields::put_ended_how(bytes, *how);
            bytes.put_varint(*renewals);
            fields::put_reason(bytes, revocation.as_ref().and_then(|it| it.reason.as_ref()));
            if let Some(operator) = revocation.as_ref().and_then(|it| it.operator.as_ref()) {
                bytes.put_u8(OPERATOR);
                bytes.put_text(operator.as_str());
            }
        }
        Event::RevocationPending {
            token, revocation, ..
        } => {
            bytes.put_u8(REVOCATION_PENDING);
            fields::put_token(bytes, token);
            fields::put_revocation(bytes, revocation.as_deref());
        }
        Event::Queued { .. } => put_queued(bytes, event),
        Event::Left {
            resource,
            holder,
            request,
            how,
        } => {
            bytes.put_u8(LEFT);
            bytes.put_text(resource.as_str());
            bytes.put_text(holder.as_str());
            bytes.put(request.as_bytes());
            fields::put_left_how(bytes, *how);
        }
        Event::FloorRaised { floor } => {
            bytes.put_u8(FLOOR_RAISED);
            bytes.put_u64(*floor);
        }
        Event::Admitted { resource, token } => {
            bytes.put_u8(ADMITTED);
            bytes.put_text(resource.as_str());
            bytes.put_u64(token.get());
        }
    }
}

fn put_granted(bytes: &mut Vec<u8>, event: &Event) {
    let Event::Granted {
        resource,
        holder,
        token,
        ttl,
        lease,
        request,
        after_wait,
    } = event
    else {
        return;
    };
    bytes.put_u8(match after_wait {
        true => GRANTED_AFTER_WAIT,
        false => GRANTED,
    });
    bytes.put_text(resource.as_str());
    bytes.put_text(holder.as_str());
    fields::put_token(bytes, token);
    fields::put_ttl(bytes, *ttl);
    bytes.put(request.as_bytes());
    // Other grants start with the full TTL.
    if *after_wait {
        fields::put_ttl(bytes, *lease);
    }
}

fn put_queued(bytes: &mut Vec<u8>, event: &Event) {
    let Event::Queued {
        resource,
        holder,
        request,
        attempt,
        position,
        ttl,
        wait_ms,
    } = event
    else {
        return;
    };
    bytes.put_u8(QUEUED);
    bytes.put_text(resource.as_str());
    bytes.put_text(holder.as_str());
    bytes.put(request.as_bytes());
    bytes.put_varint(u64::from(*attempt));
    bytes.put_varint(u64::from(*position));
    fields::put_ttl(bytes, *ttl);
    bytes.put_varint(u64::from(*wait_ms));
}
