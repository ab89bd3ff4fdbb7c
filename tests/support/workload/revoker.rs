//! An operator who begins to revoke the grants of the other clients: those of working holders, tickets, unclaimed grants and
//! minimum holds. It records no operation, so the checks still demand that each holder can work until it stops.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_proto::v1;
use tokio::time::sleep;

use super::{caller::Caller, client::RunState, minimum_holds};
use crate::{history::calls::Response, rng::Rng};

/// The resources whose holders expect to be revoked.
const PREFIXES: [&str; 3] = ["resource-", "ticket-", minimum_holds::RESOURCE];

/// Runs until [`RunState::stop`] is set. There is one caller for each node.
pub async fn run(callers: Vec<Caller>, mut rng: Rng, call_time: Duration, state: RunState) {
    let pause_max = *rng.pick(&[100, 300, 800]);
    while !state.stop.load(Ordering::Relaxed) {
        sleep(rng.millis(10, pause_max)).await;
        let list = v1::ListRequest {
            prefix: (*rng.pick(&PREFIXES)).into(),
            ..v1::ListRequest::default()
        };
        let grants = match rng.pick(&callers).call(list.into(), call_time).await {
            Some(Response::List(page)) if !page.grants.is_empty() => page.grants,
            _ => continue,
        };
        let grant = rng.pick(&grants);
        let revocation = v1::BeginRevocationRequest {
            resource: grant.resource.clone(),
            token: grant.token.expect("a grant has a token").value,
            reason: (*rng.pick(&["", "stuck"])).into(),
        };
        rng.pick(&callers).call(revocation.into(), call_time).await;
    }
}
