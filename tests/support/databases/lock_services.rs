//! Private etcd and ZooKeeper servers.

use std::{
    fs,
    net::{Ipv4Addr, TcpStream},
    os::unix::net::UnixStream,
    path::Path,
    process::Command,
};

use super::{
    Durability, program,
    server_process::{ServerDirectory, ServerProcess, with_arguments},
};

/// Where Debian's package libzookeeper-java installs the server.
const ZOOKEEPER: &str = "/usr/share/java/zookeeper.jar";

/// Starts etcd and returns it with its endpoint.
pub fn etcd() -> (ServerProcess, String) {
    let etcd = program("etcd", "etcd-server", &["/usr/bin", "/usr/local/bin"]);
    program("etcdctl", "etcd-client", &["/usr/bin", "/usr/local/bin"]);
    let directory = ServerDirectory::new("root", Durability::None);
    // etcd demands a host and a port, and creates a socket with this name in its working directory.
    let (client, peer) = ("unix://localhost:1", "unix://localhost:2");
    let command = with_arguments(
        directory.command(&etcd),
        &[
            "--data-dir=data",
            &format!("--listen-client-urls={client}"),
            &format!("--advertise-client-urls={client}"),
            &format!("--listen-peer-urls={peer}"),
            &format!("--initial-advertise-peer-urls={peer}"),
            &format!("--initial-cluster=default={peer}"),
            "--heartbeat-interval=10",
            "--election-timeout=100",
            "--unsafe-no-fsync",
        ],
    );
    let server = directory.serve(&command, "KILL", |directory| {
        UnixStream::connect(directory.join("localhost:1")).is_ok()
    });
    let endpoint = format!("unix://{}/localhost:1", server.directory().display());
    (server, endpoint)
}

/// Starts ZooKeeper on this port of 127.0.0.1.
pub fn zookeeper(port: u16) -> ServerProcess {
    let java = program(
        "java",
        "default-jre-headless",
        &["/usr/bin", "/usr/local/bin"],
    );
    let kazoo = Command::new("/usr/bin/python3")
        .args(["-c", "import kazoo"])
        .status();
    assert!(
        Path::new(ZOOKEEPER).is_file() && kazoo.is_ok_and(|status| status.success()),
        "ZooKeeper or kazoo is missing; install them (Debian: libzookeeper-java, python3-kazoo)"
    );
    let directory = ServerDirectory::new("root", Durability::None);
    let settings = format!(
        "dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n"
    );
    fs::write(directory.path().join("zoo.cfg"), settings).expect("the directory is ours");
    let arguments = [
        "-XX:TieredStopAtLevel=1",
        "-Xmx128m",
        "-cp",
        ZOOKEEPER,
        "org.apache.zookeeper.server.quorum.QuorumPeerMain",
        "zoo.cfg",
    ];
    let command = with_arguments(directory.command(&java), &arguments);
    directory.serve(&command, "KILL", |directory| {
        let settings = fs::read_to_string(directory.join("zoo.cfg")).unwrap_or_default();
        let port = settings
            .lines()
            .find_map(|line| line.strip_prefix("clientPort="));
        let port = port.and_then(|port| port.parse().ok());
        port.is_some_and(|port: u16| TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok())
    })
}
