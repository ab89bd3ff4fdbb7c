//! Lets a client with a configured cluster work again once no endpoint answers for another cluster.
//!
//! Such a client cannot choose the wrong cluster, so a conflict only reports a mistake, and may end. New work asks the
//! endpoints again if the last response of the other cluster is old. An idle client sends nothing.
//!
//! Renewals and cleanup need no such check, because they continue during a conflict. The responses of the other cluster
//! [replace their connections](crate::transport::connections::Connections::replace_foreign), so a client that only
//! holds locks also finds its cluster again.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::attempts::{AttemptError, Attempts};
use super::state::ClientState;
use crate::base::address::Address;
use crate::base::error::{Error, ErrorKind, NextStep};

/// For this long after a response of another cluster, new work fails without a call.
const RECHECK_AFTER: Duration = Duration::from_secs(1);

impl ClientState {
    /// Returns whether there is a conflict that may have ended.
    pub(crate) fn has_old_conflict(&self) -> bool {
        if self.options.cluster.is_none() {
            return false;
        }
        let seen_at = self.view().conflict_seen_at;
        seen_at.is_some_and(|at| self.clock.now().since(at) >= RECHECK_AFTER)
    }

    /// Returns once the conflict has been confirmed or has ended. All calls share one check, which outlasts them: a
    /// silent endpoint may take longer than any caller waits.
    pub(crate) async fn recheck_conflict(
        self: &Arc<Self>,
        attempts: &Attempts,
    ) -> Result<(), Error> {
        if let Ok(checking) = Arc::clone(&self.rechecking).try_lock_owned() {
            let state = Arc::clone(self);
            tokio::spawn(async move {
                if state.has_old_conflict() && !state.finds_other_cluster().await {
                    let mut view = state.view();
                    (view.conflict, view.conflict_seen_at) = (None, None);
                }
                drop(checking);
            });
        }
        let remaining = attempts.remaining(self.clock.now());
        let checked = tokio::time::timeout(remaining, self.rechecking.lock()).await;
        checked.map(drop).map_err(|_| self.timeout_error(attempts))
    }

    /// Returns whether `endpoint` has been silent since it answered for another cluster. That cluster would refuse an
    /// acquire because of its `asked_at`, but would obey a call that administers it.
    pub(crate) fn must_confirm(&self, endpoint: &Address, attempts: &Attempts) -> bool {
        self.options.cluster.is_some()
            && self.view().foreign.contains(endpoint)
            && !self.continues_in_conflict(attempts)
    }

    /// Asks such an endpoint for its cluster. A failure counts as that of an attempt without an effect.
    pub(crate) async fn confirm_cluster(
        self: &Arc<Self>,
        endpoint: Address,
        attempts: &mut Attempts,
    ) -> Result<(), Error> {
        let timeout = attempts.next_timeout(self.options.attempt_timeout, self.clock.now());
        let Err(mut error) = self.probe(&endpoint, timeout).await else {
            return Ok(());
        };
        error.outcome_unknown = false;
        // A refusal has no header, so it may come from the other cluster.
        if !is_mismatch(&error) {
            error.next = NextStep::TryNextNode;
        }
        match attempts.record_failure(endpoint, error) {
            Some(kind) => Err(self.error(attempts, kind)),
            None => Ok(()),
        }
    }

    /// Asks all endpoints, because the client may not have met each node of the other cluster.
    async fn finds_other_cluster(self: &Arc<Self>) -> bool {
        let mut probes = JoinSet::new();
        let configured = self.view().router.configured().to_vec();
        for address in configured {
            let state = Arc::clone(self);
            probes.spawn(async move { state.leads_to_other_cluster(&address).await });
        }
        while let Some(result) = probes.join_next().await {
            if matches!(result, Ok(true)) {
                return true;
            }
        }
        false
    }

    async fn leads_to_other_cluster(self: &Arc<Self>, endpoint: &Address) -> bool {
        let probe = || self.probe(endpoint, self.options.attempt_timeout);
        if !probe().await.is_err_and(|error| is_mismatch(&error)) {
            return false;
        }
        // That response has replaced the connection. The new one shows whether a name or a proxy has been corrected.
        probe().await.is_err()
    }
}

fn is_mismatch(error: &AttemptError) -> bool {
    matches!(error.next, NextStep::Fail(ErrorKind::ClusterMismatch(_)))
}
