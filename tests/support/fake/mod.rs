//! A fake node that follows the script of a test, over a real socket.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fencepost_proto::failure::Failure;
use fencepost_proto::v1::callers_server::CallersServer;
use fencepost_proto::v1::cluster_server::{Cluster, ClusterServer};
use fencepost_proto::v1::guard_server::GuardServer;
use fencepost_proto::v1::issuer_server::{Issuer, IssuerServer};
use fencepost_proto::v1::locks_server::LocksServer;
use fencepost_proto::v1::tickets_server::TicketsServer;
use fencepost_proto::v1::*;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

use self::pipeline::PipelineAnswers;

mod guard;
mod locks;
mod pipeline;
mod tickets;
pub mod watch;

/// What the node does with one call.
pub enum Action {
    /// Sends the usual answer.
    Answer,
    /// Sends the usual answer, marked as repeated.
    Replay,
    /// Reports that another holder has the resource.
    HeldByOther,
    /// Grants the resource after a wait in the queue.
    GrantFromQueue,
    /// Like [`Self::GrantFromQueue`], but the grant is not committed yet, and has this token.
    GrantEarly(u64),
    /// Removes the request from the queue without a grant.
    LeaveQueue(LeftHow),
    /// Keeps the request in the queue until it is withdrawn.
    Wait,
    /// Waits for the signal of the test, and then performs the action.
    After(Arc<Notify>, Box<Action>),
    /// Performs the action after this time, like a node behind a slow link.
    Slow(Duration, Box<Action>),
    /// Reports that the acquired grant, the ticket, or the grant to be renewed or released, has ended.
    Ended(EndedHow),
    /// Reports that the grant to be renewed does not exist.
    UnknownGrant,
    /// Closes the stream of the call without a status. A single call fails as it would behind a proxy.
    CloseStream,
    /// Sends these steps to a watch, and then nothing.
    Watch(Vec<watch::Step>),
    /// Fails with an error of fencepost.
    Fail(Failure),
    /// Fails with a status as a proxy would send it.
    ProxyStatus(Status),
    /// Never answers.
    NoAnswer,
}

