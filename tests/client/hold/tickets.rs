//! Locks that move to another process.

use std::sync::Arc;
use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::sequencer::Sequencer;
use fencepost::{
    Client, DetachError, Environment, Error, ErrorKind, HoldError, LossReason, Options, ResumeError,
};
use fencepost_guards::{Rules, sql::GuardTable};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::EndedHow;
use fencepost_testing::fake::{self, Action, FakeNode};
use fencepost_testing::waiting::wait_until;
use sqlx::{Connection as _, Executor as _, Sqlite, SqliteConnection};
use tokio::sync::Notify;
use tonic::Status;

use super::{ManualClock, client, client_on, hold, in_time};
use crate::LONG_TIMEOUT;

const TICKET: &str = r#"{"resource":"jobs","holder":"me","token":"5","issuer":"test"}"#;

fn keep() -> Ttl {
    Ttl::from_ms(600_000).unwrap()
}

fn failure(result: Result<impl std::fmt::Debug, ResumeError>) -> Error {
    match result {
        Err(ResumeError::Failed(error)) => error,
        other => panic!("expected a failure, got {other:?}"),
    }
}

fn is_invalid(error: &Error, name: &str) -> bool {
    matches!(error.kind(), ErrorKind::Invalid { field, .. } if field == name)
}

// The README has this example.
type TaskResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

async fn run_task(
    client: &Client,
    ticket: &mut String,
    is_last_attempt: bool,
    work: impl AsyncFnOnce(&Sequencer) -> TaskResult,
) -> TaskResult {
    let mut lock = match client.resume(ticket).await {
        // A duplicate, or a worker has crashed.
        Err(ResumeError::Refused(refusal)) => {
            let wait = Duration::from_secs(60);
            client.hold(&refusal.resource).wait(wait).await?
        }
        // After an outage, the retry gets the same ticket.
        result => result?,
    };
    let result = lock.while_held(work(lock.sequencer())).await?;
    if result.is_err() && !is_last_attempt {
        // The old ticket is used up. A new one keeps the lock for the retry.
        *ticket = lock.detach(Ttl::from_ms(600_000)?).await?;
    } else {
        lock.release().await?;
    }
    result
}

/// The README has the body of this function.
async fn rebuild(
    database: &mut SqliteConnection,
    marks: &GuardTable<Sqlite>,
    fence: &Sequencer,
) -> TaskResult {
    let mut transaction = marks.fenced(database.begin().await?, fence).await?;
    let record = "INSERT INTO done_jobs VALUES ('job-42') ON CONFLICT DO NOTHING";
    if transaction.execute(record).await?.rows_affected() == 1 {
        let work = "UPDATE datasets SET version = version + 1 WHERE id = 7";
        transaction.execute(work).await?;
    }
    transaction.commit().await?;
    Ok(())
}

#[tokio::test]
async fn a_task_keeps_its_lock_through_an_error_and_a_duplicate_changes_nothing() -> TaskResult {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("resume", 0) => Action::Fail(Failure::new(Reason::DiskFull, "the disk is full")),
        ("resume", 2 | 4) => Action::Ended(EndedHow::Superseded),
        ("acquire", 1) => Action::HeldByOther,
        _ => Action::Answer,
    })
    .await;
    let mut database = SqliteConnection::connect("sqlite::memory:").await?;
    let schema = "CREATE TABLE done_jobs (id TEXT PRIMARY KEY); CREATE TABLE datasets AS SELECT 7 AS id, 0 AS version";
    database.execute(schema).await?;
    let rules = Rules::issued_by("test".parse()?);
    let marks = GuardTable::create(&mut database, "fencing_marks", rules).await?;
    let client = Client::connect([&node.address], Options::default())?;
    let mut lock = client.hold(&"datasets/7".parse()?).owner("job-42").await?;
    let ticket = lock.detach(Ttl::from_ms(600_000)?).await?;
    let (mut retry, mut duplicate, mut runs) = (ticket.clone(), ticket.clone(), 0);
    let mut run = async |ticket: &mut String| {
        let work = async |fence: &Sequencer| {
            runs += 1;
            match runs {
                1 => Err("the database is busy".into()),
                _ => rebuild(&mut database, &marks, fence).await,
            }
        };
        run_task(&client, ticket, false, work).await
    };
    let outage = run(&mut retry).await.unwrap_err();
    assert!(outage.downcast::<ResumeError>()?.is_temporary());
    assert_eq!(retry, ticket);
    run(&mut retry).await.unwrap_err();
    assert_ne!(retry, ticket);
    let busy = run(&mut duplicate).await;
    assert!(busy.unwrap_err().downcast::<HoldError>()?.is_temporary());
    client.finish().await;
    assert_eq!(node.releases(), []);
    run(&mut retry).await?;
    run(&mut duplicate).await?;
    assert_eq!((runs, node.count("release")), (3, 2));
    let version = sqlx::query_scalar::<_, i64>("SELECT version FROM datasets");
    assert_eq!(version.fetch_one(&mut database).await?, 1);
    Ok(())
}

