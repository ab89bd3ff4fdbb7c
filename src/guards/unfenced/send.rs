//! Sends a recorded call, for the first time or again.
//!
//! This takes two transactions, because the record must say that the call may have been sent *before* it is
//! sent, and no newer holder may be admitted *while* it is in flight. The first transaction asks the guard,
//! writes "unknown" and commits. The second asks the guard again, which keeps the mark locked, makes the
//! call, writes the answer and commits. A crash in the second one loses only the answer.

use std::future::Future;
use std::time::SystemTime;

use fencepost_core::sequencer::Sequencer;
use sqlx::{Pool, Transaction};

use crate::sql::{SqlDatabase, Statement, begin, roll_back};

use super::call::{Answer, Call, CallState, OutgoingCall};
use super::error::CallError;
use super::key::IdempotencyKey;
use super::row;
use super::table::Calls;
use super::timeouts::SuspendedTimeouts;

/// The longest stored answer in bytes; the rest is cut off.
pub const ANSWER_BYTES_MAX: usize = 16 * 1024;

/// The state of a call after an attempt to send or settle it. A refusal of the guard is [`CallError::Refused`] instead:
///
/// ```compile_fail,E0599
/// # use fencepost_guards::unfenced::CallProgress;
/// let is_stale = |progress| matches!(progress, CallProgress::Refused(_));
/// ```
#[must_use = "an open call must be settled later"]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallProgress {
    /// It is done or refused, now or by an earlier send.
    Settled(Call),
    /// It is still open: there was no definite answer, or another process is sending it at this moment.
    Open(Call),
    /// It may have been sent, and sending it again could do it twice: the service has no idempotency keys, or
    /// may have forgotten this one. [Ask](Calls::ask), or [conclude](Calls::conclude).
    MustAsk(Call),
}

impl<DB: SqlDatabase> Calls<DB> {
    /// Sends a recorded call, or sends it again with the same key, and records the answer.
    ///
    /// `by` is the sender's grant: the one that recorded the call, or a newer one for the same resource,
    /// whose holder takes over open calls. A stale grant is refused, and the guard's mark stays locked while
    /// `service` runs: **once a newer token is admitted, no call of an older holder is sent**, and no two
    /// calls for one resource are in flight at once. In return, a newer holder waits for up to [the timeout
    /// of a call](super::ServiceOptions::timeout), and in SQLite so does every writer of the database.
    ///
    /// To keep this promise, the transaction suspends the database's timeouts for idle and long transactions,
    /// including your own. So a process that freezes during the call blocks newer holders until it continues or
    /// ends. In PostgreSQL, this lasts until the commit; set `lock_timeout`, so that they fail with an error.
    /// If something else closes the connection, such as a proxy or a failover, the mark is unlocked, and only
    /// the key protects the call.
    ///
    /// `service` makes the call with the given key, and returns its answer. This needs tokio's timer.
    ///
    /// # Errors
    ///
    /// [`CallError::Refused`] for a stale or foreign grant, or another [`CallError`]. The record is correct in each
    /// case: `pending` if nothing was sent, `unknown` otherwise.
    pub async fn send<F>(
        &self,
        pool: &Pool<DB>,
        by: &Sequencer,
        key: &IdempotencyKey,
        now: SystemTime,
        service: impl FnOnce(OutgoingCall) -> F,
    ) -> Result<CallProgress, CallError>
    where
        F: Future<Output = Answer>,
    {
        let begun = match self.begin(pool, by, key, now).await? {
            BeginOutcome::Started(call) => call,
            BeginOutcome::Finished(outcome) => return Ok(outcome),
        };
        let (transaction, mut call) = match self.admit_and_find(begin(pool).await?, by, key).await {
            Err(refused @ CallError::Refused(_)) => {
                self.reset_to_pending(pool, &begun).await?;
                return Err(refused);
            }
            found => found?,
        };
        if call.state.is_settled() {
            return Ok(CallProgress::Settled(call));
        }
        // Another process, with a grant that is as new, has started to send it since.
        if call.attempts != begun.attempts {
            return Ok(CallProgress::Open(call));
        }
        self.call_and_commit(transaction, &mut call, service)
            .await?;
        Ok(outcome(call))
    }

