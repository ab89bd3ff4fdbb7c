//! All cases for the SQL guards, on each database: rows with a token column, a table of marks next to the data, and a
//! table of marks without data.

use std::{marker::PhantomData, sync::Arc, time::Duration};

use fencepost_conformance::{
    Answer, BoxError, Case, Contents, GuardSubject, Handle, Instance, Profile, Settings, Steps,
    Subject, Write,
};
use fencepost_guards::{
    EqualTokens,
    resource::ResourceName,
    sequencer::Sequencer,
    sql::{GuardTable, GuardedTable, SqlError, SqlGuard},
};
use fencepost_testing::size::short_or_full;
use sqlx::{Connection as _, MySql, Postgres, Sqlite, Transaction};

use crate::fixtures::verdict_or_failure;

use super::{
    builtin_guards::{EQUAL_TOKEN_RULES, ONE_STEP, assert_conforms_with, profile, rules},
    dialects::{ConformanceDatabase, DatabaseLocation},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MarkLocation {
    InRows,
    InTable,
}

/// The maximum number of attempts of a write that the database rolled back because of a conflict.
const ATTEMPTS_MAX: u32 = 100;

const READ_UNCOMMITTED: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED";
const READ_COMMITTED: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";

pub(super) struct DatabaseSubject<DB> {
    pub(super) mark_location: MarkLocation,
    pub(super) equal: EqualTokens,
    /// Runs first on each connection, for example to set the isolation level.
    pub(super) setup_sql: &'static str,
    pub(super) dialect: PhantomData<fn() -> DB>,
}

pub(super) struct DatabaseInstance<DB> {
    pub(super) location: DatabaseLocation,
    mark_location: MarkLocation,
    equal: EqualTokens,
    setup_sql: &'static str,
    dialect: PhantomData<fn() -> DB>,
}

pub(super) struct DatabaseHandle<DB: ConformanceDatabase> {
    pub(super) connection: DB::Connection,
    rows: GuardedTable<DB>,
    pub(super) marks: GuardTable<DB>,
    mark_location: MarkLocation,
    sees_uncommitted: bool,
}

impl<DB: ConformanceDatabase> Subject for DatabaseSubject<DB> {
    type Instance = DatabaseInstance<DB>;

    fn profile(&self) -> Profile {
        let Self {
            mark_location,
            equal,
            setup_sql,
            ..
        } = self;
        let profile = profile(
            &format!("{}, {mark_location:?}, {equal:?} {setup_sql}", DB::NAME),
            *equal,
        );
        let profile = match mark_location {
            MarkLocation::InRows => profile.with_separate_target(),
            MarkLocation::InTable => profile,
        };
        let profile = profile.durable();
        if DB::BACKED_UP {
            profile.with_backup()
        } else {
            profile
        }
    }

    async fn create_instance(&self) -> Result<DatabaseInstance<DB>, BoxError> {
        let location = DB::create_database().await;
        self.instance_in(location).await
    }
}

impl<DB: ConformanceDatabase> DatabaseSubject<DB> {
    /// Creates the tables in an empty database.
    pub(super) async fn instance_in(
        &self,
        location: DatabaseLocation,
    ) -> Result<DatabaseInstance<DB>, BoxError> {
        let mut connection = DB::connect(&location).await?;
        DB::create_table(&mut connection).await?;
        GuardTable::<DB>::create(&mut connection, "marks", rules(self.equal)).await?;
        Ok(DatabaseInstance {
            location,
            mark_location: self.mark_location,
            equal: self.equal,
            setup_sql: self.setup_sql,
            dialect: self.dialect,
        })
    }
}

impl<DB: ConformanceDatabase> Instance for DatabaseInstance<DB> {
    type Handle = DatabaseHandle<DB>;

    async fn open(&self) -> Result<DatabaseHandle<DB>, BoxError> {
        let mut connection = DB::connect(&self.location).await?;
        let (rules, table, token) = (rules(self.equal), "documents", "fencing_token");
        let key = &["resource"];
        let rows = GuardedTable::open(&mut connection, table, key, token, rules.clone())
            .await?
            .unmapped_column();
        let marks = GuardTable::open(&mut connection, "marks", rules).await?;
        if !self.setup_sql.is_empty() {
            DB::execute_sql(&mut connection, self.setup_sql).await?;
        }
        Ok(DatabaseHandle {
            connection,
            rows,
            marks,
            mark_location: self.mark_location,
            sees_uncommitted: self.setup_sql == READ_UNCOMMITTED,
        })
    }

    async fn back_up(&mut self) -> Result<(), BoxError> {
        DB::back_up(&self.location).await
    }

    async fn restore(&mut self) -> Result<(), BoxError> {
        DB::restore(&mut self.location).await
    }
}

impl<DB: ConformanceDatabase> Handle for DatabaseHandle<DB> {
    async fn write(&mut self, write: &Write, steps: &mut Steps) -> Result<Answer, BoxError> {
        let Some(sequencer) = write.sequencer() else {
            return Ok(Answer::Invalid);
        };
        let mut attempts = 1;
        loop {
            let answer = match self.mark_location {
                MarkLocation::InRows => self.write_row(write, &sequencer).await,
                MarkLocation::InTable => self.write_behind_mark(write, &sequencer, steps).await,
            };
            // The database rolled the write back because of a conflict. Callers retry that.
            let may_retry = |error: &BoxError| {
                error
                    .downcast_ref::<SqlError>()
                    .is_some_and(SqlError::may_retry)
            };
            match answer {
                Err(error) if may_retry(&error) && attempts < ATTEMPTS_MAX => attempts += 1,
                answer => return answer,
            }
        }
    }

    async fn read(&mut self, resource: &ResourceName) -> Result<Contents, BoxError> {
        // The server may not have rolled back the transaction of a crashed process yet.
        if self.sees_uncommitted {
            DB::execute_sql(&mut self.connection, READ_COMMITTED).await?;
        }
        let (value, mark) = DB::read_row(&mut self.connection, resource).await?;
        let mark = match self.mark_location {
            MarkLocation::InRows => mark,
            MarkLocation::InTable => {
                let mark = self.marks.mark(&mut self.connection, resource).await?;
                mark.map(|mark| mark.token)
            }
        };
        if self.sees_uncommitted {
            DB::execute_sql(&mut self.connection, READ_UNCOMMITTED).await?;
        }
        Ok(Contents { value, mark })
    }
}

impl<DB: ConformanceDatabase> DatabaseHandle<DB> {
    async fn write_row(
        &mut self,
        write: &Write,
        sequencer: &Sequencer,
    ) -> Result<Answer, BoxError> {
        let written = DB::upsert(&self.rows, &mut self.connection, write, sequencer).await;
        Ok(verdict_or_failure(written)?.map_or_else(Answer::from, |()| Answer::Admitted))
    }

    async fn write_behind_mark(
        &mut self,
        write: &Write,
        sequencer: &Sequencer,
        steps: &mut Steps,
    ) -> Result<Answer, BoxError> {
        let begun = self.connection.begin().await;
        let transaction: Transaction<'_, DB> = begun.map_err(SqlError::from)?;
        steps.pause("begun").await?;
        let mut transaction = match self.marks.fenced(transaction, sequencer).await {
            Err(SqlError::Refused(refusal)) => return Ok(refusal.into()),
            fenced => fenced?,
        };
        steps.pause("mark raised").await?;
        DB::write_value(&mut transaction, write).await?;
        steps.pause("written").await?;
        transaction.commit().await.map_err(SqlError::from)?;
        Ok(Answer::Admitted)
    }
}

/// Fewer repetitions than the default, because databases are slower than memory.
pub(super) fn settings() -> Settings {
    let settings = Settings::default().step_timeout(Duration::from_millis(8));
    settings
        .interleavings_max(35)
        .rounds(short_or_full(2, 6))
        .resources(short_or_full(10, 30))
}

/// The cases that do not apply.
fn untried<DB: ConformanceDatabase>(mark_location: MarkLocation) -> Vec<Case> {
    let mut untried = match mark_location {
        MarkLocation::InRows => ONE_STEP.to_vec(),
        MarkLocation::InTable => vec![Case::ForeignResource, Case::MissingIssuer],
    };
    if !DB::BACKED_UP {
        untried.push(Case::RestoredBackup);
    }
    untried
}

async fn database_conforms<DB: ConformanceDatabase>(
    mark_location: MarkLocation,
    equal: EqualTokens,
    setup_sql: &'static str,
) {
    let subject = DatabaseSubject::<DB> {
        mark_location,
        equal,
        setup_sql,
        dialect: PhantomData,
    };
    assert_conforms_with(&subject, &settings(), &untried::<DB>(mark_location)).await;
}

/// Checks a table of marks without data, through connection pools.
async fn guard_conforms<DB: ConformanceDatabase>(equal: EqualTokens) {
    let make = || async { Ok(Arc::new(DB::create_database().await)) };
    let open = move |location: Arc<DatabaseLocation>| async move {
        let mut connection = DB::connect(&location).await?;
        let table = GuardTable::<DB>::create(&mut connection, "marks", rules(equal)).await?;
        Ok(SqlGuard::new(DB::pool(&location), table))
    };
    let profile = profile(&format!("SqlGuard, {}, {equal:?}", DB::NAME), equal);
    let subject = GuardSubject::new(profile.durable(), make, open);
    let untried = [
        Case::ForeignResource,
        Case::MissingIssuer,
        Case::InterleavedWrites,
        Case::CrashBetweenCheckAndWrite,
        Case::RestoredBackup,
    ];
    assert_conforms_with(&subject, &settings(), &untried).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_in_sqlite_conform() {
    for equal in EQUAL_TOKEN_RULES {
        database_conforms::<Sqlite>(MarkLocation::InRows, equal, "").await;
    }
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_in_postgres_conform() {
    for equal in EQUAL_TOKEN_RULES {
        database_conforms::<Postgres>(MarkLocation::InRows, equal, "").await;
    }
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_in_mariadb_conform() {
    for equal in EQUAL_TOKEN_RULES {
        database_conforms::<MySql>(MarkLocation::InRows, equal, "").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_of_marks_in_sqlite_conforms() {
    for equal in EQUAL_TOKEN_RULES {
        database_conforms::<Sqlite>(MarkLocation::InTable, equal, "").await;
        guard_conforms::<Sqlite>(equal).await;
    }
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_of_marks_in_postgres_conforms_at_every_isolation_level() {
    for setup_sql in [
        "SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL READ COMMITTED",
        "SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL REPEATABLE READ",
        "SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE",
    ] {
        database_conforms::<Postgres>(MarkLocation::InTable, EqualTokens::MayWriteAgain, setup_sql)
            .await;
    }
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_of_marks_in_postgres_conforms_at_the_default_level() {
    database_conforms::<Postgres>(MarkLocation::InTable, EqualTokens::Once, "").await;
    guard_conforms::<Postgres>(EqualTokens::MayWriteAgain).await;
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_of_marks_in_mariadb_conforms_at_every_isolation_level() {
    for setup_sql in [
        READ_UNCOMMITTED,
        READ_COMMITTED,
        "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
        "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE",
    ] {
        database_conforms::<MySql>(MarkLocation::InTable, EqualTokens::MayWriteAgain, setup_sql)
            .await;
    }
}

#[cfg(feature = "system")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_of_marks_in_mariadb_conforms_at_the_default_level() {
    database_conforms::<MySql>(MarkLocation::InTable, EqualTokens::Once, "").await;
    guard_conforms::<MySql>(EqualTokens::MayWriteAgain).await;
}
