//! Runs the statements of `docs/reference/sql.md` on rows and marks. `enforcement/page.rs` runs the others.

use std::{collections::BTreeSet, sync::Mutex};

use fencepost_guards::sql::GuardTable;
use sqlx::{MySql, Postgres, Sqlite};

use crate::fixtures::rules;

use super::{
    database::{Database, TestDialect},
    on_each_database,
};

const PAGE: &str = include_str!("../../../docs/reference/sql.md");
const RECIPES: &str = concat!(
    include_str!("../../../examples/recipes/token_column.sql"),
    include_str!("../../../examples/recipes/raise_mark.mysql.sql"),
);

on_each_database!(
    the_pages_statements_on_rows_fence,
    the_pages_statements_on_marks_fence,
);

/// The name of a database on the page.
trait OnPage: TestDialect {
    const CALLED: &str;
    /// The affected rows of an upsert that changes an existing row.
    const UPDATED: u64 = 1;
    /// A part of the error with which a statement refuses a token, if the mark is 7.
    const REFUSAL: &str = "fencepost refuses this token, the mark is 7";
}

impl OnPage for Sqlite {
    const CALLED: &str = "sqlite";
}

impl OnPage for Postgres {
    const CALLED: &str = "postgresql";
}

impl OnPage for MySql {
    const CALLED: &str = "mysql";
    const UPDATED: u64 = 2;
    const REFUSAL: &str = "BIGINT UNSIGNED value is out of range";
}

/// Types of another version of sqlx are other types, so the page must name the version with which this crate
/// is built.
#[test]
fn the_page_names_the_version_of_sqlx() {
    let manifest = include_str!("../../../Cargo.toml");
    let version = manifest.split("\nsqlx = { version = \"").nth(1).unwrap();
    let version = version.split('"').next().unwrap();
    let dependency = format!("sqlx = {{ version = \"{version}\"");
    assert!(PAGE.contains(&dependency), "{dependency}");
}

/// The statements of the page and its recipes: name, databases (all if there is none), statement.
fn blocks() -> impl Iterator<Item = (&'static str, Vec<&'static str>, &'static str)> {
    let between = |text: &'static str, start: &'static str, end: &'static str| {
        let parts = text.split(start).skip(1);
        parts.map(move |rest| rest.split_once(end).unwrap().0)
    };
    let found = between(PAGE, "\n```sql ", "\n```").chain(between(RECIPES, "\n-- name: ", ";\n"));
    found.map(|rest| {
        let (head, rest) = rest.split_once('\n').unwrap();
        let (name, databases) = head.split_once(' ').unwrap_or((head, ""));
        let databases = databases.split_whitespace().collect();
        (name, databases, rest)
    })
}

/// The page's statements for one database, and the names of those that ran.
struct Page<DB> {
    used: Mutex<BTreeSet<&'static str>>,
    database: std::marker::PhantomData<fn() -> DB>,
}

impl<DB: OnPage> Page<DB> {
    fn new() -> Self {
        Self {
            used: Mutex::default(),
            database: std::marker::PhantomData,
        }
    }

    fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
        blocks()
            // The tests in `enforcement/` and `frozen/` run these.
            .filter(|(name, ..)| !matches!(*name, "triggers" | "list-fences" | "reset"))
            .filter(|(name, ..)| !name.ends_with("-timeouts"))
            .filter(|(_, databases, _)| databases.is_empty() || databases.contains(&DB::CALLED))
            .map(|(name, _, sql)| (name, sql))
    }

    /// A statement, with values in place of its parameters.
    fn get(&self, name: &str, values: &[(&str, &str)]) -> String {
        let found: Vec<_> = Self::all().filter(|(other, _)| *other == name).collect();
        let [(name, sql)] = found[..] else {
            panic!("{} has {} blocks {name:?}", DB::CALLED, found.len());
        };
        self.used.lock().unwrap().insert(name);
        let mut sql = sql.to_owned();
        for (parameter, value) in values {
            // `:id` must not be found in `:identity`.
            sql = sql
                .split(&format!(":{parameter}"))
                .collect::<Vec<_>>()
                .join(value);
        }
        let left = sql
            .split(':')
            .skip(1)
            .any(|rest| rest.starts_with(char::is_alphabetic));
        assert!(!left, "{name}: a parameter without a value: {sql}");
        sql
    }

    /// Checks that every statement about marks, or about rows, has run.
    fn all_used(&self, of_marks: bool) {
        let used = self.used.lock().unwrap();
        for (name, _) in Self::all() {
            let about_marks = name.contains("mark") || name.starts_with("raise");
            let ours = about_marks == of_marks;
            assert!(
                !ours || used.contains(name),
                "{name} of {} was never run",
                DB::CALLED
            );
        }
    }
}

/// The row count of a statement, or `None` if it has refused the token.
fn count_or_refusal<DB: OnPage>(result: Result<u64, sqlx::Error>) -> Option<u64> {
    result
        .inspect_err(|error| assert!(error.to_string().contains(DB::REFUSAL), "{error}"))
        .ok()
}

