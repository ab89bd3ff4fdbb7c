//! What the access file of the cluster allows the caller.

use std::collections::BTreeSet;

use fencepost::{CallerIdentity, Client, Error};

/// Returns the rights of the caller; `None` without access control, which needs TLS.
pub(crate) async fn identity(
    client: &Client,
    has_tls: bool,
) -> Result<Option<CallerIdentity>, Error> {
    match has_tls {
        true => client.who_am_i().await,
        false => Ok(None),
    }
}

/// Returns whether the caller may read this name or prefix. A denied call would appear in the audit log.
pub(crate) fn may_read(identity: Option<&CallerIdentity>, name: &str) -> bool {
    let covers = |scope: &str| scope == name || (scope.ends_with('/') && name.starts_with(scope));
    let scopes = identity.and_then(readable);
    scopes.is_none_or(|scopes| scopes.into_iter().any(covers))
}

/// Returns the names and prefixes that `caller` may read; `None` if it may read everything.
pub(crate) fn readable(caller: &CallerIdentity) -> Option<BTreeSet<&str>> {
    let scopes = caller.read.iter().chain(&caller.hold);
    let scopes: BTreeSet<_> = scopes.map(String::as_str).collect();
    (!caller.operate && !scopes.contains("*")).then_some(scopes)
}
