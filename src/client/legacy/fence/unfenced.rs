//! Calls that cannot be guarded, with the names of the first release.

use std::fmt;
use std::ops::Deref;
use std::time::SystemTime;

use fencepost_guards::sequencer::Sequencer;
use fencepost_guards::sql::{GuardTable, SqlDatabase, SqlError};
use fencepost_guards::{Refusal, unfenced};

pub use fencepost_guards::unfenced::*;

super::renamed! {
    type KeyForm = fencepost_guards::unfenced::KeyFormat;
    type Outgoing = fencepost_guards::unfenced::OutgoingCall;
    type Progress = fencepost_guards::unfenced::CallOutcome;
    type Terms = fencepost_guards::unfenced::ServiceOptions;
}

#[deprecated = "use `fencepost_guards::unfenced::RecordOutcome`"]
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "a call that was not recorded must not be sent"]
pub enum Recorded {
    New(Call),
    #[deprecated = "use `fencepost_guards::unfenced::RecordOutcome::Existing`"]
    Again(Call),
    Unsettled(Call),
    Refused(Refusal),
}

#[deprecated = "use `fencepost_guards::unfenced::Calls`"]
pub struct Calls<DB>(unfenced::Calls<DB>);

#[deprecated = "use the method of the same name of `fencepost_guards::unfenced::Calls`"]
impl<DB: SqlDatabase> Calls<DB> {
    pub fn create_sql(table: &str) -> Result<String, SqlError> {
        unfenced::Calls::<DB>::create_sql(table)
    }

    pub async fn create(
        connection: &mut DB::Connection,
        table: &str,
        guard: GuardTable<DB>,
        terms: Terms,
    ) -> Result<Self, SqlError> {
        let calls = unfenced::Calls::create(connection, table, guard, terms);
        calls.await.map(Self)
    }

    pub async fn open(
        connection: &mut DB::Connection,
        table: &str,
        guard: GuardTable<DB>,
        terms: Terms,
    ) -> Result<Self, SqlError> {
        let calls = unfenced::Calls::open(connection, table, guard, terms);
        calls.await.map(Self)
    }

    #[deprecated = "use `service`"]
    pub fn terms(&self) -> &Terms {
        self.service()
    }

    pub async fn record(
        &self,
        transaction: &mut sqlx::Transaction<'_, DB>,
        sequencer: &Sequencer,
        operation: &Operation,
        request: &str,
        now: SystemTime,
    ) -> Result<Recorded, CallError> {
        let outcome = self
            .0
            .record(transaction, sequencer, operation, request, now);
        Ok(match outcome.await? {
            RecordOutcome::New(call) => Recorded::New(call),
            RecordOutcome::Existing(call) => Recorded::Again(call),
            RecordOutcome::Unsettled(call) => Recorded::Unsettled(call),
            RecordOutcome::Refused(refusal) => Recorded::Refused(refusal),
        })
    }
}

impl<DB> Deref for Calls<DB> {
    type Target = unfenced::Calls<DB>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

// Not derived, since a derive would require the same of `DB`.
impl<DB> Clone for Calls<DB> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<DB> fmt::Debug for Calls<DB> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
