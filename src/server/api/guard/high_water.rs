//! `Guard.HighWater`: returns the mark of a resource, for monitoring.

use std::time::Instant;

use fencepost_core::resource::ResourceName;
use fencepost_issuer::Replica;
use fencepost_proto::{
    failure::Failure,
    v1::{self, ResponseHeader},
};

use crate::api::{
    Api,
    method::{CallError, Method},
    validate::resource,
};

#[derive(Debug)]
pub(in crate::api) struct HighWater;

impl Method for HighWater {
    type Request = v1::HighWaterRequest;
    type Response = v1::HighWaterResponse;
    type Validated = ResourceName;

    fn validate(request: &Self::Request) -> Result<ResourceName, Failure> {
        resource("", &request.resource)
    }

    async fn execute(
        api: &Api,
        resource: &ResourceName,
        deadline: Instant,
    ) -> Result<Self::Response, CallError> {
        api.read_barrier(deadline).await?;
        let look = |replica: &Replica| {
            let machine = replica.machine();
            (machine.high_water(resource), machine.applied().index)
        };
        let (mark, applied) = api.raft.state().read(look).unwrap_or_default();
        Ok(v1::HighWaterResponse {
            header: Some(api.header(applied)),
            mark: mark.map(|token| token.get()),
        })
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}
