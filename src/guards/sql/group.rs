//! Fences a transaction with the tokens of several locks.

use fencepost_core::{
    guard::{Mark, Refusal},
    resource::ResourceName,
    sequencer::Sequencer,
};
use sqlx::Transaction;

use super::{GuardTable, SqlDatabase, SqlError, refusing_mark::RefusingMark, roll_back};

/// The token of a group that [`GuardTable::fenced_all`] has refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{resource}: {refusal}")]
#[non_exhaustive]
pub struct GroupRefusal {
    /// The resource of the token.
    pub resource: ResourceName,
    /// Why it was refused.
    pub refusal: Refusal,
}

impl<DB: SqlDatabase> GuardTable<DB> {
    /// Does what [`GuardTable::fenced`] does for all tokens of a group, and returns the transaction if all are
    /// admitted. That takes one round trip in PostgreSQL, and two in MySQL for up to 1,000 resources.
    ///
    /// After a refusal or an error, it rolls the transaction back, because other marks of the group may have been
    /// raised. If you only borrow a transaction, pass a nested one, and commit that when you get it back.
    ///
    /// The tokens may come in any order. As in all clients, the marks are locked in the order of the names' bytes,
    /// so that two groups do not deadlock, and a refusal is that of the first token in this order that its mark refuses.
    ///
    /// ```no_run
    /// # use fencepost_guards::{sequencer::Sequencer, sql::GuardTable};
    /// # async fn example(pool: sqlx::SqlitePool, guard: GuardTable<sqlx::Sqlite>, from: Sequencer, to: Sequencer) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut tx = guard.fenced_all(pool.begin().await?, [&from, &to]).await?;
    /// sqlx::query("UPDATE accounts SET balance = balance - 10 WHERE id = 7").execute(&mut *tx).await?;
    /// sqlx::query("UPDATE accounts SET balance = balance + 10 WHERE id = 3").execute(&mut *tx).await?;
    /// tx.commit().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The result has no second layer for the refusal:
    ///
    /// ```compile_fail,E0277
    /// # use fencepost_guards::{sequencer::Sequencer, sql::GuardTable};
    /// # async fn example(pool: sqlx::SqlitePool, guard: GuardTable<sqlx::Sqlite>, from: Sequencer) -> Result<(), Box<dyn std::error::Error>> {
    /// guard.fenced_all(pool.begin().await?, [&from]).await??;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// For the group of `hold_all`, pass `held.locks().iter().map(HeldLock::sequencer)`.
    ///
    /// # Errors
    ///
    /// As [`GuardTable::fenced`], and [`SqlError::Write`] for an empty group. A refused token is
    /// [`SqlError::GroupRefused`], which names its resource.
    pub fn fenced_all<'a, 'c>(
        &'a self,
        mut transaction: Transaction<'c, DB>,
        sequencers: impl IntoIterator<Item = &'a Sequencer>,
    ) -> impl Future<Output = Result<Transaction<'c, DB>, SqlError>> + Send {
        // A future that keeps the caller's iterator may not be `Send`.
        let group = sequencers.into_iter().collect();
        async move {
            match self.raise_all(&mut transaction, group).await {
                Ok(()) => Ok(transaction),
                Err(error) => Err(roll_back(transaction, error).await),
            }
        }
    }

    /// Raises the marks. After any error, the caller must roll back.
    async fn raise_all(
        &self,
        transaction: &mut Transaction<'_, DB>,
        mut group: Vec<&Sequencer>,
    ) -> Result<(), SqlError> {
        if group.is_empty() {
            return Err(SqlError::Write {
                table: self.table().display_name(),
                reason: "the group has no token".to_owned(),
            });
        }
        sort(&mut group);
        group.dedup();
        for sequencer in &group {
            if let Some(foreign) = self.rules().foreign(sequencer) {
                return Err(of_group(sequencer, Refusal::Foreign(foreign).into()));
            }
        }
        // A statement can raise a mark only once, so further tokens of a resource come afterwards.
        let by_resource = || group.chunk_by(|a, b| a.resource == b.resource);
        let firsts: Vec<_> = by_resource().map(|tokens| tokens[0]).collect();
        let mut rest = match firsts.len() {
            1 => firsts,
            _ => DB::raise_together(transaction, self.marks(), &firsts)
                .await
                .map_err(|error| self.first_refusal(&group, error))?,
        };
        rest.extend(by_resource().flat_map(|tokens| &tokens[1..]));
        sort(&mut rest);
        for sequencer in rest {
            let raised = self.raise(transaction, sequencer).await;
            raised.map_err(|error| of_group(sequencer, error))?;
        }
        Ok(())
    }

    /// Returns the first refusal in a sorted group if `error` reports a mark, and otherwise `error`.
    ///
    /// The statement has presented only the first token of each resource, and admitted those before the reported one.
    /// A further token of such a resource would have met its predecessor as the mark.
    fn first_refusal(&self, group: &[&Sequencer], error: SqlError) -> SqlError {
        let Some(reported) = RefusingMark::of(&error) else {
            return error;
        };
        let is_reported = |each: &&Sequencer| each.resource.as_str() == reported.resource;
        let Some(position) = group.iter().position(is_reported) else {
            return error;
        };
        for [earlier, later] in group[..position].array_windows() {
            let mark = (earlier.resource == later.resource).then(|| Mark {
                issuer: earlier.issuer.clone(),
                token: earlier.token,
            });
            if let Err(refusal) = self.rules().judge(later, mark.as_ref()) {
                return of_group(later, refusal.into());
            }
        }
        let refused = group[position];
        of_group(refused, self.reported_refusal(refused, reported))
    }
}

/// Adds the resource of a token to its refusal, and returns any other error as it is.
fn of_group(sequencer: &Sequencer, error: SqlError) -> SqlError {
    let SqlError::Refused(refusal) = error else {
        return error;
    };
    let resource = sequencer.resource.clone();
    GroupRefusal { resource, refusal }.into()
}

/// The tokens of one resource keep their order.
fn sort(group: &mut [&Sequencer]) {
    group.sort_by(|a, b| a.resource.as_str().cmp(b.resource.as_str()));
}
