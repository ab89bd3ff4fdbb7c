//! Writers that race on real connections, at every isolation level. The result is compared with a history
//! that the database itself records, and with a balance to which every accepted write adds one. If a write
//! was derived from overwritten data, the balance is too low.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use fencepost_guards::{
    Guard as _, Refusal,
    sql::{GuardTable, GuardedTable, SqlError, SqlGuard},
};

use crate::fixtures::{
    ACCOUNT, Judged as _, resource, rules, sequencer, sequencer_for, token, verdict_or_failure,
};

use super::{
    database::{Database, TestDialect},
    on_each_database,
};

const WRITERS: u64 = 5;
const ROUNDS: u64 = 8;

on_each_database!(
    and_old;
    racing_connections_write_a_row_in_rising_order,
    racing_transactions_write_a_row_in_rising_order,
    racing_transactions_write_behind_a_mark_in_rising_order,
    racing_transactions_that_read_first_undo_nothing_behind_a_mark,
    racing_transactions_that_expect_a_version_undo_nothing,
    racing_connections_make_a_row_once,
    racing_transactions_make_a_row_once,
    first_admissions_do_not_get_in_each_others_way,
    check_then_write_lets_a_late_holder_through,
    the_same_interleaving_is_refused_by_both_guards,
);

/// How a writer writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteMethod {
    /// The row carries its mark; each write is a single statement.
    Statement,
    /// The row carries its mark; the statement is part of a transaction.
    Row,
    /// A table of marks; the writer reads after it was admitted.
    Marks,
    /// As before, but it also reads before, as it should not.
    MarksReadFirst,
    /// The row carries mark and version; the writer reads before.
    Version,
}

impl WriteMethod {
    /// Whether each write adds to the balance that the writer has read.
    fn counts(self) -> bool {
        matches!(self, Self::Marks | Self::MarksReadFirst | Self::Version)
    }
}

/// A writer, and the tables that it uses.
struct Writer<DB: TestDialect> {
    accounts: GuardedTable<DB>,
    marks: GuardTable<DB>,
    method: WriteMethod,
    level: &'static str,
    issued: Arc<AtomicU64>,
}

/// The results of the writes.
#[derive(Default, Debug)]
struct RaceCounts {
    accepted: usize,
    stale: usize,
}

impl<DB: TestDialect> Writer<DB> {
    /// Takes two grants per round, and writes with the older, the newer, and the older again, which is
    /// certainly stale by then.
    async fn race(self, mut connection: DB::Connection) -> RaceCounts {
        let mut counts = RaceCounts::default();
        for _ in 0..ROUNDS {
            let older = self.issued.fetch_add(1, Ordering::SeqCst) + 1;
            let newer = self.issued.fetch_add(1, Ordering::SeqCst) + 1;
            for value in [older, newer, older] {
                let accepted = self.write_with_retries(&mut connection, value).await;
                counts.accepted += usize::from(accepted);
                counts.stale += usize::from(!accepted);
            }
        }
        counts
    }

    /// Repeats the transaction while others conflict. Returns whether the write was accepted; otherwise it
    /// was stale.
    async fn write_with_retries(&self, connection: &mut DB::Connection, value: u64) -> bool {
        loop {
            let tried = match self.method {
                WriteMethod::Statement => self.write(connection, value, value, None).await,
                _ => self.transaction(connection, value).await,
            };
            match tried {
                Ok(Some(accepted)) => return accepted,
                Ok(None) => {}
                Err(error) => assert!(error.may_retry(), "{}: {error}", self.level),
            }
        }
    }

    /// Returns `None` for a version conflict: read and decide again.
    async fn transaction(
        &self,
        connection: &mut DB::Connection,
        value: u64,
    ) -> Result<Option<bool>, SqlError> {
        let mut tx = DB::begin(connection, self.level).await?;
        let written = match self.method {
            WriteMethod::Statement | WriteMethod::Row => {
                self.write(&mut tx, value, value, None).await?
            }
            WriteMethod::Version => {
                let (balance, version) = read::<DB>(&mut tx).await?;
                let balance = balance.unsigned_abs() + 1;
                self.write(&mut tx, value, balance, Some(version)).await?
            }
            WriteMethod::Marks | WriteMethod::MarksReadFirst => {
                if self.method == WriteMethod::MarksReadFirst {
                    read::<DB>(&mut tx).await?;
                }
                tx = match self.marks.fenced(tx, &sequencer(value)).await {
                    Err(SqlError::Refused(Refusal::Stale { required, .. })) => {
                        assert!(
                            token(value) < required,
                            "{value} was refused for {required}"
                        );
                        return Ok(Some(false));
                    }
                    fenced => fenced?,
                };
                let (balance, _) = read::<DB>(&mut tx).await?;
                let write = format!(
                    "UPDATE accounts SET balance = {}, fencing_token = {value} WHERE id = 1",
                    balance + 1
                );
                DB::run(&mut tx, &write).await?;
                Some(true)
            }
        };
        match written {
            Some(true) => tx.commit().await?,
            _ => tx.rollback().await?,
        }
        Ok(written)
    }

