//! Applying a script again repairs installed triggers, and keeps the marks.

use fencepost_guards::enforcement::{
    Deletes, Dialect, Enforcement, GuardTableScript, TriggerRefusal,
};

use super::{
    Session, TestDatabase, on_each_database,
    schemas::{STALE, TOKEN, keeping_marks},
    tools::run_script,
};

/// What `eb3ddfb` printed for `accounts` with `--deletes keep-mark`, and for the tables `marks` and `grants`.
fn released(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => include_str!("../../compatibility/releases/eb3ddfb/postgres.sql"),
        Dialect::MariaDb | Dialect::MySql => {
            include_str!("../../compatibility/releases/eb3ddfb/mariadb.sql")
        }
        Dialect::Sqlite => include_str!("../../compatibility/releases/eb3ddfb/sqlite.sql"),
    }
}

/// Creates `accounts` with this type of key, applies the script, and deletes the row '1' with the mark 9.
async fn installed(dialect: Dialect, key: &str, script: &str) -> (TestDatabase, Session) {
    let database = TestDatabase::fresh(dialect, "repair").await;
    let mut session = database.session().await;
    if dialect == Dialect::Postgres {
        let extensions = ["CREATE EXTENSION citext", "CREATE EXTENSION ltree"];
        session.all(&extensions).await;
    }
    let create = format!("CREATE TABLE accounts (id {key} NOT NULL PRIMARY KEY, {TOKEN})");
    session.all(&[&create]).await;
    run_script(&database, script).unwrap();
    let writes = [
        "INSERT INTO accounts VALUES ('1', 9)",
        "DELETE FROM accounts",
    ];
    session.all(&writes).await;
    (database, session)
}

fn text(plan: &Enforcement) -> String {
    plan.apply().unwrap().to_string()
}

async fn assert_repairs(database: &TestDatabase, session: &mut Session, plan: &Enforcement) {
    run_script(database, &text(plan)).unwrap();
    let stale = session
        .refused("INSERT INTO accounts VALUES ('1', 3)")
        .await;
    assert_eq!(stale, STALE);
}

async fn assert_asks_for_the_script(session: &mut Session, sql: &str) {
    let error = session.run(sql).await.expect_err(sql).to_string();
    assert!(error.contains("guard sql again"), "{sql}: {error}");
}

