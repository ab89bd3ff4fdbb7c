//! Admits a command, passes it to Raft, and waits for its outcome.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::BufMut;
use fencepost_core::limits::COMMAND_BYTES_MAX;
use fencepost_issuer::{Command, Level, LogId, Outcome, codec};
use openraft::{
    ServerState,
    async_runtime::watch::WatchReceiver,
    errors::{ClientWriteError, ForwardReason},
};
use tokio::{sync::mpsc, time::timeout_at};

use super::{
    limits::{ProposalClass, ProposalLimits},
    queue::{self, QueuedProposal},
};
use crate::limit::RETRY_AFTER;
use crate::raft::{
    ProposeError, StateView,
    adapter::{
        FloorGate, Proposal, ProposalPermit, ProposalResponder, Raft, TypeConfig, command_prefix,
        needs_floor, to_log_id,
    },
    disk::Disk,
    identity::LocalNode,
    liveness::CurrentLeader,
};

/// Retry interval of proposals that a new leader refuses until its first quorum has answered.
pub(super) const QUORUM_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A command that was committed and applied on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedCommand {
    /// Its log id.
    pub at: LogId,
    /// The result from the state machine.
    pub outcome: Outcome,
}

pub(in crate::raft) struct Proposer {
    raft: Raft,
    local: Arc<LocalNode>,
    disk: Arc<Disk>,
    leader: Arc<CurrentLeader>,
    view: StateView,
    floor_gate: FloorGate,
    limits: ProposalLimits,
    queue: mpsc::Sender<QueuedProposal>,
}

impl Proposer {
    /// Also returns the task that passes the queued proposals to Raft.
    pub(in crate::raft) fn new(
        raft: Raft,
        local: Arc<LocalNode>,
        disk: Arc<Disk>,
        leader: Arc<CurrentLeader>,
        view: StateView,
        floor_gate: FloorGate,
    ) -> (Arc<Self>, impl Future<Output = ()>) {
        let limits = ProposalLimits::new(local.config().in_flight_max);
        let (queue, queued) = queue::channel();
        let leader_lease = local.timing().election_max;
        let task = queue::run(raft.clone(), limits.clone(), leader_lease, queued);
        let proposer = Self {
            raft,
            local,
            disk,
            leader,
            view,
            floor_gate,
            limits,
            queue,
        };
        (Arc::new(proposer), task)
    }

    pub(in crate::raft) fn in_flight(&self) -> usize {
        self.limits.in_flight()
    }

    /// A permit for the token floor, which the limit of new work must not delay.
    pub(super) fn permit_for_floor(&self) -> Option<ProposalPermit> {
        self.limits.try_acquire(ProposalClass::ExistingWork)
    }

    /// Proposes a command and waits until this node has applied it or `deadline` has passed. With `only_in`, its entry can have
    /// no other term.
    pub(in crate::raft) async fn propose(
        &self,
        command: &Command,
        only_in: Option<u64>,
        deadline: Instant,
    ) -> Result<AppliedCommand, ProposeError> {
        // Most commands need no level, and so no look at the state.
        if command.level() > Level::INITIAL && command.level() > self.view.level() {
            return Err(ProposeError::NotFinalized);
        }
        let class = match command {
            Command::Withdraw(_) => self
                .view
                .read(|state| ProposalClass::classify(command, Some(state))),
            _ => None,
        };
        let class = class.unwrap_or_else(|| ProposalClass::classify(command, None));
        let permit = self.limits.try_acquire(class);
        let Some(permit) = permit.filter(|_| class.fits_on(&self.disk)) else {
            return Err(ProposeError::Overloaded {
                retry_after: RETRY_AFTER,
            });
        };
        let proposal = encode_proposal(command)?;
        let deadline = tokio::time::Instant::from_std(deadline);
        let retry_until = deadline.min(self.local.now() + self.local.timing().election_max);
        loop {
            let term = self.wait_until_allowed(command, deadline).await?;
            if only_in.is_some_and(|only_in| only_in != term) {
                return Err(ProposeError::NotLeader { hint: None });
            }
            match self
                .submit(proposal.clone(), permit.clone(), term, deadline)
                .await?
            {
                Ok(committed) => return Ok(committed),
                Err(ClientWriteError::ForwardToLeader(forward))
                    if forward.reason == ForwardReason::LeaseExpired
                        && self.local.now() < retry_until =>
                {
                    tokio::time::sleep(QUORUM_POLL_INTERVAL).await;
                }
                Err(error) => return Err(self.propose_error(error)),
            }
        }
    }

