//! On the schemas of real applications, a script either works, or stops and names the cause.

use fencepost_guards::enforcement::{Deletes, Dialect, Enforcement, TriggerRefusal};

use super::{Session, TestDatabase, on_each_database};

pub(super) const TOKEN: &str = "fencing_token BIGINT NOT NULL DEFAULT 0";

pub(super) const STALE: TriggerRefusal = TriggerRefusal::Stale {
    presented: 3,
    required: 9,
};

pub(super) fn keeping_marks(dialect: Dialect, table: &str) -> Enforcement {
    let plan = Enforcement::of_table(dialect, table).unwrap();
    plan.deletes(Deletes::KeepMark)
}

/// Checks all kinds of writes to a table with this type of key. `same` equals `key`, and `other` does not.
async fn assert_guards(dialect: Dialect, session: &mut Session, case: [&str; 4]) {
    let [kind, key, same, other] = case;
    let create = format!("CREATE TABLE t (id {kind} NOT NULL PRIMARY KEY, {TOKEN})");
    session.all(&[&create]).await;
    let plan = keeping_marks(dialect, "t");
    for _ in 0..2 {
        session.apply(&plan.apply().unwrap()).await.unwrap();
    }
    let insert = |id: &str, token: u8| format!("INSERT INTO t VALUES ({id}, {token})");
    let set = |id: &str, token: u8| format!("UPDATE t SET id = {id}, fencing_token = {token}");
    session.all(&[&insert(key, 8), &set(key, 9)]).await;
    assert_eq!(session.refused(&set(key, 3)).await, STALE, "{kind}");
    let moved = session.refused(&set(other, 9)).await;
    assert_eq!(moved, TriggerRefusal::KeyChange, "{kind}");
    session.all(&["DELETE FROM t"]).await;
    assert_eq!(session.refused(&insert(same, 3)).await, STALE, "{kind}");
    session.all(&[&insert(same, 9), &insert(other, 3)]).await;
    session.apply(&plan.undo_and_drop().unwrap()).await.unwrap();
    session.all(&["DROP TABLE t"]).await;
}

const POSTGRES_TYPES: &str = "CREATE EXTENSION ltree; CREATE EXTENSION citext;
    CREATE DOMAIN email AS citext NOT NULL CHECK (VALUE LIKE '%@%'); CREATE TYPE color AS ENUM ('red', 'blue');
    CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)";

on_each_database! {
    async fn keys_compare_as_their_index_does(dialect) {
        let database = TestDatabase::fresh(dialect, "types").await;
        let mut session = database.session().await;
        let cases: &[[&str; 4]] = match dialect {
            Dialect::Postgres => {
                session.all(&[POSTGRES_TYPES]).await;
                &[
                    ["ltree", "'a.b'", "'a.b'", "'a.c'"],
                    ["citext", "'a'", "'A'", "'b'"],
                    ["email", "'a@x'", "'A@x'", "'b@x'"],
                    ["color", "'red'", "'red'", "'blue'"],
                    ["varchar(9) COLLATE nocase", "'a'", "'A'", "'b'"],
                    ["char(3)", "'a'", "'a '", "'b'"],
                    ["numeric", "1.0", "1.00", "2"],
                    ["int[]", "'{1}'", "'{1}'", "'{1,2}'"],
                ]
            }
            Dialect::MariaDb | Dialect::MySql => &[
                ["VARCHAR(9) CHARACTER SET latin1", "'a'", "'A '", "'b'"],
                ["VARCHAR(9) COLLATE utf8mb4_bin", "'a'", "'a'", "'A'"],
                ["BINARY(4)", "'a'", "'a'", "'A'"],
                ["ENUM('it''s', 'b')", "'it''s'", "'it''s'", "'b'"],
                ["INT UNSIGNED AUTO_INCREMENT", "1", "1", "2"],
                ["DECIMAL(5, 2)", "1.5", "1.50", "2"],
                ["DATETIME(3)", "'2020-01-01'", "'2020-01-01'", "'2020-01-02'"],
            ],
            Dialect::Sqlite => &[
                ["TEXT COLLATE NOCASE", "'a'", "'A'", "'b'"],
                ["TEXT", "1", "'1'", "'01'"],
                ["INTEGER", "1", "'1'", "2"],
                ["BLOB", "x'00'", "x'00'", "x'01'"],
            ],
        };
        for case in cases {
            assert_guards(dialect, &mut session, *case).await;
        }
    }

    async fn a_table_that_cannot_be_guarded_is_refused_with_the_cause(dialect) {
        let database = TestDatabase::fresh(dialect, "causes").await;
        let mut session = database.session().await;
        let own = match dialect {
            Dialect::Postgres => {
                session.all(&[POSTGRES_TYPES]).await;
                POSTGRES_CAUSES
            }
            Dialect::MariaDb | Dialect::MySql => MYSQL_CAUSES,
            Dialect::Sqlite => SQLITE_CAUSES,
        };
        session.all(&["CREATE TABLE parent (id INT PRIMARY KEY)"]).await;
        let script = Enforcement::of_table(dialect, "t").unwrap().apply().unwrap();
        for (table, cause) in CAUSES.iter().chain(own) {
            session.all(&[&format!("CREATE TABLE t {}", table.replace("TOKEN", TOKEN))]).await;
            let error = session.apply(&script).await.expect_err(table);
            let message = error.rsplit("error returned from database").next().unwrap();
            assert!(message.contains(cause), "{table}: {message}");
            session.all(&[if dialect == Dialect::Postgres { "DROP TABLE t CASCADE" } else { "DROP TABLE t" }]).await;
        }
    }
}

