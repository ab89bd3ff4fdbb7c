//! Warns if a grant has replaced another one with the same default name. Two parallel jobs may then both run.

use std::time::Duration;

use fencepost::{AcquiredGrant, Change, Client, Cursor, WatchOptions};
use fencepost_core::grant::EndedHow;
use fencepost_core::token::Token;

use crate::output::console;
use crate::text::shell::quote;

/// The longest time for the check, which is part of the lease. A slow cluster costs only the warning.
const TIMEOUT_MAX: Duration = Duration::from_secs(2);

pub(super) async fn warn(client: &Client, grant: &AcquiredGrant, lease: Duration) {
    let timeout = TIMEOUT_MAX.min(lease / 10);
    if let Ok(Some(token)) = tokio::time::timeout(timeout, superseded(client, grant)).await {
        let _ = console::warn([format!(
            "took {} over from an earlier command of the same parent process (token {token}), whose \
             job may still run\n  Use --no-take-over to be refused instead, or --holder to take over on purpose.",
            quote(grant.resource.as_str())
        )]);
    }
}

/// Returns the token that the grant has superseded. The response to an acquire does not say so, and an earlier look at
/// the resource would miss parallel commands. The events of the grant's log entry are exact.
async fn superseded(client: &Client, grant: &AcquiredGrant) -> Option<Token> {
    let index = grant.token.index();
    let before = Cursor {
        cluster: client.cluster_id()?,
        index: index.checked_sub(1)?,
    };
    let mut watch = client.watch(WatchOptions::resource(&grant.resource).after(before));
    let batch = loop {
        let batch = watch.next().await?.ok()?;
        if batch.cursor.index >= index {
            break batch;
        }
    };
    batch.events.iter().find_map(|event| match event.change {
        Change::Ended {
            token,
            how: EndedHow::Superseded,
            ..
        } if token.index() < index => Some(token),
        _ => None,
    })
}
