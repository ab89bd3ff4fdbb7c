//! Reports of open waiting calls reach the leader complete, and the sender learns whether they were recorded.

use std::sync::atomic::Ordering;

use fencepost_core::limits::WAITING_CALLS_MAX;
use fencepost_issuer::RequestKey;
use fencepost_server::{
    peer_v1::{Envelope, VouchRequest, peer_client::PeerClient},
    raft::{OpenCall, ReportOpenCallsError},
};
use fencepost_testing::ports;
use tonic::Code;

use crate::harness::{Cluster, deadline_in_10s};

fn open_calls(count: usize) -> Vec<OpenCall> {
    (0..count)
        .map(|n| OpenCall {
            request: RequestKey::from_bytes((n as u128).to_be_bytes()),
            attempt: u32::try_from(n).unwrap(),
        })
        .collect()
}

#[tokio::test]
async fn all_open_calls_of_a_node_fit_into_one_message() {
    let cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await;
    let follower = &cluster.nodes[&cluster.followers(leader.setup.id)[0]];
    for count in [0, 1, WAITING_CALLS_MAX] {
        let sent = open_calls(count);
        follower
            .raft
            .report_open_calls(&sent, deadline_in_10s())
            .await
            .unwrap();
        assert!(*leader.echo.open_calls.lock().unwrap() == sent, "{count}");
    }
    assert!(follower.echo.open_calls.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_leader_records_its_own_open_calls() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.leader().await;
    leader
        .raft
        .report_open_calls(&open_calls(3), deadline_in_10s())
        .await
        .unwrap();
    assert_eq!(*leader.echo.open_calls.lock().unwrap(), open_calls(3));
    leader.echo.is_recording.store(false, Ordering::Relaxed);
    let refused = leader
        .raft
        .report_open_calls(&open_calls(3), deadline_in_10s())
        .await;
    assert_eq!(refused, Err(ReportOpenCallsError::NotRecorded));
}

#[tokio::test]
async fn open_calls_that_the_leader_did_not_record_are_an_error() {
    let mut cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await.setup.id;
    let followers = cluster.followers(leader);
    let is_recording = &cluster.nodes[&leader].echo.is_recording;
    is_recording.store(false, Ordering::Relaxed);
    let one = open_calls(1);
    let sent = cluster.nodes[&followers[0]]
        .raft
        .report_open_calls(&one, deadline_in_10s());
    assert_eq!(sent.await, Err(ReportOpenCallsError::NotRecorded));

    // Without the third node there is no new leader, so the follower still contacts the dead one.
    cluster.kill(followers[1]);
    let dead_leader = cluster.kill(leader);
    ports::wait_until_free(dead_leader.address.parse().unwrap()).await;
    let sent = cluster.nodes[&followers[0]]
        .raft
        .report_open_calls(&one, deadline_in_10s());
    let unreachable = sent.await;
    assert!(
        matches!(
            unreachable,
            Err(ReportOpenCallsError::Unreachable(_) | ReportOpenCallsError::NoLeader)
        ),
        "{unreachable:?}"
    );
}

#[tokio::test]
async fn open_calls_from_a_non_member_are_refused() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.leader().await;
    let status = leader.status();
    let own = &status.members[0].record;
    let stranger = Envelope {
        cluster_id: status.cluster.unwrap().to_bytes().to_vec().into(),
        sender_id: 7,
        sender_instance: vec![7; 16].into(),
        receiver_id: leader.setup.id,
        receiver_instance: own.instance.to_bytes().to_vec().into(),
        sender_secret: vec![7; 16].into(),
        held: Vec::new(),
        cluster_key: vec![7; 16].into(),
        sender_address: leader.setup.address.clone(),
        ..Envelope::default()
    };
    let foreign = Envelope {
        cluster_id: vec![9; 16].into(),
        ..stranger.clone()
    };
    let address = format!("http://{}", leader.setup.address);
    let mut peer = PeerClient::connect(address).await.unwrap();
    for envelope in [None, Some(foreign), Some(stranger)] {
        let places = vec![1; 20].into();
        let refused = peer
            .vouch(VouchRequest {
                envelope,
                places,
                ..VouchRequest::default()
            })
            .await;
        assert_eq!(refused.unwrap_err().code(), Code::FailedPrecondition);
        assert!(leader.echo.open_calls.lock().unwrap().is_empty());
    }
}
