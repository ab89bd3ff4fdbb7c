//! One short example of each feature of the Rust client. The manual links this file.
//!
//! Each starts a node in this process. A program gets its client from `Client::connect(nodes, Options::from_env())`.

use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::guard::EqualTokens;
use fencepost::{
    Change, Client, EventKind, HoldError, Options, ResumeError, RunError, TicketRefusedReason,
    WatchOptions,
};
use fencepost_guards::{
    Rules,
    sql::{GuardTable, SqlError},
};
use sqlx::{Connection as _, Sqlite, SqliteConnection};

use crate::nodes::Nodes;

type Outcome = Result<(), Box<dyn std::error::Error>>;

const MINUTE: Duration = Duration::from_secs(60);

async fn start() -> (Nodes, Client) {
    let nodes = Nodes::start(1).await;
    let client = nodes.client(0);
    (nodes, client)
}

#[tokio::test]
async fn hold_and_inspect() -> Outcome {
    let (_nodes, client) = start().await;
    let reports = "reports".parse()?;

    let ttl = Ttl::try_from(MINUTE)?;
    let lock = client.hold(&reports).ttl(ttl).wait(MINUTE).await?;
    assert!(client.inspect(&reports).await?.grant.is_some());
    lock.release().await?;
    assert!(client.inspect(&reports).await?.grant.is_none());
    Ok(())
}

#[tokio::test]
async fn leader_and_follower() -> Outcome {
    let (_nodes, client) = start().await;
    let scheduler = "scheduler".parse()?;
    let mut leaders = client.holders(&scheduler);

    // This is one term. `examples/leader_election.rs` also stays a candidate after a loss.
    let name = "worker-1".parse()?;
    let term = client.hold(&scheduler).named(&name).until_held().await?;
    let leader = leaders.next().await?.ok_or("no leader")?;
    assert!(leader.holder.as_str().starts_with("worker-1"));

    let work = async { println!("send {} with each write", term.token()) };
    term.while_held(work).await?;
    term.release().await?;
    assert!(leaders.next().await?.is_none());
    Ok(())
}

#[tokio::test]
async fn take_over_after_a_restart() -> Outcome {
    let (_nodes, client) = start().await;
    let (shard, name) = ("shards/7".parse()?, "worker-7".parse()?); // Only one process may use this name.
    let old = client.hold(&shard).take_over(&name).await?;

    // The restarted process does not wait for the end of the old lease.
    let new = client.hold(&shard).take_over(&name).await?;
    assert!(new.sequencer().token > old.sequencer().token);
    Ok(())
}

#[tokio::test]
async fn watch_a_prefix() -> Outcome {
    let (_nodes, client) = start().await;
    let mut watch = client.watch(WatchOptions::prefix("jobs/"));
    watch.next().await.ok_or("the watch has ended")??; // The first batch says where the watch starts.

    let lock = client.hold(&"jobs/report".parse()?).await?;
    loop {
        let batch = watch.next().await.ok_or("the watch has ended")??;
        if let Some(event) = batch.events.first() {
            assert_eq!(&event.resource, lock.resource());
            assert!(matches!(event.change, Change::Granted { .. }));
            return Ok(());
        }
    }
}

#[tokio::test]
async fn semaphore() -> Outcome {
    let (_nodes, client) = start().await;
    let exports = "exports".parse()?;

    let first = client.hold_slot(&exports, 2).wait(MINUTE).await?;
    let second = client.hold_slot(&exports, 2).wait(MINUTE).await?;
    assert_eq!(first.resource().as_str(), "exports/slots/0");
    assert_eq!(second.resource().as_str(), "exports/slots/1");
    assert!(client.hold_slot(&exports, 2).await.is_err());
    Ok(())
}

#[tokio::test]
async fn several_resources() -> Outcome {
    let (_nodes, client) = start().await;
    let accounts = ["accounts/7".parse()?, "accounts/3".parse()?];

    let held = client.hold_all(&accounts).wait(MINUTE).await?;
    // Each has its own token. `examples/transfer.rs` presents them all in one transaction.
    let names = held.locks().iter().map(|lock| lock.resource().as_str());
    assert_eq!(names.collect::<Vec<_>>(), ["accounts/3", "accounts/7"]);
    held.release().await?;
    Ok(())
}

#[tokio::test]
async fn shared_lock() -> Outcome {
    let (_nodes, client) = start().await;
    let mut database = SqliteConnection::connect("sqlite::memory:").await?;
    let rules = Rules::issued_by("fencepost".parse()?); // the issuer of your cluster
    let marks = GuardTable::<Sqlite>::create(&mut database, "fencing_marks", rules).await?;
    let catalog = "catalog".parse()?;

    let first = client.hold_shared(&catalog).wait(MINUTE).await?;
    let second = client.hold_shared(&catalog).wait(MINUTE).await?;
    assert!(client.hold_exclusive(&catalog).await.is_err());
    let old = first.sequencer().clone();
    first.release().await?;
    second.release().await?;

    let held = client.hold_exclusive(&catalog).wait(MINUTE).await?;
    let tokens = held.sequencers();
    let transaction = marks.fenced_all(database.begin().await?, tokens).await?;
    transaction.commit().await?;
    held.release().await?;

    // The database now refuses a shared holder that was paused.
    let late = marks.fenced_all(database.begin().await?, [&old]).await;
    assert!(late.is_err_and(|error| error.refusal().is_some()));
    Ok(())
}

