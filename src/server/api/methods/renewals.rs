//! Batches renewals, so that many of them share one log entry.
//!
//! A batch is proposed as soon as no other one is in flight, and renewals that arrive in the meantime form the next
//! batch. So a single renewal never waits, and ten thousand holders cost tens of entries a second. A full batch
//! is proposed immediately. So is one with a claim, because the next holder of a lock waits for it. That costs at most
//! one more entry for each hand-over.

use std::{collections::VecDeque, time::Instant};

use fencepost_core::limits::{
    COMMAND_BYTES_MAX, COMMAND_HEAD_BYTES_MAX, RENEWAL_BYTES_MAX, RENEWAL_BYTES_MIN,
    RENEWALS_PER_COMMAND_MAX,
};
use fencepost_issuer::{Command, Outcome, Renew, RenewOutcome, Renewal};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::{mpsc, oneshot};

use crate::{
    api::base::{CallError, node_stopping},
    clock,
};

use super::propose::Proposer;

/// The maximum number of queued calls. Further calls wait until there is space.
const QUEUE_MAX: usize = 4_096;

const BATCHES_IN_FLIGHT_MAX: usize = 8;

const BYTES_MAX: usize = COMMAND_BYTES_MAX - COMMAND_HEAD_BYTES_MAX;

/// Renewals of one call that share a batch.
#[derive(Debug)]
struct PendingRenewals {
    renewals: Vec<Renewal>,
    /// The call has the first renewal of a grant from the queue.
    has_claim: bool,
    deadline: Instant,
    answer: oneshot::Sender<Result<Vec<RenewOutcome>, CallError>>,
}

#[derive(Clone, Debug)]
pub(super) struct RenewalBatcher {
    sender: mpsc::Sender<PendingRenewals>,
}

impl RenewalBatcher {
    /// Starts the task. It ends when the last clone of the handle is dropped.
    pub(super) fn start(proposer: Proposer) -> Self {
        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(run(queue, proposer));
        RenewalBatcher { sender }
    }

    /// The outcomes are in the order of `renewals`.
    pub(super) async fn renew(
        &self,
        renewals: Vec<Renewal>,
        has_claim: bool,
        deadline: Instant,
    ) -> Result<Vec<RenewOutcome>, CallError> {
        let mut waiting = Vec::new();
        for renewals in chunks(renewals) {
            let (answer, outcome) = oneshot::channel();
            let pending = PendingRenewals {
                renewals,
                has_claim,
                deadline,
                answer,
            };
            self.sender
                .send(pending)
                .await
                .map_err(|_| stopping_error())?;
            waiting.push(outcome);
        }
        let mut outcomes = Vec::new();
        for outcome in waiting {
            outcomes.extend(outcome.await.map_err(|_| stopping_error())??);
        }
        Ok(outcomes)
    }
}

fn stopping_error() -> CallError {
    node_stopping().into()
}

fn encoded_bytes(renewal: &Renewal) -> usize {
    match renewal.ttl {
        None => RENEWAL_BYTES_MIN,
        Some(_) => RENEWAL_BYTES_MAX,
    }
}

#[derive(Debug, Default)]
struct BatchSize {
    count: usize,
    bytes: usize,
}

impl BatchSize {
    /// Adds the renewals if all of them fit.
    fn try_add(&mut self, renewals: &[Renewal]) -> bool {
        let count = self.count + renewals.len();
        let bytes = self.bytes + renewals.iter().map(encoded_bytes).sum::<usize>();
        if count > RENEWALS_PER_COMMAND_MAX || bytes > BYTES_MAX {
            return false;
        }
        (self.count, self.bytes) = (count, bytes);
        true
    }
}

/// Splits renewals into parts that fit into one command each.
fn chunks(renewals: Vec<Renewal>) -> Vec<Vec<Renewal>> {
    let mut whole = BatchSize::default();
    if whole.try_add(&renewals) {
        return vec![renewals];
    }
    let mut parts = vec![Vec::new()];
    let mut size = BatchSize::default();
    for renewal in renewals {
        if !size.try_add(&[renewal]) {
            size = BatchSize::default();
            size.try_add(&[renewal]);
            parts.push(Vec::new());
        }
        parts
            .last_mut()
            .expect("parts starts with one element")
            .push(renewal);
    }
    parts
}

