//! Verifies, before the first call of a client, that all of its endpoints belong to one cluster.
//!
//! Otherwise two holders whose endpoint lists differ in order could acquire "the same" lock from different
//! clusters. The responses also name the leader, and contain the applied index that an acquire carries
//! (`asked_at`).
//!
//! A client with a configured cluster id cannot choose the wrong cluster, so it calls the leader as soon as one
//! endpoint has named it. It still compares the other responses.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fencepost_proto::v1::{StatusRequest, StatusResponse};
use tokio::task::{JoinError, JoinSet};
use tracing::warn;

use super::attempts::{AttemptError, Attempts};
use super::state::ClientState;
use crate::base::address::Address;
use crate::base::error::{Cause, ClusterMismatch, Error, ErrorKind, NextStep};
use crate::routing::known_cluster::{ClusterConflict, Succession};
use crate::transport::method::{Method, Release, Renew, ShowStatus, Withdraw};

/// How long the other endpoints may take once one has answered, so that a failed node does not delay each new
/// client. A later answer still counts: if it comes from another cluster, further calls fail.
const GRACE: Duration = Duration::from_millis(200);

/// Slow endpoints get at most this many times the timeout of an attempt.
const TIMEOUT_FACTOR_MAX: u32 = 16;

type Probe = Result<StatusResponse, AttemptError>;

/// What the response of one endpoint says about the cluster.
enum ProbeResult {
    InCluster,
    /// The node is not part of a cluster yet.
    Forming(Cause),
    /// The node does not let this client do anything.
    Denied,
    /// The address is not a client port, or the client's settings for TLS do not fit. A retry does not help.
    Unusable,
    TimedOut,
    Unknown,
}

impl ClientState {
    /// Returns once the next attempt may be sent.
    pub(crate) async fn verify(self: &Arc<Self>, attempts: &mut Attempts) -> Result<(), Error> {
        if self.has_old_conflict() && !self.continues_in_conflict(attempts) {
            // This is rare, and should not enlarge the future of each call.
            Box::pin(self.recheck_conflict(attempts)).await?;
        }
        self.choose_cluster(attempts).await?;
        let goes_to_leader = || attempts.count == 0 && self.view().router.leader().is_some();
        if self.options.cluster.is_some() && !goes_to_leader() {
            // The attempt may go to an endpoint that has not answered yet. Another cluster would refuse an acquire,
            // but would obey a call that administers it.
            let limit = GRACE.min(attempts.remaining(self.clock.now()));
            drop(tokio::time::timeout(limit, self.grace.lock()).await);
            self.is_verified(attempts)?;
        }
        Ok(())
    }

    /// Returns once all endpoints that have answered are known to belong to one cluster.
    async fn choose_cluster(self: &Arc<Self>, attempts: &mut Attempts) -> Result<(), Error> {
        if self.is_verified(attempts)? {
            return Ok(());
        }
        let remaining = attempts.remaining(self.clock.now());
        let Ok(_lock) = tokio::time::timeout(remaining, self.verifying.lock()).await else {
            return Err(self.timeout_error(attempts));
        };
        let mut timeout_factor = 1;
        while !self.is_verified(attempts)? {
            let conflict = self.view().conflict.clone();
            let is_done = match conflict {
                Some(ClusterConflict::Suspected(other)) => self.follow(attempts, other).await?,
                _ => self.probe_all(attempts, &mut timeout_factor).await?,
            };
            if is_done {
                self.verified.store(true, Ordering::Release);
            } else {
                self.back_off(attempts).await?;
            }
        }
        Ok(())
    }

    /// A client with a configured cluster may meet another one after its first grant, so it still keeps and returns the
    /// locks that it has.
    pub(crate) fn continues_in_conflict(&self, attempts: &Attempts) -> bool {
        self.options.cluster.is_some()
            && self.verified.load(Ordering::Acquire)
            && [Renew::NAME, Release::NAME, Withdraw::NAME].contains(&attempts.operation)
    }

