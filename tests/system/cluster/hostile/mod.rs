//! Hostile callers: small programs that misuse a node. Other clients must not be affected.
//!
//! To add one, write an `async fn` that takes the [`Target`] and misbehaves until its connection ends, and add it to
//! [`CALLERS`]. It restarts whenever it returns. All callers run at the same time against the leader. They do not test
//! pure load: limit each caller to a tenth of a processor, including the work of the node ([`pause`]).
//!
//! `FENCEPOST_HOSTILE_SECS` sets the duration of the test. `FENCEPOST_HOSTILE` selects callers by a part of their name.

mod floods;
mod http1;
mod limits;
mod memory;

use std::{
    collections::BTreeMap,
    env,
    net::SocketAddr,
    time::{Duration, Instant},
};

use fencepost::{Client, Options};
use fencepost_core::{grant::Ttl, resource::ResourceName};
use fencepost_proto::v1::{
    AcquireRequest, WatchRequest, issuer_client::IssuerClient, watch_request::What,
};
use fencepost_testing::{
    history::{Outcome, recorder::Recorder},
    http_caller::HttpCaller,
    http2::ConnectionResult,
    nodes::{Cluster, client::NodeClient, pages},
    rng::Rng,
    waiting::{TIMEOUT, eventually},
};
use futures_util::future::BoxFuture;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;

use crate::fixture;

#[derive(Clone, Copy)]
pub(crate) struct Target {
    pub(crate) client: SocketAddr,
    /// The client address of another node.
    pub(crate) follower: SocketAddr,
    pub(crate) peer: SocketAddr,
    pub(crate) http: SocketAddr,
}

type HostileCaller = fn(Target) -> BoxFuture<'static, ConnectionResult>;

const CALLERS: &[(&str, HostileCaller)] = &[
    ("pipelines with unread responses", |target| {
        Box::pin(memory::unread_pipelines(target))
    }),
    ("lists with unread responses", |target| {
        Box::pin(memory::unread_lists(target))
    }),
    ("unfinished messages", |target| {
        Box::pin(memory::unfinished_messages(target))
    }),
    ("unfinished messages at the peer port", |target| {
        Box::pin(memory::unfinished_peer_messages(target))
    }),
    ("idle connections", |target| {
        Box::pin(floods::idle_connections(target))
    }),
    ("calls that are reset at once", |target| {
        Box::pin(floods::reset_calls(target))
    }),
    ("withdrawals of unknown requests", |target| {
        Box::pin(floods::withdrawals(target))
    }),
    ("releases of unknown grants", |target| {
        Box::pin(floods::releases(target))
    }),
    ("idle connections to the HTTP port", |target| {
        Box::pin(floods::idle_http_connections(target))
    }),
    ("bursts of abandoned calls", |target| {
        Box::pin(floods::abandoned_calls(target))
    }),
    ("connections with an open call", |target| {
        Box::pin(limits::busy_connections(target))
    }),
    ("connections with an open call at the peer port", |target| {
        Box::pin(limits::busy_peer_connections(target))
    }),
    ("idle pipelines", |target| {
        Box::pin(limits::idle_streams(target))
    }),
    ("as many watches as possible", |target| {
        Box::pin(limits::all_watches(target))
    }),
    ("HTTP/1: slow headers", |target| {
        Box::pin(http1::slow_headers(target))
    }),
    ("HTTP/1: slow bodies", |target| {
        Box::pin(http1::slow_bodies(target))
    }),
    ("HTTP/1: oversized bodies", |target| {
        Box::pin(http1::oversized_bodies(target))
    }),
    ("HTTP/1: endless chunks", |target| {
        Box::pin(http1::endless_chunks(target))
    }),
    ("HTTP/1: idle after a call", |target| {
        Box::pin(http1::idle_keep_alive(target))
    }),
    ("HTTP/1: unread responses", |target| {
        Box::pin(http1::unread_responses(target))
    }),
    ("HTTP/1: many waiters", |target| {
        Box::pin(http1::many_waiters(target))
    }),
];

