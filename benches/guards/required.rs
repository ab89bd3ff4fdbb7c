//! Fenced transactions of several sizes in PostgreSQL, with and without a required fence.

use fencepost_guards::{
    enforcement::{Dialect, RequiredFenceScript},
    sql::GuardTable,
};
use fencepost_testing::databases::{Durability, Postgres};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection};

use crate::{
    rounds::{self, Variant, Writes},
    rules, sequencer,
};

/// The name, the marks and the rows of a transaction.
const SIZES: [(&str, u64, u64); 7] = [
    ("1 mark, 1 row", 1, 1),
    ("1 mark, 1,000 rows", 1, 1000),
    ("1 mark, 10,000 rows", 1, 10_000),
    ("1 mark, 100,000 rows", 1, 100_000),
    ("10 marks and rows", 10, 10),
    ("100 marks and rows", 100, 100),
    ("1,000 marks and rows", 1000, 1000),
];

pub(crate) async fn measure() {
    // Without a sync, the triggers have their largest share.
    for (server_name, durability, sizes) in [
        ("unsynced", Durability::None, &SIZES[..1]),
        ("synced", Durability::PowerLoss, &SIZES[..]),
    ] {
        let server = Postgres::start_on_tcp(durability);
        for &(name, marks, rows) in sizes {
            let mut variants = Vec::new();
            for (name, is_required) in [("not required", false), (name, true)] {
                let writer = writer(&server, marks, rows, is_required).await;
                variants.push(Variant::new(name, 0, vec![writer]));
            }
            rounds::measure(server_name, 1, variants).await;
        }
    }
}

/// Each writer has its own database, because the requirement also adds triggers to the marks.
async fn writer(server: &Postgres, marks: u64, rows: u64, is_required: bool) -> Box<dyn Writes> {
    let url = server.fresh("required").await;
    let mut connection = PgConnection::connect(&url).await.unwrap();
    let guard = GuardTable::<sqlx::Postgres>::create(&mut connection, "marks", rules());
    let guard = guard.await.unwrap();
    // With room in each page, the table does not grow.
    let mut schema = format!(
        "CREATE TABLE entries (id bigint PRIMARY KEY, account bigint NOT NULL, amount bigint NOT NULL) WITH (fillfactor = 40);
         INSERT INTO entries SELECT n, n % {marks}, 0 FROM generate_series(1, {rows}) n;"
    );
    if is_required {
        let plan =
            RequiredFenceScript::new(Dialect::Postgres, "marks", "entries", "accounts/{account}");
        schema += &plan.unwrap().apply();
    }
    connection.execute(AssertSqlSafe(schema)).await.unwrap();
    let sequencers: Vec<_> = (0..marks).map(sequencer).collect();
    Box::new(async move |_| {
        let mut transaction = connection.begin().await.unwrap();
        for sequencer in &sequencers {
            let verdict = guard.fenced(&mut transaction, sequencer).await;
            verdict.unwrap().into_result().unwrap();
        }
        let update = sqlx::query("UPDATE entries SET amount = amount + 1");
        let done = update.execute(&mut *transaction).await.unwrap();
        assert_eq!(done.rows_affected(), rows);
        transaction.commit().await.unwrap();
    })
}