#[tokio::test]
async fn the_last_attempt_of_a_task_frees_its_lock() -> TaskResult {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let work = async |_: &Sequencer| Err("the input is broken".into());
    let result = run_task(&client(&node), &mut TICKET.to_owned(), true, work).await;
    assert_eq!(result.unwrap_err().to_string(), "the input is broken");
    assert_eq!(node.count("release"), 1);
    Ok(())
}

#[tokio::test]
async fn the_ticket_of_an_owner_is_renewed_without_a_ttl() -> TaskResult {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let holder = "billing/job-42:0123456789";
    node.configure(|node| node.grants = vec![fake::grant("datasets/7", holder, 5)]);
    let client = Client::connect([&node.address], Options::default())?;
    if let Some(ticket) = client.ticket_of(&"datasets/7".parse()?, "job-42").await? {
        client.renew_ticket(&ticket).await?;
    }
    let sent = &node.renews()[0].items[0];
    assert_eq!((&*sent.holder, sent.token, sent.ttl_ms), (holder, 5, 0));
    Ok(())
}

#[tokio::test]
async fn a_ticket_that_cannot_be_renewed_is_not_released() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("renew", 0) => Action::Ended(EndedHow::Superseded),
        ("renew", 1) => Action::UnknownGrant,
        ("renew", 2) => Action::Fail(Failure::new(Reason::PermissionDenied, "not yours")),
        ("renew", _) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let client = client(&node);
    for cause in ["already used", "is unknown", "not yours"] {
        let error = client.renew_ticket(TICKET).await.unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
        assert!(!error.is_temporary(), "{error}");
    }
    tokio::select! {
        result = client.renew_ticket(TICKET) => panic!("{result:?}"),
        () = wait_until("the renewal arrives", || node.count("renew") > 3) => {}
    }
    client.finish().await;
    assert_eq!(node.releases(), []);
}

#[tokio::test]
async fn a_detach_of_a_short_lease_does_not_wait_long_for_a_silent_node() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("renew", 0) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let environment = Environment {
        clock: ManualClock::new(),
        ..Environment::default()
    };
    let never = 2 * LONG_TIMEOUT;
    let options = Options::default().attempt_timeout(never).timeout(never);
    let client = Client::connect_with(environment, [&node.address], options).unwrap();
    let mut lock = hold(&client, "jobs", 900).await;
    in_time(lock.detach(keep())).await.unwrap();
    assert!(node.count("renew") > 1);
}

async fn move_a_lock(client: &Client) -> Result<String, Box<dyn std::error::Error>> {
    let mut lock = client.hold(&"datasets/7".parse()?).await?;
    let ticket = lock.detach(Ttl::from_ms(600_000)?).await?;

    // In the worker:
    let lock = client.resume(&ticket).await?;
    lock.release().await?;
    Ok(ticket)
}

