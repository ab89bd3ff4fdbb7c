//! Three servers each of fencepost, etcd and ZooKeeper. All sync their data to the disk of `TMPDIR`.

use std::{fmt::Write as _, fs, net::SocketAddr, path::Path, process::Command};

use fencepost_testing::{
    nodes::{Cluster, layout::Layout, pages},
    process::Process,
    running::PATIENCE,
    scratch,
    waiting::eventually,
};

use crate::{
    ROOT,
    common::{etcd, zookeeper},
    contenders::System,
};

const NODES: [u64; 3] = [1, 2, 3];

pub(crate) async fn start_fencepost() -> Cluster {
    let mut cluster = Cluster::on_disk(3).await;
    for node in NODES {
        start_node(&mut cluster, node);
    }
    cluster.wait_until_ready().await;
    cluster
}

/// Starts a node without the audit log, which only tests turn on by default.
pub(crate) fn start_node(cluster: &mut Cluster, node: u64) {
    let mut arguments = cluster.initial_member_args(node);
    let flag = arguments
        .iter()
        .position(|name| name == "--audit-log")
        .unwrap();
    arguments.drain(flag..=flag + 1);
    cluster.start_with(node, &arguments);
}

/// The servers of one system, for the measurements in which none is killed.
pub(crate) struct Servers {
    system: System,
    pub(crate) process_ids: [u32; 3],
    addresses: [SocketAddr; 3],
    /// Stops the servers of another system, and then removes their data. The [`Cluster`] owns those of fencepost.
    _owned: Option<([Process; 3], Layout)>,
}

impl Servers {
    pub(crate) fn start(system: System, cluster: &mut Cluster) -> Self {
        let command = match system {
            System::Etcd => etcd_command,
            System::ZooKeeper => zookeeper_command,
            System::Fencepost => {
                return Self {
                    system,
                    process_ids: NODES.map(|node| cluster.process(node).child.id()),
                    addresses: NODES.map(|node| cluster.layout.client_address(node)),
                    _owned: None,
                };
            }
        };
        let layout = Layout::new(None, scratch::on_disk());
        let start = |node| Process::with_log(&mut command(&layout, node), &layout.log_file(node));
        let processes = NODES.map(start);
        Self {
            system,
            process_ids: processes.each_ref().map(|process| process.child.id()),
            addresses: NODES.map(|node| layout.client_address(node)),
            _owned: Some((processes, layout)),
        }
    }

    /// Waits for a leader, and returns its address for clients.
    pub(crate) async fn leader(&self, cluster: &Cluster) -> SocketAddr {
        let what = format!("{:?} has a leader", self.system);
        eventually(&what, PATIENCE, async || {
            for (node, address) in NODES.into_iter().zip(self.addresses) {
                let is_leader = match self.system {
                    System::Fencepost => cluster.agreed_leader().await? == node,
                    System::Etcd => is_etcd_leader(address).await?,
                    System::ZooKeeper => zookeeper::is_leader(address).await.ok()?,
                };
                if is_leader {
                    return Some(address);
                }
            }
            None
        })
        .await
    }

    /// Returns the name of another system, with the version that its leader reports.
    pub(crate) async fn version(&self, cluster: &Cluster) -> Option<String> {
        let leader = self.leader(cluster).await;
        let (name, version) = match self.system {
            System::Fencepost => return None,
            System::Etcd => ("etcd", etcd_version(leader).await),
            System::ZooKeeper => ("ZooKeeper", zookeeper::version(leader).await.unwrap()),
        };
        Some(format!("{name} {version}"))
    }
}

/// Also creates the server's directory.
fn etcd_command(layout: &Layout, node: u64) -> Command {
    let index = usize::try_from(node - 1).unwrap();
    let peers = NODES.map(|node| layout.peer_address(node));
    let directory = layout.data_dir(node);
    fs::create_dir_all(&directory).unwrap();
    let mut command = Command::new(etcd::program(Path::new(ROOT)));
    command.args(etcd::arguments(index, &layout.client_address(node), &peers));
    command.current_dir(directory);
    command
}

async fn etcd_version(address: SocketAddr) -> String {
    let (_, page) = pages::get(address, "/version").await.unwrap();
    let versions: serde_json::Value = serde_json::from_str(&page).unwrap();
    versions["etcdserver"].as_str().unwrap().to_owned()
}

async fn is_etcd_leader(address: SocketAddr) -> Option<bool> {
    let (_, metrics) = pages::get(address, "/metrics").await.ok()?;
    Some(metrics.contains("\netcd_server_is_leader 1\n"))
}

/// Also writes the files that the server needs.
fn zookeeper_command(layout: &Layout, node: u64) -> Command {
    let mut settings = zookeeper::SETTINGS.to_owned();
    for node in NODES {
        let (peer, election) = (layout.peer_address(node), layout.http_address(node).port());
        let client = layout.client_address(node);
        writeln!(settings, "server.{node}={peer}:{election};{client}").unwrap();
    }
    let directory = layout.data_dir(node);
    fs::create_dir_all(directory.join("data")).unwrap();
    fs::write(directory.join("data/myid"), node.to_string()).unwrap();
    fs::write(directory.join("zoo.cfg"), settings).unwrap();
    let mut command = Command::new("java");
    command.args(zookeeper::java_arguments(Path::new(ROOT)));
    command.current_dir(directory);
    command
}
