//! The two registers. Each is a row that contains a set of numbers, and a client reads the set, adds a number and
//! writes it back.
//!
//! The unfenced register uses plain SQL. The fenced one uses [`GuardedTable`], and presents the token twice:
//!
//! * **The read raises the mark.** Otherwise an older holder could still write after the read, and the newer holder would
//!   overwrite that update, although the tokens increase. `reading.rs` shows this.
//! * **The write is rejected if the mark is higher**, in the same statement.

use std::{fmt::Display, future::Future, time::Duration};

use fencepost_core::{
    guard::{Refusal, Rules},
    resource::ResourceName,
    sequencer::Sequencer,
};
use fencepost_guards::sql::{GuardedTable, RowWrite, SqlError};
use sqlx::{
    Executor as _, PgPool, Postgres, Row as _,
    postgres::{PgPoolOptions, PgRow},
};

use crate::{number_set::NumberSet, protocol::Outcome};

/// After this time, the outcome of a statement is unknown.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(20);

/// A trigger records the token of every write. It runs while the row is locked, so the order is that of the changes.
const SCHEMA: &str = r"
    CREATE TABLE fenced (
        name TEXT PRIMARY KEY,
        members BYTEA NOT NULL,
        read_by TEXT NOT NULL DEFAULT '',
        fencing_token BIGINT NOT NULL DEFAULT 0
    );
    CREATE TABLE unfenced (LIKE fenced INCLUDING ALL);
    CREATE TABLE writes (
        position BIGSERIAL PRIMARY KEY,
        register TEXT NOT NULL,
        token BIGINT NOT NULL
    );
    CREATE FUNCTION note_token() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        INSERT INTO writes (register, token) VALUES (TG_TABLE_NAME, NEW.fencing_token);
        RETURN NEW;
    END $$;
    CREATE TRIGGER note_token AFTER UPDATE ON fenced FOR EACH ROW EXECUTE FUNCTION note_token();
    CREATE TRIGGER note_token AFTER UPDATE ON unfenced FOR EACH ROW EXECUTE FUNCTION note_token();
    INSERT INTO fenced (name, members) VALUES ('ledger', '');
    INSERT INTO unfenced (name, members) VALUES ('ledger', '');
";

/// The name of the row in each table, and of the resource that protects it.
pub(crate) const LEDGER: &str = "ledger";
/// The issuer whose tokens the guard accepts.
pub(crate) const ISSUER: &str = "experiment";

/// Stores the token only for the record, without a comparison.
const WRITE_UNFENCED: &str =
    "UPDATE unfenced SET members = $2, fencing_token = $1 WHERE name = 'ledger'";

/// The result of a read with a token.
pub(crate) enum GuardedRead {
    /// The value. Older holders can no longer write.
    Value(NumberSet),
    /// The read failed, or its token was rejected.
    Failed(Outcome),
}

/// Connections to the database with the two registers.
#[derive(Clone, Debug)]
pub(crate) struct Registers {
    pool: PgPool,
    fenced: GuardedTable<Postgres>,
}

impl Registers {
    /// Creates both registers in an empty database.
    pub(crate) async fn create(url: &str) -> Self {
        pool(url).await.execute(SCHEMA).await.unwrap();
        Self::open(url).await
    }

    pub(crate) async fn open(url: &str) -> Self {
        let pool = pool(url).await;
        let mut connection = pool.acquire().await.unwrap();
        let rules = Rules::issued_by(ISSUER.parse().unwrap());
        let fenced = GuardedTable::open(
            &mut *connection,
            "fenced",
            &["name"],
            "fencing_token",
            rules,
        );
        let fenced = fenced.await.unwrap().unmapped_column();
        Self { pool, fenced }
    }

    /// Reads the fenced register. First raises the mark by a guarded write that does not change the value.
    pub(crate) async fn read_fenced(&self, sequencer: &Sequencer, reader: &str) -> GuardedRead {
        let write = self.row(sequencer).set("read_by", reader.to_owned());
        let outcome = self.write(write).await;
        if outcome != Outcome::Acknowledged {
            return GuardedRead::Failed(outcome);
        }
        let read = sqlx::query("SELECT members FROM fenced WHERE name = 'ledger'");
        match bounded(read.fetch_one(&self.pool)).await {
            Ok(row) => GuardedRead::Value(members(&row)),
            Err(unknown) => GuardedRead::Failed(unknown),
        }
    }

