//! Handlers of the calls from other nodes that are not part of Raft.

use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use fencepost_core::limits::ATTACHED_BYTES;
use fencepost_issuer::RequestKey;

use super::error::ForwardStatus;

/// Handles the calls from other nodes that are not part of Raft.
#[derive(Clone)]
pub struct Handlers {
    /// Handles forwarded client calls.
    pub forward: Arc<dyn ForwardHandler>,
    /// Records which waiting calls are open at other nodes.
    pub open_calls: Arc<dyn OpenCallsHandler>,
}

/// Handles client calls that another node has forwarded. The API layer implements it.
pub trait ForwardHandler: Send + Sync + 'static {
    /// Handles a call within `limit`. If this node is not the leader, it returns that and does
    /// not forward the call again.
    fn handle<'a>(
        &'a self,
        call: ForwardedCall,
        limit: Duration,
    ) -> Pin<Box<dyn Future<Output = ForwardResult> + Send + 'a>>;
}

/// A client call that another node has received and checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardedCall {
    /// The gRPC path of the method.
    pub method: String,
    /// The encoded request.
    pub body: Bytes,
    /// The name of the caller. Empty if the other node has no access control.
    pub caller: String,
}

/// The result of a forwarded call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForwardResult {
    /// The method's encoded response.
    Response(Bytes),
    /// This node is not the leader, and did nothing.
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<u64>,
    },
    /// The status of the method, if it failed.
    Status(ForwardStatus),
}

/// A waiting request with an open call at some node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenCall {
    /// The request's key.
    pub request: RequestKey,
    /// The highest attempt with an open call at that node.
    pub attempt: u32,
}

/// Records which waiting requests have an open call. The module for waiting calls implements it.
pub trait OpenCallsHandler: Send + Sync + 'static {
    /// Records calls that are open at some node. Returns false, and records nothing, if this node is not the
    /// leader or has no contact with a quorum.
    fn record_open_calls(&self, calls: &[OpenCall]) -> bool;
}

pub(in crate::raft) fn encode_open_calls(calls: &[OpenCall]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(calls.len() * ATTACHED_BYTES);
    for call in calls {
        bytes.extend_from_slice(call.request.as_bytes());
        bytes.extend_from_slice(&call.attempt.to_be_bytes());
    }
    bytes.freeze()
}

/// Decodes the calls that a node sent; `None` if the bytes are incomplete.
pub(in crate::raft) fn decode_open_calls(bytes: &[u8]) -> Option<Vec<OpenCall>> {
    let (calls, remainder) = bytes.as_chunks::<ATTACHED_BYTES>();
    let read = |call: &[u8; ATTACHED_BYTES]| {
        let (key, attempt) = call.split_first_chunk::<16>()?;
        Some(OpenCall {
            request: RequestKey::from_bytes(*key),
            attempt: u32::from_be_bytes(attempt.try_into().ok()?),
        })
    };
    remainder
        .is_empty()
        .then(|| calls.iter().map(read).collect())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_calls_round_trip_and_truncated_ones_are_refused() {
        let calls: Vec<OpenCall> = (0..=255_u8)
            .map(|n| OpenCall {
                request: RequestKey::from_bytes([n; 16]),
                attempt: u32::MAX - u32::from(n),
            })
            .collect();
        let bytes = encode_open_calls(&calls);
        assert_eq!(decode_open_calls(&bytes), Some(calls));
        assert_eq!(decode_open_calls(&bytes[1..]), None);
        assert_eq!(decode_open_calls(&[]), Some(Vec::new()));
    }

    #[test]
    fn golden_bytes_of_an_open_call() {
        let call = OpenCall {
            request: RequestKey::from_bytes(*b"0123456789abcdef"),
            attempt: 0x0102_0304,
        };
        assert_eq!(
            &encode_open_calls(&[call])[..],
            b"0123456789abcdef\x01\x02\x03\x04"
        );
    }
}
