//! A member that sends invalid data stops no other node. Nothing of it is stored.

use std::time::Duration;

use bytes::{BufMut, Bytes};
use fencepost_server::{
    peer_v1::{
        AppendRequest, Ballot, Envelope, LogId, SnapshotHead, SnapshotRequest, VoteRequest,
        peer_client::PeerClient, snapshot_request::Part,
    },
    raft::Status,
};
use fencepost_testing::{
    ports,
    waiting::{TIMEOUT, eventually, wait_until},
};
use futures_util::{StreamExt, stream};
use tonic::{Code, transport::Channel};

use crate::{
    harness::{Cluster, Node, acquire, holds_for, token},
    scripted_peer::{ScriptedPeer, stored},
};

/// A correct envelope of a call between two members.
pub(crate) fn envelope(from: &Node, to: &Node) -> Envelope {
    let (sender, receiver) = (from.status(), to.status());
    let cluster = sender.cluster.unwrap();
    Envelope {
        cluster_id: cluster.to_bytes().to_vec().into(),
        sender_id: sender.node_id,
        sender_instance: sender.instance.to_bytes().to_vec().into(),
        sender_secret: from.secret.to_vec().into(),
        receiver_id: receiver.node_id,
        receiver_instance: receiver.instance.to_bytes().to_vec().into(),
        held: Vec::new(),
        cluster_key: vec![0; 16].into(),
        sender_address: from.setup.address.clone(),
        ..Envelope::default()
    }
}

pub(crate) async fn connect(to: &Node) -> PeerClient<Channel> {
    let address = format!("http://{}", to.setup.address);
    PeerClient::connect(address).await.unwrap()
}

/// The leader, and a follower that gets its calls. Both know the latest grant.
pub(crate) async fn leader_and_follower(cluster: &Cluster) -> (&Node, &Node) {
    token(&cluster.propose(&acquire("before", "a")).await);
    cluster.converge().await;
    let leader = cluster.leader().await;
    let follower = cluster.followers(leader.setup.id)[0];
    (leader, &cluster.nodes[&follower])
}

pub(crate) fn leader_ballot(status: &Status) -> Ballot {
    Ballot {
        term: status.leadership.term,
        node_id: status.node_id,
        committed: true,
    }
}

/// Checks that no node has stopped or changed its term, and that the cluster makes grants.
async fn assert_works(cluster: &Cluster, term: u64) {
    token(&cluster.propose(&acquire("after", "a")).await);
    cluster.converge().await;
    for node in cluster.nodes.values() {
        // A busy machine may cause elections.
        assert!(node.status().leadership.term < term + 1_000);
        let ended = tokio::time::timeout(Duration::ZERO, node.raft.fatal()).await;
        assert!(ended.is_err(), "a node stopped: {ended:?}");
    }
}

#[tokio::test]
async fn a_term_far_above_the_own_one_is_refused() {
    let cluster = Cluster::steady(3).await;
    let (leader, follower) = leader_and_follower(&cluster).await;
    let term = leader.status().leadership.term;
    let mut peer = connect(follower).await;
    for high in [term + (1 << 20) + 1, u64::MAX] {
        let ballot = |committed| Ballot {
            term: high,
            node_id: leader.setup.id,
            committed,
        };
        let last = LogId {
            term: high,
            index: u64::MAX,
        };
        let vote = VoteRequest {
            envelope: Some(envelope(leader, follower)),
            candidate: Some(ballot(false)),
            last: Some(last),
            pre_vote: false,
            transfer: true,
        };
        let refused = peer.vote(vote).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
        let append = AppendRequest {
            envelope: Some(envelope(leader, follower)),
            leader: Some(ballot(true)),
            ..AppendRequest::default()
        };
        let refused = peer.heartbeat(append).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    }
    assert_works(&cluster, term).await;
}

#[tokio::test]
async fn a_late_vote_request_is_not_reported_as_a_loss_of_entries() {
    let cluster = Cluster::steady(3).await;
    let (leader, follower) = leader_and_follower(&cluster).await;
    let peer = connect(leader).await;
    let refusal = async |term| {
        let vote = VoteRequest {
            envelope: Some(envelope(follower, leader)),
            candidate: Some(Ballot {
                term,
                node_id: follower.setup.id,
                committed: false,
            }),
            pre_vote: true,
            ..VoteRequest::default()
        };
        peer.clone().vote(vote).await.err()
    };
    let late = eventually(
        "the leader knows what was acknowledged",
        TIMEOUT,
        async || refusal(0).await,
    )
    .await;
    assert!(late.message().contains("is over"), "{late}");
    // A follower that was cut off sends this one, and then catches up.
    let next = refusal(leader.status().leadership.term + 1).await.unwrap();
    assert!(next.message().contains("is over"), "{next}");
    let new = refusal(leader.status().leadership.term + 100)
        .await
        .unwrap();
    assert!(new.message().contains("lacks entries"), "{new}");
}

/// One entry as it is sent: term, length and payload.
fn entry(term: u64, payload: &[u8]) -> Bytes {
    let mut bytes = Vec::new();
    bytes.put_u64(term);
    bytes.put_u32(u32::try_from(payload.len()).unwrap());
    bytes.put_slice(payload);
    bytes.into()
}

