//! The queue in a cluster of real processes. Waiters are granted in order, even if connections, clients
//! and holders fail.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use fencepost_proto::v1::RenewItem;
use fencepost_testing::{
    history::{Outcome, recorder::Recorder},
    nodes::{Cluster, client::NodeClient},
    proxy::Proxy,
    size::short_or_full,
    test_client::{LockRequest, SendResult, TestClient},
    waiting::{TIMEOUT, eventually},
};
use futures_util::future::join_all;
use tokio::task::JoinHandle;

use crate::fixture::{self, SAFETY_CHECKS, verify_history};

const RESOURCE: &str = "ledger";

/// A lease or wait that does not end during a test.
const FOREVER: Duration = Duration::from_secs(600);

fn test_client(cluster: &Cluster, recorder: &Recorder, id: u32) -> TestClient {
    let mut client = fixture::test_client(cluster, recorder, id, Duration::from_secs(5));
    client.attempt_timeout = Some(2 * TIMEOUT);
    client
}

pub(crate) async fn acquire_lock(client: &mut TestClient, request: &mut LockRequest) -> u64 {
    match client.acquire(request, 2 * TIMEOUT).await {
        Outcome::Granted(granted) => granted.token,
        other => panic!("client {} was not granted: {other:?}", client.id),
    }
}

/// Waits until a holder is in the queue. Returns its position and the length of the queue.
async fn wait_for_position(cluster: &Cluster, holder: &str) -> (u32, u32) {
    eventually("the holder is in the queue", TIMEOUT, async || {
        let leader = cluster.agreed_leader().await?;
        let (position, len) = cluster
            .client(leader)
            .queue_position(RESOURCE, holder)
            .await
            .ok()?;
        (position > 0).then_some((position, len))
    })
    .await
}

/// Sends a request through a proxy and waits until the proxy has received it.
async fn send_through(
    proxy: &Proxy,
    client: &mut TestClient,
    request: &mut LockRequest,
) -> JoinHandle<SendResult> {
    let response = client.spawn_send(request, NodeClient::new(proxy.address(), 2 * TIMEOUT));
    proxy.wait_for_request(RESOURCE.as_bytes()).await;
    response
}

/// curator#835, #566: a lost connection left an orphaned entry in the queue, and the client queued again behind
/// it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnected_waiter_keeps_its_place_when_it_retries_at_another_node() {
    let mut cluster = Cluster::start_patient().await;
    let recorder = Recorder::new();
    let mut holder = test_client(&cluster, &recorder, 1);
    let mut held = holder.request(RESOURCE, "A", FOREVER);
    let first = acquire_lock(&mut holder, &mut held).await;

    let proxy = Proxy::start(cluster.layout.client_address(2));
    let mut waiter = test_client(&cluster, &recorder, 2);
    let mut request = waiter.waiting_request(RESOURCE, "B", FOREVER, FOREVER);
    let disconnected = send_through(&proxy, &mut waiter, &mut request).await;
    assert_eq!(wait_for_position(&cluster, "B").await, (1, 1));
    let mut behind = test_client(&cluster, &recorder, 3);
    let mut request_behind = behind.waiting_request(RESOURCE, "C", FOREVER, FOREVER);
    let behind = tokio::spawn(async move { acquire_lock(&mut behind, &mut request_behind).await });
    assert_eq!(wait_for_position(&cluster, "C").await, (2, 2));

    proxy.disconnect();
    let response = disconnected.await.unwrap();
    assert!(
        response.is_err(),
        "the call failed with its connection: {response:?}"
    );
    // The same request id, at another node.
    waiter.preferred_node = 2;
    let retry = tokio::spawn(async move {
        let token = acquire_lock(&mut waiter, &mut request).await;
        (waiter, request, token)
    });
    // Longer than the cluster keeps the place of a waiter that does not return.
    let end = std::time::Instant::now() + Duration::from_millis(2_600);
    while std::time::Instant::now() < end {
        assert_eq!(
            wait_for_position(&cluster, "B").await,
            (1, 2),
            "the waiter kept its place"
        );
        assert_eq!(wait_for_position(&cluster, "C").await, (2, 2));
    }
    assert_eq!(
        holder.release(&held, first, TIMEOUT).await,
        Outcome::Released
    );
    let (mut waiter, request, token) = retry.await.unwrap();
    assert_eq!(waiter.renew(&request, token).await, Outcome::Renewed);
    assert_eq!(
        waiter.release(&request, token, TIMEOUT).await,
        Outcome::Released
    );
    assert!(behind.await.unwrap() > token);
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}

