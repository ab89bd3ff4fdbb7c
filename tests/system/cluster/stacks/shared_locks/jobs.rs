//! The two kinds of jobs, and the checks of each hold and each refusal.
//!
//! An uploader holds the shared side. It stores a blob unless that exists, and links to it in a second transaction. A
//! collector holds the exclusive side. It finds the blobs without a link, and deletes them in a second transaction.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    io::{self, Write as _},
};

use fencepost::{LiveGrant, resource::ResourceName};
use fencepost_guards::enforcement::Dialect;
use fencepost_testing::{
    process::Process,
    running::PATIENCE,
    stacks::{Application, Failure},
    waiting::eventually,
};

use crate::stacks::{
    database::Database,
    holds::{FENCED_HELD, Observer, Side},
};

pub(super) const LOCK: &str = "catalog";

/// Outlasts an election, so that a holder that is refused by mistake still has its grant when the test looks.
pub(super) const TTL_MS: u64 = 10_000;

/// Of one job or one transaction. It only ends a test that makes no progress.
const ATTEMPTS_MAX: u32 = 20;

pub(super) const RETRIED_DEADLOCKS: &str = "retried deadlocks";

/// A foreign key would hide the loss of a blob.
const SCHEMA: &str = "
    CREATE TABLE blobs (id BIGINT PRIMARY KEY);
    CREATE TABLE links (blob_id BIGINT PRIMARY KEY);
";

const FIND_UNUSED: &str = "query\tSELECT id FROM blobs WHERE id NOT IN (SELECT blob_id FROM links)";

/// What all jobs share.
pub(super) struct Catalog {
    pub(super) is_guarded: bool,
    pub(super) database: Database,
    observer: Observer,
    next_id: Cell<u64>,
    counts: RefCell<BTreeMap<&'static str, u64>>,
}

impl Catalog {
    pub(super) async fn create(database: Database, observer: Observer) -> Self {
        database.execute(SCHEMA).await;
        Self {
            is_guarded: true,
            database,
            observer,
            next_id: Cell::new(1),
            counts: RefCell::default(),
        }
    }

    pub(super) fn new_id(&self) -> u64 {
        self.next_id.replace(self.next_id.get() + 1)
    }

    /// Stores a blob without a link, as an uploader that has crashed.
    pub(super) async fn leave_unused(&self, blob: u64) {
        self.database.execute(&self.store_sql(blob)).await;
    }

    fn store_sql(&self, blob: u64) -> String {
        let unless_it_exists = match self.database.dialect {
            Dialect::Postgres => "ON CONFLICT DO NOTHING",
            _ => "ON DUPLICATE KEY UPDATE id = id",
        };
        format!("INSERT INTO blobs VALUES ({blob}) {unless_it_exists}")
    }

    pub(super) async fn lost_blobs(&self) -> i64 {
        let sql = "SELECT count(*) FROM links WHERE blob_id NOT IN (SELECT id FROM blobs)";
        self.database.number(sql).await.unwrap()
    }

    pub(super) fn count(&self, what: &'static str) {
        *self.counts.borrow_mut().entry(what).or_default() += 1;
    }

    pub(super) fn count_of(&self, what: &str) -> u64 {
        self.counts.borrow().get(what).copied().unwrap_or_default()
    }

    /// Prints the counts since the last call. Unlike `println!`, it also shows them for a test that passes.
    pub(super) async fn print_counts(&self) {
        let lost = self.lost_blobs().await;
        let (dialect, counts) = (&self.database.dialect, self.counts.take());
        let run = if self.is_guarded {
            "guarded"
        } else {
            "control"
        };
        let line = format!("shared locks, {dialect:?}, {run}: {lost} lost blobs, {counts:?}\n");
        io::stderr().write_all(line.as_bytes()).unwrap();
    }

    /// Runs a job, and starts it again if it is refused after a loss of its lock. A collector ignores `blob`.
    pub(super) async fn complete_job(&self, app: &mut Application, side: Side, blob: u64) {
        for _ in 0..ATTEMPTS_MAX {
            let mut job = Job::hold(self, app, side, TTL_MS).await;
            let is_complete = match job.prepare(blob).await {
                Some(change) => job.commit(&change).await,
                None => false,
            };
            job.release().await;
            if is_complete {
                return;
            }
        }
        panic!("a job has lost its lock {ATTEMPTS_MAX} times");
    }
}