#[tokio::test]
async fn entries_that_cannot_be_applied_are_refused() {
    let cluster = Cluster::steady(3).await;
    let (leader, follower) = leader_and_follower(&cluster).await;
    let status = leader.status();
    let (term, last) = (status.leadership.term, status.committed.unwrap());
    let mut peer = connect(follower).await;
    for entries in [
        entry(term, &[2, 1, 99, 7, 7]),            // an unknown command
        entry(term, &[2]),                         // no command
        entry(term, &[3, 0, 0, 0, 0, 0, 0, 0, 0]), // a membership without voters
        entry(term, &[77]),                        // an unknown kind
        entry(term + 1, &[1]),                     // newer than its leader
        entry(0, &[1]),                            // older than the entry before it
    ] {
        let append = AppendRequest {
            envelope: Some(envelope(leader, follower)),
            leader: Some(leader_ballot(&status)),
            previous: Some(LogId {
                term: last.term,
                index: last.index,
            }),
            committed: None,
            entries: entries.clone(),
            election_rank: None,
            is_outranked: false,
        };
        let stream = stream::iter([append.clone()]);
        let refused = peer.append(stream).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
        let is_unknown = matches!(entries[12..], [77] | [2, 1, 99, ..]);
        assert_eq!(
            refused.message().contains("Another version"),
            is_unknown,
            "{refused}"
        );

        // A later message of a stream gets its answer after the earlier ones.
        let first = AppendRequest {
            entries: Bytes::new(),
            ..append.clone()
        };
        let stream = stream::iter([first, append]);
        let mut replies = peer.append(stream).await.unwrap().into_inner();
        assert!(replies.message().await.unwrap().is_some());
        let refused = replies.message().await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    }
    assert_eq!(follower.status().last_log_index, Some(last.index));
    assert_works(&cluster, term).await;
}

/// openraft can send this when its leader is deposed. The commit belongs to another log, and would cover the entry.
#[tokio::test]
async fn a_commit_of_a_later_leader_commits_no_entry_of_an_earlier_one() {
    let cluster = Cluster::steady(3).await;
    let (leader, follower) = leader_and_follower(&cluster).await;
    let status = leader.status();
    let (term, last) = (status.leadership.term, status.committed.unwrap());
    let append = AppendRequest {
        envelope: Some(envelope(leader, follower)),
        leader: Some(leader_ballot(&status)),
        previous: Some(LogId {
            term: last.term,
            index: last.index,
        }),
        committed: Some(LogId {
            term: term + 1,
            index: last.index + 1,
        }),
        entries: entry(term, &[1]),
        election_rank: None,
        is_outranked: false,
    };
    let mut peer = connect(follower).await;
    let heartbeat = AppendRequest {
        entries: Bytes::new(),
        ..append.clone()
    };
    for refused in [
        peer.append(stream::iter([append])).await.unwrap_err(),
        peer.heartbeat(heartbeat).await.unwrap_err(),
    ] {
        assert!(refused.message().contains("it names term"), "{refused}");
    }
    assert_eq!(follower.status().committed, Some(last));
    assert_works(&cluster, term).await;
}

#[tokio::test]
async fn a_snapshot_that_cannot_be_read_is_refused() {
    let cluster = Cluster::steady(3).await;
    let (leader, follower) = leader_and_follower(&cluster).await;
    let status = leader.status();
    let term = status.leadership.term;
    // The vote is compared with the one that the follower has stored.
    wait_until("it follows the leader", || {
        follower.status().leadership.leader.is_some()
    })
    .await;
    let last = |term: u64, index: u64| {
        let mut header = vec![1, 1];
        header.put_u64(term);
        header.put_u64(index);
        header.put_slice(&[0]);
        header
    };
    // One configuration of one voter, with its record.
    let mut members = vec![0, 0, 0, 1, 0, 0, 0, 1];
    members.put_u64(1);
    members.put_slice(&[0, 0, 0, 1]);
    members.put_u64(1);
    members.put_slice(&[0; 16 + 4 + 4]);
    let mut peer = connect(follower).await;
    for (header, content) in [
        (vec![], &b"state"[..]),
        ([last(term, 1 << 40), vec![0; 8]].concat(), b"state"),
        (
            [last(term + 1, 1 << 40), members.clone()].concat(),
            b"state",
        ),
        ([last(term, 1 << 40), members.clone()].concat(), b"state"),
        ([last(term, 1 << 40), members.clone()].concat(), b""),
    ] {
        let head = SnapshotHead {
            envelope: Some(envelope(leader, follower)),
            leader: Some(leader_ballot(&status)),
            meta: header.into(),
            chunks: 0,
            bytes: content.len() as u64,
        };
        let chunk = Part::Chunk(Bytes::from_static(content));
        let parts = [Part::Head(head), chunk].map(|part| SnapshotRequest { part: Some(part) });
        let refused = match peer.snapshot(stream::iter(parts)).await {
            Err(refused) => refused,
            Ok(replies) => {
                let mut replies = replies.into_inner();
                loop {
                    match replies.message().await {
                        Ok(Some(reply)) => assert_eq!(reply.ballot, None, "it was installed"),
                        Ok(None) => panic!("it was not refused"),
                        Err(refused) => break refused,
                    }
                }
            }
        };
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    }
    assert_works(&cluster, term).await;
}

#[tokio::test]
async fn invalid_replies_are_refused() {
    let mut cluster = Cluster::of(3).await;
    let (leader, _) = leader_and_follower(&cluster).await;
    let leader = leader.setup.id;
    let address = cluster.kill(cluster.followers(leader)[0]).address;
    ports::wait_until_free(address.parse().unwrap()).await;
    let server = ScriptedPeer::start(&address, |requests| {
        let (term, index) = (1, u64::MAX);
        let replies = requests.map(move |_| Ok(stored(Some(LogId { term, index }))));
        replies.boxed()
    });
    let term = cluster.leader().await.status().leadership.term;
    holds_for("no node adopts the term", Duration::from_secs(2), || {
        let mut nodes = cluster.nodes.values();
        nodes.all(|node| node.status().leadership.term < term + 1_000)
    })
    .await;
    assert_works(&cluster, term).await;
    server.abort();
}
