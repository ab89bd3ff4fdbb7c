//! Holds around a closure. The conformance suite has the rules of all languages.

use std::convert::Infallible;
use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use fencepost::{BlockingClient, Client, Hold, HoldError, LossReason, RunError, grant::Ttl};
use fencepost_proto::v1::EndedHow;
use fencepost_testing::fake::{Action, FakeNode};

use super::{ManualClock, client, client_on, in_time};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

fn job(client: &Client) -> Hold {
    let hold = client.hold(&"jobs".parse().unwrap());
    hold.at_least(Ttl::default())
}

fn last_calls(node: &FakeNode) -> (usize, usize) {
    (node.count("renew"), node.count("release"))
}

#[tokio::test]
async fn a_task_can_run_work_that_borrows_and_convert_its_error() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = client_on(ManualClock::new(), &node);
    let task = tokio::spawn(async move {
        let (text, mut tokens) = ("many".to_owned(), Vec::new());
        let number = job(&client).until_held().run(async |lock| {
            tokio::task::yield_now().await;
            tokens.push(lock.token());
            Ok::<u32, BoxError>(text.parse()?)
        });
        Ok::<_, BoxError>(number.await?)
    });
    let error = in_time(task).await.unwrap().unwrap_err();
    assert_eq!(error.to_string(), "invalid digit found in string");
    assert_eq!(last_calls(&node), (0, 1));
}

#[tokio::test]
async fn a_panic_is_a_failure() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = client_on(ManualClock::new(), &node);
    let task = job(&client).run::<(), Infallible>(async |_| panic!("the job fails on purpose"));
    assert!(in_time(tokio::spawn(task)).await.unwrap_err().is_panic());
    // The release precedes the panic, which may end the program.
    assert_eq!(client.unreleased(), []);
    assert_eq!(last_calls(&node), (0, 1));
}

#[tokio::test]
async fn a_loss_drops_the_work() {
    let node = FakeNode::start_with("renew", || Action::Ended(EndedHow::Revoked)).await;
    let clock = ManualClock::new();
    let run = job(&client_on(clock.clone(), &node)).run(async |_| {
        clock.advance(Duration::from_secs(10));
        pending::<Result<(), Infallible>>().await
    });
    let Err(RunError::Lost(lost)) = in_time(run).await else {
        panic!("the loss is not reported");
    };
    assert!(matches!(lost.reason(), LossReason::Ended(_)), "{lost}");
    assert_eq!(node.count("release"), 1);
}

#[tokio::test]
async fn a_busy_lock_inside_the_work_is_an_error_of_the_work() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 1) => Action::HeldByOther,
        _ => Action::Answer,
    })
    .await;
    let client = client_on(ManualClock::new(), &node);
    let run = job(&client).run(async |_| client.hold(&"inner".parse().unwrap()).await);
    let error = in_time(run).await.unwrap_err();
    assert!(
        matches!(error, RunError::Work(HoldError::HeldByOther { .. })),
        "{error}"
    );
}

#[test]
fn blocking_work_keeps_the_minimum_only_after_a_success() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    type Work = fn() -> Result<(), &'static str>;
    let ends: [(Work, _); 3] = [
        (|| Ok(()), (1, 0)),
        (|| Err("the job fails"), (0, 1)),
        (|| panic!("the job fails on purpose"), (0, 1)),
    ];
    for (end, expected) in ends {
        let node = runtime.block_on(FakeNode::start(|_, _| Action::Answer));
        let client = BlockingClient::new(client(&node)).unwrap();
        let run = || {
            client.run(job(client.client()), |lock| {
                client
                    .block_on(client.client().inspect(lock.resource()))
                    .unwrap();
                end()
            })
        };
        let has_succeeded = matches!(catch_unwind(AssertUnwindSafe(run)), Ok(Ok(())));
        drop(client);
        assert_eq!(
            (last_calls(&node), has_succeeded),
            (expected, expected == (1, 0))
        );
    }
}

#[tokio::test]
async fn the_retry_of_a_cancelled_job_does_not_overtake_its_release() {
    let slow = || Action::Slow(Duration::from_millis(300), Box::new(Action::Answer));
    let node = FakeNode::start_with("release", slow).await;
    let client = client_on(ManualClock::new(), &node);
    let resources = ["a", "b"].map(|name| name.parse().unwrap());
    macro_rules! cancel_and_retry {
        ($hold:expr) => {
            let job = || $hold.at_least(Ttl::default());
            let has_started = tokio::sync::Notify::new();
            let hangs = job().run(async |_| {
                has_started.notify_one();
                std::future::pending::<Result<(), ()>>().await
            });
            tokio::select! {
                result = hangs => panic!("{result:?}"),
                () = has_started.notified() => {}
            }
            assert!(!client.unreleased().is_empty());
            let retry = job().run(async |_| Ok::<_, ()>(client.unreleased()));
            assert_eq!(in_time(retry).await.unwrap(), []);
        };
    }
    cancel_and_retry!(client.hold(&resources[0]));
    cancel_and_retry!(client.hold_slot(&resources[0], 1));
    cancel_and_retry!(client.hold_all(&resources));
    cancel_and_retry!(client.hold_exclusive(&resources[0]));
}

#[tokio::test]
async fn a_retry_fails_while_the_release_of_its_previous_run_hangs() {
    let node = FakeNode::start_with("release", || Action::NoAnswer).await;
    let client = client_on(ManualClock::new(), &node);
    let lock = in_time(job(&client).release_on_mark_failed())
        .await
        .unwrap();
    lock.mark_failed();
    drop(lock);
    let retry = job(&client).timeout(Duration::from_millis(100));
    let error = in_time(retry.run(async |_| Ok::<_, ()>(()))).await;
    let Err(RunError::NotAcquired(HoldError::Failed(error))) = error else {
        panic!("{error:?}");
    };
    assert!(error.may_retry(), "{error}");
    assert_eq!(node.count("acquire"), 1);
}
