//! Asks a node about requests that have no response: waiters, and attempts that have timed out.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use fencepost_proto::v1::{ResponseHeader, StatusRequest, StatusResponse};
use tokio::time::sleep;

use super::attempts::AttemptError;
use super::state::{ClientState, ClusterView};
use crate::base::address::Address;
use crate::base::clock::BootInstant;
use crate::base::error::NextStep;
use crate::routing::acceptance::ACCEPT_INTERVAL;
use crate::routing::slow_nodes::SLOW_TIMEOUT_MAX;
use crate::transport::method::{Method, ShowStatus};

/// The pause after a `Status` that has failed.
const FAILURE_PAUSE: Duration = Duration::from_millis(500);

/// The pause between the questions about waiters at a node that is congested, or cannot accept them.
const SLOW_ACCEPT_INTERVAL: Duration = Duration::from_millis(200);

/// A node that answers `Status` within this time has CPU time to spare.
const PROMPT_ANSWER: Duration = Duration::from_millis(500);

/// An attempt that fails sooner has not run out of time.
const TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// The time for a probe of a congested leader. If it is dead, its successor must be elected first, and then keeps the
/// positions of all waiters for longer. At any other node, a waiter has no time to spare.
const LEADER_PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a header counts for that. The responses to probes have none.
const HEADER_VALID_FOR: Duration = Duration::from_secs(4);

impl ClientState {
    /// Starts the task that checks the [unaccepted requests](crate::routing::acceptance), unless it runs.
    pub(super) fn begin_acceptance_checks(
        self: &Arc<Self>,
        mut view: MutexGuard<'_, ClusterView>,
        now: BootInstant,
    ) {
        if !view.unaccepted.begin_checks(now) {
            return;
        }
        drop(view);
        let state = Arc::clone(self);
        tokio::spawn(async move {
            sleep(ACCEPT_INTERVAL).await;
            while state.check_acceptance() {
                sleep(ACCEPT_INTERVAL).await;
            }
        });
    }

    /// Asks only while other calls need the permits, or the answer may show the end of an outage. Returns whether any
    /// request is left.
    fn check_acceptance(self: &Arc<Self>) -> bool {
        let (now, mut guard) = (self.clock.now(), self.view());
        let view = &mut *guard;
        let has_requests = view.unaccepted.check(&mut view.window, now);
        if view.window.has_queue() || view.last_failure.is_in_outage() {
            let mut nodes = view.unaccepted.nodes_to_ask(now);
            nodes.retain(|node| view.slow_nodes.node(node).next_acceptance_check <= Some(now));
            drop(guard);
            for node in nodes {
                self.ask(node, |_, _| {});
            }
        }
        has_requests
    }

    /// Takes back the effects of an attempt that has timed out after the time `took`, if the node turns out to work.
    ///
    /// A busy node gets its calls back, because calls through its followers would make a leader slower. A node with CPU
    /// time to spare does not, because its calls may hang. But if the attempt has `waited_for_commit` rather than for a
    /// lock, then commits may be slow, and need a large window.
    pub(super) fn ask_whether_slow(
        self: &Arc<Self>,
        address: &Address,
        error: &AttemptError,
        took: Duration,
        waited_for_commit: bool,
    ) {
        let is_unanswered = matches!(error.next, NextStep::TryNextNode) && error.outcome_unknown;
        if !is_unanswered || took < TIMEOUT_MIN.min(self.options.attempt_timeout) {
            return;
        }
        let (node, timed_out_at) = (address.clone(), self.clock.now());
        self.ask(address.clone(), move |state, status| {
            if !status.in_touch {
                return;
            }
            let (now, mut view) = (state.clock.now(), state.view());
            let is_congested = status.header.as_ref().is_some_and(|it| it.congested);
            if waited_for_commit {
                // Calls take turns in a small window, so their own timeouts would hardly grow.
                view.slow_nodes.record_latency(took, now);
            }
            if is_congested || now.since(timed_out_at) >= PROMPT_ANSWER {
                view.router.mark_reachable(&node);
            } else if waited_for_commit {
                view.window.open(now);
            }
        });
    }

    /// Calls `Status` at `address` in the background, unless the client already does. A failure means nothing, because
    /// the other calls notice a dead node.
    fn ask(
        self: &Arc<Self>,
        address: Address,
        on_answer: impl FnOnce(&Self, &StatusResponse) + Send + 'static,
    ) {
        let (now, mut view) = (self.clock.now(), self.view());
        let asking_until = &mut view.slow_nodes.node_mut(&address).asking_until;
        if *asking_until > Some(now) {
            return;
        }
        *asking_until = Some(now.plus(SLOW_TIMEOUT_MAX + FAILURE_PAUSE));
        drop(view);
        let state = Arc::clone(self);
        tokio::spawn(async move {
            match state.read_status_at(&address, SLOW_TIMEOUT_MAX).await {
                Some(status) => on_answer(&state, &status),
                None => sleep(FAILURE_PAUSE).await,
            }
            state.view().slow_nodes.node_mut(&address).asking_until = None;
        });
    }

    /// Calls `Status` at `address`, and ends the permits of the requests that the node has accepted. Returns `None`
    /// unless a node of the known cluster answers.
    pub(super) async fn read_status_at(
        &self,
        address: &Address,
        timeout: Duration,
    ) -> Option<StatusResponse> {
        let asked = self.clock.now();
        let status = ShowStatus::send(&self.connections, address, StatusRequest {}, timeout).await;
        let status = status.ok().filter(|it| self.is_from_known_cluster(it))?;
        let (header, now) = (status.header.as_ref()?, self.clock.now());
        self.fit_probes(address, header, now);
        let view = &mut *self.view();
        if view
            .unaccepted
            .accept(&mut view.window, address, &status, asked, now)
        {
            view.last_failure.end(now);
        }
        view.slow_nodes.node_mut(address).next_acceptance_check =
            (header.congested || !status.in_touch).then(|| now.plus(SLOW_ACCEPT_INTERVAL));
        Some(status)
    }

    /// Gives the probes at `address` more time if `header` comes from a congested leader, and otherwise the usual time.
    pub(super) fn fit_probes(&self, address: &Address, header: &ResponseHeader, now: BootInstant) {
        let is_leader = header
            .leader
            .as_ref()
            .is_some_and(|it| it.node_id == header.node_id);
        let is_balanced = self
            .view()
            .slow_nodes
            .node(address)
            .progress
            .is_balanced(now);
        let timeout = match header.congested && is_leader && !is_balanced {
            true => LEADER_PROBE_TIMEOUT,
            false => Duration::ZERO,
        };
        self.connections
            .extend_probes(address, timeout, now.plus(HEADER_VALID_FOR));
    }
}
