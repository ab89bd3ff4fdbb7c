//! `Tickets.Resume`: replaces the grant of a ticket by a new one, for at most one request.
//!
//! The log has no command for this, because the nodes of the last release could not apply one.
//! The leader proposes an ordinary Acquire for the ticket's holder, which supersedes whatever grant that holder has. So
//! all depends on the check before the proposal:
//!
//! 1. The check sees every earlier resume. Those of earlier terms are applied, because an entry of this term is. Those of
//!    this term are applied or [`pending`], and a pending one delays the check.
//! 2. The proposal is bound to the term of the check. In a later term, another leader may have resumed the ticket.
//! 3. A request id that the state knows is answered from the state. Proposed again, it would act as a new request if the
//!    cluster forgot it on the way.
//!
//! The ticket can still be released, expire or be revoked between the check and the entry. The request then acts like
//! any Acquire of its holder, and is still the only one for this ticket. A pending revocation refuses it.

mod check;
mod older_grants;
mod pending;

use std::time::Instant;

use fencepost_core::{
    grant::{EndedHow, LeftHow, RequestId},
    resource::IssuerName,
    token::TokenValue,
};
use fencepost_issuer::{Acquire, AcquireOutcome, Command, Outcome, Replica};
use fencepost_proto::{
    failure::{Effect, Failure, Reason},
    v1::{self, resume_response::Outcome as Wire},
};

use crate::{
    api::{
        base::{CallError, validate},
        methods::{Backend, Execution, Method, propose::outcome_mismatch},
    },
    clock,
};
use check::{Answer, check};
use pending::Reservation;

pub(super) use pending::PendingResumes;

#[derive(Debug)]
pub(in crate::api) struct Resume;

#[derive(Debug)]
pub(in crate::api) struct ValidatedResume {
    /// It has the resource and the holder of the ticket.
    acquire: Acquire,
    request_id: RequestId,
    token: TokenValue,
    issuer: IssuerName,
    is_first_copy: bool,
}

/// What the leader does with a request.
enum Decision {
    Propose(Reservation),
    Answer(Answer),
}

impl Method for Resume {
    type Request = v1::ResumeRequest;
    type Response = v1::ResumeResponse;
    type Validated = ValidatedResume;

    fn fill_defaults(backend: &Backend, request: &mut Self::Request) {
        if request.request_id.is_empty() {
            request.request_id = backend.new_request_id();
            request.attempt = request.attempt.max(1);
        }
    }

    fn validate(request: &Self::Request) -> Result<ValidatedResume, Failure> {
        let acquire = v1::AcquireRequest {
            resource: request.resource.clone(),
            holder: request.holder.clone(),
            ttl_ms: request.ttl_ms,
            request_id: request.request_id.clone(),
            attempt: request.attempt,
            // A forgotten id does not act twice, because its ticket has ended.
            asked_at: None,
            wait_ms: 0,
            accepts_uncommitted: false,
        };
        Ok(ValidatedResume {
            acquire: validate::acquire(&acquire)?,
            request_id: validate::request_id(&request.request_id)?,
            token: validate::token("token", request.token)?,
            issuer: validate::issuer(&request.issuer)?,
            is_first_copy: request.attempt == 1,
        })
    }

    async fn execute(
        backend: &Backend,
        resume: &ValidatedResume,
        Execution { caller, deadline }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let (theirs, ours) = (&resume.issuer, backend.node.issuer());
        if theirs.as_str() != ours {
            let limit = format!(
                "must be `{ours}`, not `{theirs}`: send the ticket to the cluster that it is from"
            );
            return Err(Failure::invalid("issuer", limit).into());
        }
        // A watch at a follower may have reported the end of the ticket already.
        backend.node.apply_committed(deadline).await?;
        let outcome = match backend.decide_resume(caller, resume, deadline).await? {
            Decision::Propose(reservation) => {
                backend
                    .resume(caller, resume, reservation, deadline)
                    .await?
            }
            Decision::Answer(answer) => backend.answer_resume(answer)?,
        };
        Ok(v1::ResumeResponse {
            header: Some(backend.node.current_header()),
            outcome: Some(outcome),
        })
    }
}