/// redisson#4595, #1353: a waiter that died at the head of the queue blocked all others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiter_whose_connection_breaks_loses_its_place() {
    let mut cluster = Cluster::start_patient().await;
    let recorder = Recorder::new();
    let mut holder = test_client(&cluster, &recorder, 1);
    let mut held = holder.request(RESOURCE, "A", FOREVER);
    let first = acquire_lock(&mut holder, &mut held).await;

    let proxy = Proxy::start(cluster.layout.client_address(1));
    let mut dead = test_client(&cluster, &recorder, 2);
    let mut request = dead.waiting_request(RESOURCE, "dead", FOREVER, FOREVER);
    let disconnected = send_through(&proxy, &mut dead, &mut request).await;
    assert_eq!(wait_for_position(&cluster, "dead").await, (1, 1));
    let mut behind = test_client(&cluster, &recorder, 3);
    let mut request_behind = behind.waiting_request(RESOURCE, "behind", FOREVER, FOREVER);
    let behind = tokio::spawn(async move { acquire_lock(&mut behind, &mut request_behind).await });
    assert_eq!(wait_for_position(&cluster, "behind").await, (2, 2));

    proxy.disconnect();
    assert!(disconnected.await.unwrap().is_err());
    eventually("the dead waiter has left the queue", TIMEOUT, async || {
        (wait_for_position(&cluster, "behind").await == (1, 1)).then_some(())
    })
    .await;
    assert_eq!(
        holder.release(&held, first, TIMEOUT).await,
        Outcome::Released
    );
    let second = tokio::time::timeout(TIMEOUT, behind).await;
    assert!(second.expect("the next waiter is granted").unwrap() > first);
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}

/// matrixone#10283: the lock was unfair, and one client starved.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fifty_clients_in_a_loop_take_turns() {
    const CLIENTS: u32 = 50;
    let turns_max: u64 = short_or_full(5, 12);
    let mut cluster = Cluster::start_patient().await;
    let recorder = Recorder::new();
    // The turns begin when all clients wait. Otherwise the clients of a delayed node would miss the first rounds.
    let mut starter = test_client(&cluster, &recorder, 99);
    let mut held = starter.request(RESOURCE, "starter", FOREVER);
    let first = acquire_lock(&mut starter, &mut held).await;
    let stop = Arc::new(AtomicBool::new(false));
    let clients: Vec<_> = (1..=CLIENTS)
        .map(|id| {
            let (mut client, stop) = (test_client(&cluster, &recorder, id), Arc::clone(&stop));
            tokio::spawn(async move {
                let (holder, mut turns) = (format!("client-{id}"), 0);
                while !stop.load(Ordering::Relaxed) {
                    let mut request = client.waiting_request(RESOURCE, &holder, FOREVER, FOREVER);
                    let token = acquire_lock(&mut client, &mut request).await;
                    turns += 1;
                    // The first client with enough turns stops all others.
                    if turns == turns_max {
                        stop.store(true, Ordering::Relaxed);
                    }
                    client.release(&request, token, TIMEOUT).await;
                }
                turns
            })
        })
        .collect();
    eventually("all clients wait", TIMEOUT, async || {
        let (_, waiters) = wait_for_position(&cluster, "client-1").await;
        (waiters == CLIENTS).then_some(())
    })
    .await;
    starter.release(&held, first, TIMEOUT).await;
    let mut turns = Vec::new();
    for client in clients {
        turns.push(client.await.unwrap());
    }
    println!("turns: {turns:?}");
    let (least, most) = (turns.iter().min().unwrap(), turns.iter().max().unwrap());
    // The first round and the last may be incomplete.
    assert!(most - least <= 2, "{turns:?}");
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}

/// consul#5205: the resources of a holder were not freed when all its leases ended at once. Here fifty leases
/// have the same deadline, and each resource has a waiter.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fifty_leases_that_expire_at_once_are_granted_to_their_waiters() {
    const RESOURCES: u32 = 50;
    // Long enough to fill all queues.
    let ttl = Duration::from_secs(6);
    let mut cluster = Cluster::start_patient().await;
    let recorder = Recorder::new();
    let grants = (1..=RESOURCES).map(async |number| {
        let mut holder = test_client(&cluster, &recorder, RESOURCES + number);
        let name = format!("{RESOURCE}-{number}");
        let mut request = holder.request(&name, "dead", ttl);
        let token = acquire_lock(&mut holder, &mut request).await;
        RenewItem {
            resource: name,
            holder: "dead".into(),
            token,
            ttl_ms: 0,
            finished: false,
        }
    });
    let items = join_all(grants).await;
    let highest = items.iter().map(|item| item.token).max().unwrap();
    let waiters: Vec<_> = (1..=RESOURCES)
        .map(|number| {
            let mut client = test_client(&cluster, &recorder, number);
            tokio::spawn(async move {
                let (name, holder) = (format!("{RESOURCE}-{number}"), format!("next-{number}"));
                let mut request = client.waiting_request(&name, &holder, FOREVER, FOREVER);
                let token = acquire_lock(&mut client, &mut request).await;
                assert_eq!(client.renew(&request, token).await, Outcome::Renewed);
                token
            })
        })
        .collect();
    let leader = cluster.wait_until_ready().await;
    eventually("all fifty clients wait", TIMEOUT, async || {
        let status = cluster.status(leader).await?;
        (status.waiters == u64::from(RESOURCES)).then_some(())
    })
    .await;
    // One message becomes one log entry, so all leases get the same deadline. The holder then does nothing.
    cluster.client(leader).renew_all(items).await.unwrap();
    let mut tokens = Vec::new();
    for waiter in waiters {
        let token = tokio::time::timeout(TIMEOUT, waiter).await;
        tokens.push(token.expect("each waiter is granted").unwrap());
    }
    tokens.sort_unstable();
    tokens.dedup();
    assert_eq!(
        tokens.len(),
        RESOURCES as usize,
        "each grant has its own token"
    );
    assert!(tokens[0] > highest);
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}
