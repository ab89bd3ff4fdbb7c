//! `fenced_all`: all marks of a group are raised, or the transaction is rolled back.

use fencepost_guards::{
    EqualTokens, Foreign, Refusal, Rules,
    sequencer::Sequencer,
    sql::{GuardTable, SqlError},
};
use sqlx::Connection as _;

use crate::fixtures::{Verdict, issuer, refused_resource, rules, sequencer_for, stale};

use super::{
    database::{Database, TestDialect},
    on_each_database,
};

on_each_database!(
    and_old;
    new_and_old_marks_are_raised_at_each_isolation_level,
    the_first_refused_resource_is_named_and_nothing_commits,
    the_tokens_of_one_resource_are_presented_in_their_order,
    each_token_passes_once_where_that_is_the_rule,
    an_empty_group_and_a_foreign_issuer_are_refused,
    a_refusal_in_a_nested_transaction_undoes_its_marks,
    a_group_may_be_larger_than_a_statement,
);

pub(super) const DEPOSIT: &str = "UPDATE accounts SET balance = balance + 1 WHERE id = 1";

pub(super) fn group(tokens: &[(&str, u64)]) -> Vec<Sequencer> {
    let sequencer = |&(name, token): &(&str, u64)| sequencer_for("bank", name, token);
    tokens.iter().map(sequencer).collect()
}

pub(super) fn numbered(count: u64, token: u64) -> Vec<Sequencer> {
    let sequencer = |number| sequencer_for("bank", &format!("{number:04}"), token);
    (0..count).map(sequencer).collect()
}

/// Commits the marks of a group, or returns the refused resource with its verdict.
pub(super) async fn present<DB: TestDialect>(
    guard: &GuardTable<DB>,
    connection: &mut DB::Connection,
    group: &[Sequencer],
) -> Result<(), (String, Verdict)> {
    let tx = connection.begin().await.unwrap();
    let fenced = guard.fenced_all(tx, group).await;
    let tx = fenced
        .map_err(refused_resource)
        .map_err(|(resource, refusal)| (resource, Err(refusal)))?;
    tx.commit().await.unwrap();
    Ok(())
}

fn foreign(presented: &str, expected: &str) -> Verdict {
    Err(Refusal::Foreign(Foreign::Issuer {
        presented: issuer(presented),
        expected: issuer(expected),
    }))
}

/// The tokens of all marks in the order of their names, as this connection sees them.
pub(super) async fn tokens<DB: TestDialect>(connection: &mut DB::Connection) -> Vec<i64> {
    let sql = "SELECT token FROM fencing_marks ORDER BY resource";
    DB::numbers(connection, sql).await.unwrap().concat()
}

async fn new_and_old_marks_are_raised_at_each_isolation_level<DB: TestDialect>(
    database: Database<DB>,
) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let names = ["NULL", r#"{"a",b}"#, r"'\", "e", "E", "\u{1F512}", "$1 ?"];
    let mut group = group(&[("equal", 7)]);
    present(&guard, &mut connection, &group).await.unwrap();
    let levels = DB::LEVELS.iter().cycle();
    // As floats, these tokens would be equal.
    for ((name, level), first) in names.iter().zip(levels).zip((1 << 62..).step_by(10)) {
        group.push(sequencer_for("bank", name, first));
        for (sequencer, token) in group[1..].iter_mut().zip(first..) {
            sequencer.token = token.try_into().unwrap();
        }
        let tx = DB::begin(&mut connection, level).await.unwrap();
        let mut tx = guard.fenced_all(tx, &group).await.unwrap();
        DB::run(&mut tx, DEPOSIT).await.unwrap();
        tx.commit().await.unwrap();
        for sequencer in &group {
            let mark = guard.mark(&mut connection, &sequencer.resource).await;
            assert_eq!(mark.unwrap().unwrap().token, sequencer.token, "{level}");
        }
    }
    assert_eq!(database.account(1).await, Some((7, 0)));
}

