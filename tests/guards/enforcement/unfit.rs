//! A table that cannot be enforced is an error, and nothing is left behind.

use fencepost_guards::enforcement::{
    Deletes, Dialect, Enforcement, GuardTableScript, IssuerTableScript,
};

use super::{TestDatabase, on_each_database};

async fn apply_error(
    dialect: Dialect,
    table: &str,
    change: fn(Enforcement) -> Enforcement,
) -> String {
    let database = TestDatabase::fresh(dialect, "unfit").await;
    let mut session = database.session().await;
    session.all(&[table]).await;
    let plan = change(Enforcement::of_table(dialect, "t").unwrap());
    let error = session.apply(&plan.apply().unwrap()).await.unwrap_err();
    // The undo script removes everything from before the check, and never fails.
    session
        .apply(&Enforcement::of_table(dialect, "t").unwrap().undo().unwrap())
        .await
        .unwrap();
    session
        .all(&["INSERT INTO t (id) VALUES (1)", "DELETE FROM t"])
        .await;
    error
}

on_each_database! {
    async fn columns_that_are_not_there_or_of_another_kind_are_named(dialect) {
        let cases = [
            ("CREATE TABLE t (id INTEGER PRIMARY KEY)", "fencing_token"),
            (
                "CREATE TABLE t (id INTEGER PRIMARY KEY, fencing_token VARCHAR(20) NOT NULL DEFAULT '')",
                "NOT NULL",
            ),
            (
                "CREATE TABLE t (id INTEGER PRIMARY KEY, fencing_token DECIMAL(20) NOT NULL DEFAULT 0)",
                "NOT NULL",
            ),
            (
                "CREATE TABLE t (id INTEGER PRIMARY KEY, fencing_token BIGINT)",
                "NOT NULL",
            ),
        ];
        for (table, part) in cases {
            let error = apply_error(dialect, table, |plan| plan).await;
            let missing = dialect == Dialect::MariaDb && part == "fencing_token";
            let part = if missing {
                "token column must exist"
            } else {
                part
            };
            assert!(error.contains(part), "{dialect:?} {table}: {error}");
        }
        let table =
            "CREATE TABLE t (id INTEGER PRIMARY KEY, fencing_token BIGINT NOT NULL DEFAULT 0)";
        let error = apply_error(dialect, table, |plan| plan.key(&["id", "tenant"]).unwrap()).await;
        let part = if dialect == Dialect::MariaDb {
            "--key"
        } else {
            "tenant"
        };
        assert!(error.contains(part), "{dialect:?}: {error}");
    }
}

#[cfg(feature = "system")]
#[tokio::test]
async fn an_engine_without_transactions_would_keep_half_of_a_statement() {
    for engine in ["MyISAM", "Aria", "MEMORY", "CSV"] {
        let key = if engine == "CSV" { "" } else { " PRIMARY KEY" };
        let table = format!(
            "CREATE TABLE t (id BIGINT NOT NULL{key}, fencing_token BIGINT NOT NULL DEFAULT 0) ENGINE = {engine}"
        );
        let error = apply_error(Dialect::MariaDb, &table, |plan| plan).await;
        assert!(
            error.contains("half of a refused statement"),
            "{engine}: {error}"
        );
    }
}

on_each_database! {
    async fn a_table_that_is_not_there_is_an_error(dialect) {
        let database = TestDatabase::fresh(dialect, "nowhere").await;
        let plan = Enforcement::of_table(dialect, "nowhere").unwrap();
        let error = database
            .session()
            .await
            .apply(&plan.apply().unwrap())
            .await
            .unwrap_err();
        assert!(error.contains("nowhere"), "{dialect:?}: {error}");
    }
}

/// Checks the error for a table that has the token column, but is otherwise not suitable.
async fn assert_unfit(dialect: Dialect, make: &[&str], part: &str) {
    let database = TestDatabase::fresh(dialect, "unfit2").await;
    let mut session = database.session().await;
    session.all(make).await;
    let plan = Enforcement::of_table(dialect, "t").unwrap();
    let error = session.apply(&plan.apply().unwrap()).await.unwrap_err();
    let message = error.rsplit("error returned from database").next().unwrap();
    assert!(message.contains(part), "{make:?}: {error}");
}