on_each_database! {
    [postgres, mariadb, sqlite3]
    async fn the_script_of_a_release_is_repaired_after_columns_were_renamed(dialect) {
        let (database, mut session) = installed(dialect, "INTEGER", released(dialect)).await;
        session.all(&[
            "ALTER TABLE accounts RENAME COLUMN id TO number",
            "ALTER TABLE accounts RENAME COLUMN fencing_token TO fence",
        ]).await;
        let plan = keeping_marks(dialect, "accounts").key(&["number"]).unwrap().token_column("fence").unwrap();
        assert_repairs(&database, &mut session, &plan).await;
        session.all(&["INSERT INTO accounts VALUES (1, 9)", "UPDATE accounts SET fence = 10", "DELETE FROM accounts"]).await;
        run_script(&database, &GuardTableScript::new(dialect, "marks").unwrap().apply().to_string()).unwrap();
    }

    [postgres, mariadb]
    async fn writes_after_a_migration_ask_for_the_script(dialect) {
        let plan = keeping_marks(dialect, "accounts");
        let (database, mut session) = installed(dialect, "INTEGER", &text(&plan)).await;
        let is_postgres = dialect == Dialect::Postgres;
        session.all(&[
            "INSERT INTO accounts VALUES (2, 1)",
            if is_postgres { "ALTER TABLE accounts ALTER id TYPE bigint" } else { "ALTER TABLE accounts MODIFY id BIGINT" },
        ]).await;
        let wide = "INSERT INTO accounts VALUES (5000000000, 9)";
        assert_asks_for_the_script(&mut session, wide).await;
        assert_asks_for_the_script(&mut database.session().await, wide).await;
        assert_repairs(&database, &mut session, &plan).await;
        session.all(&[wide, "ALTER TABLE accounts RENAME COLUMN id TO number"]).await;
        let writes = ["UPDATE accounts SET fencing_token = 9", "DELETE FROM accounts", "INSERT INTO accounts VALUES (1, 9)"];
        for sql in writes {
            assert_asks_for_the_script(&mut session, sql).await;
        }
        assert_repairs(&database, &mut session, &plan.key(&["number"]).unwrap()).await;
        session.all(&writes).await;
        session.all(&["ALTER TABLE accounts RENAME COLUMN fencing_token TO fence"]).await;
        for sql in ["UPDATE accounts SET fence = 9", "INSERT INTO accounts VALUES (3, 9)"] {
            assert_asks_for_the_script(&mut session, sql).await;
        }
    }

    [postgres, mariadb]
    async fn a_key_that_starts_to_ignore_case_admits_no_stale_row(dialect) {
        let (key, change) = match dialect {
            Dialect::Postgres => ("text", "ALTER TABLE accounts ALTER id TYPE citext"),
            _ => ("VARCHAR(9) COLLATE utf8mb4_bin", "ALTER TABLE accounts MODIFY id VARCHAR(9) COLLATE utf8mb4_general_ci"),
        };
        let plan = keeping_marks(dialect, "accounts");
        let (database, mut session) = installed(dialect, key, &text(&plan)).await;
        session.all(&["INSERT INTO accounts VALUES ('a', 9)"]).await;
        if dialect == Dialect::Postgres {
            session.all(&["INSERT INTO accounts VALUES ('A', 2)", "CREATE PUBLICATION p FOR ALL TABLES"]).await;
        }
        session.all(&["DELETE FROM accounts", change]).await;
        let stale = "INSERT INTO accounts VALUES ('A', 3)";
        assert_asks_for_the_script(&mut session, stale).await;
        assert_repairs(&database, &mut session, &plan).await;
        assert_eq!(session.refused(stale).await, STALE);
    }

    async fn marks_of_another_key_stop_the_script(dialect) {
        let database = TestDatabase::fresh(dialect, "other").await;
        let mut session = database.session().await;
        session.all(&[&format!("CREATE TABLE t (id INT PRIMARY KEY, code INT NOT NULL UNIQUE, {TOKEN})")]).await;
        let script = |key, other| keeping_marks(dialect, "t").key(&[key]).unwrap().unique(&[other]).unwrap().apply().unwrap();
        session.apply(&script("id", "code")).await.unwrap();
        session.all(&["INSERT INTO t VALUES (1, 1, 9)", "DELETE FROM t"]).await;
        let error = session.apply(&script("code", "id")).await.unwrap_err();
        let message = error.rsplit("error returned from database").next().unwrap();
        assert!(message.contains("is for other columns"), "{message}");
        assert_eq!(session.refused("INSERT INTO t VALUES (1, 2, 3)").await, STALE);
    }

    async fn another_policy_replaces_the_installed_one(dialect) {
        let (_database, mut session) = TestDatabase::guarded(dialect, "policy", |plan| plan).await;
        session.apply(&keeping_marks(dialect, "accounts").apply().unwrap()).await.unwrap();
        session.all(&["DELETE FROM accounts WHERE id = 1"]).await;
        session.apply(&keeping_marks(dialect, "accounts").deletes(Deletes::Refuse).apply().unwrap()).await.unwrap();
        assert_eq!(session.refused("DELETE FROM accounts").await, TriggerRefusal::Delete);
    }
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread")]
async fn the_faults_of_a_release_are_repaired_in_postgres() {
    let dialect = Dialect::Postgres;
    let writes = "INSERT INTO accounts VALUES ('2', 9); UPDATE accounts SET fencing_token = 10; DELETE FROM accounts";
    for (key, change, fault) in [
        (
            "bigint",
            "CREATE PUBLICATION p FOR ALL TABLES",
            "replica identity",
        ),
        ("ltree", "SELECT", "operator does not exist"),
        (
            "integer",
            "ALTER TABLE accounts ALTER id TYPE bigint",
            "does not match",
        ),
    ] {
        let (database, mut session) = installed(dialect, key, released(dialect)).await;
        session.all(&[change]).await;
        let error = session.run(writes).await.expect_err(key).to_string();
        assert!(error.contains(fault), "{error}");
        assert_repairs(&database, &mut session, &keeping_marks(dialect, "accounts")).await;
        session.all(&[writes]).await;
    }
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_table_does_not_leave_its_marks_behind_in_postgres() {
    let dialect = Dialect::Postgres;
    let (database, mut session) = installed(dialect, "bigint", released(dialect)).await;
    session.all(&["ALTER TABLE accounts RENAME TO t"]).await;
    let script = text(&keeping_marks(dialect, "t"));
    let error = run_script(&database, &script).unwrap_err();
    assert!(error.contains("fencepost_t_marks"), "{error}");
    let rename = "ALTER TABLE fencepost_accounts_marks RENAME TO fencepost_t_marks";
    session.all(&[rename]).await;
    run_script(&database, &script).unwrap();
    assert_eq!(session.refused("INSERT INTO t VALUES (1, 3)").await, STALE);
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread")]
async fn the_errors_after_a_change_of_the_owner_lead_to_a_repair_that_keeps_the_marks() {
    let dialect = Dialect::Postgres;
    let plan = keeping_marks(dialect, "accounts");
    let (database, mut session) = installed(dialect, "bigint", "").await;
    let owned = "CREATE ROLE former; CREATE ROLE latter; ALTER TABLE accounts OWNER TO former";
    session.all(&[owned]).await;
    run_script(&database, &text(&plan)).unwrap();
    let changes = "INSERT INTO accounts VALUES (1, 9); DELETE FROM accounts; ALTER TABLE accounts OWNER TO latter";
    session.all(&[changes]).await;
    let error = run_script(&database, &text(&plan)).unwrap_err();
    assert!(error.contains("--undo first"), "{error}");
    run_script(&database, &plan.undo().unwrap()).unwrap();
    let error = run_script(&database, &text(&plan)).unwrap_err();
    assert!(error.contains("give it to the owner"), "{error}");
    let give = "ALTER TABLE fencepost_accounts_marks OWNER TO latter";
    session.all(&[give]).await;
    assert_repairs(&database, &mut session, &plan).await;
}

/// As tools for online migrations do.
#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_replaced_the_table_takes_over_its_marks_in_mysql() {
    let dialect = Dialect::MariaDb;
    let plan = keeping_marks(dialect, "accounts");
    let (database, mut session) = installed(dialect, "BIGINT", released(dialect)).await;
    let swap = "CREATE TABLE copy LIKE accounts; RENAME TABLE accounts TO former, copy TO accounts";
    session.all(&[swap]).await;
    let error = run_script(&database, &text(&plan)).unwrap_err();
    assert!(error.contains("--undo first"), "{error}");
    run_script(&database, &plan.undo().unwrap()).unwrap();
    assert_repairs(&database, &mut session, &plan).await;
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread")]
async fn another_account_takes_over_from_a_dropped_definer() {
    let dialect = Dialect::MariaDb;
    let definer = "CREATE DEFINER = migrator@localhost TRIGGER";
    let script = "CREATE USER migrator@localhost; GRANT ALL ON * TO migrator@localhost;\n"
        .to_owned()
        + &released(dialect).replace("CREATE TRIGGER", definer);
    let (database, mut session) = installed(dialect, "BIGINT", &script).await;
    session.all(&["DROP USER migrator@localhost"]).await;
    let write = "INSERT INTO accounts VALUES (1, 9)";
    let error = session.run(write).await.unwrap_err().to_string();
    assert!(error.contains("definer"), "{error}");
    assert_repairs(&database, &mut session, &keeping_marks(dialect, "accounts")).await;
    session.all(&[write]).await;
}

/// Each write would fail, because the triggers run with the rights of that account.
#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread")]
async fn an_account_with_too_few_rights_installs_no_triggers() {
    let (mut database, mut session) = installed(Dialect::MariaDb, "BIGINT", "").await;
    let accounts = "CREATE USER ddl@localhost, member@localhost, mixed@localhost, app@localhost; CREATE ROLE admins;
        GRANT CREATE, TRIGGER, LOCK TABLES, CREATE ROUTINE, ALTER ROUTINE, EXECUTE ON * TO ddl@localhost;
        GRANT ALL ON * TO admins, app@localhost; GRANT admins TO member@localhost;
        GRANT TRIGGER ON * TO mixed@localhost; GRANT admins TO mixed@localhost;
        SET DEFAULT ROLE admins FOR member@localhost; SET DEFAULT ROLE admins FOR mixed@localhost";
    session.all(&[accounts]).await;
    let script = text(&Enforcement::of_table(Dialect::MariaDb, "accounts").unwrap());
    let url = database.url.clone();
    for (user, cause) in [
        ("ddl@", "SELECT command denied"),
        ("mixed@", "without roles"),
        ("member@", "without roles"),
    ] {
        database.url = url.replace("root@", user);
        let error = run_script(&database, &script).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
    session.all(&["INSERT INTO accounts VALUES (1, 9)"]).await;
    database.url = url.replace("root@", "app@");
    run_script(&database, &script).unwrap();
    let stale = session
        .refused("UPDATE accounts SET fencing_token = 3")
        .await;
    assert_eq!(stale, STALE);
}

/// MySQL drops each trigger before it creates the new one.
#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread")]
async fn no_stale_write_passes_between_the_statements_of_a_script() {
    let (database, mut session) = TestDatabase::guarded(Dialect::MariaDb, "gap", |plan| plan).await;
    let mut writer = database.session().await;
    writer.all(&["SET lock_wait_timeout = 0"]).await;
    let script = keeping_marks(Dialect::MariaDb, "accounts").apply().unwrap();
    for step in script.steps() {
        session.all(&[&step.sql]).await;
        let stale = writer.run("UPDATE accounts SET fencing_token = 1").await;
        stale.expect_err(&step.sql);
    }
}

/// Each run gets one statement further than the one before, and then loses its lock.
#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread")]
async fn a_script_that_stops_half_way_admits_no_stale_write() {
    let dialect = Dialect::MariaDb;
    let (_database, mut session) = installed(dialect, "BIGINT", released(dialect)).await;
    session.all(&["INSERT INTO accounts VALUES (2, 9)"]).await;
    let script = keeping_marks(dialect, "accounts").apply().unwrap();
    let steps: Vec<&str> = script.steps().iter().map(|step| &*step.sql).collect();
    let lock = steps.iter().position(|sql| sql.starts_with("LOCK"));
    let (before, locked) = steps.split_at(lock.unwrap());
    session.all(before).await;
    for end in 1..=locked.len() {
        session.all(&locked[..end]).await;
        session.all(&["UNLOCK TABLES"]).await;
        for stale in [
            "UPDATE accounts SET fencing_token = 3",
            "INSERT INTO accounts VALUES (1, 3)",
            "REPLACE INTO accounts VALUES (2, 3)",
        ] {
            let error = session.run(stale).await.expect_err(locked[end - 1]);
            assert!(error.to_string().contains("fencepost: "), "{error}");
        }
    }
    let valid = "UPDATE accounts SET fencing_token = 10; DELETE FROM accounts; INSERT INTO accounts VALUES (1, 9)";
    session.all(&[valid]).await;
}
