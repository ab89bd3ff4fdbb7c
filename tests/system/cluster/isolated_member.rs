//! A member that is isolated from the other nodes, while clients can still reach it.

use std::time::{Duration, Instant};

use fencepost::{AcquireOutcome, Client, Options, ReleaseOutcome};
use fencepost_core::{
    grant::Ttl,
    resource::{Holder, ResourceName},
};
use fencepost_testing::{
    nodes::{Cluster, pages},
    proxy::Proxy,
    waiting::{TIMEOUT, eventually},
};

use crate::startup_errors::with_flag;

/// The longest time for an acquire and a release: three seconds, doubled for busy machines.
const CALL_MAX: Duration = Duration::from_secs(6);

/// Starts a cluster whose other nodes reach node 3 only through a proxy. Node 3 is a follower.
async fn cluster_with_proxy() -> (Cluster, Proxy) {
    let mut cluster = Cluster::new(3).await;
    let proxy = Proxy::start(cluster.layout.peer_address(3));
    let others = cluster.layout.peer_list([1, 2]);
    let peers = format!("{others},3={}", proxy.address());
    for node in cluster.initial_members() {
        let arguments = with_flag(cluster.initial_member_args(node), "peers", &peers);
        cluster.start_with(node, &arguments);
    }
    eventually("node 1 or 2 leads", TIMEOUT, async || {
        match cluster.agreed_leader().await? {
            3 => {
                // The transfer may fail so early. It is then repeated.
                let _ = cluster.client(3).transfer_leader(1).await;
                None
            }
            _ => Some(()),
        }
    })
    .await;
    (cluster, proxy)
}

/// etcd#8308, #8673, #11239: clients stayed connected to a member that was isolated from the leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn clients_are_granted_while_a_member_is_isolated() {
    let (cluster, proxy) = cluster_with_proxy().await;
    proxy.pause();
    eventually("node 3 has lost its leader", TIMEOUT, async || {
        let page = pages::get(cluster.layout.http_address(3), "/readyz")
            .await
            .ok()?;
        (page.0 != 200).then_some(())
    })
    .await;
    // Clients start at random endpoints, some of them at node 3.
    let mut longest = Duration::ZERO;
    for number in 0..12 {
        let endpoints = cluster.endpoints();
        let client = Client::connect(endpoints.split(','), Options::default()).unwrap();
        let resource = ResourceName::new(format!("resource-{number}")).unwrap();
        let holder = Holder::new("A").unwrap();
        let start = Instant::now();
        let ttl = Ttl::default();
        let outcome = client.acquire(&resource, &holder, ttl).await.unwrap();
        let AcquireOutcome::Granted(grant) = outcome else {
            panic!("not granted: {outcome:?}");
        };
        let released = client
            .release(&resource, &holder, grant.token.value())
            .await;
        assert_eq!(released.unwrap(), ReleaseOutcome::Released);
        longest = longest.max(start.elapsed());
    }
    println!("the longest acquire and release took {longest:?}");
    assert!(longest < CALL_MAX, "{longest:?}");
    proxy.resume();
    cluster.wait_until_ready().await;
}