impl Backend {
    /// A proposal needs no read barrier, because a deposed leader cannot commit it. An answer needs one after it was found:
    /// a deposed leader also ends the reservations of entries that a later leader may still commit.
    async fn decide_resume(
        &self,
        caller: &str,
        resume: &ValidatedResume,
        deadline: Instant,
    ) -> Result<Decision, CallError> {
        let resource = &resume.acquire.resource;
        let mut confirmed = None;
        loop {
            let term = self.node.term_as_leader();
            let term = term.ok_or(CallError::NotLeader(None))?;
            let reservation = self.resumes.reserve(term, resource, deadline).await?;
            let look = |replica: &Replica| {
                let machine = replica.machine();
                (machine.applied().term == term).then(|| check(machine, caller, resume))
            };
            match self.node.read_applied(look).flatten() {
                Some(Ok(())) => return Ok(Decision::Propose(reservation)),
                Some(Err(answer)) if confirmed.as_ref() == Some(&answer) => {
                    return Ok(Decision::Answer(answer));
                }
                found => confirmed = found.and_then(Result::err),
            }
            drop(reservation);
            self.node.read_barrier(deadline).await?;
        }
    }

    /// Like a renewal, it also runs while the disk is nearly full: it adds no grant, and a refusal would cost the lock.
    async fn resume(
        &self,
        caller: &str,
        resume: &ValidatedResume,
        reservation: Reservation,
        deadline: Instant,
    ) -> Result<Wire, CallError> {
        let (acquire, term) = (&resume.acquire, reservation.term());
        let within_quota = match self.admission.quota(caller) {
            Some(quota) => Box::pin(quota.admit(acquire, resume.is_first_copy, deadline)).await?,
            None => None,
        };
        let stamped_at_ms = clock::wall_ms();
        let command = Command::Acquire(Acquire {
            stamped_at_ms,
            ..acquire.clone()
        });
        let reservations = (reservation, within_quota);
        let proposal = self
            .proposer
            .propose_in_term(command, term, reservations, deadline);
        let outcome = match proposal.await?.outcome {
            Outcome::Acquire(outcome) => outcome,
            other => return Err(outcome_mismatch(&other)),
        };
        Ok(match outcome {
            AcquireOutcome::Granted {
                token,
                lease,
                replayed: false,
                ..
            } => Wire::Granted(self.new_grant(token, lease, false, stamped_at_ms)),
            AcquireOutcome::Left { how } => left(how),
            // The ticket has ended since the check, or its revocation has begun.
            AcquireOutcome::Held { .. }
            | AcquireOutcome::TooManyGrants { .. }
            | AcquireOutcome::TooManyBytes { .. }
            | AcquireOutcome::TooManyGrantsOfHolder { .. } => {
                let how = |replica: &Replica| replica.machine().how_lost(resume.token);
                self.refuse_ticket(self.node.read_applied(how).flatten())
            }
            // An Acquire with the same id has come first, and may have ended the ticket.
            _ => {
                let effect = Effect::Unknown;
                return Err(Failure { effect, ..reused() }.into());
            }
        })
    }

    fn answer_resume(&self, answer: Answer) -> Result<Wire, Failure> {
        match answer {
            Answer::Granted(token) => Ok(Wire::Granted(self.existing_grant(token))),
            Answer::Refused(how) => Ok(self.refuse_ticket(how)),
            Answer::Withdrawn => Ok(left(LeftHow::Withdrawn)),
            Answer::IdReused => Err(reused()),
            Answer::OtherCaller(holder) => Err(Failure::new(
                Reason::PermissionDenied,
                format!(
                    "the lock of this ticket belongs to `{holder}`, and so to another caller: the sender and the \
                     receiver of a ticket must be the same caller in the access file"
                ),
            )),
        }
    }

    fn refuse_ticket(&self, how: Option<EndedHow>) -> Wire {
        self.counters.ticket_refusals.inc();
        let how = how.map_or(v1::EndedHow::Unspecified, Into::into).into();
        Wire::Refused(v1::TicketRefused { how })
    }
}

fn left(how: LeftHow) -> Wire {
    let how = v1::LeftHow::from(how).into();
    Wire::Left(v1::Left { how })
}

fn reused() -> Failure {
    Failure::new(
        Reason::RequestIdReused,
        "this request id was used for another request: draw a new random one in the process that resumes",
    )
}