    /// Waits until this leader may propose the command, and returns its term. A command that can issue a token
    /// waits until the leader's token floor is in the log.
    async fn wait_until_allowed(
        &self,
        command: &Command,
        deadline: tokio::time::Instant,
    ) -> Result<u64, ProposeError> {
        let needs_floor = needs_floor(command);
        let mut floor = self.floor_gate.subscribe();
        let mut metrics = self.raft.server_metrics();
        loop {
            let (state, term, leader) = {
                let now = metrics.borrow_watched();
                (now.state, now.vote.leader_id.term, now.current_leader)
            };
            if state != ServerState::Leader || self.leader.is_saving_later_vote() {
                let hint = self.leader.other_leader(leader);
                return Err(ProposeError::NotLeader { hint });
            }
            {
                let floor = floor.borrow_and_update();
                if !needs_floor || floor.term == term {
                    return Ok(term);
                }
                if let Some(why) = &floor.obstacle {
                    return Err(ProposeError::NoTokens { why: why.clone() });
                }
            }
            tokio::select! {
                changed = metrics.changed() => changed.map_err(|_| ProposeError::Stopped)?,
                changed = floor.changed() => changed.map_err(|_| ProposeError::Stopped)?,
                () = tokio::time::sleep_until(deadline) => return Err(ProposeError::DeadlineExceeded),
            }
        }
    }

    /// Submits an entry to Raft once, for this node's leadership in `term`. The inner error is Raft's.
    pub(super) async fn submit(
        &self,
        proposal: Proposal,
        permit: ProposalPermit,
        term: u64,
        deadline: tokio::time::Instant,
    ) -> Result<Result<AppliedCommand, ClientWriteError<TypeConfig>>, ProposeError> {
        let (responder, response) = ProposalResponder::channel(permit);
        let sent = self.queue.send(QueuedProposal {
            proposal,
            term,
            responder,
        });
        match timeout_at(deadline, sent).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Err(ProposeError::Stopped),
            Err(_) => return Err(ProposeError::DeadlineExceeded),
        }
        match timeout_at(deadline, response).await {
            Ok(Ok(Ok(response))) => {
                let at = to_log_id(response.log_id);
                let outcome = response.data.0.expect("a command has an outcome");
                Ok(Ok(AppliedCommand { at, outcome }))
            }
            Ok(Ok(Err(error))) => Ok(Err(error)),
            Ok(Err(_)) => Err(ProposeError::Unknown {
                why: "this node stopped in the meantime",
            }),
            Err(_) => Err(ProposeError::Unknown {
                why: "the deadline passed",
            }),
        }
    }

    fn propose_error(&self, error: ClientWriteError<TypeConfig>) -> ProposeError {
        match error {
            ClientWriteError::ForwardToLeader(forward) => ProposeError::NotLeader {
                hint: self.leader.redirect_hint(&forward),
            },
            ClientWriteError::LogEntryDiscarded(_) => ProposeError::Unknown {
                why: "another leader took over in the meantime",
            },
            ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_) => ProposeError::Unknown {
                why: "Raft returned an error that does not apply to a command",
            },
        }
    }
}

pub(super) fn encode_proposal(command: &Command) -> Result<Proposal, ProposeError> {
    let body = codec::encode_command(command).map_err(|error| ProposeError::TooLarge {
        bytes: error.bytes,
        max: COMMAND_BYTES_MAX,
    })?;
    let mut payload = command_prefix(body.len());
    payload.put_slice(&body);
    Ok(Proposal(payload.freeze()))
}
