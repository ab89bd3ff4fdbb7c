//! The live grants, indexed by token and by resource.

use std::collections::BTreeMap;
use std::ops::Bound;

use fencepost_core::grant::{Grant, Ttl};
use fencepost_core::limits::GRANT_BYTES;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::TokenValue;

use crate::RequestKey;
use crate::block_map::BlockMap;

/// A live grant with its request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct GrantRecord {
    pub(super) grant: Grant,
    /// The request that was granted. It distinguishes a retry from another call with the same id.
    pub(super) request: Request,
    /// The index of the entry that started the current lease: the grant or its last renewal.
    pub(super) leased_at: u64,
}

/// The value of [`GrantRecord::leased_at`] after reading a snapshot in an older format, which lacks this
/// field. No entry has this index, so the lease starts again with its full duration.
pub(super) const LEASED_AT_UNKNOWN: u64 = u64::MAX;

/// The parameters of a request, stored with its id to recognise retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) key: RequestKey,
    /// The index of the first entry with this request. It is higher than any index that the client had seen
    /// before its first attempt.
    pub(super) first_index: u64,
    /// The requested TTL. A renewal may have changed the TTL of the grant since.
    pub(super) ttl: Ttl,
    pub(super) wait_ms: u32,
    /// The highest attempt so far.
    pub(super) attempt: u32,
}

/// Returns the memory charged for a grant or a waiter.
pub(super) fn charged_bytes(resource: &ResourceName, holder: &Holder) -> u64 {
    GRANT_BYTES + (resource.as_str().len() + holder.as_str().len()) as u64
}

/// The grants that were live at one moment. It can be searched while the state changes.
#[derive(Debug)]
pub struct GrantsCopy(pub(super) BlockMap<TokenValue, GrantRecord>);

impl GrantsCopy {
    /// Returns the grants whose tokens are at least `first`, oldest first.
    pub fn starting_at(&self, first: TokenValue) -> impl Iterator<Item = &Grant> {
        self.0.values_from(first).map(|live| &live.grant)
    }
}

/// All live grants, at most one for each resource. Both maps share the strings of the names.
#[derive(Debug, Default)]
pub(super) struct Grants {
    by_token: BlockMap<TokenValue, GrantRecord>,
    by_resource: BTreeMap<ResourceName, TokenValue>,
    bytes: u64,
}

impl Grants {
    pub(super) fn len(&self) -> usize {
        self.by_token.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn get(&self, token: TokenValue) -> Option<&GrantRecord> {
        self.by_token.get(&token)
    }

    pub(super) fn get_mut(&mut self, token: TokenValue) -> Option<&mut GrantRecord> {
        self.by_token.get_mut(&token)
    }

    pub(super) fn get_by_resource(&self, resource: &ResourceName) -> Option<&GrantRecord> {
        self.get(*self.by_resource.get(resource)?)
    }

    /// Adds a grant. If there already is a grant with the same token or resource, changes nothing and returns
    /// `false`.
    #[must_use]
    pub(super) fn insert(&mut self, live: GrantRecord) -> bool {
        let token = live.grant.token.value();
        let resource = live.grant.resource.clone();
        if self.by_token.contains_key(&token) || self.by_resource.contains_key(&resource) {
            return false;
        }
        self.bytes += charged_bytes(&resource, &live.grant.holder);
        self.by_resource.insert(resource, token);
        self.by_token.insert(token, live);
        true
    }

    pub(super) fn remove(&mut self, token: TokenValue) -> Option<GrantRecord> {
        let live = self.by_token.remove(&token)?;
        self.by_resource.remove(&live.grant.resource);
        self.bytes -= charged_bytes(&live.grant.resource, &live.grant.holder);
        Some(live)
    }

    pub(super) fn last_token(&self) -> Option<TokenValue> {
        self.by_token.last_key().copied()
    }

    /// Returns a copy of all records, sorted by token.
    pub(super) fn records(&self) -> BlockMap<TokenValue, GrantRecord> {
        self.by_token.clone()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &GrantRecord> {
        self.by_token.iter().map(|(_, live)| live)
    }

    /// Returns the grants of resources whose names start with `prefix` and are greater than `after`, sorted
    /// by name.
    pub(super) fn list<'a, 'b>(
        &'a self,
        prefix: &'b str,
        after: Option<&'b str>,
    ) -> impl Iterator<Item = &'a Grant> + use<'a, 'b> {
        let tokens = self.tokens(prefix, after);
        tokens.filter_map(|token| self.get(token).map(|live| &live.grant))
    }

    /// Returns the tokens of the grants in [`list`](Self::list).
    pub(super) fn tokens<'a, 'b>(
        &'a self,
        prefix: &'b str,
        after: Option<&'b str>,
    ) -> impl Iterator<Item = TokenValue> + use<'a, 'b> {
        let start = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            _ => Bound::Included(prefix),
        };
        let names = self.by_resource.range::<str, _>((start, Bound::Unbounded));
        let matching = names.take_while(move |(name, _)| name.as_str().starts_with(prefix));
        matching.map(|(_, token)| *token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_a_grant_record_is_unchanged() {
        // A cluster may have a million grants.
        assert_eq!(size_of::<GrantRecord>(), 136);
    }
}
