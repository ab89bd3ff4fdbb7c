//! A cluster with a driver, and the calls by which a test observes the cluster and competes with the driver.

use std::{collections::BTreeSet, path::PathBuf, sync::LazyLock, time::Duration};

use fencepost_proto::v1::{
    AcquireRequest, BeginRevocationRequest, Grant, InspectResponse, ListRequest, ReleaseRequest,
    RevokeRequest, acquire_response::Outcome, begin_revocation_response,
    cluster_client::ClusterClient, issuer_client::IssuerClient,
};
use fencepost_testing::{
    history::{
        applied::AppliedLog,
        audit::{AuditEvent, NodeAudit},
    },
    nodes::{Cluster, client::NodeClient, default_binary, observe::HOLDER, pages},
    preload,
    proxy::Proxy,
    stream_proxy::StreamProxy,
    waiting::{TIMEOUT, eventually},
};
use tokio::time::sleep;

use super::{
    commands::{LONG, queue_lock, token, unique},
    driver::Driver,
    language::Language,
    trials::Trial,
};

/// Unoptimized nodes need milliseconds for a call, so faster polling would load the machine.
pub(super) const POLL_PAUSE: Duration = Duration::from_millis(50);

/// Repeats `check`, with [`POLL_PAUSE`], until it returns a value.
pub(super) async fn poll<T>(what: &str, check: impl AsyncFn() -> Option<T>) -> T {
    eventually(what, TIMEOUT, async || {
        let value = check().await;
        if value.is_none() {
            sleep(POLL_PAUSE).await;
        }
        value
    })
    .await
}

pub(super) struct Fixture<B = Cluster> {
    pub(super) driver: Driver,
    pub(super) cluster: B,
    /// The nodes that the test has frozen, killed or isolated. Its own calls avoid them.
    pub(super) failed: BTreeSet<u64>,
}

impl Fixture {
    /// Starts the nodes that are not running yet, and a driver with these endpoints.
    pub(super) async fn new(language: Language, endpoints: &str, mut cluster: Cluster) -> Self {
        cluster.start_and_wait().await;
        Self {
            driver: language.start(endpoints).await,
            cluster,
            failed: BTreeSet::new(),
        }
    }

    pub(super) async fn with_nodes(language: Language, count: u64) -> Self {
        let cluster = Cluster::new(count).await;
        Self::new(language, &cluster.endpoints(), cluster).await
    }

    /// One node, whose tokens are above 2^53.
    pub(super) async fn with_large_tokens(language: Language) -> Self {
        static LIBRARY: LazyLock<PathBuf> =
            LazyLock::new(|| preload::build("far_future", include_str!("far_future.c")));
        let mut cluster = Cluster::new(1).await;
        // A new cluster refuses such a clock, and tokens never follow it. It only lets `raise-floor` reach further.
        cluster.start(1);
        poll("the first floor", async || {
            (cluster.status(1).await?.floor > 0).then_some(())
        })
        .await;
        assert_eq!(cluster.terminate(1).await, 0);
        let mut arguments = vec![
            format!("LD_PRELOAD={}", LIBRARY.display()),
            default_binary(),
        ];
        arguments.extend(cluster.initial_member_args(1));
        cluster.use_binary(1, "env");
        cluster.start_with(1, &arguments);
        poll("the floor is raised", async || {
            let raise = ["raise-floor", "--above", "11000000000000000"];
            let output = cluster.run_command(&raise).await;
            output.status.success().then_some(())
        })
        .await;
        Self::new(language, &cluster.endpoints(), cluster).await
    }

    /// One node, which the driver reaches only through the proxy.
    pub(super) async fn with_proxy(language: Language) -> (Self, Proxy) {
        let mut cluster = Cluster::new(1).await;
        let proxy = Proxy::start(cluster.layout.client_address(1));
        let address = proxy.address().to_string();
        cluster.set_flag("advertise", &address);
        (Self::new(language, &address, cluster).await, proxy)
    }

    /// One node behind a proxy that sees each request as a separate call.
    pub(super) async fn with_single_calls(language: Language) -> (Self, StreamProxy) {
        let mut cluster = Cluster::new(1).await;
        let proxy = StreamProxy::start(cluster.layout.client_address(1)).await;
        let address = proxy.address().to_string();
        cluster.set_flag("advertise", &address);
        let language = language.with_single_calls(true);
        (Self::new(language, &address, cluster).await, proxy)
    }

    pub(super) fn healthy_nodes(&self) -> Vec<u64> {
        let nodes = self.cluster.initial_members();
        nodes.filter(|node| !self.failed.contains(node)).collect()
    }

    /// Repeats a call at a healthy node until it returns a value.
    pub(super) async fn call<T>(
        &self,
        what: &str,
        call: impl AsyncFn(&NodeClient) -> Option<T>,
    ) -> T {
        let node = self.cluster.client(self.healthy_nodes()[0]);
        poll(what, async || call(&node).await).await
    }

