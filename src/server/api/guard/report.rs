//! `Guard.Report`: a guard reports its highest token, and the issuer checks that it has issued it.

use std::time::Instant;

use fencepost_core::sequencer::Sequencer;
use fencepost_issuer::Replica;
use fencepost_proto::{
    failure::Failure,
    v1::{self, ResponseHeader, report_response::Outcome as Wire},
};

use crate::api::{
    Api,
    method::{CallError, Method},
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

    /// Tokens only increase: one that is accounted for here stays so on every node.
    fn answer_locally(api: &Api, sequencer: &Sequencer) -> Result<Option<Self::Response>, Failure> {
        if let Some(foreign) = validate::foreign(&sequencer.issuer, &api.issuer) {
            let header = api.current_header();
            return Ok(Some(response(header, Wire::Foreign(foreign))));
        }
        Ok(match api.token_status(sequencer) {
            Some(TokenStatus {
                is_covered: true,
                last_token,
                applied,
            }) => {
                let fine = Wire::Fine(v1::FineToken { last_token });
                Some(response(api.header(applied), fine))
            }
            _ => None,
        })
    }

    async fn execute(
        api: &Api,
        sequencer: &Sequencer,
        deadline: Instant,
    ) -> Result<Self::Response, CallError> {
        if let Some(known) = Self::answer_locally(api, sequencer)? {
            return Ok(known);
        }
        // A node that is behind, or a deposed leader, must not raise an alarm.
        api.read_barrier(deadline).await?;
        let token_status = api
            .token_status(sequencer)
            .ok_or(CallError::NotLeader(None))?;
        let last_token = token_status.last_token;
        let outcome = if token_status.is_covered {
            Wire::Fine(v1::FineToken { last_token })
        } else {
            Wire::Ahead(api.ahead_token(sequencer, last_token, TokenSource::Report))
        };
        Ok(response(api.header(token_status.applied), outcome))
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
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

impl Api {
    fn token_status(&self, sequencer: &Sequencer) -> Option<TokenStatus> {
        self.raft.state().read(|replica: &Replica| {
            let machine = replica.machine();
            TokenStatus {
                is_covered: machine.accounts_for(sequencer.token),
                last_token: machine.last_token().map_or(0, |token| token.get()),
                applied: machine.applied().index,
            }
        })
    }
}
