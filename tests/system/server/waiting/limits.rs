//! Requests beyond a limit are refused with the name of the limit, and leave no trace.

use fencepost_core::limits::{
    GRANT_BYTES, GRANTS_BYTES_MAX, WAIT_MS_MAX, WAITERS_MAX, WAITERS_PER_RESOURCE_MAX,
};
use fencepost_proto::v1::{self, acquire_response::Outcome};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use tonic::Code;

use crate::{
    nodes::{Nodes, error_info},
    waiters::{
        PendingAcquire, acquire_and_hold, acquire_with_retries, enqueue, queue_position, retry,
        wait,
    },
};

#[tokio::test(flavor = "multi_thread")]
async fn the_longest_wait_is_accepted_and_a_zero_wait_does_not_wait() {
    let nodes = Nodes::start(1).await;
    acquire_and_hold(&nodes, 0, "first").await;
    let longest = v1::AcquireRequest {
        wait_ms: WAIT_MS_MAX,
        ..wait("a")
    };
    let waits = enqueue(&nodes, 0, longest, 1).await;
    let none = v1::AcquireRequest {
        wait_ms: 0,
        ..wait("b")
    };
    let held = PendingAcquire::start(&nodes, 0, none).outcome().await;
    assert!(matches!(held, Outcome::Held(_)), "{held:?}");
    assert!(!waits.is_finished());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_beyond_the_limit_is_refused_and_no_client_takes_all_places() {
    let _cpu = crate::cpu::reserve().await;
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-in-flight", "10000");
    nodes.run_all().await;
    acquire_and_hold(&nodes, 0, "first").await;
    let mut calls = Vec::new();
    // With one node, a client may have half of the places.
    let share = usize::try_from(WAITERS_PER_RESOURCE_MAX).unwrap() / 2;
    for client in [[127, 0, 0, 2], [127, 0, 0, 3]] {
        let issuers: Vec<_> = (0..4).map(|_| nodes.issuer_from(0, client)).collect();
        let call = |n: usize| {
            let issuer = issuers[n % issuers.len()].clone();
            let call =
                acquire_with_retries(vec![issuer], wait(&format!("waiter {n} of {client:?}")));
            PendingAcquire(tokio::spawn(call))
        };
        for first in (0..share).step_by(256) {
            calls.extend((first..share.min(first + 256)).map(&call));
            eventually("its calls wait", TIMEOUT, async || {
                let (_, queue) = queue_position(&nodes, 0, "nobody").await;
                (usize::try_from(queue).unwrap() == calls.len()).then_some(())
            })
            .await;
        }
        let failed = call(share).result().await.unwrap_err();
        let (code, reason, _) = error_info(&failed);
        assert_eq!((code, reason.as_str()), (Code::ResourceExhausted, "LIMIT"));
        let expected = format!("{share} calls from 127.0.0.{}", client[3]);
        assert!(failed.message().contains(&expected), "{failed:?}");
    }
    eventually("all of them wait", TIMEOUT, async || {
        let (_, queue) = queue_position(&nodes, 0, "nobody").await;
        (queue == WAITERS_PER_RESOURCE_MAX).then_some(())
    })
    .await;
    let status = nodes.cluster(0).status(v1::StatusRequest {}).await;
    let status = status.unwrap().into_inner();
    assert_eq!(status.waiters, u64::from(WAITERS_PER_RESOURCE_MAX));
    assert_eq!(status.waiters_max, u64::from(WAITERS_MAX));
    assert_eq!(status.waiting_calls, status.waiters);
    assert_eq!(status.leases_bytes_max, GRANTS_BYTES_MAX);
    assert!(status.leases_bytes > status.waiters * GRANT_BYTES);
    for request in [wait("one more"), retry(&wait("one more"))] {
        let failed = PendingAcquire::start(&nodes, 0, request)
            .result()
            .await
            .unwrap_err();
        let (code, reason, metadata) = error_info(&failed);
        assert_eq!((code, reason.as_str()), (Code::ResourceExhausted, "LIMIT"));
        assert_eq!(metadata["effect"], "none");
        let limit = WAITERS_PER_RESOURCE_MAX.to_string();
        assert!(failed.message().contains(&limit), "{failed:?}");
    }
    assert_eq!(queue_position(&nodes, 0, "one more").await.0, 0);
    assert!(!calls.iter().any(PendingAcquire::is_finished));
}