    /// Waits until the grant has more than `count` renewals.
    pub(super) async fn wait_for_renewal(&self, resource: &str, count: u64) {
        let renewed = |state: InspectResponse| {
            let grant = state.grant.expect("the lease is renewed before it expires");
            (grant.renewals > count).then_some(())
        };
        self.wait_for(resource, "is renewed", renewed).await;
    }

    /// Waits in the queue, and returns as soon as the test itself is granted the resource.
    pub(super) async fn take_over(&self, resource: &str) {
        let request = AcquireRequest {
            resource: resource.into(),
            holder: HOLDER.into(),
            ttl_ms: 60_000,
            wait_ms: 60_000,
            ..AcquireRequest::default()
        };
        self.call("the lease expires", async |node| {
            let response = node.with_deadline(TIMEOUT).acquire(request.clone()).await;
            matches!(response.ok()?.outcome?, Outcome::Granted(_)).then_some(())
        })
        .await;
    }

    /// Revokes a grant, and lets its holder stop first. Returns whether the revocation is pending.
    pub(super) async fn begin_revocation(&self, resource: &str) -> bool {
        let request = BeginRevocationRequest {
            token: self.wait_for_token(resource).await,
            resource: resource.into(),
            reason: String::new(),
        };
        let begin = async |node: &NodeClient| {
            let address = format!("http://{}", node.address);
            let mut cluster = ClusterClient::connect(address).await.ok()?;
            let response = cluster.begin_revocation(request.clone()).await.ok()?;
            response.into_inner().outcome
        };
        let outcome = self.call("a revocation", begin).await;
        matches!(outcome, begin_revocation_response::Outcome::Pending(_))
    }

    /// The events of a resource in the audit logs.
    pub(super) fn events(&self, resource: &str) -> Vec<AuditEvent> {
        let read = |node| NodeAudit::read(node, &self.cluster.layout.audit_log(node)).unwrap();
        let audits: Vec<_> = self.cluster.initial_members().map(read).collect();
        let events = AppliedLog::merge(&audits).events.into_iter();
        events
            .map(|(_, event)| event)
            .filter(|event| event.resource == resource)
            .collect()
    }

    /// The value of a metric without labels.
    pub(super) async fn metric(&self, node: u64, name: &str) -> u64 {
        let address = self.cluster.layout.http_address(node);
        eventually(name, TIMEOUT, async || {
            let (_, page) = pages::get(address, "/metrics").await.ok()?;
            page.lines()
                .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
        })
        .await
    }
}

/// Where the locks are: in real nodes, or in the [memory](super::memory) of the driver.
pub(super) trait Backend: Sized {
    const ISSUER: &str;

    async fn inspect(fixture: &Fixture<Self>, resource: &str) -> InspectResponse;
    /// The live grants of `resources`, which all begin with `prefix`.
    async fn grants(fixture: &Fixture<Self>, prefix: &str, resources: &[String]) -> Vec<Grant>;
    async fn occupy(fixture: &Fixture<Self>, resource: &str) -> u64;
    async fn vacate(fixture: &Fixture<Self>, resource: &str);
    async fn revoke(fixture: &Fixture<Self>, resource: &str);
    /// Acquires the resource under the name of its holder.
    async fn supersede(fixture: &Fixture<Self>, resource: &str);
    /// The events of a resource, if there is an audit log.
    fn audit(fixture: &Fixture<Self>, resource: &str) -> Option<Vec<AuditEvent>>;
}

impl Backend for Cluster {
    const ISSUER: &str = "fencepost";

    async fn inspect(fixture: &Fixture, resource: &str) -> InspectResponse {
        let inspect = async |node: &NodeClient| node.inspect(resource).await.ok();
        fixture
            .call(&format!("{resource} is inspected"), inspect)
            .await
    }

    async fn grants(fixture: &Fixture, prefix: &str, resources: &[String]) -> Vec<Grant> {
        let request = ListRequest {
            prefix: prefix.into(),
            page_size: 1_000,
            ..ListRequest::default()
        };
        let list = async |node: &NodeClient| {
            let address = format!("http://{}", node.address);
            let mut issuer = IssuerClient::connect(address).await.ok()?;
            issuer.list(request.clone()).await.ok()
        };
        let mut page = fixture.call("a list", list).await.into_inner();
        assert!(page.next_page_token.is_empty(), "{prefix} has more grants");
        page.grants
            .retain(|grant| resources.contains(&grant.resource));
        page.grants
    }

    async fn occupy(fixture: &Fixture, resource: &str) -> u64 {
        let node = fixture.healthy_nodes()[0];
        fixture.cluster.wait_for_grant(node, resource).await
    }

