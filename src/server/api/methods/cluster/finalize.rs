//! `Cluster.Finalize`: enables the log commands of this version after an upgrade.

use fencepost_proto::{failure::Failure, v1};

use crate::api::{
    base::{CallError, Priority},
    methods::{Backend, Execution, Method, propose::change_error},
};

#[derive(Debug)]
pub(in crate::api) struct Finalize;

impl Method for Finalize {
    const CHANGES_CLUSTER: bool = true;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::FinalizeRequest;
    type Response = v1::FinalizeResponse;
    type Validated = ();

    fn validate(_request: &Self::Request) -> Result<(), Failure> {
        Ok(())
    }

    async fn execute(
        backend: &Backend,
        (): &(),
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let finalized = backend.node.raft().finalize(deadline).await;
        let finalized = finalized.map_err(change_error)?;
        Ok(v1::FinalizeResponse {
            header: Some(backend.node.current_header()),
            level: finalized.level.get(),
            already: finalized.was_final,
        })
    }
}
