//! A guard admits the tokens of the table in the order of their grants, however a grant ended: by its
//! release, its expiry, the holder's next grant, a crash of the server, or a restored backup.

use fencepost_guards::{
    Guard as _, Refusal, Rules,
    issuer_table::{AcquireOutcome, IssuerTable, LeaseOutcome},
    sequencer::Sequencer,
    sql::{GuardTable, SqlGuard},
};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use sqlx::{MySql, Pool, Postgres};

use crate::dedicated_servers::DedicatedServer;
use crate::fixtures::Judged as _;

use super::{acquire, bank, granted, holder, resource, ttl};

/// The issuer and the guard of a process that has just connected.
struct Process<DB: DedicatedServer> {
    issuer: IssuerTable<DB>,
    guard: SqlGuard<DB>,
}

impl<DB: DedicatedServer> Process<DB> {
    async fn start(url: &str) -> Self {
        let pool = Pool::<DB>::connect(url).await.unwrap();
        let mut connection = pool.acquire().await.unwrap();
        let rules = Rules::issued_by(bank());
        let marks = GuardTable::<DB>::create(&mut *connection, "marks", rules);
        let marks = marks.await.unwrap();
        drop(connection);
        let issuer = IssuerTable::create(pool.clone(), "lock_grants", bank());
        Self {
            issuer: issuer.await.unwrap(),
            guard: SqlGuard::new(pool, marks),
        }
    }

    /// Checks that a grant is above all earlier ones, for the issuer and for the guard.
    async fn check_next(&self, sequencer: Sequencer, earlier: &mut Vec<Sequencer>) -> Sequencer {
        for old in &*earlier {
            assert!(old.token < sequencer.token, "{sequencer} after {old}");
        }
        let verdict = self.guard.admit(&sequencer).await.verdict();
        assert_eq!(verdict, Ok(()), "{sequencer}");
        for old in &*earlier {
            let verdict = self.guard.admit(old).await.verdict();
            assert!(
                matches!(verdict, Err(Refusal::Stale { required, .. }) if required == sequencer.token),
                "{old} after {sequencer}: {verdict:?}"
            );
        }
        earlier.push(sequencer.clone());
        sequencer
    }

    /// Makes five grants to three holders; the last one is still live at the end.
    async fn grants(&self, earlier: &mut Vec<Sequencer>) {
        let report = resource("report");
        let (a, b, c) = (holder("a"), holder("b"), holder("c"));
        // Each round begins with the same holder, which its own live grant does not block.
        let first = granted(acquire(&self.issuer, &report, &a, ttl(60_000)).await);
        let first = self.check_next(first, earlier).await;
        let released = self.issuer.release(&first).await.unwrap();
        assert_eq!(released, LeaseOutcome::Updated);
        let short = granted(acquire(&self.issuer, &report, &b, ttl(100)).await);
        self.check_next(short, earlier).await;
        let after = self.acquire_after_expiry().await;
        self.check_next(after, earlier).await;
        // Superseded while it is live.
        let last = granted(acquire(&self.issuer, &report, &c, ttl(60_000)).await);
        let last = self.check_next(last, earlier).await;
        let released = self.issuer.release(&last).await.unwrap();
        assert_eq!(released, LeaseOutcome::Updated);
        let live = granted(acquire(&self.issuer, &report, &a, ttl(60_000)).await);
        self.check_next(live, earlier).await;
    }

    async fn acquire_after_expiry(&self) -> Sequencer {
        let (report, c) = (resource("report"), holder("c"));
        eventually("the grant expires", TIMEOUT, async || {
            match acquire(&self.issuer, &report, &c, ttl(60_000)).await {
                AcquireOutcome::Granted(sequencer) => Some(sequencer),
                AcquireOutcome::HeldByOther { .. } => None,
            }
        })
        .await
    }

    /// The last grant is still held, and its writes are admitted.
    async fn assert_remembers(&self, last: &Sequencer) {
        match acquire(&self.issuer, &last.resource, &holder("b"), ttl(60_000)).await {
            AcquireOutcome::HeldByOther { token, .. } => assert_eq!(token, last.token),
            granted @ AcquireOutcome::Granted(_) => panic!("two hold at once: {granted:?}"),
        }
        let verdict = self.guard.admit(last).await.verdict();
        assert_eq!(verdict, Ok(()));
    }
}

async fn tokens_rise_across_a_crash_and_a_restore<DB: DedicatedServer>() {
    let running = DB::start();
    let url = DB::fresh_on(&running).await;
    let mut earlier = Vec::new();
    Process::<DB>::start(&url).await.grants(&mut earlier).await;

    tokio::task::block_in_place(|| DB::crash(&running));
    let process = Process::<DB>::start(&url).await;
    process.assert_remembers(earlier.last().unwrap()).await;
    tokio::task::block_in_place(|| DB::back_up_on(&running, &url));
    process.grants(&mut earlier).await;

    // The issuer and the guard have lost the same grants. The clock has not gone back.
    tokio::task::block_in_place(|| DB::restore_on(&running));
    let process = Process::<DB>::start(&url).await;
    let mark = process.guard.high_water(&resource("report")).await.unwrap();
    assert!(mark.unwrap().token < earlier.last().unwrap().token);
    process.grants(&mut earlier).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_rise_across_a_crash_and_a_restore_of_postgres() {
    tokens_rise_across_a_crash_and_a_restore::<Postgres>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_rise_across_a_crash_and_a_restore_of_mariadb() {
    tokens_rise_across_a_crash_and_a_restore::<MySql>().await;
}
