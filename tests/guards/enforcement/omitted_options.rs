//! A script stops if an option that it omits would weaken the installed triggers.

use std::{fs, path::Path};

use fencepost_core::guard::EqualTokens;
use fencepost_guards::enforcement::{Deletes, Dialect, Enforcement, TriggerRefusal};

use super::{
    ACCOUNTS, Session, TestDatabase, on_each_database,
    schemas::{STALE, TOKEN, keeping_marks},
    tools::run_script,
};

const EQUAL: &str = "UPDATE accounts SET fencing_token = 7 WHERE id = 1";
const STALE_INSERT: &str = "INSERT INTO accounts VALUES (4, 0, 3)";
const DELETED_ROW: [&str; 2] = [
    "INSERT INTO accounts VALUES (4, 0, 9)",
    "DELETE FROM accounts WHERE id = 4",
];

fn defaults(dialect: Dialect) -> Enforcement {
    Enforcement::of_table(dialect, "accounts").unwrap()
}

async fn apply(session: &mut Session, plan: Enforcement) {
    session.apply(&plan.apply().unwrap()).await.unwrap();
}

async fn assert_stops(session: &mut Session, plan: Enforcement, remedy: &str) {
    let error = session.apply(&plan.apply().unwrap()).await.unwrap_err();
    let message = error.rsplit("error returned from database").next().unwrap();
    assert!(message.contains(remedy), "{message}");
}

/// What each release printed with `--deletes keep-mark`.
fn released_scripts(dialect: Dialect) -> Vec<String> {
    let name = match dialect {
        Dialect::Postgres => "postgres.sql",
        Dialect::MariaDb | Dialect::MySql => "mariadb.sql",
        Dialect::Sqlite => "sqlite.sql",
    };
    // Two packages compile this file.
    let folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let mut folders = folders.map(|folder| folder.join("tests/compatibility/releases"));
    let releases = fs::read_dir(folders.find(|it| it.is_dir()).unwrap()).unwrap();
    let scripts = releases.flat_map(|it| fs::read_to_string(it.unwrap().path().join(name)));
    scripts.collect()
}

on_each_database! {
    async fn equal_tokens_stay_refused_until_a_script_allows_them(dialect) {
        let once = |plan: Enforcement| plan.equal_tokens(EqualTokens::Once);
        let (_database, mut session) = TestDatabase::guarded(dialect, "equal", once).await;
        assert_stops(&mut session, defaults(dialect), "repeat --equal-tokens refuse").await;
        apply(&mut session, once(defaults(dialect))).await;
        session.refused(EQUAL).await;
        apply(&mut session, defaults(dialect).equal_tokens(EqualTokens::MayWriteAgain)).await;
        apply(&mut session, defaults(dialect)).await;
        session.all(&[EQUAL]).await;
    }

    async fn marks_of_deleted_rows_count_until_a_script_refuses_deletes(dialect) {
        let (_database, mut session) = TestDatabase::guarded(dialect, "kept", |plan| plan.deletes(Deletes::KeepMark)).await;
        session.all(&DELETED_ROW).await;
        assert_stops(&mut session, defaults(dialect), "repeat --deletes keep-mark").await;
        assert_eq!(session.refused(STALE_INSERT).await, STALE);
        apply(&mut session, defaults(dialect).deletes(Deletes::Refuse)).await;
        apply(&mut session, defaults(dialect)).await;
        assert_eq!(session.refused("DELETE FROM accounts").await, TriggerRefusal::Delete);
    }

    async fn marks_of_deleted_rows_count_after_a_migration_has_dropped_the_triggers(dialect) {
        let (_database, mut session) = TestDatabase::guarded(dialect, "copied", |plan| plan.deletes(Deletes::KeepMark)).await;
        session.all(&DELETED_ROW).await;
        session.all(&["DROP TABLE accounts", ACCOUNTS[0]]).await;
        assert_stops(&mut session, defaults(dialect), "repeat --deletes keep-mark").await;
        apply(&mut session, keeping_marks(dialect, "accounts")).await;
        assert_eq!(session.refused(STALE_INSERT).await, STALE);
    }

    async fn a_new_column_does_not_take_the_place_of_the_token_column(dialect) {
        let database = TestDatabase::fresh(dialect, "column").await;
        let mut session = database.session().await;
        session.all(&["CREATE TABLE accounts (id INT PRIMARY KEY, fence BIGINT NOT NULL)", "INSERT INTO accounts VALUES (1, 9)"]).await;
        apply(&mut session, defaults(dialect).token_column("fence").unwrap()).await;
        assert_stops(&mut session, defaults(dialect).add_column(), "with --token-column").await;
        assert_eq!(session.rows("SELECT * FROM accounts").await, ["1,9"]);
        assert_eq!(session.refused("UPDATE accounts SET fence = 3").await, STALE);
        apply(&mut session, defaults(dialect).token_column("fencing_token").unwrap().add_column()).await;
    }

    async fn the_default_key_does_not_take_the_place_of_another(dialect) {
        for key in [&["code"][..], &["id", "code"], &["code", "id"]] {
            let database = TestDatabase::fresh(dialect, "key").await;
            let mut session = database.session().await;
            let create = format!("CREATE TABLE accounts (id INT NOT NULL UNIQUE, code INT NOT NULL, {TOKEN}, UNIQUE ({}))", key.join(", "));
            session.all(&[&create, "INSERT INTO accounts VALUES (1, 1, 9)"]).await;
            apply(&mut session, defaults(dialect).key(key).unwrap().unique(&["id"]).unwrap()).await;
            let omitting = defaults(dialect).unique(key).unwrap();
            assert_stops(&mut session, omitting.clone(), "another key").await;
            let change = "UPDATE accounts SET code = 2, fencing_token = 9";
            assert_eq!(session.refused(change).await, TriggerRefusal::KeyChange);
            apply(&mut session, omitting.key(&["id"]).unwrap()).await;
            session.all(&[change]).await;
        }
    }

    [postgres, mariadb, sqlite3]
    async fn the_options_of_each_release_are_recognized(dialect) {
        let scripts = released_scripts(dialect);
        assert!(scripts.len() >= 4, "found only {} scripts", scripts.len());
        for script in scripts {
            let database = TestDatabase::fresh(dialect, "released").await;
            let mut session = database.session().await;
            session.all(&ACCOUNTS).await;
            // In all releases, this operator is what --equal-tokens refuse changes in the trigger for UPDATE.
            run_script(&database, &script.replace(" < OLD.", " <= OLD.")).unwrap();
            let (keeping, once) = (keeping_marks(dialect, "accounts"), defaults(dialect).equal_tokens(EqualTokens::Once));
            assert_stops(&mut session, keeping.clone(), "repeat --equal-tokens refuse").await;
            assert_stops(&mut session, once, "repeat --deletes keep-mark").await;
            session.refused(EQUAL).await;
            apply(&mut session, keeping.equal_tokens(EqualTokens::Once)).await;
        }
    }
}
