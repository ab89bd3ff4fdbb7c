//! `Issuer.Inspect` and `Issuer.List`: read the state after a read barrier, or after the caller's own grant.

use std::time::Instant;

use fencepost_core::grant::{GrantStage, Revocation};
use fencepost_core::resource::ResourceName;
use fencepost_issuer::{LiveGrant, Replica};
use fencepost_proto::{failure::Failure, v1};

use crate::api::{
    base::{
        CallError,
        validate::{self, ValidatedInspect, ValidatedList},
    },
    methods::{Backend, Execution, Method},
};

use super::remaining_ms;

#[derive(Debug)]
pub(in crate::api) struct Inspect;

impl Method for Inspect {
    type Request = v1::InspectRequest;
    type Response = v1::InspectResponse;
    type Validated = ValidatedInspect;

    fn validate(request: &Self::Request) -> Result<ValidatedInspect, Failure> {
        validate::inspect(request)
    }

    async fn execute(
        backend: &Backend,
        validated: &ValidatedInspect,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let ValidatedInspect {
            resource,
            holder,
            after_token,
        } = validated;
        let look = |replica: &Replica, now| {
            let machine = replica.machine();
            let place = |holder| machine.position(resource, holder);
            v1::InspectResponse {
                header: None,
                grant: replica.live_grant(resource, now).map(grant_message),
                queue: machine.queue_len(resource),
                position: holder.as_ref().and_then(place).unwrap_or_default(),
            }
        };
        let read = backend.node.read_after(*after_token, deadline, look);
        let (header, response) = read.await?;
        Ok(v1::InspectResponse {
            header: Some(header),
            ..response
        })
    }
}

#[derive(Debug)]
pub(in crate::api) struct List;

impl Method for List {
    type Request = v1::ListRequest;
    type Response = v1::ListResponse;
    type Validated = ValidatedList;

    fn validate(request: &Self::Request) -> Result<ValidatedList, Failure> {
        validate::list(request)
    }

    fn page_size(validated: &Self::Validated) -> usize {
        validated.page_size
    }

    async fn execute(
        backend: &Backend,
        validated: &ValidatedList,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let look = |replica: &Replica, now| list_page(replica, validated, now, grant_message);
        let read = backend
            .node
            .read_after(validated.after_token, deadline, look);
        let (header, (grants, next_page_token)) = read.await?;
        Ok(v1::ListResponse {
            header: Some(header),
            grants,
            next_page_token,
        })
    }
}

/// Returns a message for each grant of a page, and the token of the next page.
pub(in crate::api) fn list_page<T>(
    replica: &Replica,
    validated: &ValidatedList,
    now: Instant,
    message: impl Fn(LiveGrant<'_>) -> T,
) -> (Vec<T>, String) {
    let after = validated.after.as_ref().map(ResourceName::as_str);
    let page = replica
        .machine()
        .list(&validated.prefix, after, validated.page_size);
    let next = match page.grants.last() {
        Some(last) if page.more => last.resource.percent_encoded(),
        _ => String::new(),
    };
    let grants = page.grants.into_iter();
    let grants = grants.map(|held| message(replica.with_remaining(held, now)));
    (grants.collect(), next)
}

pub(in crate::api) fn grant_message(holding: LiveGrant<'_>) -> v1::Grant {
    let remaining_ms = remaining_ms(&holding);
    let grant = holding.grant;
    v1::Grant {
        resource: grant.resource.to_string(),
        holder: grant.holder.to_string(),
        token: Some(grant.token.into()),
        ttl_ms: grant.ttl.as_ms(),
        remaining_ms,
        renewals: grant.renewals,
        granted_at_unix_ms: grant.granted_at_ms,
        expires_at_unix_ms: grant.expires_at_ms,
        revocation: (grant.stage == GrantStage::RevocationPending)
            .then(|| revocation_message(holding.revocation)),
        finished: grant.stage == GrantStage::Finished,
    }
}

pub(in crate::api) fn revocation_message(revocation: Option<&Revocation>) -> v1::Revocation {
    let reason = revocation.and_then(|it| it.reason.as_ref());
    let operator = revocation.and_then(|it| it.operator.as_ref());
    v1::Revocation {
        reason: reason.map(ToString::to_string).unwrap_or_default(),
        operator: operator.map(ToString::to_string).unwrap_or_default(),
    }
}
