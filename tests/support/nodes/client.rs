//! Calls to one node through the generated gRPC client. The client library would hide errors by its retries.

use std::{net::SocketAddr, time::Duration};

use fencepost_proto::v1::{
    AcquireRequest, AcquireResponse, AdmitRequest, AdmitResponse, BeginRevocationRequest,
    BeginRevocationResponse, FinalizeRequest, FinalizeResponse, InspectRequest, InspectResponse,
    ListRequest, ListResponse, ReleaseRequest, ReleaseResponse, RenewItem, RenewRequest,
    RenewResponse, ResumeRequest, ResumeResponse, RevokeRequest, RevokeResponse, StatusRequest,
    StatusResponse, TransferLeaderRequest, WatchRequest, WatchResponse, WithdrawRequest,
    WithdrawResponse, cluster_client::ClusterClient, guard_client::GuardClient,
    issuer_client::IssuerClient, tickets_client::TicketsClient,
};
use fencepost_tls::ClientTls;
use tonic::{
    Request, Status, Streaming,
    transport::{Channel, Endpoint},
};

/// A lazy connection to one node. Cloning is cheap.
#[derive(Clone)]
pub struct NodeClient {
    pub address: SocketAddr,
    channel: Channel,
    /// The deadline of each call.
    deadline: Duration,
}

impl NodeClient {
    pub fn new(address: SocketAddr, deadline: Duration) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        let channel = endpoint.connect_timeout(deadline).connect_lazy();
        Self::with_channel(address, deadline, channel)
    }

    pub fn with_channel(address: SocketAddr, deadline: Duration, channel: Channel) -> Self {
        Self {
            address,
            channel,
            deadline,
        }
    }

    pub fn with_tls(address: SocketAddr, deadline: Duration, tls: &ClientTls) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        Self::with_channel(address, deadline, tls.connect_lazy(endpoint, deadline))
    }

    /// Sends the deadline to the node and also enforces it here, because a stopped node does not respond.
    async fn call<A, R>(
        &self,
        message: A,
        call: impl AsyncFnOnce(Request<A>) -> Result<tonic::Response<R>, Status>,
    ) -> Result<R, Status> {
        let mut request = Request::new(message);
        request.set_timeout(self.deadline);
        match tokio::time::timeout(self.deadline, call(request)).await {
            Ok(response) => response.map(tonic::Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded(
                "no response before the client's deadline",
            )),
        }
    }

    fn issuer(&self) -> IssuerClient<Channel> {
        IssuerClient::new(self.channel.clone())
    }

    pub async fn acquire(&self, message: AcquireRequest) -> Result<AcquireResponse, Status> {
        self.call(message, async |request| {
            self.issuer().acquire(request).await
        })
        .await
    }

    pub async fn resume(&self, message: ResumeRequest) -> Result<ResumeResponse, Status> {
        let mut tickets = TicketsClient::new(self.channel.clone());
        self.call(message, async |request| tickets.resume(request).await)
            .await
    }

    /// The same connection with another deadline.
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self {
            address: self.address,
            channel: self.channel.clone(),
            deadline,
        }
    }

    pub async fn withdraw(&self, message: WithdrawRequest) -> Result<WithdrawResponse, Status> {
        self.call(message, async |request| {
            self.issuer().withdraw(request).await
        })
        .await
    }

    /// Opens a watch. The deadline applies only to the opening.
    pub async fn watch(&self, message: WatchRequest) -> Result<Streaming<WatchResponse>, Status> {
        let mut issuer = self.issuer();
        match tokio::time::timeout(self.deadline, issuer.watch(message)).await {
            Ok(response) => response.map(tonic::Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded(
                "no stream before the client's deadline",
            )),
        }
    }

    pub async fn renew(&self, item: RenewItem) -> Result<RenewResponse, Status> {
        let message = RenewRequest { items: vec![item] };
        self.call(message, async |request| self.issuer().renew(request).await)
            .await
    }

    /// Sends many renewals in one message.
    pub async fn renew_all(&self, items: Vec<RenewItem>) -> Result<RenewResponse, Status> {
        self.call(RenewRequest { items }, async |request| {
            self.issuer().renew(request).await
        })
        .await
    }

    pub async fn release(&self, message: ReleaseRequest) -> Result<ReleaseResponse, Status> {
        self.call(message, async |request| {
            self.issuer().release(request).await
        })
        .await
    }

    pub async fn admit(&self, message: AdmitRequest) -> Result<AdmitResponse, Status> {
        let mut guard = GuardClient::new(self.channel.clone());
        self.call(message, async |request| guard.admit(request).await)
            .await
    }

    pub async fn revoke(&self, message: RevokeRequest) -> Result<RevokeResponse, Status> {
        let mut cluster = ClusterClient::new(self.channel.clone());
        self.call(message, async |request| cluster.revoke(request).await)
            .await
    }

    pub async fn begin_revocation(
        &self,
        resource: &str,
        token: u64,
    ) -> Result<BeginRevocationResponse, Status> {
        let mut cluster = ClusterClient::new(self.channel.clone());
        let message = BeginRevocationRequest {
            resource: resource.into(),
            token,
            reason: "test".into(),
        };
        self.call(message, async |request| {
            cluster.begin_revocation(request).await
        })
        .await
    }

    pub async fn finalize(&self) -> Result<FinalizeResponse, Status> {
        let mut cluster = ClusterClient::new(self.channel.clone());
        self.call(FinalizeRequest {}, async |request| {
            cluster.finalize(request).await
        })
        .await
    }

    /// Transfers the leadership from this node to another.
    pub async fn transfer_leader(&self, node_id: u64) -> Result<(), Status> {
        let mut cluster = ClusterClient::new(self.channel.clone());
        let message = TransferLeaderRequest { node_id };
        self.call(message, async |request| {
            cluster.transfer_leader(request).await
        })
        .await
        .map(|_| ())
    }

    pub async fn inspect(&self, resource: &str) -> Result<InspectResponse, Status> {
        self.inspect_after(resource, 0).await
    }

    pub async fn inspect_after(
        &self,
        resource: &str,
        after_token: u64,
    ) -> Result<InspectResponse, Status> {
        let message = InspectRequest {
            resource: resource.into(),
            after_token,
            ..InspectRequest::default()
        };
        self.call(message, async |request| {
            self.issuer().inspect(request).await
        })
        .await
    }

    pub async fn list_after(&self, prefix: &str, after_token: u64) -> Result<ListResponse, Status> {
        let message = ListRequest {
            prefix: prefix.into(),
            after_token,
            ..ListRequest::default()
        };
        self.call(message, async |request| self.issuer().list(request).await)
            .await
    }

    /// The position of a holder in the queue (0 if it does not wait), and the length of the queue.
    pub async fn queue_position(&self, resource: &str, holder: &str) -> Result<(u32, u32), Status> {
        let message = InspectRequest {
            resource: resource.into(),
            holder: holder.into(),
            after_token: 0,
        };
        let response = self
            .call(message, async |request| {
                self.issuer().inspect(request).await
            })
            .await?;
        Ok((response.position, response.queue))
    }

    pub async fn status(&self) -> Result<StatusResponse, Status> {
        let mut cluster = ClusterClient::new(self.channel.clone());
        self.call(StatusRequest {}, async |request| {
            cluster.status(request).await
        })
        .await
    }
}
