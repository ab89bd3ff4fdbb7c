//! Clients follow the members of a cluster, unless a proxy, the setting or a certificate forbids it.

use std::{
    fs,
    path::Path,
    process::Command,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use fencepost_testing::{
    nodes::Cluster, proxy::Proxy, stream_proxy::StreamProxy, waiting::wait_until,
};
use fencepost_tls::{NodeTls, Port, PortTls, TlsFiles};
use futures_util::future::join_all;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    commands::{LONG, unique},
    driver::Driver,
    failover::make_leader,
    fixture::poll,
    language::{ALL, Language, start_warm},
    security::run,
};
use crate::node_replacement::{run_command, wait_until_reachable};

const SETTING: &str = "FENCEPOST_FOLLOW_MEMBERS";
const WARNING: &str = "the endpoints are outdated";
/// `fencepost cert node` puts it into each certificate.
const PEER_NAME: &str = "node.fencepost.internal";

/// Replacing nodes takes longer than starting drivers, so all languages share the test.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn holders_and_waiters_outlive_all_machines() {
    let mut cluster = Cluster::start_patient().await;
    let endpoints = cluster.endpoints();
    let drivers = join_all(ALL.map(|language| language.start(&endpoints))).await;
    let mut clients = Vec::new();
    for driver in &drivers {
        let resource = unique("kept");
        driver.hold(&resource, Duration::from_secs(15)).await;
        driver.request_as("waiter", &resource, LONG, LONG);
        clients.push((driver, resource));
    }

    for old in 1..=3 {
        replace(&mut cluster, old, old + 3).await;
        for driver in &drivers {
            driver.wait_for_warning(WARNING).await;
        }
    }
    let node = cluster.client(6);
    let inspect = async |resource: &str| {
        poll("an inspection", async || node.inspect(resource).await.ok()).await
    };
    let survivals = clients.iter().map(async |(driver, resource)| {
        let renewals = async || inspect(resource).await.grant.unwrap().renewals;
        let before = renewals().await;
        poll("a new node gets a renewal", async || {
            (renewals().await > before).then_some(())
        })
        .await;
        driver.release_held(resource).await;
        driver.expect("waiter", "held").await;
        driver.release_held("waiter").await;
        assert_eq!(driver.warnings(WARNING), 1);
    });
    join_all(survivals).await;
}

async fn replace(cluster: &mut Cluster, old: u64, new: u64) {
    let mut arguments = cluster.joining_node_args(new);
    // The value of `--peers`.
    *arguments.last_mut().unwrap() = cluster.layout.peer_list(old..new);
    cluster.start_with(new, &arguments);
    wait_until_reachable(cluster, new).await;
    let staying = cluster.layout.client_address(old + 1).to_string();
    let peer = cluster.layout.peer_address(new);
    for change in [
        format!("add-node {new} {peer}"),
        format!("promote {new}"),
        format!("remove-node {old}"),
    ] {
        let line = format!("cluster {change} --endpoints {staying}");
        run_command(cluster, &line.split(' ').collect::<Vec<_>>()).await;
    }
    cluster.kill(old);
}

/// Starts three nodes. The first two advertise these addresses, and the second one leads.
async fn start_advertising(cluster: &mut Cluster, addresses: [String; 2]) {
    for (node, address) in (1..).zip(addresses) {
        let mut arguments = cluster.initial_member_args(node);
        arguments.extend(["--advertise".into(), address]);
        cluster.start_with(node, &arguments);
    }
    cluster.start_all();
    make_leader(cluster, 2).await;
}

/// Starts a driver, and gives it each reason to read the members: an unknown leader, probes and a failed attempt.
async fn exercise(command: &mut Command, cluster: &Cluster, disconnect: impl Fn()) -> Driver {
    let driver = start_warm(command).await;
    let (resource, node) = (unique("exercised"), cluster.client(2));
    driver.hold(&resource, Duration::from_secs(6)).await;
    driver.request_as("waiter", &resource, LONG, LONG);
    let state = async || node.inspect(&resource).await.ok();
    let before = poll("the waiter waits", async || {
        state().await.filter(|state| state.queue == 1)?.grant
    })
    .await;
    disconnect();
    poll("two more renewals", async || {
        (state().await?.grant?.renewals >= before.renewals + 2).then_some(())
    })
    .await;
    driver
}