#[tokio::test]
async fn only_the_resumed_lock_is_released() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = client(&node);
    let ticket = in_time(move_a_lock(&client)).await.unwrap();
    client.finish().await;
    let (renewal, resume) = (&node.renews()[0].items[0], &node.resumes()[0]);
    assert_eq!((renewal.ttl_ms, renewal.token), (600_000, resume.token));
    assert_eq!(resume.holder, node.acquires()[0].holder);
    assert!(ticket.contains(&format!(r#""token":"{}""#, resume.token)));
    let [release] = &node.releases()[..] else {
        panic!("expected one release")
    };
    assert!(release.token > resume.token);
}

#[tokio::test]
async fn a_renewal_that_is_answered_after_the_detach_does_not_release_the_ticket() {
    let signal = Arc::new(Notify::new());
    let answer = Arc::clone(&signal);
    let node = FakeNode::start(move |call, before| match (call, before) {
        ("renew", 0) => Action::After(Arc::clone(&answer), Box::new(Action::Answer)),
        _ => Action::Answer,
    })
    .await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let mut lock = hold(&client, "jobs", 30_000).await;
    // It shares the renewal, and so shows when the client has read the response.
    let witness = hold(&client, "other", 30_000).await;
    let first_deadline = witness.safe_until();
    clock.advance(Duration::from_secs(10));
    wait_until("the renewal arrives", || node.count("renew") == 1).await;
    in_time(lock.detach(keep())).await.unwrap();
    signal.notify_one();
    in_time(witness.safe_until_changed(first_deadline)).await;
    let again = lock.detach(keep()).await;
    assert!(matches!(again, Err(DetachError::Lost(_))), "{again:?}");
    lock.release().await.unwrap();
    client.finish().await;
    assert_eq!(node.releases(), []);
}

#[tokio::test]
async fn a_detach_without_a_ticket_releases_the_lock() {
    let actions: [fn() -> Action; 3] = [
        || Action::NoAnswer,
        || Action::Fail(Failure::invalid("ttl_ms", "at most 1 s")),
        || Action::Ended(EndedHow::Revoked),
    ];
    for (case, action) in actions.into_iter().enumerate() {
        let node = FakeNode::start_with("renew", action).await;
        let client = client(&node);
        let mut lock = hold(&client, "jobs", 30_000).await;
        match case {
            0 => tokio::select! {
                result = lock.detach(keep()) => panic!("{result:?}"),
                () = wait_until("the renewal arrives", || node.count("renew") > 0) => {}
            },
            1 => assert!(matches!(
                lock.detach(keep()).await,
                Err(DetachError::Failed(_))
            )),
            _ => assert!(matches!(
                lock.detach(keep()).await,
                Err(DetachError::Lost(lost)) if matches!(lost.reason(), LossReason::Ended(_))
            )),
        }
        assert!(lock.check().is_err());
        client.finish().await;
        assert_eq!(node.count("release"), 1, "case {case}");
    }
}

#[tokio::test]
async fn a_resume_that_no_server_implements_has_no_effect() {
    let clock = ManualClock::new();
    let advanced = Arc::clone(&clock);
    let node = FakeNode::start_with("resume", move || {
        advanced.advance(Duration::from_secs(5));
        Action::ProxyStatus(Status::unimplemented(""))
    })
    .await;
    let client = client_on(clock, &node);
    let error = failure(in_time(client.resume(TICKET)).await);
    assert_eq!(error.kind(), &ErrorKind::Unavailable, "{error}");
    assert!(error.is_unsupported() && !error.is_temporary() && !error.can_have_had_effect());
    client.finish().await;
    assert_eq!(node.count("withdraw"), 0);
}

#[tokio::test]
async fn a_resume_leaves_an_advertised_address_that_has_another_issuer() {
    let refuse = || Action::Fail(Failure::invalid("issuer", "must be `dev`"));
    let theirs = FakeNode::start_with("resume", refuse).await;
    let ours = FakeNode::start(|_, _| Action::Answer).await;
    ours.configure(|node| node.leader.clone_from(&theirs.address));
    let published = client(&ours);
    for _ in 0..2 {
        drop(in_time(published.resume(TICKET)).await.unwrap());
    }
    assert_eq!((ours.count("resume"), theirs.count("resume")), (2, 1));
    let configured = failure(in_time(client(&theirs).resume(TICKET)).await);
    assert!(is_invalid(&configured, "issuer"), "{configured}");
}
