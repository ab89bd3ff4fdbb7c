//! The cluster in memory. The conformance suite runs each kind of hold against it.

use std::time::Duration;

use fencepost::grant::{EndedHow, Ttl};
use fencepost::guard::EqualTokens;
use fencepost::resource::ResourceName;
use fencepost::testing::MemoryCluster;
use fencepost::{Client, ErrorKind, EventKind, HoldError, LossReason, Options};
use tokio::sync::mpsc;

use crate::LONG_TIMEOUT;

fn name(text: &str) -> ResourceName {
    text.parse().unwrap()
}

fn client(cluster: &MemoryCluster) -> Client {
    let options = Options::default().timeout(LONG_TIMEOUT);
    cluster.client(options).unwrap()
}

#[test]
fn tokens_increase_across_clusters() {
    let clusters = [MemoryCluster::isolated(), MemoryCluster::isolated()];
    let occupy = |n: usize| clusters[n].occupy(&name("a"), &"me".parse().unwrap());
    let tokens = [0, 1, 1, 0, 1, 0].map(occupy);
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[tokio::test]
async fn a_waiter_gets_a_lock_that_expires() {
    let client = client(&MemoryCluster::isolated());
    let (holder, ttl) = ("crashed".parse().unwrap(), Ttl::from_ms(100).unwrap());
    let _outcome = client.acquire(&name("a"), &holder, ttl).await.unwrap();
    drop(client.hold(&name("a")).wait(LONG_TIMEOUT).await.unwrap());
}

#[tokio::test]
async fn a_waiter_stays_behind_an_occupier() {
    let cluster = MemoryCluster::isolated();
    let (client, resource) = (client(&cluster), name("a"));
    let first = client.hold(&resource).await.unwrap();
    let waiter = tokio::spawn(client.hold(&resource).wait(LONG_TIMEOUT).into_future());
    while client.inspect(&resource).await.unwrap().queue == 0 {}
    let token = cluster.occupy(&resource, &"other".parse().unwrap());
    let revoked = LossReason::Ended(EndedHow::Revoked);
    assert_eq!(first.check().unwrap_err().reason(), revoked);
    while client.inspect(&resource).await.unwrap().queue == 0 {}
    let grant = client.inspect(&resource).await.unwrap().grant;
    assert_eq!(grant.unwrap().token, token);
    cluster.revoke(&resource);
    assert!(waiter.await.unwrap().unwrap().token() > token);
}

#[tokio::test]
async fn a_grant_that_is_revoked_before_its_client_keeps_it_is_lost() {
    let cluster = MemoryCluster::isolated();
    let client = client(&cluster);
    let grant = crate::acquire_grant(&client).await;
    cluster.revoke(&grant.resource);
    assert!(client.keep_alive(grant).check().is_err());
}

#[tokio::test]
async fn the_guard_register_refuses_stale_and_foreign_tokens() {
    let client = client(&MemoryCluster::with_issuer("prod".parse().unwrap()));
    let mut sequencers = Vec::new();
    for _ in 0..2 {
        let lock = client.hold(&name("a")).await.unwrap();
        sequencers.push(lock.sequencer().clone());
        let _outcome = lock.release().await.unwrap();
    }
    let mut foreign = sequencers[1].clone();
    foreign.issuer = "staging".parse().unwrap();
    let admit = async |sequencer| client.admit(sequencer, EqualTokens::MayWriteAgain).await;
    admit(&sequencers[1]).await.unwrap();
    for refused in [&sequencers[0], &foreign] {
        assert!(admit(refused).await.unwrap_err().refusal().is_some());
    }
    assert!(client.high_water(&name("a")).await.unwrap().is_some());
}

#[tokio::test]
async fn a_call_of_operators_is_refused_with_advice() {
    let client = client(&MemoryCluster::isolated());
    let error = client.describe(&name("a"), 10, None).await.unwrap_err();
    assert_eq!(*error.kind(), ErrorKind::Refused);
    assert!(error.to_string().contains("fencepost dev"), "{error}");
}

#[tokio::test]
async fn an_outage_fails_a_hold_with_the_same_error_for_the_caller_and_the_listener() {
    const UNAVAILABLE: i32 = 14;

    let (cluster, (sender, mut events)) = (MemoryCluster::isolated(), mpsc::unbounded_channel());
    let options = Options::default().listener(move |event| drop(sender.send(event)));
    let client = cluster.client(options.timeout(Duration::from_secs(2)));
    cluster.set_available(false);
    let Err(HoldError::Failed(error)) = client.unwrap().hold(&name("a")).await else {
        panic!("the cluster has answered");
    };
    assert!(error.is_temporary() && !error.can_have_had_effect());
    assert_eq!(error.grpc_code(), Some(UNAVAILABLE));
    let event = events.recv().await.unwrap();
    assert_eq!(event.kind, EventKind::NotAcquired);
    assert_eq!(event.failed_call().unwrap().kind(), error.kind());
}

#[tokio::test]
async fn the_example_of_the_readme_works() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = MemoryCluster::isolated();
    let client = cluster.client(Options::default().timeout(Duration::from_secs(2)))?;
    let resource = "reports".parse()?;

    let lock = client.hold(&resource).await?;
    cluster.revoke(&resource);
    assert!(lock.check().is_err());

    cluster.occupy(&resource, &"another holder".parse()?);
    let busy = client.hold(&resource).await;
    assert!(matches!(busy, Err(HoldError::HeldByOther { .. })));

    cluster.set_available(false);
    let down = client.hold(&resource).await;
    assert!(matches!(down, Err(HoldError::Failed(_))));
    Ok(())
}
