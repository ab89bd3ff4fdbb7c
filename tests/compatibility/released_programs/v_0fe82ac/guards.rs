//! Old names of guards that the examples do not use.

use std::time::SystemTime;

use fencepost::fence::fenced::{Applied, FencedResource};
use fencepost::fence::file::{FileStore, PATIENCE};
use fencepost::fence::sql::{GuardTable, WriteOutcome};
use fencepost::fence::sqlite::Documents;
use fencepost::fence::unfenced::{Calls, Operation, Recorded, Terms};
use fencepost::fence::{Rules, context};
use fencepost::sequencer::Sequencer;
use fencepost::token::TokenValue;
use fencepost_testing::scratch;
use sqlx::{Connection as _, Sqlite, SqliteConnection};

use super::TestResult;

fn sequencer(token: u64) -> Sequencer {
    Sequencer {
        issuer: "dev".parse().unwrap(),
        resource: "report".parse().unwrap(),
        token: TokenValue::new(token).unwrap(),
    }
}

#[tokio::test]
async fn a_renamed_variant_works_in_an_exhaustive_match() -> TestResult {
    let directory = scratch::in_memory();
    let files = FileStore::open(directory.path())?.patience(PATIENCE);
    let store = FencedResource::new(files, Rules::default());
    let resource = sequencer(1).resource;
    for token in [2, 1] {
        match store.apply(&resource, b"text", &sequencer(token)).await? {
            Applied::Accepted => assert_eq!(token, 2),
            Applied::Stale { .. } => assert_eq!(token, 1),
            Applied::Foreign(foreign) => panic!("{foreign}"),
        }
    }
    assert_eq!(store.token(&resource).await?.unwrap().token.get(), 2);
    Ok(())
}

#[tokio::test]
async fn documents_refuse_a_stale_write() -> TestResult {
    let directory = scratch::in_memory();
    let store = Documents::open(&directory.path().join("a.sqlite"), "dev".parse()?).await?;
    let (old, new) = (sequencer(1), sequencer(2));
    assert_eq!(store.write(&new, "new").await?, WriteOutcome::Written);
    assert_ne!(store.write(&old, "old").await?, WriteOutcome::Written);
    assert_eq!(store.read(&new.resource).await?.unwrap().body, "new");
    Ok(())
}

#[tokio::test]
async fn recording_a_call_has_the_old_outcomes() -> TestResult {
    let mut connection = SqliteConnection::connect("sqlite::memory:").await?;
    let rules = Rules::issued_by("dev".parse()?);
    let guard = GuardTable::<Sqlite>::create(&mut connection, "marks", rules).await?;
    let calls = Calls::create(&mut connection, "calls", guard, Terms::no_promise()).await?;
    let (operation, now) = (Operation::named("invoice")?, SystemTime::UNIX_EPOCH);
    let mut tx = connection.begin().await?;
    let mut record = async |token| {
        let grant = sequencer(token);
        calls.record(&mut tx, &grant, &operation, "pay", now).await
    };
    assert!(matches!(record(2).await?, Recorded::New(_)));
    assert!(matches!(record(2).await?, Recorded::Again(_)));
    assert!(matches!(record(1).await?, Recorded::Refused(_)));
    assert!(matches!(record(3).await?, Recorded::Unsettled(_)));
    Ok(())
}

#[tokio::test]
async fn a_sequencer_is_carried_into_a_task_or_left_out() {
    let current = async || context::current().is_some();
    context::scope(sequencer(1), async {
        assert!(tokio::spawn(context::carried(current())).await.unwrap());
        assert!(!context::apart(current()).await);
    })
    .await;
}
