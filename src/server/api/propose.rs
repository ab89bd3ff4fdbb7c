//! Proposes commands and converts errors of Raft to errors for the caller.

use std::{sync::Arc, time::Instant};

use fencepost_issuer::{Command, Outcome};
use fencepost_proto::failure::{Failure, Reason};

use crate::{
    clock,
    raft::{AppliedCommand, ChangeError, ProposeError, RaftNode, ReadError},
    telemetry::{Counter, Metrics},
};

use super::method::{CallError, node_stopping};

#[derive(Clone)]
pub(super) struct Proposer {
    raft: RaftNode,
    metrics: Arc<Metrics>,
    commands: Arc<[(&'static str, Counter)]>,
}

impl Proposer {
    pub(super) fn new(raft: RaftNode, metrics: Arc<Metrics>) -> Self {
        let names = [
            "acquire",
            "renew",
            "release",
            "expire",
            "revoke",
            "raise_floor",
            "withdraw",
            "admit",
        ];
        let commands = names.map(|name| (name, metrics.proposals(name)));
        Proposer {
            raft,
            metrics,
            commands: Arc::new(commands),
        }
    }

    /// Waits until the command is applied here.
    pub(super) async fn propose(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<AppliedCommand, CallError> {
        let name = command.name();
        if let Some((_, counter)) = self.commands.iter().find(|(known, _)| *known == name) {
            counter.inc();
        }
        let began = clock::now();
        let result = self.raft.propose(command, deadline).await;
        if result.is_ok() {
            let took = clock::now().saturating_duration_since(began);
            self.metrics.commit_seconds.observe_duration(took);
        }
        result.map_err(|error| propose_error(error, deadline))
    }

    pub(super) fn record_batch_size(&self, renewals: usize) {
        self.metrics.renewal_batch.observe_count(renewals);
    }
}

fn propose_error(error: ProposeError, deadline: Instant) -> CallError {
    let failure = match error {
        ProposeError::NotLeader { hint } => return CallError::NotLeader(hint),
        ProposeError::Unknown { .. } if clock::now() >= deadline => Failure::deadline(
            "the deadline passed before the outcome was known: the call may have taken effect, or \
             may still",
        ),
        ProposeError::Unknown { why } => Failure::new(
            Reason::UnknownOutcome,
            format!("the outcome is unknown ({why}): the call may have taken effect, or may still"),
        ),
        ProposeError::Overloaded { retry_after } => Failure::new(
            Reason::Overloaded,
            "too many proposals wait to be committed, or for the leader's disk: retry later",
        )
        .retry_after(retry_after),
        ProposeError::NoTokens { why } => Failure::new(Reason::NoLeader, why),
        ProposeError::TooLarge { bytes, max } => Failure::invalid(
            "request",
            format!("at most {max} encoded bytes, not {bytes}"),
        ),
        ProposeError::DeadlineExceeded => Failure::new(
            Reason::NoLeader,
            "the deadline passed before the call could be proposed: it had no effect",
        ),
        ProposeError::Stopped => node_stopping(),
    };
    CallError::Failed(failure)
}

pub(super) fn read_error(error: ReadError) -> CallError {
    match error {
        ReadError::NotLeader { hint } => CallError::NotLeader(hint),
        ReadError::NoQuorum => CallError::Failed(Failure::new(
            Reason::NoLeader,
            "no majority of the nodes confirmed in time that this node is still the leader: retry, \
             or use another node",
        )),
        ReadError::Stopped => CallError::Failed(node_stopping()),
    }
}

pub(super) fn change_error(error: ChangeError) -> CallError {
    CallError::Failed(match error {
        ChangeError::NotLeader { hint } => return CallError::NotLeader(hint),
        ChangeError::NoSuchNode(id) => Failure::new(
            Reason::NoSuchNode,
            format!("the cluster has no node {id}: `fencepost cluster status` lists its members"),
        ),
        ChangeError::Refused(why) => Failure::new(Reason::Refused, why),
        ChangeError::Unknown { why } => Failure::new(
            Reason::UnknownOutcome,
            format!(
                "the outcome is unknown ({why}): the change may have been made, or may still be; \
                 `fencepost cluster status` shows it"
            ),
        ),
        ChangeError::Stopped => node_stopping(),
    })
}

/// A bug, because the state machine returns the outcome of the proposed command. The real outcome is
/// unknown.
pub(super) fn outcome_mismatch(outcome: &Outcome) -> CallError {
    CallError::Failed(Failure::new(
        Reason::UnknownOutcome,
        format!(
            "the state machine returned the outcome `{}`, which belongs to another command",
            outcome.name()
        ),
    ))
}
