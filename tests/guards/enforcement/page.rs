//! Runs the statements of `docs/guards/sql-triggers.md` and `docs/guards/sql-issuer.md`, and compares their
//! results with the page.

use fencepost_guards::enforcement::{Dialect, TriggerRefusal};

use super::{TestDatabase, on_each_database};

const PAGE: &str = concat!(
    include_str!("../../../docs/guards/sql-triggers.md"),
    include_str!("../../../docs/guards/sql-issuer.md"),
);

/// The statements of the blocks `triggers` and `issuer` for this database, each with the error in the comment
/// below it.
fn statements(dialect: Dialect) -> Vec<(String, Option<String>)> {
    let database = match dialect {
        Dialect::Postgres => "postgresql",
        Dialect::MariaDb | Dialect::MySql => "mysql",
        Dialect::Sqlite => "sqlite",
    };
    let mut found: Vec<(String, Option<String>)> = Vec::new();
    for (head, text) in fencepost_testing::markdown::blocks(PAGE) {
        let head: Vec<_> = head.split(' ').collect();
        let is_for_database = match head[..] {
            ["sql", "triggers" | "issuer"] => true,
            [
                "sql",
                "triggers" | "issuer",
                name @ ("postgresql" | "mysql" | "sqlite"),
            ] => name == database,
            _ => panic!("no test runs the block {head:?}"),
        };
        if !is_for_database {
            continue;
        }
        let mut statement = String::new();
        for line in text.lines() {
            if let Some(error) = line.strip_prefix("-- ") {
                found.last_mut().unwrap().1 = Some(error.to_owned());
                continue;
            }
            statement += line;
            statement += "\n";
            if line.ends_with(';') {
                found.push((std::mem::take(&mut statement), None));
            }
        }
    }
    found
}

on_each_database! {
    async fn the_statements_of_the_page_do_what_it_says(dialect) {
        let (_database, mut session) = TestDatabase::guarded(dialect, "page", |plan| plan).await;
        let statements = statements(dialect);
        assert!(statements.len() >= 7, "{statements:?}");
        for (sql, error) in statements {
            match error {
                None => session.all(&[&sql]).await,
                Some(error) => {
                    let refused: TriggerRefusal = session.refused(&sql).await;
                    assert_eq!(refused.to_string(), error, "{sql}");
                }
            }
        }
        if dialect != Dialect::Sqlite {
            let grants = session.rows("SELECT CASE WHEN token > 1000000000000000 AND expires_at_us > token THEN 1 ELSE 0 END FROM lock_grants").await;
            assert_eq!(grants, ["1"]);
        }
    }
}

#[tokio::test]
async fn the_text_around_sqlites_numbers_is_on_the_page() {
    let (_database, mut session) =
        TestDatabase::guarded(Dialect::Sqlite, "words", |plan| plan).await;
    let error = session
        .run("UPDATE accounts SET balance = 0, fencing_token = 6 WHERE id = 1")
        .await
        .unwrap_err()
        .to_string();
    let text = "'fencepost: stale fencing token: presented 6, required 7'";
    let (before, after) = error.split_once(text).unwrap();
    let before = before.rsplit(") ").next().unwrap();
    assert_eq!(after, "");
    assert!(PAGE.contains(&format!("`{before}{text}`")), "{error}");
}