#[tokio::test]
async fn ticket() -> Outcome {
    let (_nodes, client) = start().await;
    let mut lock = client.hold(&"datasets/7".parse()?).await?;
    let ticket = lock.detach(Ttl::from_ms(600_000)?).await?;

    let resumed = client.resume(&ticket).await?; // in a worker
    assert!(resumed.sequencer().token > lock.sequencer().token);

    // A task queue may deliver the ticket twice.
    let Err(ResumeError::Refused(refusal)) = client.resume(&ticket).await else {
        panic!("the ticket was not refused");
    };
    assert_eq!(refusal.reason, TicketRefusedReason::Used);
    Ok(())
}

#[tokio::test]
async fn release_a_ticket() -> Outcome {
    let (_nodes, client) = start().await;
    let mut lock = client.hold(&"datasets/7".parse()?).await?;
    let ticket = lock.detach(Ttl::from_ms(600_000)?).await?;

    client.release_ticket(&ticket).await?; // The task could not be queued.
    assert!(client.inspect(lock.resource()).await?.grant.is_none());
    Ok(())
}

#[tokio::test]
async fn find_and_renew_a_ticket() -> Outcome {
    let (_nodes, client) = start().await;
    let dataset = "datasets/7".parse()?;
    let mut lock = client.hold(&dataset).owner("job-42").await?;
    let ticket = lock.detach(Ttl::from_ms(600_000)?).await?;

    // Another process knows only the id of the job.
    let found = client.ticket_of(&dataset, "job-42").await?;
    client.renew_ticket(&found.ok_or("no lock")?).await?;

    let _resumed = client.resume(&ticket).await?; // The renewal has not used the ticket up.
    let refusal = client.renew_ticket(&ticket).await.unwrap_err();
    assert!(!refusal.is_temporary());
    Ok(())
}

#[tokio::test]
async fn minimum_hold() -> Outcome {
    let (_nodes, client) = start().await;
    let (job, minimum) = ("jobs/report".parse()?, Ttl::try_from(5 * MINUTE)?);

    let report = || client.hold(&job).at_least(minimum);

    // A failure frees the lock for the retry.
    let failed = report().run(async |_lock| Err::<(), _>("the disk is full"));
    assert!(matches!(failed.await, Err(RunError::Work(_))));
    report().run(async |lock| lock.check()).await?;

    // A second scheduler starts after the job has ended.
    let late = report().run(async |lock| lock.check()).await;
    assert!(matches!(
        late,
        Err(RunError::NotAcquired(HoldError::HeldByOther { .. }))
    ));
    Ok(())
}

/// Rust needs no option for this, because a timeout can drop the work.
#[tokio::test]
async fn maximum_hold() -> Outcome {
    let (_nodes, client) = start().await;
    let lock = client.hold(&"jobs/import".parse()?).await?;

    let stuck = lock.while_held(std::future::pending::<()>());
    let result = tokio::time::timeout(Duration::from_millis(10), stuck).await;
    lock.release().await?;
    assert!(result.is_err());
    Ok(())
}

#[tokio::test]
async fn timeout() -> Outcome {
    let (mut nodes, client) = start().await;
    nodes.stop(0).await;

    let hold = client.hold(&"reports".parse()?);
    let result = hold.timeout(Duration::from_millis(100)).await;
    assert!(matches!(result, Err(HoldError::Failed(_))));
    Ok(())
}

#[tokio::test]
async fn guard_register() -> Outcome {
    let (_nodes, client) = start().await;
    let (printer, equal) = ("printer".parse()?, EqualTokens::MayWriteAgain);
    let lock = client.hold(&printer).await?;
    let old = lock.sequencer().clone();
    lock.release().await?;

    let lock = client.hold(&printer).await?;
    client.admit(lock.sequencer(), equal).await?; // Use the printer only after this.
    let late = client.admit(&old, equal).await;
    assert!(late.is_err_and(|error| error.refusal().is_some()));
    Ok(())
}

#[tokio::test]
async fn events() -> Outcome {
    let nodes = Nodes::start(1).await;
    let (sender, mut kinds) = tokio::sync::mpsc::unbounded_channel();
    let options = Options::default().listener(move |event| _ = sender.send(event.kind));
    let client = Client::connect([nodes.node(0).addresses().client.to_string()], options)?;

    let _lock = client.hold(&"reports".parse()?).await?;
    assert_eq!(kinds.recv().await, Some(EventKind::Acquired));
    Ok(())
}

#[tokio::test]
async fn fenced_transaction() -> Outcome {
    let (_nodes, client) = start().await;
    let mut database = SqliteConnection::connect("sqlite::memory:").await?;
    let schema = "CREATE TABLE accounts AS SELECT 1 AS id, 0 AS balance";
    sqlx::raw_sql(schema).execute(&mut database).await?;
    let rules = Rules::issued_by("fencepost".parse()?); // the issuer of your cluster
    let marks = GuardTable::<Sqlite>::create(&mut database, "fencing_marks", rules).await?;

    let account = "accounts/1".parse()?;
    let lock = client.hold(&account).await?;
    let old = lock.sequencer().clone();
    lock.release().await?;
    let lock = client.hold(&account).await?;

    // Raise the mark before the first read or write.
    let begun = database.begin().await?;
    let mut transaction = marks.fenced(begun, lock.sequencer()).await?;
    let deposit = "UPDATE accounts SET balance = balance + 10 WHERE id = 1";
    sqlx::raw_sql(deposit).execute(&mut *transaction).await?;
    transaction.commit().await?;

    // A stale token is an error, and its transaction is rolled back.
    let late = marks.fenced(database.begin().await?, &old).await.err();
    assert!(matches!(late, Some(SqlError::Refused(_))));
    let query = sqlx::query_scalar("SELECT balance FROM accounts");
    let balance: i64 = query.fetch_one(&mut database).await?;
    assert_eq!(balance, 10);
    Ok(())
}
