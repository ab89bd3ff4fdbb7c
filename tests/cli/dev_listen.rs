//! `fencepost dev --listen`, behind one port with another number, as in a container.

use std::net::{TcpListener, TcpStream};

use fencepost::{Client, Options};
use fencepost_testing::{
    binary,
    json_api::JsonConnection,
    ports,
    proxy::Proxy,
    running::Running,
    scratch,
    waiting::{TIMEOUT, eventually},
};

use crate::fake_cluster::assert_says;
use crate::fencepost;

/// A port that is bound to 127.0.0.1 does not accept connections here.
const OUTSIDE: &str = "127.0.0.2";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_mapped_port_serves_all_callers_and_the_others_stay_closed() {
    let (directory, port) = (scratch::in_memory(), ports::free());
    let mut command = binary::fencepost(&["dev", "--listen", &format!("0.0.0.0:{port}"), "--dir"]);
    command.arg(directory.path());
    let mut dev = Running::start(command.args(["--port", &ports::free_for_dev().to_string()]));
    dev.wait_for("is open to the network");
    dev.wait_for("Node 1 is the leader");
    let mapped = Proxy::start(format!("{OUTSIDE}:{port}"));
    let endpoint = mapped.address().to_string();

    let client = Client::connect([&endpoint], Options::default()).unwrap();
    // A stall of the machine can elect another node.
    let status = eventually("node 1 leads", TIMEOUT, async || {
        client.transfer_leader(Some(1)).await.ok()?;
        let status = fencepost(&["status", "--endpoints", &endpoint]).await;
        status.stdout.contains("led by node 1").then_some(status)
    })
    .await;
    assert_says(&status, 0, "3 voting nodes");
    // It can also make node 2 miss the leader's check.
    eventually("node 2 leads", TIMEOUT, async || {
        client.transfer_leader(Some(2)).await.ok()
    })
    .await;
    let _lock = client.hold(&"jobs".parse().unwrap()).await.unwrap();
    assert_eq!(client.leader(), None, "no hint leads away from the port");

    // In Compose, the host is the name of the service.
    let mut json = JsonConnection::open(mapped.address()).await.unwrap();
    let request = "POST /v1/acquire HTTP/1.1\r\nHost: locks:7100\r\nContent-Type: application/json\r\n\
                   Content-Length: 16\r\n\r\n{\"resource\":\"a\"}";
    // An election leaves the outcome unknown, so a repeated request may find the lock held.
    let status = eventually("a node has answered", TIMEOUT, async || {
        json.send(request).await.unwrap();
        Some(json.receive().await.unwrap().status).filter(|status| *status != 503)
    })
    .await;
    assert!([200, 409].contains(&status), "{status}");

    let printed = dev.printed();
    let nodes = printed.lines().filter(|line| line.starts_with("  node "));
    let addresses = nodes.flat_map(str::split_whitespace);
    let is_open: Vec<_> = addresses
        .filter_map(|word| word.strip_prefix("127.0.0.1:"))
        .map(|port| TcpStream::connect(format!("{OUTSIDE}:{port}")).is_ok())
        .collect();
    assert_eq!(is_open[1..], [false; 8], "{printed}");
}

#[tokio::test]
async fn an_unusable_address_is_explained_and_leaves_no_files() {
    let busy = TcpListener::bind("127.0.0.1:0").unwrap();
    let busy = busy.local_addr().unwrap().to_string();
    let directory = scratch::in_memory();
    let start = [
        "dev",
        "--dir",
        directory.path().to_str().unwrap(),
        "--listen",
    ];
    for (arguments, code, text) in [
        (&["0.0.0.0"][..], 2, "IP:PORT"),
        (&["0.0.0.0:0"], 2, "1 to 65535"),
        (&["127.0.0.2:7100", "--tls"], 10, "names only localhost"),
        (&[&busy], 15, "cannot bind --listen"),
    ] {
        assert_says(&fencepost(&[&start, arguments].concat()).await, code, text);
    }
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}
