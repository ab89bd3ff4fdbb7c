//! Names with quotes, blanks, reserved words and worse: quoted or refused, and never part of a statement.

use fencepost_guards::enforcement::{Deletes, Dialect, Enforcement};
use fencepost_testing::size::short_or_full;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use super::{Session, TestDatabase, on_each_database};

/// The pieces of random names: everything that has a meaning in some statement or script.
const PIECES: [&str; 34] = [
    "a",
    "Z",
    "_",
    "1",
    " ",
    "'",
    "\"",
    "`",
    ";",
    "--",
    "/*",
    "*/",
    "\\",
    "$",
    "$fencepost$",
    "$$",
    "#",
    "//",
    "DELIMITER",
    "select",
    "table",
    ".",
    ",",
    "%",
    "?",
    ":x",
    "@",
    "é",
    "日本",
    "🦀",
    "\n",
    "\u{202e}",
    "]",
    "NEW",
];

/// Odd names that people use, and those that an attacker would try.
const KNOWN: [&str; 12] = [
    "order",
    "select",
    "user table",
    "Ünïcode",
    "a\"b",
    "a`b",
    "a'b",
    "x\"; DROP TABLE victims; --",
    "x`; DROP TABLE victims; -- ",
    "'); DROP TABLE victims; --",
    "$fencepost$; DROP TABLE victims; $fencepost$",
    "a.b",
];

fn invented(random: &mut StdRng) -> String {
    let count = random.random_range(1..9);
    let mut name: String = (0..count)
        .map(|_| *PIECES.choose(random).unwrap())
        .collect();
    if random.random_bool(0.1) {
        name = name.repeat(20);
    }
    name
}