    pub(crate) async fn write_fenced(&self, sequencer: &Sequencer, members: &NumberSet) -> Outcome {
        let value = members.as_bytes().to_vec();
        self.write(self.row(sequencer).set("members", value)).await
    }

    fn row(&self, sequencer: &Sequencer) -> RowWrite<'_, Postgres> {
        let ledger = ResourceName::new(LEDGER).unwrap();
        self.fenced.write(&ledger, sequencer).key(LEDGER)
    }

    async fn write(&self, write: RowWrite<'_, Postgres>) -> Outcome {
        let written = async {
            let mut connection = self.pool.acquire().await?;
            match write.update(&mut connection).await {
                Ok(()) => Ok(Outcome::Acknowledged),
                Err(SqlError::Refused(Refusal::Stale { required, .. })) => Ok(Outcome::Stale {
                    required: required.get(),
                }),
                Err(error @ (SqlError::Refused(_) | SqlError::NoSuchRow { .. })) => {
                    panic!("unexpected result of a guarded write: {error:?}")
                }
                Err(error) => Err(error),
            }
        };
        let (Ok(outcome) | Err(outcome)) = bounded::<_, SqlError>(written).await;
        outcome
    }

    pub(crate) async fn read_unfenced(&self) -> Result<NumberSet, Outcome> {
        let read = sqlx::query("SELECT members FROM unfenced WHERE name = 'ledger'");
        let row = bounded(read.fetch_one(&self.pool)).await?;
        Ok(members(&row))
    }

    pub(crate) async fn write_unfenced(
        &self,
        sequencer: &Sequencer,
        members: &NumberSet,
    ) -> Outcome {
        let token = sequencer.token.as_i64();
        let write = sqlx::query(WRITE_UNFENCED)
            .bind(token)
            .bind(members.as_bytes());
        match bounded(write.execute(&self.pool)).await {
            Ok(_) => Outcome::Acknowledged,
            Err(unknown) => unknown,
        }
    }

    /// The values of the fenced and the unfenced register.
    pub(crate) async fn values(&self) -> (NumberSet, NumberSet) {
        let read = async |sql: &'static str| {
            let row = sqlx::query(sql).fetch_one(&self.pool).await.unwrap();
            members(&row)
        };
        (
            read("SELECT members FROM fenced WHERE name = 'ledger'").await,
            read("SELECT members FROM unfenced WHERE name = 'ledger'").await,
        )
    }

    /// The number of writes to a register with a lower token than the previous write.
    pub(crate) async fn token_regressions(&self, register: &str) -> u64 {
        let tokens = sqlx::query("SELECT token FROM writes WHERE register = $1 ORDER BY position");
        let rows = tokens.bind(register).fetch_all(&self.pool).await.unwrap();
        let tokens: Vec<i64> = rows.iter().map(|row| row.get(0)).collect();
        tokens.windows(2).filter(|pair| pair[1] < pair[0]).count() as u64
    }
}

fn members(row: &PgRow) -> NumberSet {
    NumberSet::from_bytes(row.get(0))
}

async fn pool(url: &str) -> PgPool {
    let pool = PgPoolOptions::new().max_connections(2);
    let pool = pool.acquire_timeout(STATEMENT_TIMEOUT).connect(url);
    pool.await.unwrap()
}

/// Runs a statement. After an error or a timeout, its outcome is unknown.
async fn bounded<T, E: Display>(
    statement: impl Future<Output = Result<T, E>>,
) -> Result<T, Outcome> {
    let unknown = |reason: String| Outcome::Unknown { reason };
    match tokio::time::timeout(STATEMENT_TIMEOUT, statement).await {
        Ok(done) => done.map_err(|error| unknown(error.to_string())),
        Err(_) => Err(unknown("no response in time".into())),
    }
}
