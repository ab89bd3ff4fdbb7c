//! `Locks.ListLocks`: held resources by name, with the lengths of their queues.

use fencepost_issuer::{LiveGrant, Replica};
use fencepost_proto::{failure::Failure, v1};

use crate::{
    api::{
        base::{
            CallError,
            validate::{self, ValidatedList},
        },
        methods::{
            Backend, Execution, Method,
            issuer::{grant_message, list_page},
        },
    },
    clock,
};

#[derive(Debug)]
pub(in crate::api) struct ListLocks;

impl Method for ListLocks {
    type Request = v1::ListLocksRequest;
    type Response = v1::ListLocksResponse;
    type Validated = ValidatedList;

    fn validate(request: &Self::Request) -> Result<ValidatedList, Failure> {
        validate::list_by_name(&request.prefix, request.page_size, &request.page_token)
    }

    fn page_size(validated: &Self::Validated) -> usize {
        validated.page_size
    }

    async fn execute(
        backend: &Backend,
        validated: &ValidatedList,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let look = |replica: &Replica, now| {
            let lock = |live: LiveGrant<'_>| v1::Lock {
                resource: live.grant.resource.to_string(),
                queue: replica.machine().queue_len(&live.grant.resource),
                grant: Some(grant_message(live)),
            };
            list_page(replica, validated, now, lock)
        };
        let (header, (locks, next_page_token)) = backend.node.read_current(deadline, look).await?;
        Ok(v1::ListLocksResponse {
            header: Some(header),
            locks,
            next_page_token,
            now_unix_ms: clock::wall_ms(),
        })
    }
}