/// Selects the action by the name of the call and the number of earlier calls with that name.
type Script = Box<dyn Fn(&'static str, usize) -> Action + Send + Sync>;

/// The state that the node reports, and its script.
pub struct NodeBehavior {
    /// 0 means that the node is not part of a cluster yet.
    pub cluster: u128,
    pub node_id: u64,
    pub role: Role,
    pub applied: u64,
    pub leader: String,
    pub grants: Vec<Grant>,
    pub members: Vec<Member>,
    pub last_log_index: u64,
    pub purged_index: u64,
    /// The number above which the cluster issues its tokens.
    pub floor: u64,
    pub in_touch: bool,
    /// Why the node does not take part in its cluster; empty if it does.
    pub why_no_part: &'static str,
    /// The field of the same name in each header.
    pub congested: bool,
    /// The fields of the same names in the status.
    pub backlog: u64,
    pub level_max: u32,
    pub why_no_grants: &'static str,
    pub faults: Vec<String>,
    pub warnings: Vec<String>,
    /// The duration of a lease after a renewal.
    pub lease_ms: u64,
    /// The node does not support `Pipeline`, like a proxy that passes only single calls.
    pub lacks_pipeline: bool,
    pub script: Script,
}

/// A running node. It stops when it is dropped.
pub struct FakeNode {
    pub address: String,
    node: NodeService,
    task: JoinHandle<()>,
}

#[derive(Clone)]
struct NodeService(Arc<Mutex<NodeState>>);

struct NodeState {
    behavior: NodeBehavior,
    calls: BTreeMap<&'static str, usize>,
    acquires: Vec<AcquireRequest>,
    withdraws: Vec<WithdrawRequest>,
    renews: Vec<RenewRequest>,
    releases: Vec<ReleaseRequest>,
    resumes: Vec<ResumeRequest>,
    withdrawals: BTreeMap<Vec<u8>, Arc<Notify>>,
    watches: Vec<WatchRequest>,
    timeouts: Vec<Option<String>>,
    streams: usize,
    open_streams: usize,
    stream_operations: usize,
}

impl FakeNode {
    /// Starts a node of cluster 1 that names itself as the leader and follows `script`.
    pub async fn start(
        script: impl Fn(&'static str, usize) -> Action + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self::start_on(listener, script)
    }

    /// Starts a node that responds to `call` with `action`, and answers all other calls.
    pub async fn start_with(
        call: &'static str,
        action: impl Fn() -> Action + Send + Sync + 'static,
    ) -> Self {
        Self::start(move |called, _| {
            if called == call {
                action()
            } else {
                Action::Answer
            }
        })
        .await
    }

    pub fn start_on(
        listener: TcpListener,
        script: impl Fn(&'static str, usize) -> Action + Send + Sync + 'static,
    ) -> Self {
        Self::serve(listener, Box::new(script))
    }

    /// Not generic, so that a test binary has one copy of the server, and not one for each script.
    fn serve(listener: TcpListener, script: Script) -> Self {
        let address = listener.local_addr().unwrap().to_string();
        let behavior = NodeBehavior {
            cluster: 1,
            node_id: 1,
            role: Role::Leader,
            applied: 10,
            leader: address.clone(),
            grants: Vec::new(),
            members: Vec::new(),
            last_log_index: 0,
            purged_index: 0,
            floor: 0,
            in_touch: true,
            why_no_part: "",
            congested: false,
            backlog: 0,
            level_max: 0,
            why_no_grants: "",
            faults: Vec::new(),
            warnings: Vec::new(),
            lease_ms: 30_000,
            lacks_pipeline: false,
            script,
        };
        let node = NodeService(Arc::new(Mutex::new(NodeState {
            behavior,
            calls: BTreeMap::new(),
            acquires: Vec::new(),
            withdraws: Vec::new(),
            renews: Vec::new(),
            releases: Vec::new(),
            resumes: Vec::new(),
            withdrawals: BTreeMap::new(),
            watches: Vec::new(),
            timeouts: Vec::new(),
            streams: 0,
            open_streams: 0,
            stream_operations: 0,
        })));
        let server = tonic::transport::Server::builder()
            .add_service(IssuerServer::new(node.clone()))
            .add_service(ClusterServer::new(node.clone()))
            .add_service(GuardServer::new(node.clone()))
            .add_service(LocksServer::new(node.clone()))
            .add_service(CallersServer::new(node.clone()))
            .add_service(TicketsServer::new(node.clone()))
            .serve_with_incoming(TcpListenerStream::new(listener));
        let task = tokio::spawn(async move { server.await.unwrap() });
        Self {
            address,
            node,
            task,
        }
    }

    /// Changes the behavior of the node.
    pub fn configure(&self, change: impl FnOnce(&mut NodeBehavior)) {
        change(&mut self.node.0.lock().unwrap().behavior);
    }

    /// How often `call` has arrived.
    pub fn count(&self, call: &str) -> usize {
        let state = self.node.0.lock().unwrap();
        state.calls.get(call).copied().unwrap_or(0)
    }

    pub fn acquires(&self) -> Vec<AcquireRequest> {
        self.node.0.lock().unwrap().acquires.clone()
    }

    pub fn withdraws(&self) -> Vec<WithdrawRequest> {
        self.node.0.lock().unwrap().withdraws.clone()
    }

    pub fn renews(&self) -> Vec<RenewRequest> {
        self.node.0.lock().unwrap().renews.clone()
    }

    pub fn releases(&self) -> Vec<ReleaseRequest> {
        self.node.0.lock().unwrap().releases.clone()
    }

    pub fn resumes(&self) -> Vec<ResumeRequest> {
        self.node.0.lock().unwrap().resumes.clone()
    }

    pub fn watches(&self) -> Vec<WatchRequest> {
        self.node.0.lock().unwrap().watches.clone()
    }

    /// The number of `Pipeline` streams so far, and the number of open ones.
    pub fn streams(&self) -> (usize, usize) {
        let state = self.node.0.lock().unwrap();
        (state.streams, state.open_streams)
    }

    /// The number of operations that have arrived on streams.
    pub fn stream_operations(&self) -> usize {
        self.node.0.lock().unwrap().stream_operations
    }

    /// The `grpc-timeout` of each call so far, or the timeout of the operation.
    pub fn timeouts(&self) -> Vec<Option<String>> {
        self.node.0.lock().unwrap().timeouts.clone()
    }
}

impl Drop for FakeNode {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl NodeService {
    fn grants(&self, filter: impl Fn(&Grant) -> bool) -> Vec<Grant> {
        let state = self.0.lock().unwrap();
        let grants = state.behavior.grants.iter().filter(|grant| filter(grant));
        grants.cloned().collect()
    }
}

/// A live grant of `holder`.
pub fn grant(resource: &str, holder: &str, value: u64) -> Grant {
    Grant {
        resource: resource.to_owned(),
        holder: holder.to_owned(),
        token: token(value),
        ttl_ms: 30_000,
        remaining_ms: 12_000,
        renewals: 2,
        granted_at_unix_ms: 1_700_000_000_000,
        expires_at_unix_ms: 1_700_000_030_000,
        ..Grant::default()
    }
}

/// An address on which nothing listens: the kernel gives its port to no other test.
pub fn unused_address() -> String {
    format!("127.0.0.1:{}", crate::ports::free())
}

impl NodeService {
    /// Records the call and selects the action. Returns the header and the action if the call is to be
    /// answered.
    async fn record_call<T>(
        &self,
        call: &'static str,
        request: &Request<T>,
    ) -> Result<(ResponseHeader, Action), Status> {
        let (header, action) = {
            let mut state = self.0.lock().unwrap();
            let timeout = request.metadata().get("grpc-timeout");
            let timeout = timeout.map(|value| value.to_str().unwrap().to_owned());
            state.timeouts.push(timeout);
            let count = state.calls.entry(call).or_default();
            let before = *count;
            *count += 1;
            let behavior = &mut state.behavior;
            behavior.applied += 1;
            let header = ResponseHeader {
                cluster_id: match behavior.cluster {
                    0 => String::new(),
                    cluster => format!("{cluster:032x}"),
                },
                issuer: "test".to_owned(),
                applied_index: behavior.applied,
                leader: Some(Leader {
                    node_id: 1,
                    address: behavior.leader.clone(),
                    term: 1,
                }),
                node_id: behavior.node_id,
                why_no_part: behavior.why_no_part.to_owned(),
                congested: behavior.congested,
            };
            (header, (behavior.script)(call, before))
        };
        let action = match action {
            Action::After(signal, action) => {
                signal.notified().await;
                *action
            }
            Action::Slow(delay, action) => {
                tokio::time::sleep(delay).await;
                *action
            }
            action => action,
        };
        match action {
            Action::Fail(failure) => Err(failure.into_status()),
            Action::ProxyStatus(status) => Err(status),
            Action::CloseStream => Err(pipeline::close_stream()),
            Action::NoAnswer => {
                std::future::pending::<()>().await;
                unreachable!("a pending future never ends")
            }
            action => Ok((header, action)),
        }
    }

    /// Is notified when the request `id` is withdrawn.
    fn withdrawal(&self, id: &[u8]) -> Arc<Notify> {
        let mut state = self.0.lock().unwrap();
        Arc::clone(state.withdrawals.entry(id.to_vec()).or_default())
    }
}

pub fn token(value: u64) -> Option<Token> {
    Some(Token {
        value,
        term: 1,
        index: value,
    })
}

fn ended(value: u64, how: EndedHow) -> Ended {
    Ended {
        token: token(value),
        how: how.into(),
    }
}

#[tonic::async_trait]
impl Issuer for NodeService {
    async fn acquire(
        &self,
        request: Request<AcquireRequest>,
    ) -> Result<Response<AcquireResponse>, Status> {
        use acquire_response::Outcome;
        self.0
            .lock()
            .unwrap()
            .acquires
            .push(request.get_ref().clone());
        let (header, action) = self.record_call("acquire", &request).await?;
        let outcome = match action {
            Action::Wait => {
                self.withdrawal(&request.get_ref().request_id)
                    .notified()
                    .await;
                Outcome::Left(Left {
                    how: LeftHow::Withdrawn.into(),
                })
            }
            Action::HeldByOther => Outcome::Held(Held {
                holder: "other".to_owned(),
                token: token(7),
                remaining_ms: 5_000,
                queue: 0,
                replayed: false,
            }),
            Action::LeaveQueue(how) => Outcome::Left(Left { how: how.into() }),
            Action::Ended(how) => Outcome::Ended(ended(7, how)),
            Action::GrantEarly(value) => Outcome::Granted(Granted {
                token: token(value),
                lease_ms: request.get_ref().ttl_ms.min(2_000),
                after_wait: true,
                replayed: true,
                granted_at_unix_ms: 0,
                uncommitted: true,
            }),
            action => Outcome::Granted(Granted {
                token: token(header.applied_index),
                lease_ms: match action {
                    Action::GrantFromQueue => request.get_ref().ttl_ms.min(2_000),
                    _ => request.get_ref().ttl_ms,
                },
                after_wait: matches!(action, Action::GrantFromQueue),
                replayed: matches!(action, Action::Replay),
                ..Granted::default()
            }),
        };
        Ok(Response::new(AcquireResponse {
            header: Some(header),
            outcome: Some(outcome),
        }))
    }

    async fn renew(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<RenewResponse>, Status> {
        use renew_outcome::Outcome;
        let lease_ms = {
            let mut state = self.0.lock().unwrap();
            state.renews.push(request.get_ref().clone());
            state.behavior.lease_ms
        };
        let (header, action) = self.record_call("renew", &request).await?;
        let renewed = |item: &RenewItem| RenewOutcome {
            outcome: Some(match action {
                Action::Ended(how) => Outcome::Ended(ended(item.token, how)),
                Action::UnknownGrant => Outcome::Unknown(Unknown {}),
                _ => Outcome::Renewed(Renewed { lease_ms }),
            }),
        };
        Ok(Response::new(RenewResponse {
            header: Some(header),
            outcomes: request.get_ref().items.iter().map(renewed).collect(),
        }))
    }

    async fn release(
        &self,
        request: Request<ReleaseRequest>,
    ) -> Result<Response<ReleaseResponse>, Status> {
        use release_response::Outcome;
        let token = request.get_ref().token;
        self.0
            .lock()
            .unwrap()
            .releases
            .push(request.get_ref().clone());
        let (header, action) = self.record_call("release", &request).await?;
        Ok(Response::new(ReleaseResponse {
            header: Some(header),
            outcome: Some(match action {
                Action::Ended(how) => Outcome::Ended(ended(token, how)),
                _ => Outcome::Released(Released {}),
            }),
        }))
    }

    async fn inspect(
        &self,
        request: Request<InspectRequest>,
    ) -> Result<Response<InspectResponse>, Status> {
        let (header, _) = self.record_call("inspect", &request).await?;
        Ok(Response::new(InspectResponse {
            header: Some(header),
            grant: self
                .grants(|grant| grant.resource == request.get_ref().resource)
                .pop(),
            ..InspectResponse::default()
        }))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let (header, _) = self.record_call("list", &request).await?;
        Ok(Response::new(ListResponse {
            header: Some(header),
            grants: self.grants(|grant| grant.resource.starts_with(&request.get_ref().prefix)),
            next_page_token: String::new(),
        }))
    }

    async fn withdraw(
        &self,
        request: Request<WithdrawRequest>,
    ) -> Result<Response<WithdrawResponse>, Status> {
        use withdraw_response::Outcome;
        self.0
            .lock()
            .unwrap()
            .withdraws
            .push(request.get_ref().clone());
        let (header, action) = self.record_call("withdraw", &request).await?;
        self.withdrawal(&request.get_ref().request_id).notify_one();
        let left = |how: LeftHow| Outcome::Left(Left { how: how.into() });
        let outcome = match action {
            Action::GrantFromQueue => Outcome::Granted(Granted {
                token: token(header.applied_index),
                lease_ms: 2_000,
                after_wait: true,
                replayed: true,
                ..Granted::default()
            }),
            Action::LeaveQueue(how) => left(how),
            _ => left(LeftHow::Withdrawn),
        };
        Ok(Response::new(WithdrawResponse {
            header: Some(header),
            outcome: Some(outcome),
        }))
    }

    type PipelineStream = PipelineAnswers;

    async fn pipeline(
        &self,
        request: Request<tonic::Streaming<PipelineRequest>>,
    ) -> Result<Response<Self::PipelineStream>, Status> {
        pipeline::serve(self.clone(), request.into_inner()).map(Response::new)
    }

    type WatchStream = watch::WatchEvents;

    async fn watch(
        &self,
        request: Request<WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        watch::serve(self, request).await
    }
}

#[tonic::async_trait]
impl Cluster for NodeService {
    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        let (header, _) = self.record_call("status", &request).await?;
        let state = self.0.lock().unwrap();
        Ok(Response::new(StatusResponse {
            header: Some(header),
            role: state.behavior.role.into(),
            members: state.behavior.members.clone(),
            last_log_index: state.behavior.last_log_index,
            applied_index: state.behavior.last_log_index,
            purged_index: state.behavior.purged_index,
            floor: state.behavior.floor,
            in_touch: state.behavior.in_touch,
            backlog: state.behavior.backlog,
            level_max: state.behavior.level_max,
            why_no_grants: state.behavior.why_no_grants.to_owned(),
            faults: state.behavior.faults.clone(),
            warnings: state.behavior.warnings.clone(),
            ..StatusResponse::default()
        }))
    }

    async fn who_am_i(
        &self,
        request: Request<WhoAmIRequest>,
    ) -> Result<Response<WhoAmIResponse>, Status> {
        let (header, _) = self.record_call("who_am_i", &request).await?;
        Ok(Response::new(WhoAmIResponse {
            header: Some(header),
            ..WhoAmIResponse::default()
        }))
    }

    async fn revoke(
        &self,
        request: Request<RevokeRequest>,
    ) -> Result<Response<RevokeResponse>, Status> {
        let (header, _) = self.record_call("revoke", &request).await?;
        Ok(Response::new(RevokeResponse {
            header: Some(header),
            outcome: Some(revoke_response::Outcome::Revoked(Revoked::default())),
        }))
    }

    async fn begin_revocation(
        &self,
        request: Request<fencepost_proto::v1::BeginRevocationRequest>,
    ) -> Result<Response<fencepost_proto::v1::BeginRevocationResponse>, Status> {
        self.record_call("begin_revocation", &request).await?;
        Err(Status::unimplemented("a fake node only revokes at once"))
    }

    async fn finalize(
        &self,
        request: Request<fencepost_proto::v1::FinalizeRequest>,
    ) -> Result<Response<fencepost_proto::v1::FinalizeResponse>, Status> {
        self.record_call("finalize", &request).await?;
        Err(Status::unimplemented("a fake node cannot finalize"))
    }

    async fn raise_floor(
        &self,
        request: Request<RaiseFloorRequest>,
    ) -> Result<Response<RaiseFloorResponse>, Status> {
        let (header, _) = self.record_call("raise_floor", &request).await?;
        Ok(Response::new(RaiseFloorResponse {
            header: Some(header),
            floor: 1,
        }))
    }

    async fn add_node(
        &self,
        request: Request<AddNodeRequest>,
    ) -> Result<Response<AddNodeResponse>, Status> {
        let (header, _) = self.record_call("add_node", &request).await?;
        Ok(Response::new(AddNodeResponse {
            header: Some(header),
            member: None,
        }))
    }

    async fn promote(
        &self,
        request: Request<PromoteRequest>,
    ) -> Result<Response<PromoteResponse>, Status> {
        let (header, _) = self.record_call("promote", &request).await?;
        Ok(Response::new(PromoteResponse {
            header: Some(header),
        }))
    }

    async fn remove_node(
        &self,
        request: Request<RemoveNodeRequest>,
    ) -> Result<Response<RemoveNodeResponse>, Status> {
        let (header, _) = self.record_call("remove_node", &request).await?;
        Ok(Response::new(RemoveNodeResponse {
            header: Some(header),
        }))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let (header, _) = self.record_call("transfer_leader", &request).await?;
        Ok(Response::new(TransferLeaderResponse {
            leader: header.leader.clone(),
            header: Some(header),
        }))
    }
}

/// A client with this timeout for whole calls. The timeout of an attempt stays at its default of a second: with
/// a shorter one, a busy machine would look like a silent node.
pub fn client(endpoints: &[&str], timeout: Duration) -> fencepost::Client {
    let options = fencepost::Options::default().timeout(timeout);
    fencepost::Client::connect(endpoints, options).unwrap()
}
