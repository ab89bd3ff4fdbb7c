//! Notices immediately when the cluster ends or revokes the grant of a running command. Renewals notice this too, but up to
//! a third of the TTL later.

use std::{cell::Cell, fmt};

use fencepost::{
    AcquiredGrant, Change, Client, Cursor, ErrorKind, Follower, HeldLock, Revocation, Update,
    WatchEvent, grant::EndedHow,
};
use futures_util::future::select_all;

use super::{locks::Locks, print_notice_in_background};
use crate::text::duration;

/// How the cluster ended a grant.
pub(super) struct GrantEnd {
    grant: AcquiredGrant,
    /// `None` if a read has only shown that the grant is gone.
    how: Option<EndedHow>,
    revocation: Revocation,
}

impl fmt::Display for GrantEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, token) = (&self.grant.resource, self.grant.token);
        write!(f, "{resource} is not held any more (token {token})")?;
        if let Some(how) = self.how {
            write!(f, ": the grant is {how}")?;
        }
        if let Some(operator) = &self.revocation.operator {
            write!(f, " by {operator}")?;
        }
        match &self.revocation.reason {
            Some(reason) => write!(f, ", because: {reason}"),
            None => Ok(()),
        }
    }
}

/// Completes when the grant of any lock has ended, or is revoked.
pub(super) async fn wait_for_any_end(client: Client, locks: &Locks) -> GrantEnd {
    let has_warned = Cell::new(false);
    let wait = |lock| Box::pin(wait_for_end(&client, HeldLock::grant(lock), &has_warned));
    select_all(locks.all().iter().map(wait)).await.0
}

async fn wait_for_end(client: &Client, grant: &AcquiredGrant, has_warned: &Cell<bool>) -> GrantEnd {
    // The watch begins at the log entry of the grant, so it misses no event.
    let index = grant.token.index();
    let start = client.cluster_id().map(|cluster| Cursor { cluster, index });
    let mut follower = Follower::new(client, &grant.resource, start);
    let (how, revocation) = loop {
        let end = match follower.next().await {
            Ok(Update::Events(events)) => events.into_iter().find_map(|it| end_in(it, grant)),
            Ok(Update::Read(live)) => match live.filter(|live| live.token == grant.token) {
                Some(live) => live.revocation.map(|it| (Some(EndedHow::Revoked), it)),
                None => Some((None, Revocation::default())),
            },
            // The renewals report an outage.
            Err(error) => {
                let is_limit =
                    error.operation() == "watch" && *error.kind() == ErrorKind::Exhausted;
                if is_limit && !has_warned.replace(true) {
                    print_notice_in_background(format!(
                        "cannot watch {}, so a revocation may be noticed {} later: {error}",
                        grant.resource,
                        duration::human(Follower::POLL_INTERVAL)
                    ));
                }
                None
            }
        };
        if let Some(end) = end {
            break end;
        }
    };
    GrantEnd {
        grant: grant.clone(),
        how,
        revocation,
    }
}

fn end_in(event: WatchEvent, grant: &AcquiredGrant) -> Option<(Option<EndedHow>, Revocation)> {
    let (how, reason) = match event.change {
        _ if event.change.token() != Some(grant.token) => return None,
        Change::Ended { how, reason, .. } => (how, reason),
        Change::RevocationPending { reason, .. } => (EndedHow::Revoked, reason),
        _ => return None,
    };
    let operator = event.operator;
    Some((Some(how), Revocation { reason, operator }))
}
