//! The two ways to revoke a grant, and the refusal of a cluster that has only one of them.

use fencepost::{Client, Error, RevokeReport};
use fencepost_core::resource::{ResourceName, RevokeReason};
use fencepost_core::token::TokenValue;

use crate::output::exit::{Failure, REFUSED};
use crate::session::caller::Caller;

/// How the command revokes each grant.
#[derive(Clone, Copy)]
pub(super) struct Revoker<'a> {
    /// The grant ends at once, and its holder gets no time to stop.
    pub(super) now: bool,
    pub(super) reason: Option<&'a RevokeReason>,
}

impl Revoker<'_> {
    pub(super) async fn revoke(
        self,
        client: &Client,
        resource: &ResourceName,
        token: TokenValue,
    ) -> Result<RevokeReport, Error> {
        let Self { now, reason } = self;
        match now {
            true => client.revoke_now_with_report(resource, token, reason).await,
            false => client.begin_revocation(resource, token, reason).await,
        }
    }
}

pub(super) fn refuse_unfinalized(caller: &Caller) -> Failure {
    let message = "the cluster is not finalized, so it cannot let a holder stop first, and nothing was revoked";
    let failure = Failure::new(REFUSED, message)
        .hint(
            "Upgrade all nodes and run `fencepost cluster finalize`, which rules out a downgrade.",
        )
        .hint("Or add --now if the holder is dead: the next holder then begins at once.");
    caller.report_failure("refused", failure)
}
