//! A table of marks with its own connections.

use fencepost_core::{
    guard::{Guard, GuardError, Mark},
    resource::ResourceName,
    sequencer::Sequencer,
};
use sqlx::Pool;

use super::{GuardTable, SqlDatabase, SqlError, begin::begin};

/// A [`GuardTable`] with its own connections, as a [`Guard`]: each `admit` is a transaction.
///
/// For marks that several processes share while the protected writes happen elsewhere. If the data is in the
/// same database, use [`GuardTable::fenced`], which leaves no gap between check and write.
#[derive(Debug)]
pub struct SqlGuard<DB: SqlDatabase> {
    pool: Pool<DB>,
    table: GuardTable<DB>,
}

impl<DB: SqlDatabase> SqlGuard<DB> {
    /// A guard over `table` that takes its connections from `pool`.
    #[must_use]
    pub fn new(pool: Pool<DB>, table: GuardTable<DB>) -> Self {
        Self { pool, table }
    }
}

impl<DB: SqlDatabase> Clone for SqlGuard<DB> {
    fn clone(&self) -> Self {
        Self {
            pool: self.pool.clone(),
            table: self.table.clone(),
        }
    }
}

impl<DB: SqlDatabase> Guard for SqlGuard<DB> {
    type Error = SqlError;

    async fn admit(&self, sequencer: &Sequencer) -> Result<(), GuardError<SqlError>> {
        let admitted = async {
            let transaction = self
                .table
                .fenced(begin(&self.pool).await?, sequencer)
                .await?;
            Ok(transaction.commit().await?)
        };
        admitted.await.map_err(|error| match error {
            SqlError::Refused(refusal) => GuardError::Refused(refusal),
            failure => GuardError::Failed(failure),
        })
    }

    async fn high_water(&self, resource: &ResourceName) -> Result<Option<Mark>, SqlError> {
        let mut connection = self.pool.acquire().await?;
        self.table.mark(&mut connection, resource).await
    }
}
