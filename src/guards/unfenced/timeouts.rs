//! Keeps the database from ending a transaction while its call is in flight.
//!
//! Only the lock on the mark keeps a newer holder out during a call. If a timeout ended the transaction, a paused
//! holder could send its call after the newer one was admitted.

use sqlx::Transaction;
use tokio::runtime::Handle;

use crate::sql::{SqlDatabase, SqlError};

/// A transaction without timeouts. Its connection gets them back before it returns to the pool, even if the caller
/// is cancelled or panics.
pub(super) struct SuspendedTimeouts<DB: SqlDatabase>(Option<Transaction<'static, DB>>);

impl<DB: SqlDatabase> SuspendedTimeouts<DB> {
    /// Call this after the mark is raised, which sets the idle timeout. Success proves that the mark is still locked.
    pub(super) async fn new(transaction: Transaction<'static, DB>) -> Result<Self, SqlError> {
        let mut suspended = Self(Some(transaction));
        suspended.execute(DB::SUSPEND_TIMEOUTS).await?;
        Ok(suspended)
    }

    pub(super) async fn restore(mut self) -> Result<Transaction<'static, DB>, SqlError> {
        self.execute(DB::RESTORE_TIMEOUTS).await?;
        Ok(self.0.take().expect("only this and `drop` take it"))
    }

    async fn execute(&mut self, sql: Option<&str>) -> Result<(), SqlError> {
        match (&mut self.0, sql) {
            (Some(transaction), Some(sql)) => DB::execute_script(transaction, sql.to_owned()).await,
            _ => Ok(()),
        }
    }
}

impl<DB: SqlDatabase> Drop for SuspendedTimeouts<DB> {
    fn drop(&mut self) {
        if let (Some(mut transaction), Some(sql), Ok(runtime)) =
            (self.0.take(), DB::RESTORE_TIMEOUTS, Handle::try_current())
        {
            // This fails if the connection is broken, and the pool then discards it.
            runtime
                .spawn(async move { DB::execute_script(&mut transaction, sql.to_owned()).await });
        }
    }
}
