//! `Guard.HighWater`: returns the mark of a resource, for monitoring.

use fencepost_core::resource::ResourceName;
use fencepost_issuer::Replica;
use fencepost_proto::{failure::Failure, v1};

use crate::api::{
    base::{CallError, validate::resource},
    methods::{Backend, Execution, Method},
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
        backend: &Backend,
        resource: &ResourceName,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let look = |replica: &Replica, _| replica.machine().high_water(resource);
        let (header, mark) = backend.node.read_current(deadline, look).await?;
        Ok(v1::HighWaterResponse {
            header: Some(header),
            mark: mark.map(|token| token.get()),
        })
    }
}