/// Longer than the TTL. `.ci/run tests_full` runs the callers until they also reach the timeouts of a node.
const DEFAULT_SECS: u64 = 10;

/// The TTL of the holders that must keep their leases.
const TTL: Duration = Duration::from_secs(8);

/// The limit for the peak memory of a node. It is less than docs/limits.md allows for callers and peers, and
/// less than half of what the systemd unit in `deploy/` allows for a node.
const NODE_BYTES_MAX: u64 = 900 << 20;

/// The number of grants with names of the maximum length, so that a page of a list has the maximum size.
const GRANTS: usize = 1_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_callers_do_not_affect_other_clients() {
    let mut cluster = Cluster::new_exclusive(3).await;
    // Low limits, so that the callers reach them.
    cluster.set_flag("max-connections", "400");
    cluster.set_flag("max-watchers", "100");
    let leader = cluster.start_and_wait().await;
    grant_long_names(&cluster.client(leader)).await;
    let follower = cluster
        .initial_members()
        .find(|node| *node != leader)
        .unwrap();
    let client = connect(cluster.layout.client_address(leader));
    let resource = ResourceName::new("ledger").unwrap();
    let ttl = Ttl::from_ms(u64::try_from(TTL.as_millis()).unwrap()).unwrap();
    let held = client.hold(&resource).ttl(ttl).await.unwrap();
    let done = CancellationToken::new();
    let http_holder = hold_over_http(&cluster, [leader, follower], done.clone()).await;
    let mut http_caller = fixture::caller(&cluster, &Recorder::new(), 2, &[leader]);

    let _hostile = start(Target {
        client: cluster.layout.client_address(leader),
        follower: cluster.layout.client_address(follower),
        peer: cluster.layout.peer_address(leader),
        http: cluster.layout.http_address(leader),
    });
    let seconds =
        env::var("FENCEPOST_HOSTILE_SECS").map_or(DEFAULT_SECS, |text| text.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut grants = 0;
    while Instant::now() < end {
        held.check().expect("the holder keeps its lease");
        // A new client with its own connection.
        let other = connect(
            cluster
                .layout
                .client_address([leader, follower][grants % 2]),
        );
        let name = ResourceName::new(format!("other-{grants}")).unwrap();
        let granted = other.hold(&name).await.expect("other clients are granted");
        granted.release().await.unwrap();
        grants += 1;
        lock_over_http(&mut http_caller).await;
        watch(cluster.layout.client_address(leader)).await;
        for node in cluster.initial_members() {
            let address = cluster.layout.http_address(node);
            eventually("/healthz answers", TIMEOUT, async || {
                let (code, _) = pages::get(address, "/healthz").await.ok()?;
                (code == 200).then_some(())
            })
            .await;
        }
    }
    held.check().expect("the holder keeps its lease");
    done.cancel();
    http_holder.await.expect("the HTTP caller keeps its lease");
    println!("{grants} grants to other clients");
    check_peak_memory(&mut cluster);
    // The follower can connect to the peer port of the leader, although hostile callers use up its connections.
    cluster.kill(follower);
    cluster.start(follower);
    cluster.wait_until_ready().await;
    let forwarded = connect(cluster.layout.client_address(follower));
    let name = ResourceName::new("passed-on").unwrap();
    let granted = forwarded.hold(&name).await;
    let _granted = granted.expect("a follower forwards calls");
    held.check().expect("the holder keeps its lease");
}

fn check_peak_memory(cluster: &mut Cluster) {
    let memory: BTreeMap<u64, u64> = cluster
        .initial_members()
        .map(|node| (node, cluster.process(node).status("VmHWM") << 10))
        .collect();
    println!("peak memory by node: {memory:?}");
    for (node, bytes) in memory {
        assert!(
            bytes <= NODE_BYTES_MAX,
            "node {node} used {bytes} bytes, the limit is {NODE_BYTES_MAX}"
        );
    }
}

/// Holds a lock through the JSON API until `done`, with a new connection for each renewal. Like the client library, it
/// leaves a node that does not answer. The task panics if the lease ends.
async fn hold_over_http(
    cluster: &Cluster,
    nodes: [u64; 2],
    done: CancellationToken,
) -> JoinHandle<()> {
    let nodes = nodes.map(|node| cluster.layout.client_address(node));
    let mut caller = HttpCaller::new(1, nodes.into(), TTL / 4, Recorder::new(), Rng::new(0));
    let request = caller.request("deploy", TTL, Duration::ZERO);
    let mut lease = caller.acquire(request, TIMEOUT).await.expect("a grant");
    tokio::spawn(async move {
        while !done.is_cancelled() {
            let valid_until = lease.valid_until;
            let outcome = caller.renew(&mut lease).await;
            assert!(caller.recorder.now() < valid_until, "too late: {outcome:?}");
            if outcome == Outcome::Renewed {
                done.run_until_cancelled(tokio::time::sleep(TTL / 8)).await;
            }
        }
    })
}

async fn lock_over_http(caller: &mut HttpCaller) {
    let request = caller.request("other", 2 * TIMEOUT, Duration::ZERO);
    let lease = caller.acquire(request, TIMEOUT).await;
    let lease = lease.expect("other HTTP callers are granted");
    assert_eq!(caller.release(&lease, TIMEOUT).await, Outcome::Released);
}

/// Starts the selected callers. They run until the set is dropped.
pub(crate) fn start(target: Target) -> JoinSet<()> {
    let selected = env::var("FENCEPOST_HOSTILE").unwrap_or_default();
    let mut running = JoinSet::new();
    for (name, caller) in CALLERS {
        if !name.contains(&selected) {
            continue;
        }
        running.spawn(async move {
            loop {
                let ended = caller(target).await;
                if env::var_os("FENCEPOST_HOSTILE").is_some() {
                    println!("{name}: {ended:?}");
                }
                // Do not retry in a tight loop if the node refuses the caller.
                pause(1_000).await;
            }
        });
    }
    assert!(
        !running.is_empty(),
        "no caller's name contains {selected:?}"
    );
    running
}

/// Limits the load of a caller. All callers together must leave half of two processors free, because an overloaded
/// machine loses leases even without hostile callers.
async fn pause(ms: u64) {
    tokio::time::sleep(Duration::from_millis(3 * ms)).await;
}

/// A client that knows only one node.
fn connect(node: SocketAddr) -> Client {
    // A busy machine may respond slowly. That is not a refusal.
    Client::connect([node.to_string()], Options::default().timeout(TIMEOUT)).unwrap()
}

async fn watch(node: SocketAddr) {
    let watch = eventually("other clients can watch", TIMEOUT, async || {
        let mut issuer = IssuerClient::connect(format!("http://{node}")).await.ok()?;
        let request = WatchRequest {
            what: Some(What::Resource("ledger".into())),
            ..WatchRequest::default()
        };
        issuer.watch(request).await.ok()
    });
    drop(watch.await);
}

async fn grant_long_names(calls: &NodeClient) {
    let mut granted = JoinSet::new();
    for number in 0..GRANTS {
        let calls = calls.with_deadline(TIMEOUT);
        granted.spawn(async move {
            let request = AcquireRequest {
                resource: format!("{number:04}{}", "\u{1f512}".repeat(156)),
                holder: "\u{1f512}".repeat(80),
                ttl_ms: 24 * 60 * 60 * 1_000,
                ..AcquireRequest::default()
            };
            calls.acquire(request).await.unwrap();
        });
    }
    while let Some(done) = granted.join_next().await {
        done.unwrap();
    }
}