    async fn vacate(fixture: &Fixture, resource: &str) {
        let request = ReleaseRequest {
            resource: resource.into(),
            holder: HOLDER.into(),
            token: fixture.wait_for_token(resource).await,
        };
        let release = async |node: &NodeClient| node.release(request.clone()).await.ok();
        fixture.call("a release", release).await;
    }

    async fn revoke(fixture: &Fixture, resource: &str) {
        let request = RevokeRequest {
            token: fixture.wait_for_token(resource).await,
            resource: resource.into(),
            reason: String::new(),
        };
        let revoke = async |node: &NodeClient| node.revoke(request.clone()).await.ok();
        fixture.call("a revocation", revoke).await;
    }

    async fn supersede(fixture: &Fixture, resource: &str) {
        let request = AcquireRequest {
            resource: resource.into(),
            holder: fixture.wait_for_grant(resource).await.holder,
            ttl_ms: 600_000,
            ..AcquireRequest::default()
        };
        let acquire = async |node: &NodeClient| node.acquire(request.clone()).await.ok();
        fixture.call("a take-over", acquire).await;
    }

    fn audit(fixture: &Fixture, resource: &str) -> Option<Vec<AuditEvent>> {
        Some(fixture.events(resource))
    }
}

impl<B: Backend> Fixture<B> {
    pub(super) async fn inspect(&self, resource: &str) -> InspectResponse {
        B::inspect(self, resource).await
    }

    /// The token of the live grant.
    pub(super) async fn token_of(&self, resource: &str) -> Option<u64> {
        Some(self.inspect(resource).await.grant?.token?.value)
    }

    /// Acquires a resource for the test itself, until [`Self::vacate`].
    pub(super) async fn occupy(&self, resource: &str) -> u64 {
        B::occupy(self, resource).await
    }

    pub(super) async fn vacate(&self, resource: &str) {
        B::vacate(self, resource).await;
    }

    pub(super) async fn revoke(&self, resource: &str) {
        B::revoke(self, resource).await;
    }

    pub(super) async fn supersede(&self, resource: &str) {
        B::supersede(self, resource).await;
    }

    async fn wait_for<T>(
        &self,
        resource: &str,
        what: &str,
        select: impl Fn(InspectResponse) -> Option<T>,
    ) -> T {
        let what = format!("{resource} {what}");
        poll(&what, async || select(self.inspect(resource).await)).await
    }

    pub(super) async fn wait_for_grant(&self, resource: &str) -> Grant {
        self.wait_for(resource, "is granted", |state| state.grant)
            .await
    }

    pub(super) async fn wait_for_token(&self, resource: &str) -> u64 {
        self.wait_for_grant(resource).await.token.unwrap().value
    }

    pub(super) async fn wait_until_free(&self, resource: &str) {
        self.wait_for(resource, "is free", |state| {
            state.grant.is_none().then_some(())
        })
        .await;
    }

    pub(super) async fn wait_for_waiters(&self, resource: &str, count: u32) {
        let what = format!("has {count} waiters");
        self.wait_for(resource, &what, |state| {
            (state.queue == count).then_some(())
        })
        .await;
    }

    /// Returns a new resource that the test occupies and the driver waits for.
    pub(super) async fn enqueue(&self, name: &str) -> String {
        let resource = unique(name);
        self.occupy(&resource).await;
        self.driver.request(&resource, LONG, LONG);
        self.wait_for_waiters(&resource, 1).await;
        resource
    }

    /// Lets `driver` wait for a slot behind `ahead` other waiters, and returns the id of its hold.
    pub(super) async fn enqueue_for_slot(
        &self,
        driver: &Driver,
        name: &str,
        slots: u32,
        ahead: u32,
    ) -> String {
        let id = driver.request_slot(name, slots, LONG, LONG);
        self.wait_for_grant(&queue_lock(name)).await;
        self.wait_for_waiters(&queue_lock(name), ahead).await;
        id
    }

    /// Requires that the driver gets the live grant and has renewed it first if it came from the queue. Then releases
    /// it.
    pub(super) async fn expect_claimed(&self, resource: &str) {
        let held = self.driver.expect(resource, "held").await;
        assert_eq!(token(&held), self.wait_for_token(resource).await);
        // A waiter that has missed its turn starts again, and may find the resource free.
        let last = B::audit(self, resource).map(|mut events| events.pop().unwrap());
        let is_unclaimed = last.is_some_and(|event| event.after_wait == Some(true));
        assert!(!is_unclaimed, "{resource} is held without a renewal");
        self.driver.release_held(resource).await;
    }

    /// Fails if a waiter has left the queue, or has not claimed its grant in time.
    pub(super) fn kept_position(&self, resource: &str) -> Trial {
        B::audit(self, resource)
            .unwrap_or_default()
            .iter()
            .try_for_each(|event| match event.event.as_str() {
                "left" => Err(format!("the waiter lost its position ({})", event.how)),
                "expired" => Err("the waiter did not claim its grant".into()),
                _ => Ok(()),
            })
    }
}
