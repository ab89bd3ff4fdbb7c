//! The warnings of `fencepost cluster status` about callers at their limits in the access file.

use std::time::Duration;

use fencepost::{CallerUsage, Client};

use crate::output::usage::used_percent;
use crate::session::health::Health;

/// As in the alert `FencepostCallerNearLimit`.
const NEAR_LIMIT_PERCENT: u64 = 80;

/// Only a working leader can answer, and the status must not wait for another one.
const TIMEOUT: Duration = Duration::from_secs(2);

/// An operator sees all callers, and any other caller only itself. A failed call gives no warnings.
pub(super) async fn warnings(client: &Client, health: &Health) -> Vec<String> {
    if !health.has_quorum() {
        return Vec::new();
    }
    match tokio::time::timeout(TIMEOUT, client.callers()).await {
        Ok(Ok(list)) => list.callers.iter().filter_map(warning).collect(),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

fn warning(usage: &CallerUsage) -> Option<String> {
    let name = &usage.name;
    if usage.max_grants == Some(0) {
        return Some(format!(
            "the caller {name} gets no new locks, because the access file sets its max_grants to 0"
        ));
    }
    let percent = used_percent(usage).filter(|percent| *percent >= NEAR_LIMIT_PERCENT)?;
    Some(format!(
        "the caller {name} uses {percent} % of a limit, which `fencepost callers` shows: raise it in the access file, or \
         revoke the locks that the caller has leaked"
    ))
}
