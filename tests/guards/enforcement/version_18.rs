//! Columns that only PostgreSQL 18 and later have.

use fencepost_guards::{
    Rules,
    enforcement::{Dialect, Enforcement, GuardTableScript, RequiredFenceScript},
    sql::GuardedTable,
};
use sqlx::{Connection as _, PgConnection, Postgres};

use super::TestDatabase;

#[tokio::test]
#[ignore = "needs .ci/run postgres_versions"]
async fn a_not_null_constraint_counts_only_after_its_validation() {
    let database = TestDatabase::fresh(Dialect::Postgres, "not_valid").await;
    let mut session = database.session().await;
    let mut connection = PgConnection::connect(&database.url).await.unwrap();
    let script = Enforcement::of_table(Dialect::Postgres, "t")
        .unwrap()
        .apply()
        .unwrap();
    for (column, other) in [("fencing_token", "id"), ("id", "fencing_token")] {
        let create = format!(
            "CREATE TABLE t (id int UNIQUE, fencing_token bigint, NOT NULL {other});
             ALTER TABLE t ADD CONSTRAINT later NOT NULL {column} NOT VALID"
        );
        session.all(&[&create]).await;
        let error = session.apply(&script).await.unwrap_err();
        assert!(error.contains("fencepost: later is NOT VALID"), "{error}");
        let rules = Rules::issued_by("prod".parse().unwrap());
        let guard =
            GuardedTable::<Postgres>::open(&mut connection, "t", &["id"], "fencing_token", rules)
                .await;
        assert_eq!(guard.is_err(), column == "fencing_token");
        session
            .all(&["ALTER TABLE t VALIDATE CONSTRAINT later"])
            .await;
        session.apply(&script).await.unwrap();
        session.all(&["DROP TABLE t"]).await;
    }
}

#[tokio::test]
#[ignore = "needs .ci/run postgres_versions"]
async fn a_virtual_column_makes_no_resource() {
    let database = TestDatabase::fresh(Dialect::Postgres, "virtual").await;
    let mut session = database.session().await;
    let marks = GuardTableScript::new(Dialect::Postgres, "marks").unwrap();
    let table = "CREATE TABLE t (n int, id int GENERATED ALWAYS AS (n) VIRTUAL)";
    session.all(&[table, &marks.table_if_missing()]).await;
    let plan = RequiredFenceScript::new(Dialect::Postgres, "marks", "t", "{id}").unwrap();
    let error = session.run(&plan.apply()).await.unwrap_err().to_string();
    assert!(error.contains("is virtual"), "{error}");
}
