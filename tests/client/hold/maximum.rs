//! The maximum hold. The conformance suite has its timing against real nodes.

use std::time::Duration;

use fencepost::grant::{EndedHow, Ttl};
use fencepost::resource::ResourceName;
use fencepost::testing::MemoryCluster;
use fencepost::{Client, ErrorKind, HoldError, LossReason, Options, RunError};
use fencepost_proto::v1;
use fencepost_testing::fake::{Action, FakeNode};

use super::{ManualClock, client_on, wait_lost};
use crate::LONG_TIMEOUT;

const HOUR: Duration = Duration::from_secs(3_600);

fn name(text: &str) -> ResourceName {
    text.parse().unwrap()
}

fn client() -> Client {
    let options = Options::default().timeout(LONG_TIMEOUT);
    MemoryCluster::isolated().client(options).unwrap()
}

#[tokio::test]
async fn a_hung_closure_is_dropped_at_its_maximum_and_frees_the_lock() {
    let client = client();
    let hold = client.hold(&name("a")).at_most(Duration::from_millis(100));
    let result = hold.run(async |_| std::future::pending::<Result<(), ()>>().await);
    let Err(RunError::Lost(lost)) = result.await else {
        panic!("the work has ended without a loss");
    };
    assert_eq!(lost.reason(), LossReason::MaximumHold);
    assert!(lost.is_temporary());
    assert!(client.inspect(&name("a")).await.unwrap().grant.is_none());
}

#[tokio::test]
async fn a_maximum_that_moves_below_the_minimum_ends_all_locks_while_their_handle_lives() {
    let (client, names) = (client(), [name("a"), name("b")]);
    let minimum = Ttl::try_from(HOUR).unwrap();
    let hold = client.hold_all(&names).at_least(minimum);
    let held = hold.release_on_mark_failed().await.unwrap();
    held.move_at_most(Duration::ZERO).unwrap();
    assert_eq!(held.check().unwrap_err().reason(), LossReason::MaximumHold);
    assert!(held.move_at_most(HOUR).is_err(), "a lost lock returns");
    drop(client.hold_all(&names).wait(LONG_TIMEOUT).await.unwrap());
}

#[tokio::test]
async fn a_maximum_that_is_too_short_is_refused() {
    let hold = client().hold(&name("a"));
    let below_the_minimum = hold.clone().at_least(Ttl::default()).keep_after_failure();
    let holds = [
        hold.at_most(Duration::from_millis(99)),
        below_the_minimum.at_most(Duration::from_secs(29)),
    ];
    for hold in holds {
        let Err(HoldError::Failed(error)) = hold.await else {
            panic!("the hold is accepted");
        };
        assert!(matches!(error.kind(), ErrorKind::Invalid { field, .. } if field == "at_most"));
    }
}

#[tokio::test]
async fn a_lock_is_not_safe_beyond_its_maximum() {
    let (client, maximum) = (client(), Duration::from_secs(600));
    let hold = client.hold(&name("a")).ttl(Ttl::try_from(HOUR).unwrap());
    let lock = hold.at_most(maximum).await.unwrap();
    assert!(lock.safe_until().unwrap() <= client.now().plus(maximum));
}

#[tokio::test]
async fn the_default_ttl_allows_the_documented_notice() {
    let lock = client().hold(&name("a")).await.unwrap();
    assert_eq!(lock.notice_max(), Duration::from_millis(18_900));
}

#[tokio::test]
async fn a_revoked_grant_is_released_under_its_work_only_at_the_maximum() {
    let node = FakeNode::start_with("renew", || Action::Ended(v1::EndedHow::Revoked)).await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let hold = |resource| client.hold(&name(resource)).ttl(Ttl::default());
    let limited = hold("limited").at_most(Duration::from_secs(20));
    let locks = [limited.await.unwrap(), hold("unlimited").await.unwrap()];
    clock.advance(Duration::from_secs(10));
    for lock in &locks {
        let revoked = LossReason::Ended(EndedHow::Revoked);
        assert_eq!(wait_lost(lock).await.reason(), revoked);
    }
    client.finish().await;
    assert_eq!(node.count("release"), 0);

    clock.advance(HOUR);
    client.close().await;
    let released: Vec<_> = node.releases().into_iter().map(|it| it.resource).collect();
    assert_eq!(released, ["limited"]);
}