async fn the_first_refused_resource_is_named_and_nothing_commits<DB: TestDialect>(
    database: Database<DB>,
) {
    let guard = database.marks(Rules::default()).await;
    let mut connection = database.connect().await;
    let mut marks = group(&[("b", 1), ("c", 20), ("e", 40)]);
    marks.push(sequencer_for("casino", "d", 30));
    present(&guard, &mut connection, &marks).await.unwrap();
    for (invalid, resource, expected) in [
        (&[("c", 19)][..], "c", stale(19, 20)),
        (&[("e", 39), ("d", 31), ("c", 19)], "c", stale(19, 20)),
        (&[("e", 39), ("d", 31)], "d", foreign("bank", "casino")),
    ] {
        let group = group(&[&[("z", 2), ("b", 2)], invalid, &[("a", 2)]].concat());
        let mut tx = connection.begin().await.unwrap();
        DB::run(&mut tx, DEPOSIT).await.unwrap();
        let refused = guard.fenced_all(tx, &group).await.unwrap_err();
        assert!(refused.to_string().starts_with(&format!("{resource}: ")));
        let (named, refusal) = refused_resource(refused);
        assert_eq!((named.as_str(), Err(refusal)), (resource, expected));

        // The marks are free before the connection is used again.
        let mut other = database.connect().await;
        DB::run(&mut other, DB::IMPATIENT).await.unwrap();
        present(&guard, &mut other, &marks).await.unwrap();
        assert_eq!(tokens::<DB>(&mut connection).await, [1, 20, 30, 40]);
        assert_eq!(database.account(1).await, Some((0, 0)));
    }
}

async fn the_tokens_of_one_resource_are_presented_in_their_order<DB: TestDialect>(
    database: Database<DB>,
) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let rising = group(&[("b", 5), ("a", 5), ("b", 5), ("a", 6)]);
    present(&guard, &mut connection, &rising).await.unwrap();
    let falling = group(&[("b", 4), ("a", 8), ("a", 7)]);
    let refused = present(&guard, &mut connection, &falling).await;
    assert_eq!(refused, Err(("a".to_owned(), stale(7, 8))));
    assert_eq!(tokens::<DB>(&mut connection).await, [6, 5]);
}

async fn each_token_passes_once_where_that_is_the_rule<DB: TestDialect>(database: Database<DB>) {
    let once = rules().equal_tokens(EqualTokens::Once);
    let (guard, mut connection) = (database.marks(once).await, database.connect().await);
    let first = group(&[("b", 5), ("c", 5), ("b", 5)]);
    present(&guard, &mut connection, &first).await.unwrap();
    // The marks that the call itself has raised are no reason for its refusal.
    for token in [4, 5] {
        let again = group(&[("a", 6), ("b", 6), ("c", token)]);
        let refused = present(&guard, &mut connection, &again).await;
        assert_eq!(refused, Err(("c".to_owned(), stale(token, 6))));
    }
    let next = group(&[("a", 6), ("b", 6), ("c", 6)]);
    present(&guard, &mut connection, &next).await.unwrap();
}

async fn an_empty_group_and_a_foreign_issuer_are_refused<DB: TestDialect>(database: Database<DB>) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let empty = guard.fenced_all(connection.begin().await.unwrap(), []);
    assert!(matches!(empty.await, Err(SqlError::Write { .. })));
    let mixed = [
        sequencer_for("bank", "a", 5),
        sequencer_for("casino", "b", 5),
    ];
    let refused = present(&guard, &mut connection, &mixed).await;
    assert_eq!(refused, Err(("b".to_owned(), foreign("casino", "bank"))));
    assert_eq!(tokens::<DB>(&mut connection).await, [0; 0]);
}

async fn a_refusal_in_a_nested_transaction_undoes_its_marks<DB: TestDialect>(
    database: Database<DB>,
) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let (admitted, refused) = (group(&[("a", 5), ("b", 5)]), group(&[("a", 6), ("b", 4)]));
    let mut outer = connection.begin().await.unwrap();
    present(&guard, &mut outer, &admitted).await.unwrap();
    assert!(present(&guard, &mut outer, &refused).await.is_err());
    outer.commit().await.unwrap();
    assert_eq!(tokens::<DB>(&mut connection).await, [5, 5]);
}

/// With this rule, a mark that an earlier statement has raised would refuse its own token.
async fn a_group_may_be_larger_than_a_statement<DB: TestDialect>(database: Database<DB>) {
    let once = rules().equal_tokens(EqualTokens::Once);
    let (guard, mut connection) = (database.marks(once).await, database.connect().await);
    let mut group = numbered(2_001, 5);
    present(&guard, &mut connection, &group).await.unwrap();
    group = numbered(2_001, 6);
    group[1_001] = sequencer_for("bank", "1001", 4);
    let refused = present(&guard, &mut connection, &group).await;
    assert_eq!(refused, Err(("1001".to_owned(), stale(4, 6))));
    assert_eq!(tokens::<DB>(&mut connection).await, [5; 2_001]);
}