#[cfg(feature = "system")]
#[tokio::test]
async fn a_key_that_does_not_hold_stops_postgres() {
    let token = "fencing_token BIGINT NOT NULL DEFAULT 0";
    for (columns, part) in [
        ("id BIGINT NOT NULL", "not a primary key"),
        ("id BIGINT UNIQUE", "not a primary key"),
        ("id BIGINT PRIMARY KEY DEFERRABLE", "not deferrable"),
        (
            "id BIGINT, n BIGINT, PRIMARY KEY (id, n)",
            "not a primary key",
        ),
    ] {
        let make = format!("CREATE TABLE t ({columns}, {token})");
        assert_unfit(Dialect::Postgres, &[&make], part).await;
    }
    let make = format!("CREATE UNLOGGED TABLE t (id BIGINT PRIMARY KEY, {token})");
    assert_unfit(Dialect::Postgres, &[&make], "unlogged").await;
}

#[cfg(feature = "system")]
#[tokio::test]
async fn objects_of_another_role_stop_the_script_in_postgres() {
    let make = "CREATE TABLE t (id BIGINT PRIMARY KEY, fencing_token BIGINT NOT NULL DEFAULT 0)";
    // Roles belong to the server, so each case drops what its role owns.
    let role = format!("fencepost_other_{}", std::process::id());
    let make_role = format!("CREATE ROLE {role}");
    for (taken, alter) in [
        (
            "CREATE FUNCTION fencepost_t_update() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
            "ALTER FUNCTION fencepost_t_update() OWNER TO",
        ),
        (
            "CREATE TABLE fencepost_t_marks (id BIGINT, fencing_token BIGINT)",
            "ALTER TABLE fencepost_t_marks OWNER TO",
        ),
    ] {
        let alter = format!("{alter} {role}");
        let database = TestDatabase::fresh(Dialect::Postgres, "taken").await;
        let mut session = database.session().await;
        session.all(&[&make_role, make, taken, &alter]).await;
        let plan = Enforcement::of_table(Dialect::Postgres, "t")
            .unwrap()
            .deletes(Deletes::KeepMark);
        let error = session.apply(&plan.apply().unwrap()).await.unwrap_err();
        session
            .all(&[
                &format!("DROP OWNED BY {role}"),
                &format!("DROP ROLE {role}"),
            ])
            .await;
        assert!(error.contains("another role owns"), "{error}");
        session.apply(&plan.apply().unwrap()).await.unwrap();
    }
}

/// Operators and functions that fit better than the built-in ones would run with the rights of the role that
/// applies the script.
#[cfg(feature = "system")]
#[tokio::test]
async fn functions_planted_in_public_do_not_run_in_postgres() {
    let planted = [
        "CREATE TABLE t (id BIGINT PRIMARY KEY, fencing_token BIGINT NOT NULL DEFAULT 0)",
        "CREATE FUNCTION public.eq(oid, regclass) RETURNS boolean LANGUAGE plpgsql AS \
         'BEGIN RAISE EXCEPTION ''a planted operator ran''; END'",
        "CREATE OPERATOR public.= (LEFTARG = oid, RIGHTARG = regclass, FUNCTION = public.eq)",
        "CREATE FUNCTION public.quote_ident(name) RETURNS text LANGUAGE plpgsql AS \
         'BEGIN RAISE EXCEPTION ''a planted function ran''; END'",
    ];
    let database = TestDatabase::fresh(Dialect::Postgres, "planted").await;
    let mut session = database.session().await;
    session.all(&planted).await;
    // A lookup along the usual search path finds the planted objects.
    for usual in [
        "SELECT FROM pg_class WHERE oid = 't'::regclass",
        "SELECT quote_ident('t'::name)",
    ] {
        let error = session.run(usual).await.unwrap_err().to_string();
        assert!(error.contains("planted"), "{usual}: {error}");
    }
    let plan = Enforcement::of_table(Dialect::Postgres, "t")
        .unwrap()
        .deletes(Deletes::KeepMark);
    let marks = GuardTableScript::new(Dialect::Postgres, "marks").unwrap();
    let grants = IssuerTableScript::new(Dialect::Postgres, "grants").unwrap();
    for script in [
        plan.apply().unwrap(),
        marks.apply(),
        grants.apply(),
        grants.undo_and_drop(),
        marks.undo_and_drop(),
        plan.undo_and_drop().unwrap(),
    ] {
        session.apply(&script).await.unwrap();
    }
}

#[tokio::test]
async fn sqlites_hidden_ways_to_remove_a_row_stop_it() {
    let token = "fencing_token INTEGER NOT NULL DEFAULT 0";
    let beside =
        format!("CREATE TABLE t (n INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, {token})");
    assert_unfit(
        Dialect::Sqlite,
        &[&beside],
        "not named by --key or --unique",
    )
    .await;
    let collated = format!("CREATE TABLE t (id TEXT NOT NULL, {token})");
    let index = "CREATE UNIQUE INDEX i ON t (id COLLATE NOCASE)";
    assert_unfit(Dialect::Sqlite, &[&collated, index], "another collation").await;
}