    /// Fails if the endpoints certainly belong to different clusters.
    fn is_verified(&self, attempts: &Attempts) -> Result<bool, Error> {
        let conflict = self.view().conflict.clone();
        match conflict {
            None => Ok(self.verified.load(Ordering::Acquire)),
            Some(ClusterConflict::Certain(_)) if self.continues_in_conflict(attempts) => Ok(true),
            Some(ClusterConflict::Suspected(_)) => Ok(false),
            Some(ClusterConflict::Certain(mismatch)) => {
                Err(self.error(attempts, ErrorKind::ClusterMismatch(mismatch)))
            }
        }
    }

    /// Another cluster has answered. Follows it if it has replaced the known one, and reports all leases as lost.
    /// Otherwise this and every further call fails. Returns false if that is not decided yet.
    async fn follow(
        self: &Arc<Self>,
        attempts: &mut Attempts,
        other: Box<ClusterMismatch>,
    ) -> Result<bool, Error> {
        let statuses = self.read_statuses(attempts).await;
        let mut view = self.view();
        let succession = view
            .cluster
            .as_ref()
            .map(|known| known.succession(&statuses));
        match succession {
            Some(Succession::ReplacedBy(new, above)) => {
                let (old, new_id) = (other.first, new.id);
                self.log.write(move || {
                    // Not below `fencepost::call`, whose warnings the command line shows.
                    warn!(
                        target: "fencepost::discovery",
                        %old,
                        new = %new_id,
                        "the cluster was replaced by a new one, so all leases are lost"
                    );
                });
                view.router.forget_cluster();
                view.member_lists.forget_cluster();
                view.cluster = Some(new);
                view.conflict = None;
                self.lowest_token.send_replace(above);
                Ok(true)
            }
            Some(Succession::Conflict) => {
                view.conflict = Some(ClusterConflict::Certain(other));
                Ok(true)
            }
            Some(Succession::Undecided) | None => {
                let address = other.second_endpoint;
                let why = "its cluster is new, and issues no tokens yet".to_owned();
                attempts.record_cause(Cause::Forming { address, why });
                Ok(false)
            }
        }
    }

    /// Asks all endpoints and learned members for their status. Nodes that belong to no cluster yet, or do not answer, are
    /// left out. A member counts only if it is still in the known cluster, because any other may have its address by now.
    async fn read_statuses(
        self: &Arc<Self>,
        attempts: &Attempts,
    ) -> Vec<(Address, StatusResponse)> {
        let timeout = attempts.next_timeout(self.options.attempt_timeout, self.clock.now());
        let mut probes = JoinSet::new();
        let configured = self.view().router.configured().to_vec();
        let members = self.view().router.members().to_vec();
        for address in configured.iter().cloned().chain(members) {
            let state = Arc::clone(self);
            probes.spawn(async move {
                let request = StatusRequest {};
                let status = ShowStatus::send(&state.connections, &address, request, timeout);
                (address.clone(), status.await)
            });
        }
        let known = self
            .view()
            .cluster
            .as_ref()
            .map(|known| known.id.to_string());
        let mut statuses = Vec::new();
        while let Some(probe) = probes.join_next().await {
            let Ok((address, Ok(status))) = probe else {
                continue;
            };
            let cluster = status
                .header
                .as_ref()
                .map(|header| header.cluster_id.clone());
            let is_known = cluster == known;
            let counts = is_known || configured.contains(&address);
            if counts && cluster.is_some_and(|cluster| !cluster.is_empty()) {
                statuses.push((address, status));
            }
            if is_known {
                // The known cluster still answers, so it was not replaced.
                break;
            }
        }
        statuses
    }

