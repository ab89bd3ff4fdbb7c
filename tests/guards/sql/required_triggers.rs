//! A write to a token column requires the triggers that keep an ORM from lowering the mark.

use fencepost_guards::{
    Refusal,
    enforcement::{Deletes, Enforcement, Script},
    sql::{GuardedTable, SqlError},
};
use sqlx::Connection as _;

use crate::fixtures::{ACCOUNT, Judged as _, resource, rules, sequencer, stale};

use super::database::{Database, TestDialect};

mod sqlite {
    crate::sql::on_database!(a_table_without_triggers_is_not_written, Sqlite, new);
    crate::sql::on_database!(with_triggers_an_old_mark_cannot_return, Sqlite, new);
    crate::sql::on_database!(a_refused_insert_loses_no_other_write, Sqlite, new);
    crate::sql::on_database!(a_renamed_table_keeps_its_triggers, Sqlite, new);
    crate::sql::on_database!(the_error_has_the_options_of_the_table, Sqlite, new);
}

#[cfg(feature = "system")]
mod postgres {
    crate::sql::on_database!(a_table_without_triggers_is_not_written, Postgres, new);
    crate::sql::on_database!(with_triggers_an_old_mark_cannot_return, Postgres, new);
    crate::sql::on_database!(a_refused_insert_loses_no_other_write, Postgres, new);
    crate::sql::on_database!(a_renamed_table_keeps_its_triggers, Postgres, new);
    crate::sql::on_database!(only_enabled_triggers_of_this_table_count, Postgres, new);
}

#[cfg(feature = "system")]
mod mysql {
    crate::sql::on_database!(with_triggers_an_old_mark_cannot_return, MySql, new);
    crate::sql::on_database!(a_refused_insert_loses_no_other_write, MySql, new);
    crate::sql::on_database!(
        a_table_that_is_opened_without_triggers_is_not_written,
        MySql,
        new
    );
}

fn triggers<DB: TestDialect>(table: &str) -> Script {
    let plan = Enforcement::of_table(DB::DIALECT, table).unwrap();
    plan.apply().unwrap()
}

async fn open<DB: TestDialect>(database: &Database<DB>, table: &str) -> GuardedTable<DB> {
    let mut connection = database.connect().await;
    let open = GuardedTable::open(&mut connection, table, &["id"], "fencing_token", rules());
    open.await.unwrap()
}

/// Updates account 1, and upserts accounts 1 and 2.
async fn write_each_way<DB: TestDialect>(
    database: &Database<DB>,
    table: &GuardedTable<DB>,
    token: u64,
) -> [Result<(), SqlError>; 3] {
    let mut connection = database.connect().await;
    let write = |id| {
        let write = table.write(&resource(ACCOUNT), &sequencer(token));
        write.key(DB::number(id)).set("balance", DB::number(10))
    };
    [
        write(1).update(&mut connection).await,
        write(1).upsert(&mut connection).await,
        write(2).upsert(&mut connection).await,
    ]
}

async fn assert_written<DB: TestDialect>(database: &Database<DB>, table: &GuardedTable<DB>) {
    for outcome in write_each_way(database, table, 7).await {
        assert_eq!(outcome.verdict(), Ok(()));
    }
}

async fn assert_refused<DB: TestDialect>(database: &Database<DB>, table: &GuardedTable<DB>) {
    for outcome in write_each_way(database, table, 7).await {
        let error = outcome.unwrap_err().to_string();
        for part in ["guard sql --dialect ", "accounts`", ".unmapped_column()"] {
            assert!(error.contains(part), "{error}");
        }
    }
}

async fn a_table_without_triggers_is_not_written<DB: TestDialect>(database: Database<DB>) {
    let accounts = open(&database, "accounts").await;
    assert_refused(&database, &accounts).await;
    assert_eq!(database.account(1).await, Some((0, 0)));
    assert_eq!(database.account(2).await, None);
    assert_written(&database, &accounts.clone().unmapped_column()).await;

    // Each write checks, so the table need not be opened again.
    database.apply(&triggers::<DB>("accounts")).await;
    assert_written(&database, &accounts).await;
    let plan = Enforcement::of_table(DB::DIALECT, "accounts").unwrap();
    database.apply(&plan.undo().unwrap()).await;
    assert_refused(&database, &accounts).await;
}

