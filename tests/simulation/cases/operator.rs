//! Asks one node for a change of the members, once. The library would hide errors by its retries.

use std::time::Duration;

use fencepost_proto::v1::{
    AddNodeRequest, PromoteRequest, RemoveNodeRequest, UpdateNodeRequest,
    cluster_client::ClusterClient, membership_client::MembershipClient,
};
use fencepost_testing::history::calls::CallFailure;
use tonic::{Request, Status, transport::Channel};

use crate::{
    clients::channel,
    control::{CLIENT_PORT, Host, PEER_PORT, address},
    script::Script,
};

pub(super) struct Operator {
    channel: Channel,
    pub(super) deadline: Duration,
}

impl Script {
    pub(super) fn operator_at(&self, host: Host) -> Operator {
        let deadline = Duration::from_secs(10);
        Operator {
            channel: channel(host, CLIENT_PORT, deadline),
            deadline,
        }
    }
}

impl Operator {
    pub(super) async fn add(&self, id: Host, at: Host) -> Result<(), Status> {
        let request = self.request(AddNodeRequest {
            node_id: id.into(),
            peer_address: address(at, PEER_PORT).to_string(),
        });
        self.cluster().add_node(request).await.map(drop)
    }

    pub(super) async fn promote(&self, id: Host) -> Result<(), Status> {
        let request = self.request(PromoteRequest { node_id: id.into() });
        self.cluster().promote(request).await.map(drop)
    }

    pub(super) async fn remove(&self, id: Host) -> Result<(), Status> {
        let request = self.request(RemoveNodeRequest { node_id: id.into() });
        self.cluster().remove_node(request).await.map(drop)
    }

    pub(super) async fn update(&self, id: Host, to: Host) -> Result<(), Status> {
        let request = self.request(UpdateNodeRequest {
            node_id: id.into(),
            peer_address: address(to, PEER_PORT).to_string(),
            old_process_gone: false,
        });
        let mut client = MembershipClient::new(self.channel.clone());
        client.update_node(request).await.map(drop)
    }

    fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel.clone())
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.deadline);
        request
    }
}

/// Requires an error that names this cause, and says that the call had no effect.
#[track_caller]
pub(super) fn assert_refused(result: Result<(), Status>, cause: &str) {
    let failure = CallFailure::from(&result.expect_err(cause));
    assert!(
        failure.has_no_effect && failure.message.contains(cause),
        "{failure:?}"
    );
}
