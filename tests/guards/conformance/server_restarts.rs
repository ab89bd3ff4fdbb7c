//! The SQL guards on dedicated PostgreSQL and MariaDB servers that crash and are restored from a backup, and faulty guards
//! whose mistakes only show there.

use std::{marker::PhantomData, sync::Arc};

use fencepost_conformance::{
    Answer, BoxError, Case, Contents, Handle, Instance, Outcome, Profile, Steps, Subject, Write,
    check_cases,
};
use fencepost_guards::{
    EqualTokens, Guard as _, memory::MemoryGuard, resource::ResourceName, sequencer::Sequencer,
    sql::SqlError,
};
use sqlx::{Connection as _, MySql, Postgres, Transaction};

use crate::dedicated_servers::DedicatedServer;

use crate::fixtures::{Judged as _, Verdict, fence_and_commit};

use super::{
    builtin_guards::rules,
    databases::{DatabaseHandle, DatabaseInstance, DatabaseSubject, MarkLocation, settings},
    dialects::{ConformanceDatabase, DatabaseLocation},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mistake {
    None,
    /// Marks are in the memory of the service, and only values are in the database.
    MarksInTheService,
    /// The mark is raised in one transaction, and the value is written in another.
    TwoTransactions,
}

struct DedicatedSubject<DB: ConformanceDatabase + DedicatedServer> {
    database: DatabaseSubject<DB>,
    running: Arc<DB::Running>,
    mistake: Mistake,
}

struct DedicatedInstance<DB: ConformanceDatabase + DedicatedServer> {
    database: DatabaseInstance<DB>,
    running: Arc<DB::Running>,
    mistake: Mistake,
    service_marks: Arc<MemoryGuard>,
}

struct DedicatedHandle<DB: ConformanceDatabase + DedicatedServer> {
    inner: DatabaseHandle<DB>,
    mistake: Mistake,
    service_marks: Arc<MemoryGuard>,
}

fn service_marks() -> Arc<MemoryGuard> {
    Arc::new(MemoryGuard::new(rules(EqualTokens::MayWriteAgain)))
}

impl<DB: ConformanceDatabase + DedicatedServer> Subject for DedicatedSubject<DB> {
    type Instance = DedicatedInstance<DB>;

    fn profile(&self) -> Profile {
        self.database.profile().with_backup()
    }

    async fn create_instance(&self) -> Result<DedicatedInstance<DB>, BoxError> {
        let location = DatabaseLocation::at(DB::fresh_on(&self.running).await);
        Ok(DedicatedInstance {
            database: self.database.instance_in(location).await?,
            running: Arc::clone(&self.running),
            mistake: self.mistake,
            service_marks: service_marks(),
        })
    }
}

impl<DB: ConformanceDatabase + DedicatedServer> Instance for DedicatedInstance<DB> {
    type Handle = DedicatedHandle<DB>;

    async fn open(&self) -> Result<DedicatedHandle<DB>, BoxError> {
        Ok(DedicatedHandle {
            inner: self.database.open().await?,
            mistake: self.mistake,
            service_marks: Arc::clone(&self.service_marks),
        })
    }

    /// Restarts the service and crashes the database server.
    async fn restart(&mut self) -> Result<(), BoxError> {
        self.service_marks = service_marks();
        tokio::task::block_in_place(|| DB::crash(&self.running));
        Ok(())
    }

    async fn back_up(&mut self) -> Result<(), BoxError> {
        let url = self.database.location.url();
        tokio::task::block_in_place(|| DB::back_up_on(&self.running, url));
        Ok(())
    }

    /// Restores the database while the service continues to run.
    async fn restore(&mut self) -> Result<(), BoxError> {
        tokio::task::block_in_place(|| DB::restore_on(&self.running));
        Ok(())
    }
}

impl<DB: ConformanceDatabase + DedicatedServer> Handle for DedicatedHandle<DB> {
    async fn write(&mut self, write: &Write, steps: &mut Steps) -> Result<Answer, BoxError> {
        if self.mistake == Mistake::None {
            return self.inner.write(write, steps).await;
        }
        let Some(sequencer) = write.sequencer() else {
            return Ok(Answer::Invalid);
        };
        let verdict = match self.mistake {
            Mistake::MarksInTheService => self.service_marks.admit(&sequencer).await.verdict(),
            _ => self.raise_separately(&sequencer).await?,
        };
        if let Err(refusal) = verdict {
            return Ok(refusal.into());
        }
        steps.pause("mark raised").await?;
        DB::write_value(&mut self.inner.connection, write).await?;
        Ok(Answer::Admitted)
    }

    async fn read(&mut self, resource: &ResourceName) -> Result<Contents, BoxError> {
        let mut contents = self.inner.read(resource).await?;
        if self.mistake == Mistake::MarksInTheService {
            let mark = self.service_marks.high_water(resource).await?;
            contents.mark = mark.map(|mark| mark.token);
        }
        Ok(contents)
    }
}

impl<DB: ConformanceDatabase + DedicatedServer> DedicatedHandle<DB> {
    async fn raise_separately(&mut self, sequencer: &Sequencer) -> Result<Verdict, BoxError> {
        let begun = self.inner.connection.begin().await;
        let transaction: Transaction<'_, DB> = begun.map_err(SqlError::from)?;
        Ok(fence_and_commit(&self.inner.marks, transaction, sequencer).await?)
    }
}

const RESTART_CASES: [Case; 3] = [
    Case::Restart,
    Case::CrashBetweenCheckAndWrite,
    Case::RestoredBackup,
];

fn subject<DB: ConformanceDatabase + DedicatedServer>(
    running: &Arc<DB::Running>,
    mark_location: MarkLocation,
    equal: EqualTokens,
    mistake: Mistake,
) -> DedicatedSubject<DB> {
    DedicatedSubject {
        database: DatabaseSubject {
            mark_location,
            equal,
            setup_sql: "",
            dialect: PhantomData,
        },
        running: Arc::clone(running),
        mistake,
    }
}

/// To save time, each kind of guard is tested with only one rule for equal tokens.
async fn assert_survives_restarts<DB: ConformanceDatabase + DedicatedServer>() {
    let running = Arc::new(DB::start());
    for (mark_location, equal, cases) in [
        // A row with its token is written in one step, so there is no crash between check and write.
        (
            MarkLocation::InRows,
            EqualTokens::Once,
            &[Case::Restart, Case::RestoredBackup][..],
        ),
        (
            MarkLocation::InTable,
            EqualTokens::MayWriteAgain,
            &RESTART_CASES,
        ),
    ] {
        let subject = subject::<DB>(&running, mark_location, equal, Mistake::None);
        let report = check_cases(&subject, &settings(), cases).await;
        println!("{report}");
        for case in cases {
            assert_eq!(report.outcome(*case), Some(&Outcome::Held), "\n{report}");
        }
    }
}

async fn assert_mistakes_fail<DB: ConformanceDatabase + DedicatedServer>() {
    let running = Arc::new(DB::start());
    for (mistake, case) in [
        (Mistake::MarksInTheService, Case::Restart),
        (Mistake::MarksInTheService, Case::RestoredBackup),
        (Mistake::TwoTransactions, Case::CrashBetweenCheckAndWrite),
    ] {
        let equal = EqualTokens::MayWriteAgain;
        let subject = subject::<DB>(&running, MarkLocation::InTable, equal, mistake);
        let report = check_cases(&subject, &settings(), &[case]).await;
        println!("{report}");
        assert_eq!(
            report.broken(),
            [case],
            "{case} did not detect {mistake:?}:\n{report}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guards_in_postgres_survive_a_crash_and_a_restore() {
    assert_survives_restarts::<Postgres>().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guards_in_mariadb_survive_a_crash_and_a_restore() {
    assert_survives_restarts::<MySql>().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_marks_in_front_of_postgres_are_detected() {
    assert_mistakes_fail::<Postgres>().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_marks_in_front_of_mariadb_are_detected() {
    assert_mistakes_fail::<MySql>().await;
}
