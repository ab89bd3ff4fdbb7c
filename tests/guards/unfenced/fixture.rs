//! A table of calls next to the marks, and a service that is a closure.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fencepost_guards::{
    Refusal, Rules,
    sequencer::Sequencer,
    sql::{GuardTable, SqlError},
    unfenced::{
        Answer, Call, CallError, CallProgress, Calls, IdempotencyKey, Operation, OutgoingCall,
        RecordOutcome, ServiceOptions,
    },
};
use sqlx::Pool;

use crate::{
    fixtures::rules,
    sql::database::{Database, TestDialect},
};

pub(crate) const HOUR: Duration = Duration::from_secs(3_600);

/// A time of the tests' own clock.
pub(crate) fn at(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_000_000 + seconds)
}

pub(crate) struct Fixture<DB: TestDialect> {
    pub(crate) calls: Calls<DB>,
    pub(crate) guard: GuardTable<DB>,
    pub(crate) pool: Pool<DB>,
    _database: Database<DB>,
}

impl<DB: TestDialect> Fixture<DB> {
    pub(crate) async fn new(database: Database<DB>, terms: ServiceOptions) -> Self {
        Self::by(database, rules(), terms).await.unwrap()
    }

    pub(crate) async fn by(
        database: Database<DB>,
        rules: Rules,
        terms: ServiceOptions,
    ) -> Result<Self, SqlError> {
        let pool = database.pool(8).await;
        let mut connection = pool.acquire().await.unwrap();
        let guard = GuardTable::create(&mut *connection, "fencing_marks", rules).await?;
        let calls = Calls::create(&mut *connection, "payments", guard.clone(), terms).await?;
        drop(connection);
        Ok(Self {
            calls,
            guard,
            pool,
            _database: database,
        })
    }

    /// Records a call in its own transaction, which commits if the call was recorded.
    pub(crate) async fn record(
        &self,
        by: &Sequencer,
        operation: &Operation,
        request: &str,
    ) -> Result<RecordOutcome, CallError> {
        let tx = self.pool.begin().await.unwrap();
        let (tx, recorded) = self.calls.record(tx, by, operation, request, at(0)).await?;
        tx.commit().await.unwrap();
        Ok(recorded)
    }

    /// Records a call and returns it.
    pub(crate) async fn recorded(&self, by: &Sequencer, operation: &str) -> Call {
        let operation = Operation::named(operation).unwrap();
        match self.record(by, &operation, "5 EUR").await.unwrap() {
            RecordOutcome::New(call) => call,
            other => panic!("{other:?}"),
        }
    }

    /// Sends a call to a service that returns this answer.
    pub(crate) async fn send(
        &self,
        by: &Sequencer,
        key: &IdempotencyKey,
        now: SystemTime,
        answer: Answer,
    ) -> CallProgress {
        let service = async |_| answer;
        self.calls
            .send(&self.pool, by, key, now, service)
            .await
            .unwrap()
    }

    /// Sends a call to this service.
    pub(crate) async fn send_to<F: Future<Output = Answer>>(
        &self,
        by: &Sequencer,
        key: &IdempotencyKey,
        now: SystemTime,
        service: impl FnOnce(OutgoingCall) -> F,
    ) -> Result<CallProgress, CallError> {
        self.calls.send(&self.pool, by, key, now, service).await
    }

    /// Tries to send a call, and fails if the service is called.
    pub(crate) async fn send_nothing(
        &self,
        by: &Sequencer,
        key: &IdempotencyKey,
        now: SystemTime,
    ) -> CallProgress {
        let service = async |out| panic!("{out:?} went out");
        self.calls
            .send(&self.pool, by, key, now, service)
            .await
            .unwrap()
    }

    /// Tries to send a call, and returns the guard's refusal.
    pub(crate) async fn refused_send(
        &self,
        by: &Sequencer,
        key: &IdempotencyKey,
        now: SystemTime,
    ) -> Refusal {
        let service = async |out| panic!("{out:?} went out");
        match self.send_to(by, key, now, service).await {
            Err(CallError::Refused(refusal)) => refusal,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn find(&self, key: &IdempotencyKey) -> Option<Call> {
        let mut connection = self.pool.acquire().await.unwrap();
        self.calls.find(&mut connection, key).await.unwrap()
    }

    /// Admits this grant.
    pub(crate) async fn admit(&self, sequencer: &Sequencer) {
        let tx = self.pool.begin().await.unwrap();
        let tx = self.guard.fenced(tx, sequencer).await.unwrap();
        tx.commit().await.unwrap();
    }
}

pub(crate) fn day() -> ServiceOptions {
    ServiceOptions::with_key_retention(23 * HOUR)
}

pub(crate) fn done(text: &str) -> Answer {
    Answer::Done(text.to_owned())
}
