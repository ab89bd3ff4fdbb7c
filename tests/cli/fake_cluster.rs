//! Fake nodes that report each other as the members of one cluster.

use fencepost_proto::v1::{Member, Role};
use fencepost_testing::fake::{Action, FakeNode, unused_address};

use crate::{Run, fencepost};

/// Node 1 leads. At first, all nodes vote, answer the leader, and have its 1,000 log entries.
pub(crate) struct FakeCluster(Vec<FakeNode>);

impl FakeCluster {
    pub(crate) async fn start(size: u64) -> Self {
        let (mut nodes, mut members) = (Vec::new(), Vec::new());
        for node_id in 1..=size {
            let node = FakeNode::start(|_, _| Action::Answer).await;
            members.push(Member {
                node_id,
                voter: true,
                client_address: node.address.clone(),
                ..Member::default()
            });
            nodes.push(node);
        }
        for (node, id) in nodes.iter().zip(1..) {
            node.configure(|node| {
                (node.node_id, node.role, node.last_log_index) = (id, Role::Follower, 1_000);
                node.leader.clone_from(&members[0].client_address);
                node.members.clone_from(&members);
            });
        }
        nodes[0].configure(|leader| {
            leader.role = Role::Leader;
            for member in &mut leader.members {
                (member.matched_index, member.last_contact_ms) = (Some(1_000), Some(0));
            }
        });
        Self(nodes)
    }

    pub(crate) fn node(&self, id: usize) -> &FakeNode {
        &self.0[id - 1]
    }

    /// Changes what the leader reports about a member.
    pub(crate) fn report(&self, id: usize, change: impl FnOnce(&mut Member)) {
        self.node(1)
            .configure(|leader| change(&mut leader.members[id - 1]));
    }

    /// Makes a node advertise an address where nothing listens.
    pub(crate) fn hide(&self, id: usize) {
        let address = unused_address();
        for node in &self.0 {
            node.configure(|node| {
                node.members[id - 1].client_address.clone_from(&address);
                node.leader.clone_from(&node.members[0].client_address);
            });
        }
    }

    /// Makes a node look as if it died a minute ago.
    pub(crate) fn lose(&self, id: usize) {
        self.hide(id);
        self.report(id, |member| member.last_contact_ms = Some(60_000));
    }

    /// Runs a command with the leader as its only endpoint.
    pub(crate) async fn run(&self, command: &str) -> Run {
        self.run_at(1, command).await
    }

    pub(crate) async fn run_at(&self, id: usize, command: &str) -> Run {
        let line = format!("{command} --endpoints {}", self.node(id).address);
        fencepost(&line.split(' ').collect::<Vec<_>>()).await
    }
}

#[track_caller]
pub(crate) fn assert_says(run: &Run, code: i32, text: &str) {
    let printed = format!("{}{}", run.stdout, run.stderr);
    assert_eq!(run.code, Some(code), "{printed}");
    assert!(printed.contains(text), "{printed}");
}
