//! Token and version are checked in one statement, and the result says which of the two refused.

use fencepost_guards::{
    Refusal,
    sql::{RowWrite, SqlError},
};

use crate::fixtures::{ACCOUNT, Judged as _, resource, rules, sequencer, stale};

use super::{
    database::{Database, TestDialect},
    on_each_database,
};

on_each_database!(
    a_write_tells_a_stale_token_from_a_version_conflict,
    a_custom_statement_with_a_version_is_explained,
    a_mistake_about_a_version_is_named_and_nothing_is_written,
);

const VERSION: &str = "SELECT balance, version, fencing_token FROM accounts WHERE id = 1";

/// Returns the expected and the found version.
fn conflict(written: Result<(), SqlError>) -> (i64, i64) {
    match written {
        Err(SqlError::VersionConflict { expected, found }) => (expected, found),
        other => panic!("{other:?}"),
    }
}

async fn a_write_tells_a_stale_token_from_a_version_conflict<DB: TestDialect>(
    database: Database<DB>,
) {
    let (accounts, mut connection) = (database.accounts(rules()).await, database.connect().await);
    let mut write = async |id, value, version| {
        let write = accounts.write(&resource(ACCOUNT), &sequencer(value));
        let balance = DB::number(i64::try_from(value).unwrap());
        let write = write.key(DB::number(id)).set("balance", balance);
        let write = write.expect_version("version", version);
        write.update(&mut connection).await
    };
    assert_eq!(write(1, 7, 0).await.verdict(), Ok(()));
    assert_eq!(
        conflict(write(1, 7, 0).await),
        (0, 1),
        "one lease, two writers"
    );
    assert_eq!(
        conflict(write(1, 8, 2).await),
        (2, 1),
        "a version of the future"
    );
    assert_eq!(
        write(1, 6, 1).await.verdict(),
        stale(6, 7),
        "the right version is no token"
    );
    assert_eq!(
        write(1, 6, 0).await.verdict(),
        stale(6, 7),
        "the token is checked first"
    );
    assert_eq!(write(1, 7, 1).await.verdict(), Ok(()));
    assert!(matches!(
        write(2, 7, 1).await,
        Err(SqlError::NoSuchRow { .. })
    ));
    let row = DB::numbers(&mut connection, VERSION).await.unwrap();
    assert_eq!(row, [[7, 2, 7]]);
}

async fn a_custom_statement_with_a_version_is_explained<DB: TestDialect>(database: Database<DB>) {
    let (accounts, mut connection) = (database.accounts(rules()).await, database.connect().await);
    let mut add = async |value: u64, version: i64| {
        let mut tx = DB::begin(&mut connection, DB::USUAL).await.unwrap();
        let add = format!(
            "UPDATE accounts SET balance = balance + 10, version = version + 1,
                 fencing_token = {value}
             WHERE id = 1 AND fencing_token <= {value} AND version = {version}"
        );
        let met = DB::count(&mut tx, &add).await.unwrap();
        let row = accounts.write(&resource(ACCOUNT), &sequencer(value));
        let row = row.key(DB::number(1)).expect_version("version", version);
        let outcome = row.explain(met, &mut tx).await;
        tx.commit().await.unwrap();
        outcome
    };
    assert_eq!(add(5, 0).await.verdict(), Ok(()));
    assert_eq!(conflict(add(5, 0).await), (0, 1));
    assert!(matches!(
        add(4, 0).await.verdict(),
        Err(Refusal::Stale { .. })
    ));
    assert_eq!(add(5, 1).await.verdict(), Ok(()));
    let row = DB::numbers(&mut connection, VERSION).await.unwrap();
    assert_eq!(row, [[20, 2, 5]]);
}

async fn a_mistake_about_a_version_is_named_and_nothing_is_written<DB: TestDialect>(
    database: Database<DB>,
) {
    database
        .run("UPDATE accounts SET version = 7 WHERE id = 1")
        .await;
    let (accounts, mut connection) = (database.accounts(rules()).await, database.connect().await);
    let write = || -> RowWrite<'_, DB> {
        let write = accounts.write(&resource(ACCOUNT), &sequencer(5));
        write.key(DB::number(1)).set("balance", DB::number(5))
    };
    let wrong = [
        (
            write()
                .expect_version("version", 7)
                .expect_version("balance", 7),
            "set already",
        ),
        (
            write()
                .expect_version("version", 7)
                .expect_version("version", 7),
            "set already",
        ),
        (
            write().expect_version("version", 7).expect_version("x", 7),
            "two versions",
        ),
        (
            write()
                .expect_version("version", 7)
                .set("version", DB::number(1)),
            "set already",
        ),
        (write().expect_version("fencing_token", 7), "set already"),
        (write().expect_version("id", 1), "set already"),
        (write().expect_version("ver;sion", 1), "only ASCII letters"),
        (
            write().expect_version("version", i64::MAX),
            "no version can follow",
        ),
    ];
    for (wrong, reason) in wrong {
        let error = wrong.update(&mut connection).await.unwrap_err();
        assert!(
            error.to_string().contains(reason),
            "{error} lacks {reason:?}"
        );
    }
    let upsert = write()
        .expect_version("version", 7)
        .upsert(&mut connection)
        .await;
    let error = upsert.unwrap_err();
    assert!(error.to_string().contains("is for `update`"), "{error}");
    let row = DB::numbers(&mut connection, VERSION).await.unwrap();
    assert_eq!(row, [[0, 7, 0]]);

    let unknown = write()
        .expect_version("verson", 7)
        .update(&mut connection)
        .await;
    assert!(matches!(unknown, Err(SqlError::Database(_))), "{unknown:?}");
}
