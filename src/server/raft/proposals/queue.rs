//! Passes proposals to openraft, under load in batches.
//!
//! openraft appends a proposal as soon as it has it, and each append costs a sync, messages and wake-ups on every node. So
//! a busy leader first lets some of its other tasks run, because these are mostly calls that propose more. No timer is
//! involved: a node that has nothing else to do continues at once.
//!
//! After a suspension, the proposals wait until this node knows whether it still leads. A deposed leader would append all that
//! has arrived meanwhile, and leave the outcomes unknown. This way, it refuses them, and they go to its successor.

use std::time::Duration;

use openraft::{Instant as _, alias::WriteResponderOf, async_runtime::watch::WatchReceiver as _};
use tokio::{sync::mpsc, task::coop::unconstrained, time::sleep};

use super::{limits::ProposalLimits, proposer::QUORUM_POLL_INTERVAL};
use crate::raft::adapter::{Proposal, Raft, TypeConfig};

/// The maximum number of queued proposals. Further ones wait until there is space.
const QUEUE_LEN_MAX: usize = 4_096;

/// With fewer proposals in flight, there are too few callers for a batch.
const BUSY_IN_FLIGHT: usize = 8;

/// A larger batch would save little, and keep the followers idle for longer.
const BATCH_ENOUGH: usize = 128;

/// How often a batch lets the other tasks run.
const YIELDS_MAX: usize = 4;

pub(super) struct QueuedProposal {
    pub(super) proposal: Proposal,
    /// Raft refuses the proposal unless this node still leads in this term.
    pub(super) term: u64,
    pub(super) responder: WriteResponderOf<TypeConfig>,
}

/// Returns the queue, and its other end for [`run`].
pub(super) fn channel() -> (mpsc::Sender<QueuedProposal>, mpsc::Receiver<QueuedProposal>) {
    mpsc::channel(QUEUE_LEN_MAX)
}

/// Runs until Raft takes no more proposals. The outcome of the remaining ones is then unknown to their callers.
pub(super) async fn run(
    raft: Raft,
    limits: ProposalLimits,
    leader_lease: Duration,
    mut queue: mpsc::Receiver<QueuedProposal>,
) {
    let mut batch = Vec::new();
    while next_batch(&mut queue, &mut batch, || limits.in_flight()).await {
        while has_lease_only_on_rafts_clock(&raft, leader_lease) {
            sleep(QUORUM_POLL_INTERVAL).await;
        }
        // openraft merges the writes that it finds in its own queue. tokio would interrupt this task after 128 of them.
        for queued in batch.drain(..) {
            let write = raft.write(queued.proposal).responder(queued.responder);
            let sent = write.with_leader(queued.term).into_future();
            if unconstrained(sent).await.is_err() {
                return;
            }
        }
    }
}

/// Whether this leader's lease has ended during a suspension. That lasts until a quorum answers, a later term is known, or the
/// lease ends on Raft's clock too.
fn has_lease_only_on_rafts_clock(raft: &Raft, lease: Duration) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let acked_at = metrics.last_quorum_acked.map(|at| at.into_inner());
    acked_at.is_some_and(|at| at.real_age() >= lease && at.elapsed() < lease)
        // A single voter needs no answers.
        && metrics.membership_config.voter_ids().count() > 1
}

/// Fills the empty `batch`, in the order of the queue. Returns `false` if the queue is closed.
async fn next_batch<T>(
    queue: &mut mpsc::Receiver<T>,
    batch: &mut Vec<T>,
    in_flight: impl Fn() -> usize,
) -> bool {
    if queue.recv_many(batch, QUEUE_LEN_MAX).await == 0 {
        return false;
    }
    for _ in 0..YIELDS_MAX {
        if in_flight() < BUSY_IN_FLIGHT || batch.len() >= BATCH_ENOUGH {
            break;
        }
        // tokio continues this task after some of those that are ready, or before those that a socket has just woken. So
        // the next yield may bring proposals although this one has not.
        tokio::task::yield_now().await;
        if !queue.is_empty() {
            queue.recv_many(batch, QUEUE_LEN_MAX).await;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Queues `queued` items, and returns the next batch while `callers` ready tasks each queue `each` more, one at a time.
    async fn batch_of(in_flight: usize, queued: usize, callers: usize, each: usize) -> Vec<usize> {
        let (sender, mut queue) = mpsc::channel(QUEUE_LEN_MAX);
        (0..queued).for_each(|item| sender.try_send(item).unwrap());
        let batching = tokio::spawn(async move {
            let mut batch = Vec::new();
            assert!(next_batch(&mut queue, &mut batch, || in_flight).await);
            batch
        });
        for caller in 0..callers {
            let sender = sender.clone();
            tokio::spawn(async move {
                for _ in 0..each {
                    let _ = sender.try_send(queued + caller);
                    tokio::task::yield_now().await;
                }
            });
        }
        batching.await.unwrap()
    }

    #[tokio::test]
    async fn a_busy_leader_batches_the_proposals_of_ready_calls() {
        let in_order: Vec<_> = (0..=40).collect();
        assert_eq!(batch_of(BUSY_IN_FLIGHT, 1, 40, 1).await, in_order);
    }

    #[test]
    fn a_lone_proposal_waits_for_nothing() {
        let (sender, mut queue) = mpsc::channel(1);
        sender.try_send(7).unwrap();
        let mut batch = Vec::new();
        let next = next_batch(&mut queue, &mut batch, || 1);
        assert_eq!(next.now_or_never(), Some(true));
        assert_eq!(batch, [7]);
    }

    #[tokio::test]
    async fn a_large_batch_waits_for_nothing() {
        let batch = batch_of(usize::MAX, BATCH_ENOUGH, 40, 1).await;
        assert_eq!(batch.len(), BATCH_ENOUGH);
    }

    #[tokio::test]
    async fn a_steady_trickle_does_not_hold_a_batch_back() {
        let batch = batch_of(usize::MAX, 1, 2, 1_000).await;
        assert!(batch.len() <= 1 + 2 * (YIELDS_MAX + 1), "{batch:?}");
    }

    #[tokio::test]
    async fn a_closed_queue_ends_the_batches() {
        let (_, mut queue) = mpsc::channel::<()>(1);
        assert!(!next_batch(&mut queue, &mut Vec::new(), || 0).await);
    }
}