/// Quotes an odd part as on the command line: `"a.b"`.
fn written(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes a name independently of the code under test.
fn quoted(dialect: Dialect, name: &str) -> String {
    match dialect {
        Dialect::MariaDb | Dialect::MySql => format!("`{}`", name.replace('`', "``")),
        Dialect::Postgres | Dialect::Sqlite => written(name),
    }
}

/// Creates a table with these names and tests its triggers; false if the names were refused.
async fn run_scenario(
    dialect: Dialect,
    session: &mut Session,
    names: [&str; 3],
    deletes: Deletes,
) -> bool {
    let [table, key, token] = names;
    let plan = Enforcement::of_table(dialect, &written(table))
        .and_then(|plan| plan.key(&[key]))
        .and_then(|plan| plan.token_column(token))
        .map(|plan| plan.deletes(deletes));
    let scripts = plan.and_then(|plan| Ok((plan.apply()?, plan.undo_and_drop()?)));
    let Ok((apply, undo)) = scripts else {
        return false;
    };
    let [t, k, m] = names.map(|name| quoted(dialect, name));
    let made = session.run(&format!("CREATE TABLE {t} ({k} BIGINT NOT NULL PRIMARY KEY, balance BIGINT, {m} BIGINT NOT NULL DEFAULT 0)")).await;
    if let Err(error) = made {
        // The server accepts less than we do (two columns that differ only in case, for example), with a
        // clear error.
        println!("{names:?}: {error}");
        return false;
    }
    session
        .apply(&apply)
        .await
        .unwrap_or_else(|error| panic!("{names:?}: {error}"));
    session
        .all(&[&format!("INSERT INTO {t} VALUES (1, 10, 7)")])
        .await;
    session
        .refused(&format!("UPDATE {t} SET balance = 0, {m} = 6"))
        .await;
    session
        .refused(&format!("UPDATE {t} SET {k} = 2, {m} = 8"))
        .await;
    session
        .all(&[&format!("UPDATE {t} SET balance = 11, {m} = 8")])
        .await;
    match deletes {
        Deletes::Refuse => {
            session.refused(&format!("DELETE FROM {t}")).await;
        }
        Deletes::KeepMark => {
            session.all(&[&format!("DELETE FROM {t}")]).await;
            session
                .refused(&format!("INSERT INTO {t} VALUES (1, 10, 7)"))
                .await;
        }
    }
    session
        .apply(&undo)
        .await
        .unwrap_or_else(|error| panic!("{names:?}: {error}"));
    session.all(&[&format!("DROP TABLE {t}")]).await;
    true
}

on_each_database! {
    async fn odd_names_are_quoted_or_refused(dialect) {
        let database = TestDatabase::fresh(dialect, "odd").await;
        let mut session = database.session().await;
        session.all(&["CREATE TABLE victims (id BIGINT)"]).await;
        for name in KNOWN {
            let deletes = Deletes::KeepMark;
            let taken = run_scenario(dialect, &mut session, [name, "id", "fencing_token"], deletes).await;
            let blank_end = name.ends_with(' ') && dialect == Dialect::MariaDb;
            assert_ne!(taken, blank_end, "{name}");
            if !blank_end {
                assert!(run_scenario(dialect, &mut session, ["t", name, "fencing_token"], deletes).await, "{name}");
                assert!(run_scenario(dialect, &mut session, ["t", "id", name], deletes).await, "{name}");
            }
        }
        let seed = 7;
        let mut random = StdRng::seed_from_u64(seed);
        let mut taken = 0;
        let rounds = short_or_full(50, 150);
        for round in 0..rounds {
            let names = [invented(&mut random), invented(&mut random), invented(&mut random)];
            let deletes = if round % 2 == 0 { Deletes::Refuse } else { Deletes::KeepMark };
            let names = [&*names[0], &*names[1], &*names[2]];
            taken += usize::from(run_scenario(dialect, &mut session, names, deletes).await);
        }
        assert!(taken > rounds / 10, "only {taken} of the invented names (seed {seed}) were taken");
        // Nothing else was changed, and nothing was left behind.
        session.all(&["INSERT INTO victims VALUES (1)"]).await;
        let rest = match dialect {
            Dialect::Postgres => "SELECT relname::text FROM pg_class WHERE relnamespace = 'public'::regnamespace",
            Dialect::MariaDb | Dialect::MySql => "SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE()",
            Dialect::Sqlite => "SELECT name FROM sqlite_master",
        };
        assert_eq!(session.rows(rest).await, ["victims"]);
    }

    async fn the_longest_names_have_separate_triggers(dialect) {
        let database = TestDatabase::fresh(dialect, "long").await;
        let mut session = database.session().await;
        let limit = match dialect { Dialect::Postgres => 63, Dialect::Sqlite => 255, _ => 64 };
        let (a, b) = ("x".repeat(limit - 1) + "a", "x".repeat(limit - 1) + "b");
        let table = |name: &str| format!("CREATE TABLE {name} (id BIGINT NOT NULL PRIMARY KEY, fencing_token BIGINT NOT NULL DEFAULT 0)");
        session.all(&[&table(&a), &table(&b)]).await;
        for name in [&a, &b] {
            let plan = Enforcement::of_table(dialect, name).unwrap().deletes(Deletes::KeepMark);
            session.apply(&plan.apply().unwrap()).await.unwrap();
            session.all(&[&format!("INSERT INTO {name} VALUES (1, 7)")]).await;
        }
        for name in [&a, &b] {
            session.refused(&format!("UPDATE {name} SET fencing_token = 6")).await;
        }
    }

    async fn a_schema_may_be_named(dialect) {
        let make = match dialect {
            Dialect::Postgres => "CREATE SCHEMA \"odd \"\"schema\"",
            Dialect::MariaDb | Dialect::MySql => "CREATE DATABASE `odd \"schema`",
            Dialect::Sqlite => "ATTACH ':memory:' AS \"odd \"\"schema\"",
        };
        let database = TestDatabase::fresh(dialect, "schema").await;
        let mut session = database.session().await;
        let whole = match dialect {
            Dialect::MariaDb => "`odd \"schema`.accounts",
            _ => "\"odd \"\"schema\".accounts",
        };
        let table = format!(
            "CREATE TABLE {whole} (id BIGINT NOT NULL PRIMARY KEY, fencing_token BIGINT NOT NULL DEFAULT 0)"
        );
        session.all(&[make, &table]).await;
        for deletes in [Deletes::Refuse, Deletes::KeepMark] {
            let plan = Enforcement::of_table(dialect, "\"odd \"\"schema\".accounts")
                .unwrap()
                .deletes(deletes);
            session.apply(&plan.apply().unwrap()).await.unwrap();
            session
                .all(&[&format!("INSERT INTO {whole} VALUES (1, 7)")])
                .await;
            session
                .refused(&format!("UPDATE {whole} SET fencing_token = 6"))
                .await;
            session.apply(&plan.undo_and_drop().unwrap()).await.unwrap();
            session.all(&[&format!("DELETE FROM {whole}")]).await;
        }
    }
}
