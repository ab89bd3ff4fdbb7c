//! `RESOURCE_EXHAUSTED` from a proxy, from HTTP/2, and for a probe.

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{nodes::Cluster, stream_proxy::StreamProxy, waiting::wait_until};
use tonic::Status;

use super::{
    commands::{LONG, NO_WAIT},
    fixture::Fixture,
    language::Language,
    trials::meets_deadline,
};

pub(super) async fn throttling(language: Language) {
    let mut cluster = Cluster::new(1).await;
    let proxy = StreamProxy::start(cluster.layout.client_address(1)).await;
    let address = proxy.address().to_string();
    cluster.set_flag("advertise", &address);
    let fixture = Fixture::new(language.with_single_calls(true), &address, cluster).await;
    only_the_refusal_of_a_node_is_final(&fixture, &proxy).await;
    a_refused_probe_cancels_no_waiter(&fixture, &proxy).await;
}

fn of_a_proxy() -> Vec<Option<Status>> {
    vec![None, Some(Status::resource_exhausted("too many requests"))]
}

fn of_a_node(reason: Reason) -> Vec<Option<Status>> {
    vec![Some(Failure::new(reason, "no room").into_status())]
}

async fn only_the_refusal_of_a_node_is_final(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &StreamProxy,
) {
    proxy.throttle("Acquire", of_a_proxy());
    driver.request("throttled", LONG, NO_WAIT);
    driver.expect("throttled", "held").await;
    proxy.throttle("Release", of_a_proxy());
    driver.release_held("throttled").await;
    fixture.wait_until_free("throttled").await;
    assert_eq!(proxy.traffic().throttled, 4);

    proxy.throttle("Acquire", of_a_node(Reason::Limit));
    driver.request("limited", LONG, NO_WAIT);
    driver.expect_error("limited", "failed").await;
}

async fn a_refused_probe_cancels_no_waiter(fixture: &Fixture, proxy: &StreamProxy) {
    meets_deadline("refused probes", async || {
        let resource = fixture.enqueue("awaited").await;
        let before = proxy.traffic();
        // A client has reacted to one refusal before it gets the next.
        let refusals = [
            of_a_node(Reason::Overloaded),
            of_a_proxy(),
            of_a_node(Reason::Overloaded),
        ];
        proxy.throttle("Status", refusals.concat());
        wait_until("the client probes", || {
            proxy.traffic().throttled == before.throttled + 4
        })
        .await;
        let retries = proxy.traffic().single_calls - before.single_calls;
        fixture.vacate(&resource).await;
        fixture.expect_claimed(&resource).await;
        match retries {
            0 => Ok(()),
            _ => Err(format!("the waiter was sent {retries} more times")),
        }
    })
    .await;
}
