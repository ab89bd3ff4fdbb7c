//! A holder as a separate process. It settles open calls, and then pays invoices.
//!
//! The process runs this test binary again, configured by environment variables. At the configured step it is
//! killed or stopped, by a real signal.

use std::{
    path::Path,
    process::{Command, Stdio},
    str::FromStr as _,
    sync::atomic::{AtomicU32, Ordering::SeqCst},
    time::{Duration, SystemTime},
};

use fencepost_guards::{
    sequencer::Sequencer,
    sql::{GuardTable, SqlError},
    unfenced::{
        Answer, CallError, CallProgress, CallState, Calls, IdempotencyKey, Operation, OutgoingCall,
    },
};
use fencepost_testing::{binary::rerun_test, process::Process};
use sqlx::{
    Connection as _, Sqlite, SqliteConnection, SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode, SqliteSynchronous},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::fixtures::{fence_and_commit, rules, sequencer_for};

use super::fixture::day;

/// The test that calls [`run`] in a worker process.
const ENTRY: &str =
    "unfenced::crashes::a_holder_killed_at_any_step_leaves_each_payment_to_be_made_exactly_once";

/// What happens to a worker at the configured step.
#[derive(Debug, Clone, Copy)]
pub(crate) enum End {
    /// It kills itself by SIGKILL.
    Killed,
    /// It reports the step and waits, so that the test can stop it. It continues after a line on its standard
    /// input.
    Stopped,
}

/// Starts a worker with its own token; step 0 means never.
pub(crate) fn start(database: &Path, ledger: &str, token: u64, end: End, at: u32) -> Process {
    let mut command = rerun_test(ENTRY);
    command
        .env("WORKER_DATABASE", database)
        .env("WORKER_LEDGER", ledger)
        .env("WORKER_TOKEN", token.to_string())
        .env("WORKER_END", format!("{end:?}"))
        .env("WORKER_AT", at.to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::null());
    Process::spawn(&mut command)
}

/// Whether [`start`] started this process.
pub(crate) fn is_this_process() -> bool {
    std::env::var_os("WORKER_LEDGER").is_some()
}

/// The body of a worker process.
pub(crate) async fn run() {
    let variable = |name| std::env::var(name).unwrap();
    let pool = open(Path::new(&variable("WORKER_DATABASE"))).await;
    let mut connection = pool.acquire().await.unwrap();
    let guard = GuardTable::open(&mut *connection, "fencing_marks", rules())
        .await
        .unwrap();
    let calls = Calls::open(&mut *connection, "payments", guard.clone(), day())
        .await
        .unwrap();
    drop(connection);
    let token = variable("WORKER_TOKEN").parse().unwrap();
    let worker = Worker {
        grant: sequencer_for("bank", "payouts", token),
        ledger: variable("WORKER_LEDGER"),
        end: match variable("WORKER_END").as_str() {
            "Killed" => End::Killed,
            _ => End::Stopped,
        },
        at: variable("WORKER_AT").parse().unwrap(),
        steps: AtomicU32::new(0),
        pool,
        guard,
        calls,
    };
    worker.note(&format!("begun {token}")).await;
    let end = match worker.work().await {
        Ok(()) => "ended",
        Err(Stale) => "refused",
    };
    worker.note(&format!("{end} {token}")).await;
}

/// The database of the invoices. Everything that was committed is on disk.
pub(crate) async fn open(path: &Path) -> SqlitePool {
    let options = SqliteConnectOptions::from_str(&format!("sqlite://{}", path.display())).unwrap();
    let options = options
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .synchronous(SqliteSynchronous::Normal)
        .busy_timeout(Duration::from_secs(60));
    SqlitePool::connect_with(options).await.unwrap()
}

/// The guard has admitted a newer holder.
struct Stale;

struct Worker {
    grant: Sequencer,
    ledger: String,
    end: End,
    at: u32,
    steps: AtomicU32,
    pool: SqlitePool,
    guard: GuardTable<Sqlite>,
    calls: Calls<Sqlite>,
}

impl Worker {
    /// A step at which the process may be killed or stopped. With `holding`, the mark is locked there.
    async fn step(&self, holding: bool) {
        if self.steps.fetch_add(1, SeqCst) + 1 != self.at {
            return;
        }
        let place = if holding { "holding" } else { "free" };
        self.note(&format!("{place} {}", self.grant.token)).await;
        match self.end {
            End::Killed => {
                let signal = format!("kill -KILL {}", std::process::id());
                let sent = Command::new("sh").args(["-c", &signal]).status();
                assert!(sent.unwrap().success());
                // The signal may take a moment, during which nothing else must run.
                std::future::pending().await
            }
            // The test stops the process here, and says when it may continue. Nothing else runs.
            End::Stopped => {
                let mut line = String::new();
                std::io::stdin().read_line(&mut line).unwrap();
            }
        }
    }

    async fn work(&self) -> Result<(), Stale> {
        self.enter().await?;
        self.settle_open().await?;
        for invoice in self.unpaid().await {
            self.pay(invoice).await?;
        }
        Ok(())
    }