    /// Sends a status request to all endpoints at once. Returns true if at least one belongs to a cluster, and
    /// none to another one. Doubles `timeout_factor` after a timeout, also that of a connection, because the node may
    /// only be slow.
    async fn probe_all(
        self: &Arc<Self>,
        attempts: &mut Attempts,
        timeout_factor: &mut u32,
    ) -> Result<bool, Error> {
        let timeout = self.options.attempt_timeout.saturating_mul(*timeout_factor);
        let started = self.clock.now();
        let timeout = attempts.next_timeout(timeout, started);
        let doubled_factor = TIMEOUT_FACTOR_MAX.min(*timeout_factor * 2);
        let mut probes = JoinSet::new();
        let configured = self.view().router.configured().to_vec();
        let (count, mut unusable, mut forming) = (configured.len(), 0, None);
        let mut is_denied = false;
        for address in configured {
            let state = Arc::clone(self);
            probes.spawn(async move { state.probe(&address, timeout).await });
        }
        while let Some(probe) = probes.join_next().await {
            match self.record_probe(attempts, probe)? {
                ProbeResult::InCluster if self.options.cluster.is_some() => {
                    self.start_grace(probes);
                    return Ok(true);
                }
                ProbeResult::InCluster => {
                    let record = |probe| self.record_probe(attempts, probe).map(drop);
                    return record_during_grace(probes, record).await.map(|()| true);
                }
                ProbeResult::Forming(cause) => forming = Some(cause),
                ProbeResult::Denied => is_denied = true,
                ProbeResult::Unusable => unusable += 1,
                ProbeResult::TimedOut => *timeout_factor = doubled_factor,
                ProbeResult::Unknown => {}
            }
        }
        if self.clock.now().since(started) >= self.options.connect_timeout {
            *timeout_factor = doubled_factor;
        }
        if is_denied {
            return Err(self.error(attempts, ErrorKind::Denied));
        }
        if unusable == count {
            return Err(self.error(attempts, ErrorKind::Misconfigured));
        }
        if let Some(cause) = forming {
            attempts.record_cause(cause);
            // A status call needs no retry here: that the cluster is still forming is its answer.
            if attempts.operation == ShowStatus::NAME {
                return Err(self.error(attempts, ErrorKind::Unavailable));
            }
        }
        Ok(false)
    }

    /// Asks the node at `address` for its status, and learns the members of the cluster from it.
    pub(crate) async fn probe(self: &Arc<Self>, address: &Address, timeout: Duration) -> Probe {
        // Many clients may start together, and a handshake that is given up has cost the node as much as any other. Later, a
        // waiter cannot afford a long one.
        self.connections.fit_handshakes(address, timeout);
        let status = self
            .send_once::<ShowStatus>(address, StatusRequest {}, timeout)
            .await;
        self.connections.fit_handshakes(address, Duration::ZERO);
        let status = status?;
        self.learn_members(address, &status);
        Ok(status)
    }

    /// Gives the other endpoints their grace in the background.
    fn start_grace(&self, probes: JoinSet<Probe>) {
        let grace = Arc::clone(&self.grace).try_lock_owned();
        tokio::spawn(async move {
            let _ = record_during_grace(probes, |_| Ok(())).await;
            drop(grace);
        });
    }

    fn record_probe(
        &self,
        attempts: &mut Attempts,
        probe: Result<Probe, JoinError>,
    ) -> Result<ProbeResult, Error> {
        let Ok(answer) = probe else {
            return Ok(ProbeResult::Unknown);
        };
        match answer {
            Ok(_) => Ok(ProbeResult::InCluster),
            Err(AttemptError { cause, next, .. }) => {
                attempts.record_cause(cause.clone());
                match (next, cause) {
                    (NextStep::Fail(kind @ ErrorKind::ClusterMismatch(_)), _) => {
                        Err(self.error(attempts, kind))
                    }
                    // A node that has a newer access file may accept the client.
                    (NextStep::Fail(ErrorKind::Denied), _) => Ok(ProbeResult::Denied),
                    // Another endpoint may be usable.
                    (_, Cause::WrongPort { .. } | Cause::TlsFailed { .. }) => {
                        Ok(ProbeResult::Unusable)
                    }
                    (_, cause @ Cause::Forming { .. }) => Ok(ProbeResult::Forming(cause)),
                    (_, Cause::NoAnswer { .. }) => Ok(ProbeResult::TimedOut),
                    _ => Ok(ProbeResult::Unknown),
                }
            }
        }
    }
}

/// One endpoint belongs to a cluster. Passes the probes of the others to `record` for as long as [`GRACE`] allows.
async fn record_during_grace(
    mut probes: JoinSet<Probe>,
    mut record: impl FnMut(Result<Probe, JoinError>) -> Result<(), Error>,
) -> Result<(), Error> {
    let remaining = async {
        while let Some(probe) = probes.join_next().await {
            record(probe)?;
        }
        Ok(())
    };
    let result = tokio::time::timeout(GRACE, remaining).await;
    // The task of each later answer compares it with the first.
    probes.detach_all();
    result.unwrap_or(Ok(()))
}
