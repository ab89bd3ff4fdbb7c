//! Proposes commands and converts errors of Raft to errors for the caller.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use fencepost_issuer::{Command, Outcome};
use fencepost_proto::failure::{Failure, Reason};

use crate::{
    api::{
        admission::Reservation,
        base::{CallError, node_stopping},
    },
    clock,
    raft::{AppliedCommand, ChangeError, ProposeError, RaftNode},
    telemetry::{Counter, Metrics},
};

/// How long a reservation outlasts its call if the leader neither commits nor steps down.
const RESERVATION_OVERTIME: Duration = Duration::from_secs(60);

/// Stands for no deadline. Raft answers each proposal once its entry is applied or discarded.
const UNTIL_DECIDED: Duration = Duration::from_hours(365 * 24);

#[derive(Clone)]
pub(super) struct Proposer {
    raft: RaftNode,
    metrics: Arc<Metrics>,
    counters: Arc<ProposalCounters>,
}

/// Created at 0, so that the first proposal shows as an increase.
struct ProposalCounters {
    acquire: Counter,
    renew: Counter,
    release: Counter,
    expire: Counter,
    revoke: Counter,
    begin_revocation: Counter,
    finish: Counter,
    raise_floor: Counter,
    withdraw: Counter,
    admit: Counter,
}

impl Proposer {
    pub(super) fn new(raft: RaftNode, metrics: Arc<Metrics>) -> Self {
        let counters = Arc::new(ProposalCounters {
            acquire: metrics.proposals("acquire"),
            renew: metrics.proposals("renew"),
            release: metrics.proposals("release"),
            expire: metrics.proposals("expire"),
            revoke: metrics.proposals("revoke"),
            begin_revocation: metrics.proposals("begin_revocation"),
            finish: metrics.proposals("finish"),
            raise_floor: metrics.proposals("raise_floor"),
            withdraw: metrics.proposals("withdraw"),
            admit: metrics.proposals("admit"),
        });
        Proposer {
            raft,
            metrics,
            counters,
        }
    }

    fn count(&self, command: &Command) {
        match command {
            Command::Acquire(_) => self.counters.acquire.inc(),
            Command::Renew(_) => self.counters.renew.inc(),
            Command::Release(_) => self.counters.release.inc(),
            Command::Expire(_) => self.counters.expire.inc(),
            Command::Revoke(_) => self.counters.revoke.inc(),
            Command::RaiseFloor(_) => self.counters.raise_floor.inc(),
            Command::Withdraw(_) => self.counters.withdraw.inc(),
            Command::Admit(_) => self.counters.admit.inc(),
            Command::BeginRevocation(_) => self.counters.begin_revocation.inc(),
            Command::Finish(_) => self.counters.finish.inc(),
            // No method proposes these here, and their counters appear with the first one.
            Command::Promote(_) | Command::RaiseLevel(_) => {
                self.metrics.proposals(command.name()).inc()
            }
        }
    }

    /// Waits until the command is applied here.
    pub(super) fn propose<'a>(
        &'a self,
        command: &'a Command,
        deadline: Instant,
    ) -> impl Future<Output = Result<AppliedCommand, CallError>> + 'a {
        self.propose_bound(command, None, deadline)
    }

    async fn propose_bound(
        &self,
        command: &Command,
        term: Option<u64>,
        deadline: Instant,
    ) -> Result<AppliedCommand, CallError> {
        self.count(command);
        let began = clock::now();
        let result = self.raft.propose_bound(command, term, deadline).await;
        if result.is_ok() {
            let took = clock::now().saturating_duration_since(began);
            self.metrics.commit_seconds.observe_duration(took);
        }
        result.map_err(|error| propose_error(error, deadline))
    }

    /// Like [`propose`](Self::propose), and keeps `reservation` until the command is applied.
    pub(super) async fn propose_reserved(
        &self,
        command: Command,
        reservation: Box<Reservation>,
        deadline: Instant,
    ) -> Result<AppliedCommand, CallError> {
        let proposer = self.clone();
        let proposal = async move {
            let _reservation = reservation;
            let deadline = deadline + RESERVATION_OVERTIME;
            proposer.propose(&command, deadline).await
        };
        outlast_call(proposal, deadline).await
    }

    /// Proposes the command only while this node leads in `term`. It keeps `reservation` until the command is applied or
    /// never will be, however long that takes.
    pub(super) async fn propose_in_term(
        &self,
        command: Command,
        term: u64,
        reservation: impl Send + 'static,
        deadline: Instant,
    ) -> Result<AppliedCommand, CallError> {
        let proposer = self.clone();
        let proposal = async move {
            let _reservation = reservation;
            let deadline = deadline + UNTIL_DECIDED;
            proposer.propose_bound(&command, Some(term), deadline).await
        };
        outlast_call(proposal, deadline).await
    }

    pub(super) fn record_batch_size(&self, renewals: usize) {
        self.metrics.renewal_batch.observe_count(renewals);
    }
}

/// A command stays in the log when its call is cancelled or times out, so a separate task waits for it.
async fn outlast_call(
    proposal: impl Future<Output = Result<AppliedCommand, CallError>> + Send + 'static,
    deadline: Instant,
) -> Result<AppliedCommand, CallError> {
    let why = match tokio::time::timeout_at(deadline.into(), tokio::spawn(proposal)).await {
        Ok(Ok(result)) => return result,
        Ok(Err(_)) => "this node stopped in the meantime",
        Err(_) => "the deadline passed",
    };
    Err(propose_error(ProposeError::Unknown { why }, deadline))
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
        ProposeError::NotFinalized => Failure::new(Reason::Refused, error.to_string()),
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

/// Proposes an acquire in `term`, and returns `None` if the node does not lead in that term. This is for
/// `tests/simulation/proposer.rs`, because a unit test that starts a node would compile the whole server a second time.
///
/// # Panics
///
/// After any other failure.
#[cfg(feature = "simulation")]
pub async fn acquire_in_term(
    raft: RaftNode,
    request: &fencepost_proto::v1::AcquireRequest,
    term: u64,
    deadline: Instant,
) -> Option<AppliedCommand> {
    let acquire = crate::api::base::validate::acquire(request).expect("a valid request");
    let proposer = Proposer::new(raft, Arc::new(Metrics::new("test", 1)));
    let proposal = proposer.propose_in_term(Command::Acquire(acquire), term, (), deadline);
    match proposal.await {
        Err(CallError::NotLeader(_)) => None,
        result => Some(result.expect("no other failure")),
    }
}
