//! Why a holder must also present its token when it reads.
//!
//! If only writes carry tokens, an acknowledged update can be lost: the older holder writes after the newer one has
//! read. A read that raises the mark prevents this.

use fencepost_core::{
    resource::{IssuerName, ResourceName},
    sequencer::Sequencer,
    token::TokenValue,
};
use fencepost_testing::databases;

use crate::{
    number_set::NumberSet,
    protocol::Outcome,
    registers::{GuardedRead, ISSUER, LEDGER, Registers},
};

fn sequencer(token: u64) -> Sequencer {
    Sequencer {
        issuer: IssuerName::new(ISSUER).unwrap(),
        resource: ResourceName::new(LEDGER).unwrap(),
        token: TokenValue::new(token).unwrap(),
    }
}

/// Returns empty registers.
async fn registers() -> Registers {
    let database = databases::postgres().fresh("reading").await;
    Registers::create(&database).await
}

async fn read(registers: &Registers, sequencer: &Sequencer) -> NumberSet {
    match registers.read_fenced(sequencer, "a holder").await {
        GuardedRead::Value(members) => members,
        GuardedRead::Failed(outcome) => panic!("{outcome:?}"),
    }
}

#[tokio::test]
async fn with_tokens_on_writes_alone_an_acknowledged_update_can_be_lost() {
    let registers = registers().await;
    let (older, newer) = (sequencer(5), sequencer(6));
    // These reads do not raise the mark.
    let (read_by_older, _) = registers.values().await;
    let (read_by_newer, _) = registers.values().await;
    // The guard admits both writes, because the tokens increase.
    let outcome = registers.write_fenced(&older, &read_by_older.with(1)).await;
    assert_eq!(outcome, Outcome::Acknowledged);
    let outcome = registers.write_fenced(&newer, &read_by_newer.with(2)).await;
    assert_eq!(outcome, Outcome::Acknowledged);
    let (value, _) = registers.values().await;
    assert_eq!(
        value.iter().collect::<Vec<_>>(),
        [2],
        "the first update is lost"
    );
    assert_eq!(registers.token_regressions("fenced").await, 0);
}

#[tokio::test]
async fn a_read_that_raises_the_mark_prevents_a_lost_update() {
    let registers = registers().await;
    let (older, newer) = (sequencer(5), sequencer(6));
    let read_by_older = read(&registers, &older).await;
    let read_by_newer = read(&registers, &newer).await;
    let outcome = registers.write_fenced(&older, &read_by_older.with(1)).await;
    assert_eq!(outcome, Outcome::Stale { required: 6 });
    let outcome = registers.write_fenced(&newer, &read_by_newer.with(2)).await;
    assert_eq!(outcome, Outcome::Acknowledged);
    let (value, _) = registers.values().await;
    assert_eq!(value.iter().collect::<Vec<_>>(), [2]);
}

#[tokio::test]
async fn a_register_without_a_guard_accepts_late_writes() {
    let registers = registers().await;
    let late = registers.read_unfenced().await.unwrap();
    let newer = registers.read_unfenced().await.unwrap().with(2);
    assert_eq!(
        registers.write_unfenced(&sequencer(6), &newer).await,
        Outcome::Acknowledged
    );
    let late = late.with(1);
    assert_eq!(
        registers.write_unfenced(&sequencer(5), &late).await,
        Outcome::Acknowledged
    );
    let (_, value) = registers.values().await;
    assert_eq!(
        value.iter().collect::<Vec<_>>(),
        [1],
        "the newer update is lost"
    );
    assert_eq!(registers.token_regressions("unfenced").await, 1);
}
