//! The current index of the cluster, after which a watch "from now on" starts.

use fencepost_proto::{failure::Failure, v1};

use crate::api::{
    base::CallError,
    methods::{Backend, Execution, Method},
};

/// A watch that another node forwards to the leader. The response is one progress mark behind a read
/// barrier, so everything that was acknowledged before the call is at or before it. The other node takes
/// the events from its own log.
#[derive(Debug)]
pub(in crate::api) struct CurrentIndex;

impl Method for CurrentIndex {
    type Request = v1::WatchRequest;
    type Response = v1::WatchResponse;
    type Validated = ();

    fn validate(_: &Self::Request) -> Result<(), Failure> {
        Ok(())
    }

    async fn execute(
        backend: &Backend,
        (): &(),
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        backend.node.read_barrier(deadline).await?;
        let header = backend.node.current_header();
        Ok(v1::WatchResponse {
            cursor: Some(v1::Cursor {
                cluster_id: header.cluster_id.clone(),
                index: header.applied_index,
            }),
            header: Some(header),
            events: Vec::new(),
        })
    }
}
