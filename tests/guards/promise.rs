//! *fenced*: once a guard has admitted token t for a resource, no write with a lower token has any effect
//! there. The scenarios are the same for every guard.

use fencepost_guards::{
    EqualTokens, Guard, Refusal, Rules,
    memory::MemoryGuard,
    sql::{GuardTable, SqlGuard},
};

use crate::{
    fixtures::{ACCOUNT, Judged as _, resource, rules, sequencer, sequencer_for, stale, token},
    sql::{
        database::{Database, TestDialect},
        on_each_database,
    },
};

async fn rejects_a_lower_token(guard: impl Guard) {
    assert_eq!(guard.admit(&sequencer(7)).await.verdict(), Ok(()));
    assert_eq!(guard.admit(&sequencer(6)).await.verdict(), stale(6, 7));
    assert_eq!(guard.admit(&sequencer(1)).await.verdict(), stale(1, 7));
    let mark = guard.high_water(&resource(ACCOUNT)).await.unwrap();
    assert_eq!(mark.unwrap().token, token(7), "a refusal moves nothing");
    assert_eq!(guard.admit(&sequencer(8)).await.verdict(), Ok(()));
    assert_eq!(guard.admit(&sequencer(7)).await.verdict(), stale(7, 8));
}

async fn accepts_repeated_tokens(guard: impl Guard) {
    for _ in 0..5 {
        assert_eq!(guard.admit(&sequencer(7)).await.verdict(), Ok(()));
    }
    assert_eq!(guard.admit(&sequencer(6)).await.verdict(), stale(6, 7));
    assert_eq!(guard.admit(&sequencer(7)).await.verdict(), Ok(()));
}

async fn admits_each_token_once(guard: impl Guard) {
    assert_eq!(guard.admit(&sequencer(7)).await.verdict(), Ok(()));
    assert_eq!(guard.admit(&sequencer(7)).await.verdict(), stale(7, 8));
    assert_eq!(guard.admit(&sequencer(8)).await.verdict(), Ok(()));
    let last = i64::MAX.unsigned_abs();
    let end = sequencer(last);
    assert_eq!(guard.admit(&end).await.verdict(), Ok(()));
    assert_eq!(guard.admit(&end).await.verdict(), stale(last, last));
}

async fn keeps_resources_apart(guard: impl Guard) {
    let other = |value| sequencer_for("bank", "account/2", value);
    assert_eq!(guard.admit(&sequencer(9)).await.verdict(), Ok(()));
    assert_eq!(guard.admit(&other(3)).await.verdict(), Ok(()));
    // Names are exact: case, blanks inside, and Unicode forms make other resources.
    for name in [
        "Account/1",
        "account/1/",
        "account / 1",
        "caf\u{e9}",
        "cafe\u{301}",
    ] {
        let first = sequencer_for("bank", name, 1);
        assert_eq!(guard.admit(&first).await.verdict(), Ok(()), "{name}");
    }
    assert_eq!(guard.admit(&sequencer(8)).await.verdict(), stale(8, 9));
    assert_eq!(
        guard.high_water(&resource("account/3")).await.unwrap(),
        None
    );
}

async fn distinguishes_tokens_that_a_float_cannot(guard: impl Guard) {
    let even = 1 << 53;
    let odd = guard.admit(&sequencer(even + 1)).await.verdict();
    assert_eq!(odd, Ok(()));
    let verdict = guard.admit(&sequencer(even)).await.verdict();
    assert_eq!(verdict, stale(even, even + 1));
}

fn once() -> Rules {
    rules().equal_tokens(EqualTokens::Once)
}

#[tokio::test]
async fn rejects_a_lower_token_after_a_higher_one_is_accepted() {
    rejects_a_lower_token(MemoryGuard::new(rules())).await;
}

#[tokio::test]
async fn accepts_repeated_writes_with_the_same_token() {
    accepts_repeated_tokens(MemoryGuard::new(rules())).await;
}

#[tokio::test]
async fn each_token_writes_once_if_configured() {
    admits_each_token_once(MemoryGuard::new(once())).await;
}

