//! Notices immediately when the cluster ends the grant of a running command, for example by a revocation.
//! Renewals notice this too, but up to a third of the TTL later.

use std::{fmt, time::Duration};

use fencepost::{AcquiredGrant, Change, Client, Cursor, WatchOptions, grant::EndedHow};
use futures_util::future::select_all;

use super::locks::Locks;

/// The delay after a failure of the watch.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How the cluster ended a grant.
pub(super) struct GrantEnd {
    grant: AcquiredGrant,
    how: EndedHow,
    reason: Option<String>,
}

impl fmt::Display for GrantEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, token) = (&self.grant.resource, self.grant.token);
        let how = self.how;
        write!(
            f,
            "{resource} is not held any more (token {token}): the grant is {how}"
        )?;
        match &self.reason {
            Some(reason) => write!(f, ", because: {reason}"),
            None => Ok(()),
        }
    }
}

/// Completes when the grant of any lock has ended.
pub(super) async fn wait_for_any_end(client: Client, locks: &Locks) -> GrantEnd {
    let grants = locks.all().iter().map(|lock| lock.grant().clone());
    let ends = grants.map(|grant| Box::pin(wait_for_end(client.clone(), grant)));
    select_all(ends).await.0
}

/// Watches the resource until the grant has ended.
async fn wait_for_end(client: Client, grant: AcquiredGrant) -> GrantEnd {
    // The watch begins at the log entry of the grant, so it misses no event. If this is no longer possible, it
    // begins now.
    let mut start = client.cluster_id().map(|cluster| Cursor {
        cluster,
        index: grant.token.index(),
    });
    loop {
        let options = WatchOptions::resource(&grant.resource);
        let mut watch = client.watch(match start.take() {
            Some(cursor) => options.after(cursor),
            None => options,
        });
        while let Some(batch) = watch.next().await {
            let Ok(batch) = batch else {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            };
            for event in batch.events {
                if let Change::Ended { token, how, reason } = event.change
                    && token == grant.token
                {
                    return GrantEnd { grant, how, reason };
                }
            }
        }
    }
}
