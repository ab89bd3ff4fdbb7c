//! `Locks.History`: the live grant of a resource from the state, and earlier ones from the recent events.

use std::time::Instant;

use fencepost_core::resource::ResourceName;
use fencepost_issuer::Replica;
use fencepost_proto::{
    failure::{Failure, Reason},
    v1::{self, grant_record::Start},
};

use crate::{
    api::{
        base::{CallError, validate},
        methods::{
            Backend, Execution, Method,
            issuer::{grant_message, revocation_message},
        },
    },
    clock,
    history::{GrantSearch, GrantStart, PastGrant},
};

/// Limits the work of one call. A step finds a grant, or looks at about 1,000 events.
const STEPS_MAX: usize = 2_000;

/// How many steps run before other tasks get their turn.
const STEPS_PER_YIELD: usize = 8;

#[derive(Debug)]
pub(in crate::api) struct History;

#[derive(Debug)]
pub(in crate::api) struct ValidatedHistory {
    resource: ResourceName,
    page_size: usize,
    /// The log index at which the search continues.
    continue_at: Option<u64>,
    since_ms: u64,
    until_ms: u64,
}

impl Method for History {
    type Request = v1::HistoryRequest;
    type Response = v1::HistoryResponse;
    type Validated = ValidatedHistory;

    fn validate(request: &Self::Request) -> Result<ValidatedHistory, Failure> {
        let parse = |token: &str| token.parse().ok();
        Ok(ValidatedHistory {
            resource: validate::resource("", &request.resource)?,
            page_size: validate::page_size(request.page_size)?,
            continue_at: validate::page_token(&request.page_token, "resource", parse)?,
            since_ms: request.since_unix_ms,
            until_ms: match request.until_unix_ms {
                0 => u64::MAX,
                until_ms => until_ms,
            },
        })
    }

    fn page_size(validated: &Self::Validated) -> usize {
        validated.page_size
    }

    async fn execute(
        backend: &Backend,
        wanted: &ValidatedHistory,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let look =
            |replica: &Replica, now| replica.live_grant(&wanted.resource, now).map(grant_message);
        let (header, live) = backend.node.read_current(deadline, look).await?;
        wait_for_events(backend, header.applied_index, deadline).await?;
        let mut grants = Vec::new();
        let index = match (wanted.continue_at, live) {
            (Some(index), _) => index,
            (None, None) => header.applied_index,
            (None, Some(live)) => {
                let index = live.token.map_or(0, |token| token.index);
                if live.granted_at_unix_ms <= wanted.until_ms {
                    grants.push(live_record(live));
                }
                index
            }
        };
        let next = search(backend, wanted, index, &mut grants).await;
        Ok(v1::HistoryResponse {
            header: Some(header),
            grants,
            next_page_token: next.map(|index| index.to_string()).unwrap_or_default(),
            now_unix_ms: clock::wall_ms(),
            // Read after the search, during which events may have been dropped.
            complete_since_unix_ms: backend.history.complete_since_ms().unwrap_or_default(),
            source_node_id: backend.node.id(),
        })
    }
}

/// The history receives an entry a moment after the state. Without it, a grant that has just ended would be in neither.
async fn wait_for_events(backend: &Backend, index: u64, deadline: Instant) -> Result<(), Failure> {
    let mut status = backend.history.status();
    let applied = status.wait_for(|status| status.applied >= index);
    match tokio::time::timeout_at(deadline.into(), applied).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(Failure::new(
            Reason::Overloaded,
            "the leader has not recorded its newest events in time: retry",
        )),
    }
}

/// Adds the grants that ended at or before `index` to a page. Returns the index at which the next page begins.
async fn search(
    backend: &Backend,
    wanted: &ValidatedHistory,
    mut index: u64,
    page: &mut Vec<v1::GrantRecord>,
) -> Option<u64> {
    for step in 1..=STEPS_MAX {
        match backend.history.search_grant(&wanted.resource, index) {
            GrantSearch::Finished => return None,
            GrantSearch::ContinueAt(older) => index = older,
            GrantSearch::Found(grant) if grant.ended_at_ms < wanted.since_ms => return None,
            GrantSearch::Found(_) if page.len() >= wanted.page_size => break,
            GrantSearch::Found(grant) => {
                index = grant.token.index();
                if !matches!(grant.start, GrantStart::At(at_ms) if at_ms > wanted.until_ms) {
                    page.push(past_record(grant));
                }
            }
        }
        if step.is_multiple_of(STEPS_PER_YIELD) {
            tokio::task::yield_now().await;
        }
    }
    Some(index)
}

fn live_record(grant: v1::Grant) -> v1::GrantRecord {
    v1::GrantRecord {
        holder: grant.holder,
        token: grant.token,
        start: Some(Start::GrantedAtUnixMs(grant.granted_at_unix_ms)),
        end: None,
        pending_revocation: grant.revocation,
    }
}

fn past_record(grant: PastGrant) -> v1::GrantRecord {
    let v1::Revocation { reason, operator } = revocation_message(grant.revocation.as_deref());
    v1::GrantRecord {
        holder: grant.holder.to_string(),
        token: Some(grant.token.into()),
        start: Some(match grant.start {
            GrantStart::At(at_ms) => Start::GrantedAtUnixMs(at_ms),
            GrantStart::Before(at_ms) => Start::GrantedBeforeUnixMs(at_ms),
        }),
        end: Some(v1::GrantEnd {
            at_unix_ms: grant.ended_at_ms,
            how: v1::EndedHow::from(grant.how).into(),
            reason,
            operator,
        }),
        pending_revocation: None,
    }
}