#[tokio::test]
async fn a_mark_is_of_one_resource_by_its_exact_name() {
    keeps_resources_apart(MemoryGuard::new(rules())).await;
}

#[tokio::test]
async fn tokens_that_a_float_cannot_distinguish_are_distinguished() {
    distinguishes_tokens_that_a_float_cannot(MemoryGuard::new(rules())).await;
}

on_each_database!(
    the_table_of_marks_keeps_the_promise,
    the_table_of_marks_admits_each_token_once_if_configured,
    a_row_rejects_a_lower_token_after_a_higher_one_is_accepted,
    a_row_accepts_repeated_writes_with_the_same_token,
    a_row_accepts_each_token_once_if_configured,
);

async fn the_table_of_marks_keeps_the_promise<DB: TestDialect>(database: Database<DB>) {
    let guard = async |table| {
        let mut connection = database.connect().await;
        let marks = GuardTable::<DB>::create(&mut connection, table, rules());
        SqlGuard::new(database.pool(2).await, marks.await.unwrap())
    };
    rejects_a_lower_token(guard("marks_1").await).await;
    accepts_repeated_tokens(guard("marks_2").await).await;
    keeps_resources_apart(guard("marks_3").await).await;
    distinguishes_tokens_that_a_float_cannot(guard("marks_4").await).await;
}

async fn the_table_of_marks_admits_each_token_once_if_configured<DB: TestDialect>(
    database: Database<DB>,
) {
    let marks = database.marks(once()).await;
    admits_each_token_once(SqlGuard::new(database.pool(2).await, marks)).await;
}

async fn a_row_rejects_a_lower_token_after_a_higher_one_is_accepted<DB: TestDialect>(
    database: Database<DB>,
) {
    let (accounts, mut connection) = (database.accounts(rules()).await, database.connect().await);
    let mut write = async |value, balance: i64| {
        let write = accounts.write(&resource(ACCOUNT), &sequencer(value));
        let write = write.key(DB::number(1)).set("balance", DB::number(balance));
        write.update(&mut connection).await.verdict()
    };
    assert_eq!(write(7, 70).await, Ok(()));
    let refused = Err(Refusal::Stale {
        presented: token(6),
        required: token(7),
    });
    assert_eq!(write(6, 60).await, refused);
    assert_eq!(database.account(1).await, Some((70, 7)));
    assert_eq!(write(8, 80).await, Ok(()));
    assert_eq!(database.account(1).await, Some((80, 8)));
}

async fn a_row_accepts_repeated_writes_with_the_same_token<DB: TestDialect>(
    database: Database<DB>,
) {
    let (accounts, mut connection) = (database.accounts(rules()).await, database.connect().await);
    // Twice the same balance: a client that counts changed rows would report none.
    for balance in [1, 2, 2, 2, 3] {
        let write = || {
            let write = accounts.write(&resource(ACCOUNT), &sequencer(7));
            write.key(DB::number(1)).set("balance", DB::number(balance))
        };
        let outcome = write().update(&mut connection).await.verdict();
        assert_eq!(outcome, Ok(()));
        let outcome = write().upsert(&mut connection).await.verdict();
        assert_eq!(outcome, Ok(()));
        assert_eq!(database.account(1).await, Some((balance, 7)));
    }
}

async fn a_row_accepts_each_token_once_if_configured<DB: TestDialect>(database: Database<DB>) {
    let (accounts, mut connection) = (database.accounts(once()).await, database.connect().await);
    let refused = Err(Refusal::Stale {
        presented: token(7),
        required: token(8),
    });
    // Account 2 does not exist yet.
    for id in [1, 2] {
        let mut write = async |value| {
            let write = accounts.write(&resource(ACCOUNT), &sequencer(value));
            let write = write.key(DB::number(id)).set("balance", DB::number(1));
            write.upsert(&mut connection).await.verdict()
        };
        assert_eq!(write(7).await, Ok(()));
        assert_eq!(write(7).await, refused);
        assert_eq!(write(8).await, Ok(()));
    }
}
