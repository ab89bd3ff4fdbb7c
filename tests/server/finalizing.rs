//! A new cluster has the newest level. An upgraded one keeps its level until an operator finalizes it.

use fencepost_issuer::Level;
use fencepost_proto::v1::{self, begin_revocation_response::Outcome as Begun};
use fencepost_testing::waiting::wait_until;
use tonic::{Code, Status};

use crate::{
    nodes::{Nodes, acquire, expect_token},
    revocations::{begin, finish, live, send_renewals},
    waiters::LONG_MS,
};

async fn finalize(nodes: &Nodes) -> Result<v1::FinalizeResponse, Status> {
    let mut cluster = nodes.cluster(nodes.follower().await);
    Ok(cluster.finalize(v1::FinalizeRequest {}).await?.into_inner())
}

#[track_caller]
fn assert_refused(status: &Status, text: &str) {
    assert_eq!(status.code(), Code::FailedPrecondition, "{status:?}");
    assert!(status.message().contains(text), "{status:?}");
}

/// The level of the leader's state, and the highest that it supports.
async fn levels(nodes: &Nodes) -> (u32, u32) {
    let status = nodes
        .cluster(nodes.leader().await)
        .status(v1::StatusRequest {})
        .await;
    let status = status.unwrap().into_inner();
    (status.level, status.level_max)
}

async fn restart_as(nodes: &mut Nodes, n: usize, level_max: Level) {
    nodes.stop(n).await;
    nodes.slots[n].level_max = level_max;
    nodes.run(n).await.unwrap();
    nodes.leader().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_is_final_unless_a_founder_is_older() {
    for (oldest, expected) in [(Level::NEWEST, 1), (Level::INITIAL, 0)] {
        let mut nodes = Nodes::prepare(3);
        nodes.slots[2].level_max = oldest;
        let leader = nodes.run_all().await;
        expect_token(&mut nodes.issuer(leader), acquire("r", "a", LONG_MS)).await;
        assert_eq!(levels(&nodes).await.0, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_cluster_waits_for_all_members_and_for_its_operator() {
    let mut nodes = Nodes::prepare(3);
    nodes
        .slots
        .iter_mut()
        .for_each(|slot| slot.level_max = Level::INITIAL);
    let leader = nodes.run_all().await;
    let token = expect_token(&mut nodes.issuer(leader), acquire("r", "a", LONG_MS)).await;
    for n in 0..3 {
        restart_as(&mut nodes, n, Level::NEWEST).await;
    }
    assert_eq!(levels(&nodes).await, (0, 1));
    let leader = nodes.leader().await;
    let refusal = begin(nodes.raw(leader), "r", token).await.unwrap_err();
    assert_refused(
        &refusal,
        "`fencepost cluster finalize`, or revoke with --now",
    );
    send_renewals(nodes.raw(leader), vec![finish("r", "a", token)]).await;
    let grant = live(nodes.raw(leader), "r").await.unwrap();
    assert_eq!((grant.renewals, grant.finished), (1, false));

    let other = nodes.follower().await;
    nodes.stop(other).await;
    assert_refused(&finalize(&nodes).await.unwrap_err(), "does not answer");
    nodes.slots[other].level_max = Level::INITIAL;
    nodes.run(other).await.unwrap();
    let older = format!("node {} runs an older version", other + 1);
    assert_refused(&finalize(&nodes).await.unwrap_err(), &older);
    restart_as(&mut nodes, other, Level::NEWEST).await;

    for already in [false, true] {
        let response = finalize(&nodes).await.unwrap();
        assert_eq!((response.level, response.already), (1, already));
    }
    let state = |n| nodes.node(n).raft().state();
    wait_until("all nodes have the level", || {
        (0..3).all(|n| state(n).level() == Level::NEWEST)
    })
    .await;
    let begun = begin(nodes.raw(other), "r", token).await.unwrap();
    assert!(matches!(begun, Begun::Pending(_)), "{begun:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_final_cluster_adds_no_older_node() {
    let nodes = Nodes::start(1).await;
    expect_token(&mut nodes.issuer(0), acquire("r", "a", LONG_MS)).await;
    let mut blank = Nodes::prepare(1);
    for (name, value) in [
        ("node-id", "2"),
        ("join", "true"),
        ("peers", nodes.flag(0, "peers")),
    ] {
        blank.set(0, name, value);
    }
    let request = v1::AddNodeRequest {
        node_id: 2,
        peer_address: blank.flag(0, "peer-listen").to_owned(),
    };
    blank.slots[0].level_max = Level::INITIAL;
    blank.run(0).await.unwrap();
    let refusal = nodes
        .cluster(0)
        .add_node(request.clone())
        .await
        .unwrap_err();
    assert_refused(&refusal, "is too old");

    blank.stop(0).await;
    blank.slots[0].level_max = Level::NEWEST;
    blank.run(0).await.unwrap();
    nodes.cluster(0).add_node(request).await.unwrap();
}
