//! Streams survive a change of leader. They end, with an error, only when their node stops.

use fencepost_proto::v1::pipeline_response::Answer;
use tonic::Code;

use crate::{
    nodes::{Nodes, error_info},
    stream::{Stream, acquire, granted_token, inspect, is_renewed, renew},
};

const TTL: u64 = 60_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_at_a_follower_survives_a_change_of_leader() {
    let mut nodes = Nodes::start(3).await;
    let (leader, follower) = (nodes.leader().await, nodes.follower().await);
    let mut stream = Stream::open(nodes.issuer(follower)).await;
    let token = granted_token(&stream.ask(0, acquire("r", "a", TTL)).await);
    nodes.crash(leader).await;
    // Every request gets a response, even if it is a failure, until one succeeds again.
    let mut id = 0;
    loop {
        id += 1;
        match stream.ask(id, renew("r", "a", token)).await {
            Answer::Failure(failure) => assert!(
                [Code::Unavailable, Code::DeadlineExceeded].contains(&Code::from_i32(failure.code)),
                "{failure:?}"
            ),
            answer => {
                assert!(is_renewed(&answer), "the lease is still live");
                break;
            }
        }
        assert!(id < 100, "no leader for a hundred tries of two seconds");
    }
    let next = granted_token(&stream.ask(0, acquire("s", "a", TTL)).await);
    assert!(next > token);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_ends_its_streams_with_an_error() {
    let mut nodes = Nodes::start(1).await;
    let mut stream = Stream::open(nodes.issuer(0)).await;
    granted_token(&stream.ask(1, acquire("r", "a", TTL)).await);
    stream.send(2, inspect("r"));
    stream.answer(2).await;
    nodes.stop(0).await;
    let end = stream.next().await.unwrap_err();
    let (code, reason, _) = error_info(&end);
    assert_eq!((code, reason.as_str()), (Code::Unavailable, "STOPPING"));
}
