//! Programs without async code hold locks through a thread of the client.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::{AcquireOutcome, BlockingClient};
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::block_until,
};
use tokio::runtime::Runtime;

use super::{ManualClock, client, client_on};

#[test]
fn a_blocking_client_renews_its_locks_and_releases_them_when_it_is_dropped() {
    let server = Runtime::new().unwrap();
    let node = server.block_on(FakeNode::start(|_, _| Action::Answer));
    let clock = ManualClock::new();
    let client = BlockingClient::new(client_on(clock.clone(), &node)).unwrap();
    let hold = client.hold(&"jobs".parse().unwrap());
    let hold = hold.ttl(Ttl::try_from(Duration::from_secs(30)).unwrap());
    let lock = client.block_on(hold).unwrap();
    // Nothing calls the client in the meantime.
    for _ in 0..5 {
        let known = lock.safe_until();
        clock.advance(Duration::from_secs(10));
        block_until("the lease is renewed", || lock.safe_until() > known);
    }
    lock.check().unwrap();
    drop(lock);
    drop(client);
    assert!(node.count("release") > 0);
}

#[test]
fn a_grant_cannot_be_kept_alive_outside_a_runtime_and_the_client_still_works() {
    let server = Runtime::new().unwrap();
    let node = server.block_on(FakeNode::start(|_, _| Action::Answer));
    let client = BlockingClient::new(client(&node)).unwrap();
    let (resource, holder) = ("jobs".parse().unwrap(), "me".parse().unwrap());
    let mut request = client
        .client()
        .acquire_request(resource, holder, Ttl::default());
    let outcome = client.block_on(client.client().acquire_with(&mut request));
    let AcquireOutcome::Granted(grant) = outcome.unwrap() else {
        panic!("not granted");
    };
    catch_unwind(AssertUnwindSafe(|| client.client().keep_alive(grant))).unwrap_err();
    let lock = client.block_on(client.hold(&"other".parse().unwrap()));
    lock.unwrap().check().unwrap();
}

/// The task that renews ends with its last lease, in another thread. The release must still find its runtime.
#[test]
fn each_lock_that_is_dropped_outside_a_runtime_is_released() {
    let server = Runtime::new().unwrap();
    let node = server.block_on(FakeNode::start(|_, _| Action::Answer));
    let client = BlockingClient::new(client(&node)).unwrap();
    for count in 1..=1000 {
        let lock = client.block_on(client.hold(&"jobs".parse().unwrap()));
        drop(lock.unwrap());
        client.block_on(client.client().finish());
        assert!(node.count("release") >= count, "lock {count}");
    }
}
