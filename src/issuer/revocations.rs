//! The reasons and the operators of pending revocations. They are not part of the grants, because few grants have them.

use std::sync::Arc;

use fencepost_core::grant::Revocation;
use fencepost_core::limits::REVOCATION_BYTES;
use fencepost_core::token::TokenValue;

use crate::block_map::BlockMap;

/// Clones share their memory, so a snapshot can be encoded while the state changes.
#[derive(Debug, Clone, Default)]
pub(super) struct Revocations {
    by_token: BlockMap<TokenValue, Arc<Revocation>>,
    bytes: u64,
}

/// Returns a revocation as events and the state keep it: `None` if it has nothing to show.
pub(super) fn shared(revocation: &Revocation) -> Option<Arc<Revocation>> {
    (*revocation != Revocation::default()).then(|| Arc::new(revocation.clone()))
}

pub(super) fn charged_bytes(revocation: &Revocation) -> u64 {
    let reason = revocation.reason.as_ref().map_or(0, |it| it.as_str().len());
    let operator = revocation
        .operator
        .as_ref()
        .map_or(0, |it| it.as_str().len());
    REVOCATION_BYTES + (reason + operator) as u64
}

impl Revocations {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn get(&self, token: TokenValue) -> Option<&Revocation> {
        self.by_token.get(&token).map(AsRef::as_ref)
    }

    /// The grant must have no revocation yet.
    pub(super) fn insert(&mut self, token: TokenValue, revocation: Arc<Revocation>) {
        self.bytes += charged_bytes(&revocation);
        self.by_token.insert(token, revocation);
    }

    pub(super) fn remove(&mut self, token: TokenValue) -> Option<Arc<Revocation>> {
        let revocation = self.by_token.remove(&token)?;
        self.bytes -= charged_bytes(&revocation);
        Some(revocation)
    }
}