const NO_KEY: &str = "not a primary key";

/// The definition of a table `t`, and a part of the error.
type Causes = &'static [(&'static str, &'static str)];

#[rustfmt::skip]
const CAUSES: Causes = &[
    ("(id INT NOT NULL, TOKEN)", NO_KEY),
    ("(id INT NOT NULL, TOKEN); CREATE INDEX i ON t (id)", NO_KEY),
    ("(id INT, tenant INT, TOKEN, PRIMARY KEY (tenant, id))", NO_KEY),
];

#[rustfmt::skip]
const POSTGRES_CAUSES: Causes = &[
    ("(id INT NOT NULL, x INT NOT NULL, TOKEN, UNIQUE (x) INCLUDE (id))", NO_KEY),
    ("(id TEXT COLLATE nocase NOT NULL, TOKEN); CREATE UNIQUE INDEX ON t (id COLLATE \"C\")", NO_KEY),
    ("(id citext NOT NULL, TOKEN); CREATE UNIQUE INDEX ON t (id text_ops)", NO_KEY),
    ("(id INT PRIMARY KEY, TOKEN) PARTITION BY LIST (id); CREATE TABLE p PARTITION OF t DEFAULT PARTITION BY LIST (id);
      CREATE UNLOGGED TABLE leaf PARTITION OF p DEFAULT", "public.leaf is temporary or unlogged"),
    ("(id INT PRIMARY KEY, TOKEN); CREATE TABLE heir () INHERITS (t)", "public.heir inherits"),
    ("(x INT, id INT GENERATED ALWAYS AS (x) STORED PRIMARY KEY, TOKEN)", "is generated"),
    ("(id INT PRIMARY KEY, fencing_token BIGINT NOT NULL GENERATED ALWAYS AS (id) STORED)", "not generated"),
    ("(id INT PRIMARY KEY, fencing_token BIGINT GENERATED ALWAYS AS IDENTITY)", "not generated"),
];

#[rustfmt::skip]
const MYSQL_CAUSES: Causes = &[
    ("(id VARCHAR(20) NOT NULL, TOKEN, UNIQUE (id(5)))", NO_KEY),
    ("(id INT PRIMARY KEY, p INT, TOKEN, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE)", "CASCADE"),
    ("(id INT PRIMARY KEY, TOKEN, FOREIGN KEY (id) REFERENCES parent (id) ON UPDATE CASCADE)", "CASCADE"),
    ("(id INT UNIQUE, TOKEN, FOREIGN KEY (id) REFERENCES parent (id) ON DELETE SET NULL)", "SET NULL"),
    ("(id INT UNIQUE, TOKEN, FOREIGN KEY (id) REFERENCES parent (id) ON UPDATE SET NULL)", "SET NULL"),
];

#[rustfmt::skip]
const SQLITE_CAUSES: Causes = &[
    ("(id INT PRIMARY KEY, email TEXT, gone INT, TOKEN); CREATE UNIQUE INDEX i ON t (email) WHERE NOT gone", "partial"),
    ("(id INT, gone INT, TOKEN); CREATE UNIQUE INDEX i ON t (id) WHERE NOT gone AND id IS NOT NULL", "partial"),
    ("(id INT PRIMARY KEY, email TEXT, TOKEN); CREATE UNIQUE INDEX i ON t (lower(email))", "expression"),
    ("(id TEXT, TOKEN, PRIMARY KEY (id COLLATE NOCASE))", "another collation"),
    ("(id TEXT COLLATE NOCASE, TOKEN); CREATE UNIQUE INDEX i ON t (id COLLATE BINARY)", "another collation"),
    ("(x TEXT, id TEXT AS (lower(x)) UNIQUE, TOKEN)", "is generated"),
    ("(id INT PRIMARY KEY, fencing_token INTEGER NOT NULL AS (id))", "not generated"),
];

on_each_database! {
    /// The neighbors of the refused tables.
    async fn similar_tables_that_are_safe_are_accepted(dialect) {
        let database = TestDatabase::fresh(dialect, "similar").await;
        let mut session = database.session().await;
        let (create, tables): (&str, &[&str]) = match dialect {
            Dialect::Postgres => (
                "CREATE TABLE t (id INT NOT NULL, x INT, TOKEN, UNIQUE (id) INCLUDE (x));
                 CREATE TABLE heir (PRIMARY KEY (id)) INHERITS (t);
                 CREATE TABLE pattern (id VARCHAR NOT NULL, TOKEN); CREATE UNIQUE INDEX ON pattern (id varchar_pattern_ops)",
                &["heir", "t", "pattern"],
            ),
            Dialect::MariaDb | Dialect::MySql => (
                "CREATE TABLE parent (id INT PRIMARY KEY);
                 CREATE TABLE t (ID INT NOT NULL UNIQUE, p INT, TOKEN, FOREIGN KEY (p) REFERENCES parent (id) ON UPDATE CASCADE ON DELETE SET NULL);
                 CREATE TABLE versioned (id INT PRIMARY KEY, TOKEN /*M! , s TIMESTAMP(6) AS ROW START, e TIMESTAMP(6) AS ROW END,
                   PERIOD FOR SYSTEM_TIME (s, e) */) /*M! WITH SYSTEM VERSIONING */",
                &["t", "versioned"],
            ),
            Dialect::Sqlite => (
                "CREATE TABLE t (ID TEXT COLLATE NOCASE, TOKEN); CREATE UNIQUE INDEX i ON t (id);
                 CREATE INDEX e ON t (lower(id)) WHERE id > '';
                 CREATE TABLE sparse (id TEXT, TOKEN); CREATE UNIQUE INDEX s ON sparse (id) WHERE (\"id\" IS NOT NULL)",
                &["t", "sparse"],
            ),
        };
        session.all(&[&create.replace("TOKEN", TOKEN)]).await;
        for table in tables {
            session.apply(&keeping_marks(dialect, table).apply().unwrap()).await.unwrap();
        }
        session.all(&["INSERT INTO t (id, fencing_token) VALUES (1, 9)"]).await;
        assert_eq!(session.refused("UPDATE t SET fencing_token = 3").await, STALE);
    }
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread")]
async fn a_key_may_be_null_in_mysql_unless_marks_are_kept() {
    let dialect = Dialect::MariaDb;
    let database = TestDatabase::fresh(dialect, "nullable").await;
    let mut session = database.session().await;
    let create = format!("CREATE TABLE t (id INT UNIQUE, {TOKEN})");
    session.all(&[&create]).await;
    let keeping = keeping_marks(dialect, "t").apply().unwrap();
    let error = session.apply(&keeping).await.unwrap_err();
    assert!(error.contains("that are NOT NULL"), "{error}");
    let plan = Enforcement::of_table(dialect, "t").unwrap();
    session.apply(&plan.apply().unwrap()).await.unwrap();
    session.all(&["INSERT INTO t VALUES (NULL, 9)"]).await;
    let stale = session.refused("UPDATE t SET fencing_token = 3").await;
    assert_eq!(stale, STALE);
}

/// The triggers would refuse a second row with the same value.
#[tokio::test]
async fn a_further_key_must_be_unique_in_sqlite() {
    let database = TestDatabase::fresh(Dialect::Sqlite, "further").await;
    let mut session = database.session().await;
    let create = format!("CREATE TABLE t (id INTEGER PRIMARY KEY, email TEXT, {TOKEN})");
    session.all(&[&create]).await;
    let plan = keeping_marks(Dialect::Sqlite, "t").unique(&["email"]);
    let applied = session.apply(&plan.unwrap().apply().unwrap()).await;
    let error = applied.unwrap_err();
    assert!(error.contains("failed: the columns of --key"), "{error}");
}
