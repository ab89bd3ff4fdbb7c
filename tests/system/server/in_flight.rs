//! Many operations at once: waits, callers that do not read, request ids, and the limits of a stream.

use std::time::Duration;

use fencepost_proto::v1::{self, issuer_client::IssuerClient, pipeline_request::Operation};
use fencepost_testing::waiting::{TIMEOUT, eventually};

use crate::{
    nodes::{Nodes, assert_invalid},
    stream::{
        Stream, acquire, failure_info, granted_token, inspect, is_released, is_renewed, release,
        renew,
    },
};

const TTL: u64 = 60_000;

fn wait(resource: &str, holder: &str) -> Operation {
    Operation::Acquire(v1::AcquireRequest {
        wait_ms: TTL,
        ..crate::nodes::acquire(resource, holder, TTL)
    })
}

async fn waiting_calls(nodes: &Nodes) -> u64 {
    let status = nodes.cluster(0).status(v1::StatusRequest {}).await;
    status.unwrap().into_inner().waiting_calls
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_waits_do_not_block_a_renewal_and_are_granted_in_order() {
    let mut nodes = Nodes::prepare(1);
    // The limit on operations is below the number of waits, which must not count as operations.
    nodes.set(0, "max-pipelined", "16");
    nodes.run_all().await;
    let mut stream = Stream::open(nodes.issuer(0)).await;
    let mut token = granted_token(&stream.ask(0, acquire("r", "first", TTL)).await);
    for id in 1..=1_000 {
        stream.send(id, wait("r", &format!("h{id}")));
    }
    eventually("all of them wait", TIMEOUT, async || {
        (waiting_calls(&nodes).await == 1_000).then_some(())
    })
    .await;
    assert!(is_renewed(
        &stream.ask(2_000, renew("r", "first", token)).await
    ));
    assert!(is_released(
        &stream.ask(2_001, release("r", "first", token)).await
    ));
    // In the order in which they were sent, because a stream is read in order.
    for id in 1..=20 {
        let next = granted_token(&stream.answer(id).await);
        assert!(next > token);
        token = next;
        let release = release("r", &format!("h{id}"), token);
        assert!(is_released(&stream.ask(2_000, release).await));
    }
    drop(stream);
    eventually("the others are gone with the stream", TIMEOUT, async || {
        (waiting_calls(&nodes).await == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_in_flight_is_refused_and_can_be_used_again_after_its_response() {
    let nodes = Nodes::start(1).await;
    let mut stream = Stream::open(nodes.issuer(0)).await;
    let token = granted_token(&stream.ask(1, acquire("r", "a", TTL)).await);
    stream.send(7, wait("r", "b"));
    eventually("it waits", TIMEOUT, async || {
        (waiting_calls(&nodes).await == 1).then_some(())
    })
    .await;
    assert_invalid(&failure_info(stream.ask(7, inspect("r")).await), "id");
    stream.send(1, release("r", "a", token));
    assert!(is_released(&stream.answer(1).await));
    let next = granted_token(&stream.answer(7).await);
    assert!(is_renewed(&stream.ask(7, renew("r", "b", next)).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_does_not_read_blocks_only_itself() {
    const SENT: u64 = 20_000;
    let _cpu = crate::cpu::reserve().await;
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-pipelined", "64");
    nodes.run_all().await;
    let address = nodes.flag(0, "listen");
    // The transport has space for a small part of the responses.
    let narrow = tonic::transport::Endpoint::from_shared(format!("http://{address}"))
        .unwrap()
        .initial_stream_window_size(65_535)
        .initial_connection_window_size(65_535);
    let channel = narrow.connect().await.unwrap();
    let mut stalled = Stream::open(IssuerClient::new(channel)).await;
    for id in 0..SENT {
        stalled.send(id, acquire(&format!("{id}"), "a", TTL));
    }
    let mut other = Stream::open(nodes.issuer(0)).await;
    let token = granted_token(&other.ask(1, acquire("r", "b", TTL)).await);
    for _ in 0..200 {
        assert!(is_renewed(&other.ask(2, renew("r", "b", token)).await));
    }
    let status = nodes.cluster(0).status(v1::StatusRequest {}).await;
    let status = status.unwrap().into_inner();
    assert!(
        status.live_leases < SENT,
        "the node stops reading at the limit"
    );
    assert!(status.calls <= 2 * 64, "{}", status.calls);
    for id in 0..SENT {
        granted_token(&stalled.answer(id).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_pings_all_the_time_keeps_its_connection() {
    let nodes = Nodes::start(1).await;
    let address = nodes.flag(0, "listen");
    let pinging = tonic::transport::Endpoint::from_shared(format!("http://{address}"))
        .unwrap()
        .http2_keep_alive_interval(Duration::from_millis(5))
        .keep_alive_while_idle(true);
    let channel = pinging.connect().await.unwrap();
    let mut stream = Stream::open(IssuerClient::new(channel)).await;
    granted_token(&stream.ask(1, acquire("short", "a", 1_000)).await);
    // The stream still works after a second and some hundred pings.
    let grant = stream.ask(2, wait("short", "b")).await;
    granted_token(&grant);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_operation_is_overtaken_by_many_others() {
    const SENT: u64 = 20_000;
    const IN_FLIGHT: u64 = 1_024;
    let _cpu = crate::cpu::reserve().await;
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-pipelined", &IN_FLIGHT.to_string());
    nodes.run_all().await;
    let mut stream = Stream::open(nodes.issuer(0)).await;
    for id in 0..SENT {
        stream.send(id, acquire(&format!("{id}"), "a", TTL));
    }
    for place in 0..SENT {
        let (id, _) = stream.next().await.unwrap().unwrap();
        let passed = place.saturating_sub(id);
        assert!(passed <= 2 * IN_FLIGHT, "{id} was passed by {passed}");
    }
}
