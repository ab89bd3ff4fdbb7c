//! A hold keeps waiting when it loses its position or its turn, and says why it has no lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::{AcquireOutcome, Client, HoldError, Options};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::{EndedHow, LeftHow, Member};
use fencepost_testing::{
    fake::{Action, FakeNode, unused_address},
    waiting::wait_until,
};
use tokio::sync::Notify;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::{ManualClock, client, client_on, in_time};

const MINUTE: Duration = Duration::from_secs(60);

type MakeAction = fn() -> Action;

#[tokio::test]
async fn only_a_prompt_grant_with_its_whole_ttl_has_a_deadline() {
    for (ttl_ms, wait_ms, is_known) in [(2_000, 666, true), (2_000, 667, false), (2_001, 0, false)]
    {
        let clock = ManualClock::new();
        let node_clock = Arc::clone(&clock);
        let node = FakeNode::start_with("acquire", move || {
            node_clock.advance(Duration::from_millis(wait_ms));
            Action::GrantFromQueue
        })
        .await;
        let client = client_on(clock, &node);
        let (sent, ttl) = (client.now(), Ttl::from_ms(ttl_ms).unwrap());
        let request = client.acquire_request("jobs".parse().unwrap(), "me".parse().unwrap(), ttl);
        let outcome = client.acquire_with(&mut request.wait(MINUTE)).await;
        let Ok(AcquireOutcome::Granted(grant)) = outcome else {
            panic!("expected a grant, got {outcome:?}");
        };
        let deadline = is_known.then(|| sent.plus(ttl.as_duration()));
        assert_eq!(grant.safe_until(), deadline, "{ttl} after {wait_ms} ms");
    }
}

#[tokio::test]
async fn a_hold_without_a_lock_is_an_error_that_names_the_resource() {
    let refusals: [(MakeAction, &str); 3] = [
        (|| Action::HeldByOther, "jobs is held by other"),
        (
            || Action::LeaveQueue(LeftHow::WaitedOut),
            "the request for jobs left the queue without a grant",
        ),
        (
            || Action::Ended(EndedHow::Revoked),
            "jobs was granted with token 7, and that grant is revoked",
        ),
    ];
    for (refusal, message) in refusals {
        let node = FakeNode::start_with("acquire", refusal).await;
        let client = client(&node);
        let hold = client.hold(&"jobs".parse().unwrap()).wait(MINUTE);
        let error = in_time(hold).await.unwrap_err();
        assert!(!matches!(error, HoldError::Failed(_)));
        assert!(error.to_string().starts_with(message), "{error}");
    }
}

/// Counts warnings.
struct Warnings(Arc<AtomicUsize>);

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN && metadata.target().starts_with("fencepost")
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn event(&self, _: &Event<'_>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[tokio::test]
async fn until_held_logs_that_the_cluster_cannot_be_reached() {
    let count = Arc::new(AtomicUsize::new(0));
    // With a single subscriber, tracing disables a log statement that a thread without one reaches first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _logging = tracing::subscriber::set_default(Warnings(Arc::clone(&count)));
    let options = Options::default().timeout(Duration::from_millis(100));
    let client = Client::connect([unused_address()], options).unwrap();
    let hold = client.hold(&"jobs".parse().unwrap());
    tokio::select! {
        result = hold.until_held() => panic!("expected no result, got {result:?}"),
        () = wait_until("the count increases", || count.load(Ordering::SeqCst) > 0) => {}
    }
}

#[tokio::test]
async fn only_a_hold_that_has_waited_for_its_own_client_warns() {
    let count = Arc::new(AtomicUsize::new(0));
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _logging = tracing::subscriber::set_default(Warnings(Arc::clone(&count)));
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 2..) => Action::LeaveQueue(LeftHow::WaitedOut),
        _ => Action::Answer,
    })
    .await;
    let client = Client::connect([&node.address], Options::default()).unwrap();
    let _outer = super::hold(&client, "jobs", 30_000).await;
    let _slot = super::hold(&client, "jobs/slots/0", 30_000).await;
    let warnings = async |error: Option<HoldError>| {
        assert!(matches!(error, Some(HoldError::LeftQueue { .. })));
        client.finish().await;
        count.swap(0, Ordering::SeqCst)
    };
    for (resource, name, expected) in [("jobs", "a", 1), ("jobs", "z", 1), ("job", "z", 0)] {
        let (resource, name) = (resource.parse().unwrap(), name.parse().unwrap());
        let one = client.hold(&resource).named(&name).wait(MINUTE);
        assert_eq!(warnings(one.await.err()).await, expected);
        let all = client
            .hold_all(std::slice::from_ref(&resource))
            .wait(MINUTE);
        assert_eq!(warnings(all.await.err()).await, expected);
        for (slots, expected) in [(1, expected), (2, 0)] {
            let slot = client.hold_slot(&resource, slots).wait(MINUTE);
            assert_eq!(warnings(slot.await.err()).await, expected);
        }
    }
}

#[tokio::test]
async fn a_waiter_continues_at_a_member_that_has_joined_during_its_wait() {
    let removal = Arc::new(Notify::new());
    let removed = Arc::clone(&removal);
    let no_leader = || Action::Fail(Failure::new(Reason::NoLeader, "no leader is known"));
    let old = FakeNode::start(move |call, before| match (call, before) {
        ("acquire", 0) => Action::After(Arc::clone(&removed), Box::new(no_leader())),
        ("status", _) => Action::Answer,
        _ => no_leader(),
    })
    .await;
    let new = FakeNode::start(|_, _| Action::Answer).await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &old);
    let replace = async {
        wait_until("the call waits", || old.count("acquire") == 1).await;
        let member = Member {
            client_address: new.address.clone(),
            ..Member::default()
        };
        old.configure(|node| node.members = vec![member]);
        let reads = old.count("status");
        clock.advance(6 * MINUTE);
        wait_until("the members are read", || old.count("status") > reads).await;
        removal.notify_one();
    };
    let hold = client.hold(&"jobs".parse().unwrap()).wait(60 * MINUTE);
    let (held, ()) = tokio::join!(in_time(hold), replace);
    assert!(held.is_ok());
    assert_eq!(new.count("acquire"), 1);
}
