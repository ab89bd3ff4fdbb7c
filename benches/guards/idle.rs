//! A short fenced transaction in PostgreSQL, with and without the idle timeout.

use std::time::Duration;

use fencepost_guards::{
    enforcement::{Dialect, IdleTimeoutScript},
    sql::GuardTable,
};
use fencepost_testing::databases::{Durability, Postgres};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection};

use crate::{
    rounds::{self, Variant, Writes},
    rules, sequencer,
};

pub(crate) async fn measure() {
    // Without a sync, the trigger has its largest share.
    for (name, durability) in [
        ("unsynced", Durability::None),
        ("synced", Durability::PowerLoss),
    ] {
        let server = Postgres::start_on_tcp(durability);
        let mut variants = Vec::new();
        for (name, is_limited) in [("no idle timeout", false), ("idle timeout", true)] {
            let writer = writer(&server.fresh("idle").await, is_limited).await;
            variants.push(Variant::new(name, 0, vec![writer]));
        }
        rounds::measure(name, 1, variants).await;
    }
}

async fn writer(url: &str, is_limited: bool) -> Box<dyn Writes> {
    let mut connection = PgConnection::connect(url).await.unwrap();
    let guard = GuardTable::<sqlx::Postgres>::create(&mut connection, "marks", rules());
    let (guard, sequencer) = (guard.await.unwrap(), sequencer(0));
    let mut schema = "CREATE TABLE entries AS SELECT 0 AS amount;".to_owned();
    if is_limited {
        let script = IdleTimeoutScript::new(Dialect::Postgres, "marks", Duration::from_secs(30));
        schema += &script.unwrap().apply();
    }
    connection.execute(AssertSqlSafe(schema)).await.unwrap();
    Box::new(async move |_| {
        let mut transaction = connection.begin().await.unwrap();
        let verdict = guard.fenced(&mut transaction, &sequencer).await;
        verdict.unwrap().into_result().unwrap();
        let update = sqlx::query("UPDATE entries SET amount = amount + 1");
        update.execute(&mut *transaction).await.unwrap();
        transaction.commit().await.unwrap();
    })
}
