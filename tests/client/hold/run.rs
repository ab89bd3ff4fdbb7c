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
    in_time(client.finish()).await;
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