#[cfg(feature = "system")]
async fn a_table_that_is_opened_without_triggers_is_not_written(database: Database<sqlx::MySql>) {
    let accounts = open(&database, "accounts").await;
    assert_refused(&database, &accounts).await;
    assert_eq!(database.account(1).await, Some((0, 0)));
    assert_eq!(database.account(2).await, None);
    assert_written(&database, &accounts.unmapped_column()).await;

    database.apply(&triggers::<sqlx::MySql>("accounts")).await;
    assert_written(&database, &open(&database, "accounts").await).await;
    database.run("ALTER TABLE accounts RENAME TO wallets").await;
    assert_written(&database, &open(&database, "wallets").await).await;
}

/// A trigger refuses this write with an error, after which PostgreSQL would turn the commit into a rollback.
async fn a_refused_insert_loses_no_other_write<DB: TestDialect>(database: Database<DB>) {
    let plan = Enforcement::of_table(DB::DIALECT, "accounts").unwrap();
    database
        .apply(&plan.deletes(Deletes::KeepMark).apply().unwrap())
        .await;
    let accounts = open(&database, "accounts").await;
    assert_written(&database, &accounts).await;
    database.run("DELETE FROM accounts WHERE id = 2").await;

    let write = |id| {
        let write = accounts.write(&resource(ACCOUNT), &sequencer(6));
        write.key(DB::number(id)).set("balance", DB::number(id))
    };
    let mut connection = database.connect().await;
    let mut tx = connection.begin().await.unwrap();
    write(3).upsert(&mut tx).await.unwrap();
    assert_eq!(write(2).upsert(&mut tx).await.verdict(), stale(6, 7));
    tx.commit().await.unwrap();
    assert_eq!(database.account(2).await, None);
    assert_eq!(database.account(3).await, Some((3, 6)));
}

async fn with_triggers_an_old_mark_cannot_return<DB: TestDialect>(database: Database<DB>) {
    database.apply(&triggers::<DB>("accounts")).await;
    let accounts = open(&database, "accounts").await;
    assert_written(&database, &accounts).await;
    let save = "UPDATE accounts SET balance = 0, fencing_token = 0 WHERE id = 1";
    DB::run(&mut database.connect().await, save)
        .await
        .unwrap_err();
    for outcome in write_each_way(&database, &accounts, 6).await {
        assert!(
            matches!(outcome, Err(SqlError::Refused(Refusal::Stale { .. }))),
            "{outcome:?}"
        );
    }
}

async fn a_renamed_table_keeps_its_triggers<DB: TestDialect>(database: Database<DB>) {
    database.apply(&triggers::<DB>("accounts")).await;
    database
        .run(r#"ALTER TABLE accounts RENAME TO "Wallets""#)
        .await;
    assert_written(&database, &open(&database, "Wallets").await).await;
}

async fn the_error_has_the_options_of_the_table<DB: TestDialect>(database: Database<DB>) {
    database.run("CREATE TABLE t (a BIGINT, b BIGINT, v BIGINT, mark BIGINT NOT NULL, PRIMARY KEY (a, b))").await;
    let mut connection = database.connect().await;
    let table = GuardedTable::<DB>::open(&mut connection, "t", &["a", "b"], "mark", rules());
    let table = table.await.unwrap();
    let write = table.write(&resource(ACCOUNT), &sequencer(7));
    let write = write
        .key(DB::number(1))
        .key(DB::number(2))
        .set("v", DB::number(3));
    let error = write.upsert(&mut connection).await.unwrap_err().to_string();
    let command = "`fencepost guard sql --dialect sqlite --table t --key a,b --token-column mark`";
    assert!(error.contains(command), "{error}");
}

async fn only_enabled_triggers_of_this_table_count<DB: TestDialect>(database: Database<DB>) {
    database.run(
        r#"CREATE SCHEMA "Bank";
           CREATE TABLE "Bank".accounts (LIKE accounts INCLUDING ALL) PARTITION BY HASH (id);
           CREATE TABLE "Bank".part PARTITION OF "Bank".accounts FOR VALUES WITH (MODULUS 1, REMAINDER 0);
           INSERT INTO "Bank".accounts TABLE accounts"#,
    ).await;
    database.apply(&triggers::<DB>("Bank.accounts")).await;
    let partitioned = open(&database, "Bank.accounts").await;
    assert_written(&database, &partitioned).await;
    assert_written(&database, &open(&database, "Bank.part").await).await;
    assert_refused(&database, &open(&database, "accounts").await).await;
    database
        .run(r#"ALTER TABLE "Bank".accounts DISABLE TRIGGER zz_fencepost_2_update"#)
        .await;
    assert_refused(&database, &partitioned).await;
}