/// One hold of an application.
pub(super) struct Job<'a> {
    catalog: &'a Catalog,
    pub(super) app: &'a mut Application,
    side: Side,
    token: u64,
}

impl<'a> Job<'a> {
    /// Holds the lock, and checks that the other side has no earlier grant.
    pub(super) async fn hold(
        catalog: &'a Catalog,
        app: &'a mut Application,
        side: Side,
        ttl_ms: u64,
    ) -> Self {
        let command = side.hold(LOCK, ttl_ms);
        let hold = async || {
            let response = app.run(&command).await;
            response.inspect_err(|_| catalog.count("failed holds")).ok()
        };
        let response = eventually("a hold succeeds", 2 * PATIENCE, hold).await;
        let token: u64 = response.parse().unwrap();
        for grant in catalog.observer.grants(LOCK, side.other()).await {
            let is_later = grant.token.value().get() > token;
            assert!(is_later, "{token} has not waited for {grant:?}");
        }
        Self {
            catalog,
            app,
            side,
            token,
        }
    }

    pub(super) fn process(&self) -> &Process {
        self.app.process()
    }

    pub(super) async fn resource(&self) -> ResourceName {
        self.grant().await.expect("the holder is live").resource
    }

    /// The holder's grant, if the cluster still has it.
    async fn grant(&self) -> Option<LiveGrant> {
        let grants = self.catalog.observer.grants(LOCK, self.side).await;
        let is_own = |grant: &LiveGrant| grant.token.value().get() == self.token;
        grants.into_iter().find(is_own)
    }

    /// Runs the first transaction. Returns the statement of the second, or `None` if the token is stale.
    pub(super) async fn prepare(&mut self, blob: u64) -> Option<String> {
        if self.side == Side::Shared {
            let store = format!("execute\t{}", self.catalog.store_sql(blob));
            self.transaction(&store).await?;
            return Some(format!("INSERT INTO links VALUES ({blob})"));
        }
        let unused = self.transaction(FIND_UNUSED).await?;
        // SQL has no empty list, and no blob has the id 0.
        let ids: Vec<&str> = unused.split_whitespace().chain(["0"]).collect();
        Some(format!("DELETE FROM blobs WHERE id IN ({})", ids.join(",")))
    }

    /// Runs the second transaction. Returns false if the token is stale.
    pub(super) async fn commit(&mut self, change: &str) -> bool {
        let response = self.transaction(&format!("execute\t{change}")).await;
        if response.is_some() {
            self.catalog.count(match self.side {
                Side::Shared => "uploads",
                Side::Exclusive => "collections",
            });
        }
        response.is_some()
    }

    pub(super) async fn release(self) {
        if self.app.run("release").await.is_err() {
            self.catalog.count("failed releases");
        }
    }

    /// Commits one command and returns its response, or `None` if the token is stale.
    async fn transaction(&mut self, command: &str) -> Option<String> {
        for _ in 0..ATTEMPTS_MAX {
            let failure = match self.attempt(command).await {
                Ok(response) => return Some(response),
                Err(failure) => failure,
            };
            let message = failure.message.to_lowercase();
            if failure.kind == "stale" {
                self.check_refusal().await;
                return None;
            }
            if failure.kind == "snapshot" || message.contains("record has changed") {
                self.catalog.count("retried old snapshots");
            } else {
                assert!(message.contains("deadlock"), "{command}: {failure:?}");
                self.catalog.count(RETRIED_DEADLOCKS);
            }
        }
        panic!("{command} has failed {ATTEMPTS_MAX} times");
    }

    async fn attempt(&mut self, command: &str) -> Result<String, Failure> {
        let opening = if self.catalog.is_guarded {
            FENCED_HELD
        } else {
            "begin"
        };
        self.app.run(opening).await?;
        let response = self.app.run(command).await;
        let closing = if response.is_ok() { "end" } else { "fail" };
        let closed = self.app.run(closing).await;
        response.and_then(|fields| closed.map(|_| fields))
    }

    /// An ended grant never returns. So if the cluster has the grant after the refusal, its holder was live during it.
    async fn check_refusal(&self) {
        let grant = self.grant().await;
        assert!(grant.is_none(), "a live holder is refused: {grant:?}");
        self.catalog.count(match self.side {
            Side::Shared => "stale uploaders",
            Side::Exclusive => "stale collectors",
        });
    }
}
