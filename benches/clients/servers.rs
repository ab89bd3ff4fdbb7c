//! Three nodes of fencepost and of etcd. Both sync their data to the disk of `TMPDIR`.

use std::process::Command;

use fencepost_testing::{
    nodes::{Cluster, layout::Layout, pages},
    process::Process,
    scratch,
    waiting::{TIMEOUT, eventually},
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

pub(crate) struct Etcd {
    _members: [Process; 3],
    layout: Layout,
}

impl Etcd {
    pub(crate) fn start() -> Self {
        let layout = Layout::new(None, scratch::on_disk());
        let peers = NODES.map(|node| format!("{node}=http://{}", layout.peer_address(node)));
        let members = NODES.map(|node| {
            let (client, peer) = (layout.client_address(node), layout.peer_address(node));
            let mut command = Command::new("etcd");
            command.args([
                format!("--name={node}"),
                format!("--data-dir={}", layout.data_dir(node).display()),
                format!("--listen-client-urls=http://{client}"),
                format!("--advertise-client-urls=http://{client}"),
                format!("--listen-peer-urls=http://{peer}"),
                format!("--initial-advertise-peer-urls=http://{peer}"),
                format!("--initial-cluster={}", peers.join(",")),
            ]);
            Process::with_log(&mut command, &layout.log_file(node))
        });
        Self {
            _members: members,
            layout,
        }
    }

    pub(crate) fn endpoints(&self) -> String {
        NODES
            .map(|node| self.layout.client_address(node).to_string())
            .join(",")
    }

    pub(crate) async fn wait_for_leader(&self) {
        eventually("etcd has a leader", TIMEOUT, async || {
            for address in NODES.map(|node| self.layout.client_address(node)) {
                let (_, metrics) = pages::get(address, "/metrics").await.ok()?;
                if metrics
                    .lines()
                    .any(|line| line == "etcd_server_is_leader 1")
                {
                    return Some(());
                }
            }
            None
        })
        .await;
    }
}
