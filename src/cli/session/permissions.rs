//! What the access file of the cluster allows the caller.

use std::collections::BTreeSet;

use fencepost::CallerIdentity;

/// Returns the names and prefixes that `caller` may read; `None` if it may read everything.
pub(crate) fn readable(caller: &CallerIdentity) -> Option<BTreeSet<&str>> {
    let scopes = caller.read.iter().chain(&caller.hold);
    let scopes: BTreeSet<_> = scopes.map(String::as_str).collect();
    (!caller.operate && !scopes.contains("*")).then_some(scopes)
}