async fn run(mut queue: mpsc::Receiver<PendingRenewals>, proposer: Proposer) {
    let mut waiting: VecDeque<PendingRenewals> = VecDeque::new();
    let mut in_flight = FuturesUnordered::new();
    loop {
        let has_capacity = in_flight.len() < BATCHES_IN_FLIGHT_MAX;
        if has_capacity && let Some(batch) = next_batch(&mut waiting, in_flight.is_empty()) {
            in_flight.push(propose_batch(batch, &proposer));
            continue;
        }
        tokio::select! {
            pending = queue.recv() => {
                let Some(pending) = pending else { return };
                waiting.push_back(pending);
                while let Ok(pending) = queue.try_recv() {
                    waiting.push_back(pending);
                }
            }
            Some(()) = in_flight.next() => {}
        }
    }
}

/// Returns `None` if it is better to wait for more renewals.
fn next_batch(
    waiting: &mut VecDeque<PendingRenewals>,
    is_idle: bool,
) -> Option<Vec<PendingRenewals>> {
    let mut size = BatchSize::default();
    let fitting = waiting
        .iter()
        .take_while(|pending| size.try_add(&pending.renewals))
        .count();
    let full = fitting < waiting.len();
    let has_claim = || waiting.iter().any(|pending| pending.has_claim);
    (fitting > 0 && (is_idle || full || has_claim())).then(|| waiting.drain(..fitting).collect())
}

async fn propose_batch(batch: Vec<PendingRenewals>, proposer: &Proposer) {
    let deadline = batch.iter().map(|pending| pending.deadline).max();
    let deadline = deadline.unwrap_or_else(clock::now);
    let renewals: Vec<Renewal> = batch
        .iter()
        .flat_map(|pending| pending.renewals.clone())
        .collect();
    let count = renewals.len();
    proposer.record_batch_size(count);
    let command = Command::Renew(Renew {
        renewals,
        stamped_at_ms: clock::wall_ms(),
    });
    let result = match proposer.propose(&command, deadline).await {
        Ok(committed) => match committed.outcome {
            Outcome::Renew(outcomes) if outcomes.len() == count => Ok(outcomes),
            other => Err(super::propose::outcome_mismatch(&other)),
        },
        Err(halt) => Err(halt),
    };
    let mut outcomes = result.as_deref().unwrap_or(&[]).iter().copied();
    for pending in batch {
        let own = match &result {
            Ok(_) => Ok(outcomes.by_ref().take(pending.renewals.len()).collect()),
            Err(halt) => Err(halt.clone()),
        };
        // The caller may have disconnected.
        let _ = pending.answer.send(own);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fencepost_core::{grant::Ttl, token::TokenValue};

    fn renewals(count: u64, ttl: Option<Ttl>) -> Vec<Renewal> {
        (1..=count)
            .map(|token| Renewal {
                token: TokenValue::new(token).unwrap(),
                ttl,
            })
            .collect()
    }

    fn pending(count: u64) -> PendingRenewals {
        PendingRenewals {
            renewals: renewals(count, None),
            has_claim: false,
            deadline: clock::now(),
            answer: oneshot::channel().0,
        }
    }

    #[test]
    fn every_part_fits_a_command_and_nothing_is_lost() {
        for (count, ttl) in [(400, None), (400, Some(Ttl::default())), (1, None)] {
            let whole = renewals(count, ttl);
            let parts = chunks(whole.clone());
            for part in &parts {
                let renew = Renew {
                    renewals: part.clone(),
                    stamped_at_ms: u64::MAX,
                };
                assert!(fencepost_issuer::encode_command(&Command::Renew(renew)).is_ok());
            }
            assert_eq!(parts.concat(), whole);
        }
    }

    #[test]
    fn a_single_renewal_is_proposed_at_once_and_later_ones_form_a_batch() {
        let mut waiting = VecDeque::from([pending(1)]);
        assert_eq!(
            next_batch(&mut waiting, true).map(|batch| batch.len()),
            Some(1)
        );
        waiting.extend([pending(100), pending(100)]);
        assert!(next_batch(&mut waiting, false).is_none());
        assert_eq!(
            next_batch(&mut waiting, true).map(|batch| batch.len()),
            Some(2)
        );
    }

    #[test]
    fn a_claim_does_not_wait_and_takes_the_waiting_renewals_along() {
        let claim = PendingRenewals {
            has_claim: true,
            ..pending(1)
        };
        let mut waiting = VecDeque::from([pending(100), claim, pending(1)]);
        assert_eq!(
            next_batch(&mut waiting, false).map(|batch| batch.len()),
            Some(3)
        );
    }

    #[test]
    fn a_full_batch_does_not_wait() {
        let mut waiting = VecDeque::from([pending(300), pending(100), pending(1)]);
        assert_eq!(
            next_batch(&mut waiting, false).map(|batch| batch.len()),
            Some(2)
        );
        assert!(next_batch(&mut waiting, false).is_none());
        assert_eq!(waiting.len(), 1);
    }
}