pub(super) async fn unused_members(language: Language) {
    let mut cluster = Cluster::patient().await;
    let first = StreamProxy::start(cluster.layout.client_address(1)).await;
    let second = StreamProxy::start(cluster.layout.client_address(2)).await;
    let advertised = [&first, &second].map(|proxy| proxy.address().to_string());
    start_advertising(&mut cluster, advertised.clone()).await;

    let proxy = Proxy::start(cluster.layout.client_address(1));
    let mut behind_proxy = language
        .detecting_proxies()
        .command(&proxy.address().to_string());
    let driver = exercise(&mut behind_proxy, &cluster, || proxy.disconnect()).await;
    let connections = [&first, &second].map(|proxy| proxy.traffic().connections);
    assert_eq!(connections, [0, 0], "the client has bypassed its proxy");
    assert_eq!(driver.warnings(WARNING), 0);
    drop(driver);

    let mut switched_off = language.command(&advertised[0]);
    switched_off.env(SETTING, "false");
    exercise(&mut switched_off, &cluster, || first.reload()).await;
    assert_eq!(second.traffic().connections, 0, "the setting has no effect");

    let driver = exercise(&mut language.command(&advertised[0]), &cluster, || ()).await;
    wait_until("a client that follows calls the other member", || {
        second.traffic().connections > 0
    })
    .await;
    assert_eq!(driver.warnings(WARNING), 0, "no endpoint is outdated");
}

/// The certificate is from the cluster's CA and has the address of the endpoint, but not the advertised one.
pub(super) async fn member_with_a_wrong_certificate(language: Language) {
    let mut cluster = Cluster::patient().await;
    cluster.use_tls();
    let dir = &cluster.layout.dir().to_owned();
    let hash = run(dir, "token --file app.token");
    let access = fs::read_to_string(dir.join("access.toml")).unwrap();
    let app = format!("app = {{ tokens = ['{hash}'], hold = ['*'] }}\n");
    fs::write(dir.join("access.toml"), access + &app).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = cluster.layout.client_address(1).to_string();
    let advertised = [endpoint.clone(), listener.local_addr().unwrap().to_string()];
    let member = Arc::new(Member {
        tls: Mutex::new(open_certificate(dir, "node")),
        connections: AtomicUsize::new(0),
        access_tokens: AtomicUsize::new(0),
    });
    let _task = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&member).accept(listener)));
    start_advertising(&mut cluster, advertised).await;

    let mut command = language.command(&endpoint);
    command
        .env("FENCEPOST_CA", dir.join("ca.pem"))
        .env("FENCEPOST_ACCESS_TOKEN_FILE", dir.join("app.token"));
    let _driver = exercise(&mut command, &cluster, || ()).await;
    let count = |counter: &AtomicUsize| counter.load(Ordering::Relaxed);
    wait_until("the client tries the member", || {
        count(&member.connections) > 0
    })
    .await;
    assert_eq!(count(&member.access_tokens), 0);

    run(dir, "cert node 127.0.0.1 --out right");
    *member.tls.lock().unwrap() = open_certificate(dir, "right");
    wait_until("the client trusts the right certificate", || {
        count(&member.access_tokens) > 0
    })
    .await;
}

fn open_certificate(dir: &Path, name: &str) -> PortTls {
    let [certificate, key] = [".pem", "-key.pem"].map(|end| dir.join(format!("{name}{end}")));
    let files = TlsFiles::new(dir.join("ca.pem")).certificate(certificate, key);
    NodeTls::open(files, PEER_NAME).unwrap().port(Port::Client)
}

/// Stands in for the client port of a member, and answers no call.
struct Member {
    tls: Mutex<PortTls>,
    /// The connections that have ended.
    connections: AtomicUsize,
    access_tokens: AtomicUsize,
}

impl Member {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            let ((stream, _), member) = (listener.accept().await.unwrap(), Arc::clone(&self));
            connections.spawn(async move {
                member.read_calls(stream).await;
                member.connections.fetch_add(1, Ordering::Relaxed);
            });
        }
    }

    async fn read_calls(&self, stream: TcpStream) -> Option<()> {
        let tls = self.tls.lock().unwrap().clone();
        let (stream, _) = tls.accept(stream).await.ok()??;
        let mut calls = h2::server::handshake(stream).await.ok()?;
        loop {
            let (request, _) = calls.accept().await?.ok()?;
            if request.headers().contains_key("authorization") {
                self.access_tokens.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}
