//! `Guard.Report`: a guard reports its highest token, and the issuer checks that it has issued it.

use std::time::Instant;

use fencepost_core::sequencer::Sequencer;
use fencepost_issuer::Replica;
use fencepost_proto::{
    failure::Failure,
    v1::{self, ResponseHeader, report_response::Outcome as Wire},
};

use crate::api::{
    base::CallError,
    methods::{Backend, Execution, Method},
};

use super::{token_ahead::TokenSource, validate};

#[derive(Debug)]
pub(in crate::api) struct Report;

impl Method for Report {
    type Request = v1::ReportRequest;
    type Response = v1::ReportResponse;
    type Validated = Sequencer;

    fn validate(request: &Self::Request) -> Result<Sequencer, Failure> {
        validate::report(request)
    }

    async fn answer_locally(
        backend: &Backend,
        sequencer: &Sequencer,
        _deadline: Instant,
    ) -> Result<Option<Self::Response>, Failure> {
        Ok(backend.final_report_response(sequencer))
    }

    async fn execute(
        backend: &Backend,
        sequencer: &Sequencer,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        if let Some(known) = backend.final_report_response(sequencer) {
            return Ok(known);
        }
        // A node that is behind, or a deposed leader, must not raise an alarm.
        backend.node.read_barrier(deadline).await?;
        let token_status = backend
            .token_status(sequencer)
            .ok_or(CallError::NotLeader(None))?;
        let last_token = token_status.last_token;
        let outcome = if token_status.is_covered {
            Wire::Fine(v1::FineToken { last_token })
        } else {
            Wire::Ahead(backend.ahead_token(sequencer, last_token, TokenSource::Report))
        };
        Ok(response(backend.node.header(token_status.applied), outcome))
    }
}

fn response(header: ResponseHeader, outcome: Wire) -> v1::ReportResponse {
    v1::ReportResponse {
        header: Some(header),
        outcome: Some(outcome),
    }
}

struct TokenStatus {
    is_covered: bool,
    last_token: u64,
    applied: u64,
}

impl Backend {
    /// Tokens only increase: one that is accounted for here stays so on every node.
    fn final_report_response(&self, sequencer: &Sequencer) -> Option<v1::ReportResponse> {
        if let Some(foreign) = validate::foreign(&sequencer.issuer, self.node.issuer()) {
            let header = self.node.current_header();
            return Some(response(header, Wire::Foreign(foreign)));
        }
        match self.token_status(sequencer) {
            Some(TokenStatus {
                is_covered: true,
                last_token,
                applied,
            }) => {
                let fine = Wire::Fine(v1::FineToken { last_token });
                Some(response(self.node.header(applied), fine))
            }
            _ => None,
        }
    }

    fn token_status(&self, sequencer: &Sequencer) -> Option<TokenStatus> {
        self.node.read_applied(|replica: &Replica| {
            let machine = replica.machine();
            TokenStatus {
                is_covered: machine.accounts_for(sequencer.token),
                last_token: machine.last_token().map_or(0, |token| token.get()),
                applied: machine.applied().index,
            }
        })
    }
}
