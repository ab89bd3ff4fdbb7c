//! Request ids for callers that send none.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

/// Generates missing request ids. This node may forward a call more than once, and every copy must be the same
/// request.
#[derive(Debug)]
pub(super) struct RequestIdGenerator {
    /// The random id of the data directory, and how many times the node has started with it.
    unique_prefix: [u8; 24],
    next: AtomicU64,
}

impl RequestIdGenerator {
    pub(super) fn new(instance: [u8; 16], boot: u64) -> Self {
        let mut unique_prefix = [0; 24];
        unique_prefix[..16].copy_from_slice(&instance);
        unique_prefix[16..].copy_from_slice(&boot.to_be_bytes());
        RequestIdGenerator {
            unique_prefix,
            next: AtomicU64::new(0),
        }
    }

    pub(super) fn next(&self) -> Bytes {
        let count = self.next.fetch_add(1, Ordering::Relaxed);
        let mut id = self.unique_prefix.to_vec();
        id.extend_from_slice(&count.to_be_bytes());
        id.into()
    }
}

#[cfg(test)]
mod tests {
    use fencepost_core::grant::RequestId;

    use super::*;

    #[test]
    fn generated_request_ids_are_unique() {
        let (one, other) = (
            RequestIdGenerator::new([1; 16], 1),
            RequestIdGenerator::new([1; 16], 2),
        );
        let ids = [one.next(), one.next(), other.next()];
        assert!(ids[0] != ids[1] && ids[0] != ids[2]);
        assert!(RequestId::new(ids[0].to_vec()).is_ok());
    }
}