    async fn enter(&self) -> Result<(), Stale> {
        self.step(false).await;
        let mut connection = self.pool.acquire().await.unwrap();
        // The first attempt does not wait, which shows whether another holder has locked the mark.
        let impatient = "PRAGMA busy_timeout = 0";
        sqlx::query(impatient)
            .execute(&mut *connection)
            .await
            .unwrap();
        if let Err(error) = self.admit(&mut connection).await.map(Result::ok) {
            assert!(error.may_retry(), "{error}");
            self.note(&format!("busy {}", self.grant.token)).await;
        }
        let patient = "PRAGMA busy_timeout = 60000";
        sqlx::query(patient)
            .execute(&mut *connection)
            .await
            .unwrap();
        self.admit(&mut connection).await.unwrap()?;
        self.note(&format!("admitted {}", self.grant.token)).await;
        self.step(false).await;
        Ok(())
    }

    async fn admit(
        &self,
        connection: &mut SqliteConnection,
    ) -> Result<Result<(), Stale>, SqlError> {
        let verdict = fence_and_commit(&self.guard, connection.begin().await?, &self.grant).await;
        Ok(verdict?.map_err(|_| Stale))
    }

    /// Sends all open calls of earlier grants, page by page.
    async fn settle_open(&self) -> Result<(), Stale> {
        loop {
            let mut connection = self.pool.acquire().await.unwrap();
            let page = self
                .calls
                .open_calls(&mut connection, None, 2)
                .await
                .unwrap();
            drop(connection);
            if page.is_empty() {
                return Ok(());
            }
            for call in page {
                self.send(&call.key).await?;
            }
        }
    }

    async fn unpaid(&self) -> Vec<i64> {
        let unpaid = sqlx::query_scalar("SELECT id FROM invoices WHERE paid = '' ORDER BY id");
        unpaid.fetch_all(&self.pool).await.unwrap()
    }

    async fn pay(&self, invoice: i64) -> Result<(), Stale> {
        let kept: String = sqlx::query_scalar("SELECT call_key FROM invoices WHERE id = ?")
            .bind(invoice)
            .fetch_one(&self.pool)
            .await
            .unwrap();
        let key = match kept.parse() {
            Ok(key) => key,
            Err(_) => self.record(invoice).await?,
        };
        let answer = self.send(&key).await?;
        self.step(false).await;
        let paid = sqlx::query("UPDATE invoices SET paid = ? WHERE id = ?");
        paid.bind(answer)
            .bind(invoice)
            .execute(&self.pool)
            .await
            .unwrap();
        self.step(false).await;
        Ok(())
    }

    /// Records the call and stores its key in the invoice.
    async fn record(&self, invoice: i64) -> Result<IdempotencyKey, Stale> {
        let operation = Operation::named(&format!("invoice {invoice}")).unwrap();
        let request = format!("pay invoice {invoice}");
        loop {
            self.step(false).await;
            let tx = self.pool.begin().await.unwrap();
            let recorded =
                self.calls
                    .record(tx, &self.grant, &operation, &request, SystemTime::now());
            let (mut tx, call) = match recorded.await {
                Ok((tx, recorded)) => (tx, recorded.into_call()),
                Err(CallError::Refused(_)) => return Err(Stale),
                Err(CallError::Unsettled(older)) => {
                    self.send(&older.key).await?;
                    continue;
                }
                Err(error) => panic!("{error}"),
            };
            self.step(true).await;
            let keep = sqlx::query("UPDATE invoices SET call_key = ? WHERE id = ?");
            let keep = keep.bind(call.key.as_str()).bind(invoice);
            keep.execute(&mut *tx).await.unwrap();
            self.step(true).await;
            tx.commit().await.unwrap();
            self.step(false).await;
            return Ok(call.key);
        }
    }

    /// Sends a call until it is settled; the service always answers eventually.
    async fn send(&self, key: &IdempotencyKey) -> Result<String, Stale> {
        for _ in 0..100 {
            let service = async |out| self.call(out).await;
            let sent = self
                .calls
                .send(&self.pool, &self.grant, key, SystemTime::now(), service);
            let progress = match sent.await {
                Err(CallError::Refused(_)) => return Err(Stale),
                sent => sent.unwrap(),
            };
            match progress {
                CallProgress::Settled(call) => match call.state {
                    CallState::Done(answer) => return Ok(answer),
                    other => panic!("{other:?}"),
                },
                CallProgress::Open(_) => {}
                CallProgress::MustAsk(call) => panic!("{call:?}"),
            }
        }
        panic!("{key} stays open");
    }

    /// Makes the call in several parts, so that it can be interrupted anywhere.
    async fn call(&self, out: OutgoingCall) -> Answer {
        self.step(true).await;
        let Ok(mut socket) = TcpStream::connect(&self.ledger).await else {
            return Answer::Unknown;
        };
        let headers = format!(
            "Idempotency-Key: {}\r\nX-Worker: {}\r\n",
            out.key, self.grant.token
        );
        let request = http("/payments", &headers, &out.request);
        let (first, rest) = request.as_bytes().split_at(request.len() - 5);
        socket.write_all(first).await.unwrap();
        self.step(true).await;
        socket.write_all(rest).await.unwrap();
        self.step(true).await;
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.unwrap();
        self.step(true).await;
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 200"), "{answer}");
        Answer::Done(body.to_owned())
    }

    /// Sends a note to the service, whose log the test reads.
    async fn note(&self, text: &str) {
        let mut socket = TcpStream::connect(&self.ledger).await.unwrap();
        let request = http("/notes", "", text);
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    }
}

fn http(path: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "POST {path} HTTP/1.1\r\nHost: ledger\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
    )
}
