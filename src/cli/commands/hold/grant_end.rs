//! Notices immediately when the cluster ends or revokes the grant of a running command. Renewals notice this too, but up to
//! a third of the TTL later.

use std::{cell::Cell, fmt, time::Duration};

use fencepost::{
    AcquiredGrant, Change, Client, Cursor, Error, ErrorKind, Revocation, WatchEvent, WatchOptions,
    grant::EndedHow,
};
use futures_util::future::select_all;

use super::{locks::Locks, print_notice_in_background};
use crate::text::duration;

/// The delay after a failure of the watch. It doubles with each further one, up to [`RETRY_DELAY_MAX`].
const RETRY_DELAY: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// How often the grant is read while it has no watch.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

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
    let ends = locks.all().iter().map(|lock| {
        let observer = Observer {
            client: &client,
            grant: lock.grant(),
            has_warned: &has_warned,
            is_covered: Cell::new(false),
        };
        Box::pin(observer.wait_for_end())
    });
    select_all(ends).await.0
}

/// Watches one grant, and reads it at intervals if that fails. A node allows only so many watches.
struct Observer<'a> {
    client: &'a Client,
    grant: &'a AcquiredGrant,
    has_warned: &'a Cell<bool>,
    /// Whether the watch works, and has missed no event.
    is_covered: Cell<bool>,
}

impl Observer<'_> {
    async fn wait_for_end(self) -> GrantEnd {
        tokio::select! {
            end = self.watch() => end,
            end = self.poll() => end,
        }
    }

    fn end(&self, how: Option<EndedHow>, revocation: Revocation) -> GrantEnd {
        GrantEnd {
            grant: self.grant.clone(),
            how,
            revocation,
        }
    }

    async fn watch(&self) -> GrantEnd {
        // The watch begins at the log entry of the grant, so it misses no event. If this is no longer possible, it begins
        // now, and a read shows what has happened before.
        let mut start = self.client.cluster_id().map(|cluster| Cursor {
            cluster,
            index: self.grant.token.index(),
        });
        let mut delay = RETRY_DELAY;
        loop {
            let options = WatchOptions::resource(&self.grant.resource).pending_revocations(true);
            let mut has_gap = start.is_none();
            let mut watch = self.client.watch(match start.take() {
                Some(cursor) => options.after(cursor),
                None => options,
            });
            while let Some(batch) = watch.next().await {
                let batch = match batch {
                    Ok(batch) => batch,
                    Err(error) => {
                        self.is_covered.set(false);
                        self.warn_of_limit(&error);
                        tokio::time::sleep(delay).await;
                        delay = (2 * delay).min(RETRY_DELAY_MAX);
                        continue;
                    }
                };
                let mut events = batch.events.into_iter();
                if let Some(end) = events.find_map(|event| self.end_in(event)) {
                    return end;
                }
                if has_gap {
                    match self.read().await {
                        Ok(Some(end)) => return end,
                        result => has_gap = result.is_err(),
                    }
                }
                self.is_covered.set(!has_gap);
                delay = RETRY_DELAY;
            }
        }
    }

    fn end_in(&self, event: WatchEvent) -> Option<GrantEnd> {
        let (how, reason) = match event.change {
            _ if event.change.token() != Some(self.grant.token) => return None,
            Change::Ended { how, reason, .. } => (how, reason),
            Change::RevocationPending { reason, .. } => (EndedHow::Revoked, reason),
            _ => return None,
        };
        let operator = event.operator;
        Some(self.end(Some(how), Revocation { reason, operator }))
    }

    async fn poll(&self) -> GrantEnd {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            // The renewals report an outage.
            if !self.is_covered.get()
                && let Ok(Some(end)) = self.read().await
            {
                return end;
            }
        }
    }

    /// Returns `None` if the holder may go on.
    async fn read(&self) -> Result<Option<GrantEnd>, Error> {
        let live = self.client.inspect(&self.grant.resource).await?.grant;
        Ok(match live.filter(|live| live.token == self.grant.token) {
            Some(live) => live
                .revocation
                .map(|it| self.end(Some(EndedHow::Revoked), it)),
            None => Some(self.end(None, Revocation::default())),
        })
    }

    fn warn_of_limit(&self, error: &Error) {
        if *error.kind() == ErrorKind::Exhausted && !self.has_warned.replace(true) {
            print_notice_in_background(format!(
                "cannot watch {}, so a revocation may be noticed {} later: {error}",
                self.grant.resource,
                duration::human(POLL_INTERVAL)
            ));
        }
    }
}
