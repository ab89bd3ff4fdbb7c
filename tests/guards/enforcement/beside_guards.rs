//! Triggers and this crate's guards on one table: the guards return the same results as without triggers.

use fencepost_guards::{
    Refusal, Rules,
    enforcement::{Deletes, Dialect, Enforcement, GuardTableScript, TriggerRefusal},
    sql::{self, GuardTable, GuardedTable, trigger_refusal},
};
use sqlx::{Connection as _, MySqlConnection, PgConnection, SqliteConnection};

use crate::fixtures::{Judged as _, fence_and_commit, issuer, resource, sequencer, token};

use super::TestDatabase;

/// The account that these sequencers protect.
const ACCOUNT: &str = crate::fixtures::ACCOUNT;

fn rules() -> Rules {
    Rules::issued_by(issuer("bank"))
}

async fn rows<DB: sql::SqlDatabase>(connection: &mut DB::Connection)
where
    i64: for<'v> sqlx::Encode<'v, DB> + sqlx::Type<DB>,
{
    let table = GuardedTable::<DB>::open(connection, "accounts", &["id"], "fencing_token", rules());
    let table = table.await.unwrap();
    let account = resource(ACCOUNT);
    let refused = Err(Refusal::Stale {
        presented: token(6),
        required: token(7),
    });
    for (presented, expected) in [(6, refused.clone()), (7, Ok(())), (9, Ok(()))] {
        let sequencer = sequencer(presented);
        let write = table
            .write(&account, &sequencer)
            .key(1_i64)
            .set("balance", 11_i64);
        let outcome = write.update(connection).await.verdict();
        assert_eq!(outcome, expected);
    }
    let late = sequencer(8);
    let write = table
        .write(&account, &late)
        .key(1_i64)
        .set("balance", 12_i64);
    let outcome = write.upsert(connection).await.verdict();
    let stale = Err(Refusal::Stale {
        presented: token(8),
        required: token(9),
    });
    assert_eq!(outcome, stale);
    let new = sequencer(5);
    let write = table
        .write(&account, &new)
        .key(4_i64)
        .set("balance", 40_i64);
    assert_eq!(write.upsert(connection).await.verdict(), Ok(()));
}

async fn a_row_that_was_deleted<DB: sql::SqlDatabase>(connection: &mut DB::Connection)
where
    i64: for<'v> sqlx::Encode<'v, DB> + sqlx::Type<DB>,
{
    let table = GuardedTable::<DB>::open(connection, "accounts", &["id"], "fencing_token", rules());
    let table = table.await.unwrap();
    let late = sequencer(6);
    let write = table
        .write(&resource(ACCOUNT), &late)
        .key(1_i64)
        .set("balance", 12_i64);
    let stale = Err(Refusal::Stale {
        presented: token(6),
        required: token(7),
    });
    assert_eq!(write.upsert(connection).await.verdict(), stale);
}

async fn marks<DB: sql::SqlDatabase>(connection: &mut DB::Connection) {
    let guard = GuardTable::<DB>::open(connection, "fencing_marks", rules())
        .await
        .unwrap();
    for (presented, expected) in [
        (7, Ok(())),
        (7, Ok(())),
        (9, Ok(())),
        (
            8,
            Err(Refusal::Stale {
                presented: token(8),
                required: token(9),
            }),
        ),
    ] {
        let transaction = connection.begin().await.unwrap();
        let verdict = fence_and_commit(&guard, transaction, &sequencer(presented)).await;
        assert_eq!(verdict.unwrap(), expected);
    }
}

/// Runs all checks on one connection to one database.
macro_rules! beside {
    ($name:ident, $dialect:expr, $connection:ty, $database:ty) => {
        #[tokio::test]
        async fn $name() {
            let (database, mut session) =
                TestDatabase::guarded($dialect, "beside", |plan| plan).await;
            let mut connection = <$connection>::connect(&database.url).await.unwrap();
            rows::<$database>(&mut connection).await;
            let error = sqlx::query("DELETE FROM accounts")
                .execute(&mut connection)
                .await
                .unwrap_err();
            assert_eq!(trigger_refusal(&error), Some(TriggerRefusal::Delete));
            assert_eq!(trigger_refusal(&sqlx::Error::RowNotFound), None);
            let error = sqlx::query("SELECT 'fencepost: delete refused' FROM nowhere")
                .execute(&mut connection)
                .await
                .unwrap_err();
            assert_eq!(trigger_refusal(&error), None);

            let plain = Enforcement::of_table($dialect, "accounts").unwrap();
            session.apply(&plain.undo().unwrap()).await.unwrap();
            session
                .all(&["UPDATE accounts SET balance = 0, fencing_token = 7 WHERE id = 1"])
                .await;
            session
                .apply(&plain.deletes(Deletes::KeepMark).apply().unwrap())
                .await
                .unwrap();
            session.all(&["DELETE FROM accounts WHERE id = 1"]).await;
            a_row_that_was_deleted::<$database>(&mut connection).await;

            session
                .apply(
                    &GuardTableScript::new($dialect, "fencing_marks")
                        .unwrap()
                        .apply(),
                )
                .await
                .unwrap();
            marks::<$database>(&mut connection).await;
        }
    };
}
#[cfg(feature = "system")]
beside!(
    guards_answer_in_postgres,
    Dialect::Postgres,
    PgConnection,
    sqlx::Postgres
);
#[cfg(feature = "system")]
beside!(
    guards_answer_in_mariadb,
    Dialect::MariaDb,
    MySqlConnection,
    sqlx::MySql
);
beside!(
    guards_answer_in_sqlite,
    Dialect::Sqlite,
    SqliteConnection,
    sqlx::Sqlite
);
