//! A cluster of `fencepost serve` processes.

use crate::binary;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use fencepost_testing::ports;
use tempfile::TempDir;
use tokio::process::{Child, Command};

/// Three nodes on loopback; killed when dropped.
pub(crate) struct Cluster {
    directory: TempDir,
    clients: Vec<String>,
    peers: Vec<String>,
    http: Vec<String>,
    nodes: Vec<Option<Child>>,
}

impl Cluster {
    /// Starts three nodes and returns once they have a leader.
    pub(crate) async fn start() -> Self {
        let address = |_| format!("127.0.0.1:{}", ports::free());
        let mut cluster = Self {
            directory: tempfile::tempdir().unwrap(),
            clients: (0..4).map(address).collect(),
            peers: (0..4).map(address).collect(),
            http: (0..4).map(address).collect(),
            nodes: Vec::new(),
        };
        let peers: Vec<_> = (0..3)
            .map(|n| format!("{}={}", n + 1, cluster.peers[n]))
            .collect();
        for number in 0..3 {
            let node = cluster.spawn(number, &["--peers", &peers.join(",")]);
            cluster.nodes.push(Some(node));
        }
        cluster.leader().await;
        cluster
    }

    /// Starts a fourth, empty node. Returns its peer address.
    pub(crate) fn join(&mut self) -> String {
        let members = self.peers[..3].iter().zip(1..);
        let members = members.map(|(address, id)| format!("{id}={address}"));
        let members = members.collect::<Vec<_>>().join(",");
        let node = self.spawn(3, &["--join", "--peers", &members]);
        self.nodes.push(Some(node));
        self.peers[3].clone()
    }

    fn spawn(&self, number: usize, mode: &[&str]) -> Child {
        let id = (number + 1).to_string();
        let mut command = binary();
        command
            .args(["serve", "--node-id", &id, "--listen", &self.clients[number]])
            .args([
                "--peer-listen",
                &self.peers[number],
                "--http-listen",
                &self.http[number],
            ])
            .arg("--data-dir")
            .arg(self.directory.path().join(&id))
            .args(mode)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command.spawn().unwrap()
    }

    /// All client addresses, as `--endpoints` takes them.
    pub(crate) fn endpoints(&self) -> String {
        self.clients[..self.nodes.len()].join(",")
    }

    /// All HTTP addresses, as `bench --metrics` takes them.
    pub(crate) fn metrics(&self) -> String {
        self.http[..self.nodes.len()].join(",")
    }

    /// A shell with this `fencepost` and this cluster, which stops at the first failure. The holder has a fixed
    /// name, because by default each shell is another holder.
    pub(crate) fn shell(&self, script: &str) -> Command {
        let ours = Path::new(env!("CARGO_BIN_EXE_fencepost")).parent().unwrap();
        let path = format!("{}:{}", ours.display(), std::env::var("PATH").unwrap());
        let mut command = Command::new("bash");
        command
            .args(["-euo", "pipefail", "-c", script])
            .env("PATH", path)
            .env("FENCEPOST_ENDPOINTS", self.endpoints())
            .env("FENCEPOST_HOLDER", "operator")
            .kill_on_drop(true);
        command
    }

    /// Waits for a leader and returns its index.
    pub(crate) async fn leader(&self) -> usize {
        let wait = async {
            loop {
                let run =
                    crate::fencepost(&["status", "-o", "json", "--endpoints", &self.endpoints()])
                        .await;
                let leader = (run.code == Some(0)).then(|| run.json()["leader"]["address"].clone());
                let address = leader.as_ref().and_then(|leader| leader.as_str());
                let is_leader = |n: &usize| {
                    self.nodes[*n].is_some() && Some(self.clients[*n].as_str()) == address
                };
                if let Some(number) = (0..self.nodes.len()).find(is_leader) {
                    return number;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), wait)
            .await
            .expect("a leader is elected")
    }

    pub(crate) async fn kill(&mut self, number: usize) {
        let mut node = self.nodes[number].take().unwrap();
        node.kill().await.unwrap();
    }

    /// Pauses a node with SIGSTOP. Its connections stay open, but it does not respond.
    pub(crate) async fn pause(&self, number: usize) {
        self.signal(number, "STOP").await;
    }

    /// Resumes a paused node.
    pub(crate) async fn resume(&self, number: usize) {
        self.signal(number, "CONT").await;
    }

    async fn signal(&self, number: usize, signal: &str) {
        let node = self.nodes[number].as_ref().unwrap();
        let pid = node.id().unwrap().to_string();
        let kill = Command::new("kill")
            .args(["-s", signal, &pid])
            .status()
            .await;
        assert!(kill.unwrap().success());
    }
}
