//! Transactions of several sizes in PostgreSQL or MySQL: plain, fenced, and with a required fence.
//! In PostgreSQL, the last two also run with the idle timeout.

use std::time::Duration;

use fencepost_guards::{
    enforcement::{Dialect, IdleTimeoutScript, RequiredFenceScript},
    sql::GuardTable,
};
use fencepost_testing::databases::{Durability, Mariadb, Postgres};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _};

use crate::{
    rounds::{self, Variant, Writes},
    rules, sequencer,
};

/// The name, the marks and the rows of a transaction.
const SIZES: [(&str, u64, u64); 5] = [
    ("1 mark, 1 row", 1, 1),
    ("1 mark, 1,000 rows", 1, 1000),
    ("1 mark, 10,000 rows", 1, 10_000),
    ("10 marks and rows", 10, 10),
    ("1,000 marks and rows", 1000, 1000),
];

/// The name of a variant, and whether it is fenced, has a required fence, and has the idle timeout.
const VARIANTS: [(&str, bool, bool, bool); 5] = [
    ("plain", false, false, false),
    ("fenced", true, false, false),
    ("fenced, idle timeout", true, false, true),
    ("required", true, true, false),
    ("required, idle timeout", true, true, true),
];

/// Generates a measurement, because sqlx's statements are specific to one database.
macro_rules! measurement {
    ($name:ident, $server:ty, $database:ty, $dialect:expr) => {
        async fn $name() {
            // Without a sync, the triggers have their largest share.
            for (server_name, durability, sizes) in [
                ("unsynced", Durability::None, &SIZES[..1]),
                ("synced", Durability::PowerLoss, &SIZES[..]),
            ] {
                let server = <$server>::start_on_tcp(durability);
                for &(name, marks, rows) in sizes {
                    let mut variants = Vec::new();
                    // Each has its own database, because the requirement also adds triggers to the marks.
                    for (variant, is_fenced, is_required, is_limited) in VARIANTS {
                        // MySQL's timeout is a setting, and needs no trigger.
                        if is_limited && $dialect != Dialect::Postgres {
                            continue;
                        }
                        let raised_marks = if is_fenced { marks } else { 0 };
                        let url = server.fresh("required").await;
                        let schema = schema($dialect, marks, rows, is_required, is_limited);
                        let writer = writer(&url, schema, raised_marks, rows).await;
                        variants.push(Variant::new(variant, 0, vec![writer]));
                    }
                    println!("{name}:");
                    rounds::measure(server_name, 1, variants).await;
                }
            }

            async fn writer(url: &str, schema: String, marks: u64, rows: u64) -> Box<dyn Writes> {
                let connection = <$database as sqlx::Database>::Connection::connect(url);
                let mut connection = connection.await.unwrap();
                let guard = GuardTable::<$database>::create(&mut connection, "marks", rules());
                let guard = guard.await.unwrap();
                connection.execute(AssertSqlSafe(schema)).await.unwrap();
                let sequencers: Vec<_> = (0..marks).map(sequencer).collect();
                Box::new(async move |_| {
                    let mut transaction = connection.begin().await.unwrap();
                    match &sequencers[..] {
                        [] => {}
                        [sequencer] => {
                            transaction = guard.fenced(transaction, sequencer).await.unwrap();
                        }
                        group => {
                            let fenced = guard.fenced_all(transaction, group).await;
                            transaction = fenced.unwrap();
                        }
                    }
                    let update = sqlx::query("UPDATE entries SET amount = amount + 1");
                    let done = update.execute(&mut *transaction).await.unwrap();
                    assert_eq!(done.rows_affected(), rows);
                    transaction.commit().await.unwrap();
                })
            }
        }
    };
}

measurement!(in_postgres, Postgres, sqlx::Postgres, Dialect::Postgres);
measurement!(in_mysql, Mariadb, sqlx::MySql, Dialect::MySql);

pub(crate) async fn measure() {
    match Mariadb::is_mysql() {
        true => in_mysql().await,
        false => in_postgres().await,
    }
}

fn schema(dialect: Dialect, marks: u64, rows: u64, is_required: bool, is_limited: bool) -> String {
    // With room in each page, the table does not grow.
    let options = match dialect {
        Dialect::Postgres => "WITH (fillfactor = 40)",
        _ => "",
    };
    let values: Vec<_> = (0..rows)
        .map(|n| format!("({n}, {}, 0)", n % marks))
        .collect();
    let mut schema = format!(
        "CREATE TABLE entries (id bigint PRIMARY KEY, account bigint NOT NULL, amount bigint NOT NULL) {options};
         INSERT INTO entries VALUES {};",
        values.join(", ")
    );
    if is_required {
        let plan = RequiredFenceScript::new(dialect, "marks", "entries", "accounts/{account}");
        schema += &Mariadb::without_delimiters(&plan.unwrap().apply());
    }
    if is_limited {
        let script = IdleTimeoutScript::new(dialect, "marks", Duration::from_secs(30));
        schema += &script.unwrap().apply();
    }
    schema
}