    /// Asks the service for the result of a call, by its key, and records the answer. No process can send the
    /// call in the meantime: like [`send`](Self::send), this suspends the database's timeouts.
    ///
    /// `service` returns [`Answer::Unknown`] if the service does not say, *and also if it does not know the
    /// key*. Within the retention of keys, an unknown key means that [sending](Self::send) again is right;
    /// after that, it means nothing. A recent call may still be in flight: ask only about calls that are
    /// older than all timeouts.
    ///
    /// # Errors
    ///
    /// [`CallError`]; the record is unchanged.
    pub async fn ask<F>(
        &self,
        pool: &Pool<DB>,
        by: &Sequencer,
        key: &IdempotencyKey,
        service: impl FnOnce(OutgoingCall) -> F,
    ) -> Result<CallProgress, CallError>
    where
        F: Future<Output = Answer>,
    {
        let (transaction, mut call) = self.admit_and_find(begin(pool).await?, by, key).await?;
        if call.state == CallState::Unknown {
            self.call_and_commit(transaction, &mut call, service)
                .await?;
        }
        Ok(outcome(call))
    }

    /// Records a result that was found by other means, in your transaction: from an account statement, or by
    /// a phone call. It also gives up a [pending](CallState::Pending) call that is no longer wanted, as
    /// refused. A settled call stays as it is.
    ///
    /// Like [`Calls::record`], it takes the transaction, and returns it for you to commit.
    ///
    /// # Errors
    ///
    /// [`CallError`]. The transaction is rolled back.
    pub async fn conclude<'c>(
        &self,
        transaction: Transaction<'c, DB>,
        by: &Sequencer,
        key: &IdempotencyKey,
        answer: Answer,
    ) -> Result<(Transaction<'c, DB>, CallProgress), CallError> {
        let (mut transaction, mut call) = self.admit_and_find(transaction, by, key).await?;
        if !call.state.is_settled()
            && let Err(error) = self
                .record_answer(&mut transaction, &mut call, answer)
                .await
        {
            return Err(roll_back(transaction, error).await);
        }
        Ok((transaction, outcome(call)))
    }

    /// The first transaction. After its commit, the call may have been sent.
    async fn begin(
        &self,
        pool: &Pool<DB>,
        by: &Sequencer,
        key: &IdempotencyKey,
        now: SystemTime,
    ) -> Result<BeginOutcome, CallError> {
        let (mut transaction, mut call) = self.admit_and_find(begin(pool).await?, by, key).await?;
        if call.state.is_settled() {
            return Ok(BeginOutcome::Finished(CallProgress::Settled(call)));
        }
        if !self.service.may_send(&call, now) {
            return Ok(BeginOutcome::Finished(CallProgress::MustAsk(call)));
        }
        call.attempts = call.attempts.saturating_add(1);
        call.state = CallState::Unknown;
        let first = *call.sent_at.get_or_insert(now);
        let mut sql = self.update(&call);
        sql.push(", ").push_name("attempts").push(" = ");
        sql.bind_integer(i64::from(call.attempts));
        sql.push(", ").push_name("sent_ms").push(" = ");
        sql.bind_integer(row::unix_millis(first));
        self.execute_for(&mut transaction, sql, key).await?;
        transaction.commit().await?;
        Ok(BeginOutcome::Started(call))
    }

    /// Calls the service while the transaction keeps the mark locked, and commits the answer.
    async fn call_and_commit<F: Future<Output = Answer>>(
        &self,
        transaction: Transaction<'static, DB>,
        call: &mut Call,
        service: impl FnOnce(OutgoingCall) -> F,
    ) -> Result<(), CallError> {
        let suspended = SuspendedTimeouts::new(transaction).await?;
        let answer = tokio::time::timeout(self.service.timeout, service(outgoing(call))).await;
        let answer = answer.unwrap_or(Answer::Unknown);
        let mut transaction = suspended.restore().await?;
        self.record_answer(&mut transaction, call, answer).await?;
        Ok(transaction.commit().await?)
    }

    /// Resets a call to pending if its first send was started, but the call was not made.
    async fn reset_to_pending(&self, pool: &Pool<DB>, begun: &Call) -> Result<(), CallError> {
        if begun.attempts != 1 {
            return Ok(());
        }
        let mut sql = Statement::<DB>::new("UPDATE ");
        sql.push(&self.table.quoted::<DB>()).push(" SET ");
        sql.push_name("state").push(" = ").bind_text("pending");
        sql.push(", ").push_name("attempts").push(" = 0, ");
        sql.push_name("sent_ms").push(" = NULL WHERE ");
        sql.push_name("call_key")
            .push(" = ")
            .bind_text(begun.key.as_str());
        sql.push(" AND ").push_name("attempts").push(" = 1 AND ");
        sql.push_name("state").push(" = ").bind_text("unknown");
        let mut connection = pool.acquire().await?;
        DB::execute(&mut connection, sql).await?;
        Ok(())
    }

    /// Asks the guard about the caller's grant, which locks the mark, and reads the call. Rolls back after an error.
    async fn admit_and_find<'c>(
        &self,
        transaction: Transaction<'c, DB>,
        by: &Sequencer,
        key: &IdempotencyKey,
    ) -> Result<(Transaction<'c, DB>, Call), CallError> {
        let mut transaction = self.guard.fenced(transaction, by).await?;
        match self.find_for(&mut transaction, by, key).await {
            Ok(call) => Ok((transaction, call)),
            Err(error) => Err(roll_back(transaction, error).await),
        }
    }

    /// Reads a call that the admitted grant `by` may settle.
    async fn find_for(
        &self,
        transaction: &mut Transaction<'_, DB>,
        by: &Sequencer,
        key: &IdempotencyKey,
    ) -> Result<Call, CallError> {
        let Some(call) = self.find(transaction, key).await? else {
            let key = key.clone();
            return Err(CallError::NoSuchCall { key });
        };
        // The mark has been at the call's token or above since the call was recorded, so `by` is not older.
        if call.sequencer.resource != by.resource || call.sequencer.issuer != by.issuer {
            return Err(CallError::OtherResource {
                key: call.key,
                resource: by.resource.clone(),
            });
        }
        Ok(call)
    }

    async fn record_answer(
        &self,
        transaction: &mut Transaction<'_, DB>,
        call: &mut Call,
        answer: Answer,
    ) -> Result<(), CallError> {
        call.state = match answer {
            Answer::Done(text) => CallState::Done(storable_answer(text)),
            Answer::Refused(text) => CallState::Refused(storable_answer(text)),
            Answer::Unknown => return Ok(()),
        };
        let sql = self.update(call);
        self.execute_for(transaction, sql, &call.key).await
    }

    /// `UPDATE` of the state and the answer, up to `WHERE`.
    fn update(&self, call: &Call) -> Statement<DB> {
        let mut sql = Statement::<DB>::new("UPDATE ");
        sql.push(&self.table.quoted::<DB>()).push(" SET ");
        sql.push_name("state")
            .push(" = ")
            .bind_text(call.state.as_str());
        if let CallState::Done(answer) | CallState::Refused(answer) = &call.state {
            sql.push(", ")
                .push_name("answer")
                .push(" = ")
                .bind_text(answer);
        }
        sql
    }

    async fn execute_for(
        &self,
        transaction: &mut Transaction<'_, DB>,
        mut sql: Statement<DB>,
        key: &IdempotencyKey,
    ) -> Result<(), CallError> {
        sql.push(" WHERE ").push_name("call_key").push(" = ");
        sql.bind_text(key.as_str());
        DB::execute(transaction, sql).await?;
        Ok(())
    }
}

/// The result of the first transaction.
enum BeginOutcome {
    Started(Call),
    Finished(CallProgress),
}

fn outcome(call: Call) -> CallProgress {
    match call.state.is_settled() {
        true => CallProgress::Settled(call),
        false => CallProgress::Open(call),
    }
}

fn outgoing(call: &Call) -> OutgoingCall {
    OutgoingCall {
        key: call.key.clone(),
        request: call.request.clone(),
        attempt: call.attempts,
    }
}

/// Prepares an answer for storage. This must not fail, since the call was already made: a long answer is cut,
/// and NUL, which PostgreSQL cannot store in a text, is replaced.
fn storable_answer(mut answer: String) -> String {
    if answer.len() > ANSWER_BYTES_MAX {
        let cut = (0..=ANSWER_BYTES_MAX).rev();
        let end = cut.into_iter().find(|at| answer.is_char_boundary(*at));
        answer.truncate(end.unwrap_or(0));
    }
    // Not U+FFFD, which would take more bytes than the NUL.
    answer.replace('\0', "?")
}