    async fn write(
        &self,
        connection: &mut DB::Connection,
        value: u64,
        balance: u64,
        version: Option<i64>,
    ) -> Result<Option<bool>, SqlError> {
        let balance = i64::try_from(balance).unwrap();
        let write = self.accounts.write(&resource(ACCOUNT), &sequencer(value));
        let mut write = write.key(DB::number(1)).set("balance", DB::number(balance));
        if let Some(version) = version {
            write = write.expect_version("version", version);
        }
        match write.update(connection).await {
            Ok(()) => Ok(Some(true)),
            Err(SqlError::Refused(Refusal::Stale { required, .. })) => {
                assert!(
                    token(value) < required,
                    "{value} was refused for {required}"
                );
                Ok(Some(false))
            }
            Err(SqlError::VersionConflict { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Balance and version.
async fn read<DB: TestDialect>(connection: &mut DB::Connection) -> Result<(i64, i64), SqlError> {
    let sql = "SELECT balance, version FROM accounts WHERE id = 1";
    let rows = DB::numbers(connection, sql).await?;
    Ok((rows[0][0], rows[0][1]))
}

/// Runs the writers at each level, and then checks the history that the database recorded. It must increase, and
/// contain exactly the accepted writes.
async fn race_and_judge<DB: TestDialect>(database: &Database<DB>, method: WriteMethod) {
    let issued = Arc::new(AtomicU64::new(0));
    let (accounts, marks) = (
        database.accounts(rules()).await,
        database.marks(rules()).await,
    );
    let mut accepted = 0;
    for &level in DB::LEVELS {
        let mut writers = tokio::task::JoinSet::new();
        for _ in 0..WRITERS {
            let writer = Writer {
                accounts: accounts.clone(),
                marks: marks.clone(),
                method,
                level,
                issued: Arc::clone(&issued),
            };
            writers.spawn(writer.race(database.connect().await));
        }
        let counts = writers.join_all().await;
        let stale: usize = counts.iter().map(|counts| counts.stale).sum();
        let now: usize = counts.iter().map(|counts| counts.accepted).sum();
        accepted += now;
        let history = database.history().await;
        assert!(
            history.is_sorted(),
            "{level}: a lower token wrote after a higher one"
        );
        assert_eq!(
            history.len(),
            accepted,
            "{level}: each write that was taken happened once"
        );
        assert!(now > 0 && stale > 0, "{level}: {now} taken, {stale} stale");
        let (balance, mark) = database.account(1).await.unwrap();
        assert_eq!(Some(&mark), history.last(), "{level}");
        if method.counts() {
            let balance = usize::try_from(balance).unwrap();
            assert_eq!(balance, accepted, "{level}: a write undid another");
        }
    }
}

async fn racing_connections_write_a_row_in_rising_order<DB: TestDialect>(database: Database<DB>) {
    race_and_judge(&database, WriteMethod::Statement).await;
}

async fn racing_transactions_write_a_row_in_rising_order<DB: TestDialect>(database: Database<DB>) {
    race_and_judge(&database, WriteMethod::Row).await;
}

async fn racing_transactions_write_behind_a_mark_in_rising_order<DB: TestDialect>(
    database: Database<DB>,
) {
    race_and_judge(&database, WriteMethod::Marks).await;
}

async fn racing_transactions_that_read_first_undo_nothing_behind_a_mark<DB: TestDialect>(
    database: Database<DB>,
) {
    race_and_judge(&database, WriteMethod::MarksReadFirst).await;
}

async fn racing_transactions_that_expect_a_version_undo_nothing<DB: TestDialect>(
    database: Database<DB>,
) {
    race_and_judge(&database, WriteMethod::Version).await;
}

/// The row does not exist at first, so that all writers try to insert it.
async fn racing_connections_make_a_row_once<DB: TestDialect>(database: Database<DB>) {
    let accounts = database.accounts(rules()).await;
    for id in 2..12 {
        let mut writers = tokio::task::JoinSet::new();
        for value in 1..=WRITERS {
            let (accounts, mut connection) = (accounts.clone(), database.connect().await);
            writers.spawn(async move {
                let write = accounts.write(&resource(ACCOUNT), &sequencer(value));
                let balance = DB::number(i64::try_from(value).unwrap());
                let write = write.key(DB::number(id)).set("balance", balance);
                (value, write.upsert(&mut connection).await.verdict())
            });
        }
        let highest = i64::try_from(WRITERS).unwrap();
        for (value, outcome) in writers.join_all().await {
            let late = matches!(outcome, Err(Refusal::Stale { .. }));
            assert!(outcome.is_ok() || late, "{outcome:?}");
            assert!(
                !(late && value == WRITERS),
                "the highest token is never late"
            );
        }
        assert_eq!(database.account(id).await, Some((highest, highest)));
    }
}

/// As before, in transactions at each level, which may have to run again.
async fn racing_transactions_make_a_row_once<DB: TestDialect>(database: Database<DB>) {
    let accounts = database.accounts(rules()).await;
    for (&level, id) in DB::LEVELS.iter().zip(2..) {
        let mut writers = tokio::task::JoinSet::new();
        for value in 1..=WRITERS {
            let (accounts, mut connection) = (accounts.clone(), database.connect().await);
            let balance = i64::try_from(value).unwrap();
            writers.spawn(async move {
                let mut make = async || {
                    let mut tx = DB::begin(&mut connection, level).await?;
                    let write = accounts.write(&resource(ACCOUNT), &sequencer(value));
                    let write = write
                        .key(DB::number(id))
                        .set("balance", DB::number(balance));
                    let outcome = verdict_or_failure(write.upsert(&mut tx).await)?;
                    tx.commit().await?;
                    Ok::<_, SqlError>(outcome)
                };
                loop {
                    match make().await {
                        Ok(outcome) => return (value, outcome),
                        Err(error) => assert!(error.may_retry(), "{level}: {error}"),
                    }
                }
            });
        }
        for (value, outcome) in writers.join_all().await {
            let late = matches!(outcome, Err(Refusal::Stale { .. }));
            assert!(outcome.is_ok() || late, "{level}: {outcome:?}");
            assert!(
                !(late && value == WRITERS),
                "{level}: the highest token is never late"
            );
        }
        let highest = i64::try_from(WRITERS).unwrap();
        assert_eq!(
            database.account(id).await,
            Some((highest, highest)),
            "{level}"
        );
    }
}

/// New resources appear all the time (a job, an order). Their first admissions wait for each other if they
/// are for one resource, and never deadlock.
async fn first_admissions_do_not_get_in_each_others_way<DB: TestDialect>(database: Database<DB>) {
    let guard = SqlGuard::new(database.pool(6).await, database.marks(rules()).await);
    for job in 0..30 {
        let mut holders = tokio::task::JoinSet::new();
        for n in 0..6 {
            let guard = guard.clone();
            // Two holders for each resource, and all resources are neighbours.
            let sequencer = sequencer_for("bank", &format!("job/{job}/{}", n / 2), 1 + n % 2);
            holders.spawn(async move { guard.admit(&sequencer).await });
        }
        for verdict in holders.join_all().await {
            let verdict = verdict.verdict();
            assert!(!matches!(verdict, Err(Refusal::Foreign(_))), "{verdict:?}");
        }
        for n in 0..3 {
            let mark = guard
                .high_water(&resource(&format!("job/{job}/{n}")))
                .await
                .unwrap();
            assert_eq!(mark.unwrap().token.get(), 2);
        }
    }
}

/// The control: without a guard, this interleaving loses a write. If it ever stopped doing that, the other
/// tests would prove nothing.
async fn check_then_write_lets_a_late_holder_through<DB: TestDialect>(database: Database<DB>) {
    let (mut late, mut newer) = (database.connect().await, database.connect().await);
    let check = "SELECT fencing_token FROM accounts WHERE id = 1";
    let checked = DB::numbers(&mut late, check).await.unwrap();
    assert_eq!(checked, [[0]], "token 1 passes the check");
    let write = "UPDATE accounts SET balance = 2, fencing_token = 2 WHERE id = 1";
    DB::run(&mut newer, write).await.unwrap();
    let write = "UPDATE accounts SET balance = 1, fencing_token = 1 WHERE id = 1";
    DB::run(&mut late, write).await.unwrap();
    let history = database.history().await;
    assert_eq!(history, [2, 1], "the late write overwrote the newer one");
}

async fn the_same_interleaving_is_refused_by_both_guards<DB: TestDialect>(database: Database<DB>) {
    for (method, newer, late, history) in [
        (WriteMethod::Statement, 2, 1, &[2][..]),
        (WriteMethod::Marks, 4, 3, &[2, 4][..]),
    ] {
        let writer = Writer {
            accounts: database.accounts(rules()).await,
            marks: database.marks(rules()).await,
            method,
            level: DB::USUAL,
            issued: Arc::default(),
        };
        let (mut one, mut other) = (database.connect().await, database.connect().await);
        assert!(writer.write_with_retries(&mut one, newer).await);
        assert!(!writer.write_with_retries(&mut other, late).await);
        assert_eq!(database.history().await, history);
    }
}