async fn the_pages_statements_on_rows_fence<DB: OnPage>(database: Database<DB>) {
    let page = Page::<DB>::new();
    let mut connection = database.connect().await;
    let mut write = async |name, id, token| {
        let values = [
            ("id", id),
            ("token", token),
            ("balance", token),
            ("version", "0"),
        ];
        count_or_refusal::<DB>(DB::count(&mut connection, &page.get(name, &values)).await)
    };
    assert_eq!(write("update", "1", "7").await, Some(1));
    assert_eq!(write("update", "1", "6").await, None);
    assert_eq!(database.account(1).await, Some((7, 7)));
    assert_eq!(write("update", "1", "7").await, Some(1));
    assert_eq!(write("update", "2", "7").await, Some(0));

    assert_eq!(write("upsert", "2", "7").await, Some(1));
    assert_eq!(write("upsert", "2", "6").await, None);
    assert_eq!(database.account(2).await, Some((7, 7)));
    assert_eq!(write("upsert", "2", "8").await, Some(DB::UPDATED));
    assert_eq!(database.account(2).await, Some((8, 8)));

    assert_eq!(write("version", "1", "6").await, None);
    assert_eq!(write("version", "1", "7").await, Some(1));
    let conflict = write("version", "1", "8").await;
    assert_eq!(conflict, Some(0), "the version has changed");
    assert_eq!(write("version", "1", "6").await, None, "also stale");
    assert_eq!(database.account(1).await, Some((7, 7)));
    page.all_used(false);
}

async fn the_pages_statements_on_marks_fence<DB: OnPage>(database: Database<DB>) {
    let page = Page::<DB>::new();
    let marks = page.get("marks", &[]);
    assert_eq!(
        GuardTable::<DB>::create_sql("fencing_marks")
            .unwrap()
            .trim(),
        marks.trim()
    );
    let mut connection = database.connect().await;
    DB::run(&mut connection, &marks).await.unwrap();
    let open = GuardTable::<DB>::open(&mut connection, "fencing_marks", rules());
    open.await.unwrap();

    let mut raise = async |issuer: &str, token: &str| {
        let issuer = format!("'{issuer}'");
        let values = [
            ("resource", "'account/1'"),
            ("issuer", &issuer),
            ("token", token),
        ];
        let mut tx = DB::begin(&mut connection, DB::USUAL).await.unwrap();
        let raised = match DB::CALLED {
            "mysql" => {
                let locked = DB::count(&mut tx, &page.get("raise-1", &values)).await;
                assert!(locked.unwrap() <= 1);
                let admissions = DB::texts(&mut tx, &page.get("raise-2", &values)).await;
                let admissions = admissions.unwrap().concat().concat();
                let mut values = values.to_vec();
                values.push(("admissions", &admissions));
                DB::count(&mut tx, &page.get("raise-3", &values)).await
            }
            _ => DB::count(&mut tx, &page.get("raise", &values)).await,
        };
        let raised = count_or_refusal::<DB>(raised);
        if raised.is_some() {
            tx.commit().await.unwrap();
        } else {
            if DB::CALLED == "mysql" {
                let why = DB::texts(&mut tx, &page.get("why-mark", &values)).await;
                assert_eq!(why.unwrap().concat(), ["bank", "7"]);
            }
            tx.rollback().await.unwrap();
        }
        raised.is_some()
    };
    assert!(raise("bank", "7").await);
    assert!(!raise("bank", "6").await);
    assert!(raise("bank", "7").await);
    assert!(!raise("casino", "9").await);
    assert!(raise("bank", "8").await);
    let mark = DB::texts(&mut connection, "SELECT issuer, token FROM fencing_marks").await;
    assert_eq!(mark.unwrap().concat(), ["bank", "8"]);
    if DB::CALLED == "mysql" {
        database.run(
            "ALTER TABLE fencing_marks ADD updated_at DATETIME(6);
             CREATE TRIGGER touch BEFORE UPDATE ON fencing_marks FOR EACH ROW SET NEW.updated_at = NOW(6)",
        ).await;
        let lock = page.get(
            "raise-1",
            &[("resource", "'account/1'"), ("issuer", "'bank'")],
        );
        assert_eq!(DB::count(&mut connection, &lock).await.unwrap(), 2);
    }
    page.all_used(true);
}

#[test]
fn every_statement_on_the_page_is_marked_as_one() {
    let fences = PAGE.matches("\n```").count();
    assert_eq!(
        fences,
        2 * (blocks().count() - RECIPES.matches(";\n").count()),
        "a block without a name is not carried out"
    );
    let known = [Sqlite::CALLED, Postgres::CALLED, MySql::CALLED];
    for (name, databases, _) in blocks() {
        let unknown = databases.iter().find(|database| !known.contains(database));
        assert_eq!(unknown, None, "{name}");
    }
}
