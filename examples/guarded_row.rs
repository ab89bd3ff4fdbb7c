//! A row that refuses late writers. Needs no lock service: two fixed tokens play two holders of one lock.
//!
//! Run it with `cargo run --example guarded_row`.

use std::error::Error;

use fencepost_core::{
    guard::{Refusal, Rules},
    resource::ResourceName,
    sequencer::Sequencer,
    token::TokenValue,
};
use fencepost_guards::{
    enforcement::{Dialect, Enforcement},
    sql::{GuardedTable, SqlError},
};
use sqlx::{AssertSqlSafe, Connection as _, Sqlite, SqliteConnection};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut connection = SqliteConnection::connect("sqlite::memory:").await?;
    let schema = "CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL,
                      fencing_token INTEGER NOT NULL DEFAULT 0);
                  INSERT INTO accounts (id, balance) VALUES (42, 100)";
    sqlx::raw_sql(schema).execute(&mut connection).await?;

    // In a migration. The triggers keep other programs from lowering a mark. `fencepost guard sql` prints them, too.
    let triggers = Enforcement::of_table(Dialect::Sqlite, "accounts")?.apply()?;
    for step in triggers.steps() {
        let sql = sqlx::raw_sql(AssertSqlSafe(step.sql.as_str()));
        sql.execute(&mut connection).await?;
    }

    // At startup. Checks that the columns can carry a mark. Tokens of other issuers are refused.
    let rules = Rules::issued_by("prod".parse()?);
    let accounts =
        GuardedTable::<Sqlite>::open(&mut connection, "accounts", &["id"], "fencing_token", rules)
            .await?;

    // The lock that protects this row. With the client library, `lock.sequencer()` has its token.
    let account: ResourceName = "accounts/42".parse()?;
    let first = sequencer(&account, 7)?;
    let second = sequencer(&account, 8)?;

    for (holder, balance) in [(&first, 90), (&second, 80), (&first, 70)] {
        let write = accounts
            .write(&account, holder)
            .key(42)
            .set("balance", balance);
        match write.update(&mut connection).await {
            Ok(()) => println!("token {}: written", holder.token),
            Err(SqlError::Refused(Refusal::Stale { required, .. })) => {
                println!(
                    "token {}: refused, {required} or higher is required",
                    holder.token
                );
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn sequencer(resource: &ResourceName, token: u64) -> Result<Sequencer, Box<dyn Error>> {
    Ok(Sequencer {
        issuer: "prod".parse()?,
        resource: resource.clone(),
        token: TokenValue::new(token)?,
    })
}
