//! `Guard.Admit`: accepts or rejects a token.

use std::time::Instant;

use fencepost_issuer::{AdmitCheck, AdmitOutcome, Command, Outcome, Replica};
use fencepost_proto::{
    failure::{Failure, Reason},
    v1::{self, ResponseHeader, admit_response::Outcome as Wire},
};

use crate::{
    api::{
        base::CallError,
        methods::{Backend, Execution, Method, propose::outcome_mismatch},
    },
    clock,
};

use super::{
    token_ahead,
    validate::{self, ValidatedAdmit},
};

#[derive(Debug)]
pub(in crate::api) struct Admit;

impl Method for Admit {
    type Request = v1::AdmitRequest;
    type Response = v1::AdmitResponse;
    type Validated = ValidatedAdmit;

    fn validate(request: &Self::Request) -> Result<ValidatedAdmit, Failure> {
        validate::admit(request)
    }

    async fn answer_locally(
        backend: &Backend,
        validated: &ValidatedAdmit,
        _deadline: Instant,
    ) -> Result<Option<Self::Response>, Failure> {
        backend.final_admit_response(validated)
    }

    async fn execute(
        backend: &Backend,
        validated: &ValidatedAdmit,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        if let Some(known) = backend.final_admit_response(validated)? {
            return Ok(known);
        }
        // Another leader may have been elected and have raised the mark. It may also have issued the token
        // that looks unissued here.
        let (mut check, mut applied) = backend
            .check_token(validated)
            .ok_or(CallError::NotLeader(None))?;
        if check != AdmitCheck::Raises {
            backend.node.read_barrier(deadline).await?;
            (check, applied) = backend
                .check_token(validated)
                .ok_or(CallError::NotLeader(None))?;
        }
        let (outcome, applied) = match outcome_without_entry(check) {
            Some(outcome) => (outcome, applied),
            None => backend.raise_mark(validated, deadline).await?,
        };
        Ok(backend.admit_response(validated, outcome, applied)?)
    }
}

/// Returns the outcome if it needs no log entry, or `None` if the mark would increase.
fn outcome_without_entry(check: AdmitCheck) -> Option<AdmitOutcome> {
    match check {
        AdmitCheck::Raises => None,
        AdmitCheck::Equal => Some(AdmitOutcome::Admitted),
        AdmitCheck::Stale { required } => Some(AdmitOutcome::Stale { required }),
        AdmitCheck::Ahead { last_token } => Some(AdmitOutcome::Ahead { last_token }),
        AdmitCheck::TooManyMarks { limit } => Some(AdmitOutcome::TooManyMarks { limit }),
        AdmitCheck::TooManyBytes { limit } => Some(AdmitOutcome::TooManyBytes { limit }),
    }
}

fn response(header: ResponseHeader, outcome: Wire) -> v1::AdmitResponse {
    v1::AdmitResponse {
        header: Some(header),
        outcome: Some(outcome),
    }
}

impl Backend {
    /// Answers if no later entry can change the result.
    fn final_admit_response(
        &self,
        validated: &ValidatedAdmit,
    ) -> Result<Option<v1::AdmitResponse>, Failure> {
        if let Some(foreign) = validate::foreign(&validated.sequencer.issuer, self.node.issuer()) {
            self.counters.admissions.foreign.inc();
            let header = self.node.current_header();
            return Ok(Some(response(header, Wire::Foreign(foreign))));
        }
        let Some((check, applied)) = self.check_token(validated) else {
            return Ok(None);
        };
        match outcome_without_entry(check) {
            Some(
                outcome @ (AdmitOutcome::Stale { .. }
                | AdmitOutcome::TooManyMarks { .. }
                | AdmitOutcome::TooManyBytes { .. }),
            ) => self.admit_response(validated, outcome, applied).map(Some),
            _ => Ok(None),
        }
    }

    /// Also returns the last applied index.
    fn check_token(&self, validated: &ValidatedAdmit) -> Option<(AdmitCheck, u64)> {
        let sequencer = &validated.sequencer;
        self.node.read_applied(|replica: &Replica| {
            let machine = replica.machine();
            let check = machine.check_admit(&sequencer.resource, sequencer.token, validated.once);
            (check, machine.applied().index)
        })
    }

    /// Raises the mark, unless a higher one is applied first.
    async fn raise_mark(
        &self,
        validated: &ValidatedAdmit,
        deadline: Instant,
    ) -> Result<(AdmitOutcome, u64), CallError> {
        self.node.check_space()?;
        let command = Command::Admit(fencepost_issuer::Admit {
            resource: validated.sequencer.resource.clone(),
            token: validated.sequencer.token,
            once: validated.once,
            stamped_at_ms: clock::wall_ms(),
        });
        let committed = self.proposer.propose(&command, deadline).await?;
        match committed.outcome {
            Outcome::Admit(outcome) => Ok((outcome, committed.at.index)),
            other => Err(outcome_mismatch(&other)),
        }
    }

    fn admit_response(
        &self,
        validated: &ValidatedAdmit,
        outcome: AdmitOutcome,
        applied: u64,
    ) -> Result<v1::AdmitResponse, Failure> {
        let counters = &self.counters.admissions;
        let presented = validated.sequencer.token;
        let outcome = match outcome {
            AdmitOutcome::Admitted => {
                counters.admitted.inc();
                Wire::Admitted(v1::Admitted {})
            }
            AdmitOutcome::Stale { required } => {
                counters.stale.inc();
                Wire::Stale(v1::StaleToken {
                    presented: presented.get(),
                    required: required.get(),
                })
            }
            AdmitOutcome::Ahead { last_token } => {
                counters.ahead.inc();
                Wire::Ahead(self.ahead_token(
                    &validated.sequencer,
                    last_token,
                    token_ahead::TokenSource::Admit,
                ))
            }
            AdmitOutcome::TooManyMarks { limit } => {
                return Err(Failure::new(
                    Reason::Limit,
                    format!(
                        "the guard register has {limit} marks, its limit, and never deletes one: \
                         it cannot protect another resource"
                    ),
                ));
            }
            AdmitOutcome::TooManyBytes { limit } => {
                return Err(Failure::new(
                    Reason::Limit,
                    format!(
                        "the guard register holds at most {limit} bytes of marks, names included, \
                         and never deletes one: there is no space for a name of this length"
                    ),
                ));
            }
        };
        Ok(response(self.node.header(applied), outcome))
    }
}
