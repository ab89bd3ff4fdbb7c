//! Holders that are killed or stopped at every step: each payment is made exactly once, and an older holder
//! makes none after a newer one was admitted.

use std::io::Write as _;

use fencepost_guards::{
    sql::GuardTable,
    unfenced::{Backlog, Calls},
};
use fencepost_testing::{
    process::Process,
    scratch,
    waiting::{TIMEOUT, wait_until},
};
use sqlx::{Executor as _, Sqlite, SqlitePool};

use crate::fixtures::rules;

use super::fixture::{at, day};
use super::ledger::Ledger;
use super::worker::{self, End};

const INVOICES: i64 = 2;
/// More steps than a worker takes.
const STEPS_MAX: u32 = 100;
/// The exit code after SIGKILL.
const KILLED: i32 = 128 + 9;

/// The invoices to pay, and the service that pays them.
struct Bank {
    directory: tempfile::TempDir,
    ledger: Ledger,
    pool: SqlitePool,
    calls: Calls<Sqlite>,
}

impl Bank {
    async fn new() -> Self {
        let directory = scratch::in_memory();
        let pool = worker::open(&directory.path().join("bank.db")).await;
        pool.execute(
            "CREATE TABLE invoices (id INTEGER PRIMARY KEY, call_key TEXT NOT NULL DEFAULT '', paid TEXT NOT NULL DEFAULT '')",
        )
        .await
        .unwrap();
        for id in 1..=INVOICES {
            let invoice = sqlx::query("INSERT INTO invoices (id) VALUES (?)").bind(id);
            invoice.execute(&pool).await.unwrap();
        }
        let mut connection = pool.acquire().await.unwrap();
        let guard = GuardTable::create(&mut *connection, "fencing_marks", rules())
            .await
            .unwrap();
        let calls = Calls::create(&mut *connection, "payments", guard, day())
            .await
            .unwrap();
        drop(connection);
        Self {
            directory,
            ledger: Ledger::start().await,
            pool,
            calls,
        }
    }

    fn start(&self, token: u64, end: End, at: u32) -> Process {
        let database = self.directory.path().join("bank.db");
        worker::start(&database, &self.ledger.address, token, end, at)
    }

    /// Checks that every invoice was paid once, and that the program knows it.
    async fn paid_exactly_once(&self, scenario: &str) {
        let mut payments = self.ledger.payments();
        payments.sort();
        let wanted: Vec<_> = (1..=INVOICES)
            .map(|id| format!("pay invoice {id}"))
            .collect();
        assert_eq!(payments, wanted, "{scenario}: {:?}", self.ledger.log());
        let unpaid: i64 = sqlx::query_scalar("SELECT count(*) FROM invoices WHERE paid = ''")
            .fetch_one(&self.pool)
            .await
            .unwrap();
        assert_eq!(unpaid, 0, "{scenario}");
        let mut connection = self.pool.acquire().await.unwrap();
        let backlog = self.calls.backlog(&mut connection, at(0)).await.unwrap();
        assert_eq!(backlog, Backlog::default(), "{scenario}");
    }
}

/// Stops a worker when it reaches its step; false if it ended without reaching it.
async fn stop_at_step(worker: &mut Process, ledger: &Ledger, token: u64) -> bool {
    let reports = [format!("free {token}"), format!("holding {token}")];
    let is_there = || ledger.log().iter().any(|line| reports.contains(line));
    wait_until("the worker reaches its step or ends", || {
        is_there() || worker.try_exit().is_some()
    })
    .await;
    let is_there = is_there();
    if is_there {
        worker.pause_and_wait();
    }
    is_there
}

fn resume(worker: &mut Process) {
    worker.resume();
    let stdin = worker.child.stdin.as_mut().unwrap();
    stdin.write_all(b"go on\n").unwrap();
}

#[tokio::test]
async fn a_holder_killed_at_any_step_leaves_each_payment_to_be_made_exactly_once() {
    if worker::is_this_process() {
        return worker::run().await;
    }
    let mut crashes = 0;
    for step in 1..STEPS_MAX {
        let bank = Bank::new().await;
        // The first holder is killed, and so is its successor at the same step of its own work.
        let mut killed = 0;
        for token in [7, 8] {
            let code = bank
                .start(token, End::Killed, step)
                .wait_for_exit(TIMEOUT)
                .await;
            assert!(code == 0 || code == KILLED, "exit code {code}");
            killed += u32::from(code == KILLED);
        }
        let last = bank.start(9, End::Killed, 0).wait_for_exit(TIMEOUT).await;
        assert_eq!(last, 0, "step {step}");
        bank.paid_exactly_once(&format!("killed at step {step}"))
            .await;
        crashes += killed;
        if killed == 0 {
            // The step is beyond the last one of a worker.
            assert!(crashes > 20, "{crashes} crashes in {step} steps");
            return;
        }
    }
    panic!("a worker takes more than {STEPS_MAX} steps");
}

#[tokio::test]
async fn a_holder_stopped_at_any_step_makes_no_call_after_a_newer_one_was_admitted() {
    let (mut overtaken, mut waited_for) = (0, 0);
    for step in 1..STEPS_MAX {
        let bank = Bank::new().await;
        let mut older = bank.start(7, End::Stopped, step);
        if !stop_at_step(&mut older, &bank.ledger, 7).await {
            assert!(overtaken > 5 && waited_for > 5, "{overtaken} {waited_for}");
            return;
        }
        let mut newer = bank.start(8, End::Stopped, 0);
        // While the older holder has the mark locked, the newer one is not admitted. Otherwise it does all
        // its work.
        if bank.ledger.log().iter().any(|line| line == "holding 7") {
            bank.ledger.wait_for(&["busy 8", "admitted 8"]).await;
            waited_for += 1;
        } else {
            bank.ledger.wait_for(&["ended 8"]).await;
            overtaken += 1;
        }
        resume(&mut older);
        assert_eq!(older.wait_for_exit(TIMEOUT).await, 0);
        assert_eq!(newer.wait_for_exit(TIMEOUT).await, 0);
        let log = bank.ledger.log();
        let admitted = log.iter().position(|line| line == "admitted 8").unwrap();
        let late = log[admitted..].iter().filter(|line| *line == "call by 7");
        assert_eq!(late.count(), 0, "stopped at step {step}: {log:?}");
        bank.paid_exactly_once(&format!("stopped at step {step}"))
            .await;
    }
    panic!("a worker takes more than {STEPS_MAX} steps");
}
