//! Makes payments while holding a lock. Each payment is recorded first, made once, and settled even after a
//! crash.
//!
//! Start a cluster with `fencepost dev`, then run `cargo run --example unfenced_payment`. Kill it (`kill -9`)
//! during a payment, and run it again: it first settles the open payment under the same idempotency key, so
//! nothing is paid twice.
#![expect(
    clippy::disallowed_methods,
    reason = "the library takes the time as an argument, and a program is where it comes from"
)]

use std::error::Error;
use std::time::{Duration, SystemTime};

use fencepost::guard::Rules;
use fencepost::sequencer::Sequencer;
use fencepost::{Client, Options};
use fencepost_guards::sql::GuardTable;
use fencepost_guards::unfenced::{
    Answer, Call, CallProgress, CallState, Calls, Operation, OutgoingCall, ServiceOptions,
};
use sqlx::sqlite::{SqliteConnectOptions, SqlitePool};
use sqlx::{Executor as _, Sqlite};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = ["127.0.0.1:7100", "127.0.0.1:7101", "127.0.0.1:7102"];
    let client = Client::connect(nodes, Options::from_env())?;
    let resource = "payouts".parse()?;
    let wait = Duration::from_secs(120);
    let lock = client.hold(&resource).wait(wait).await?;
    println!("{resource} is held with token {}", lock.token());

    let worker = PaymentWorker::open().await?;
    lock.while_held(worker.work(lock.sequencer())).await??;
    lock.release().await?;
    Ok(())
}

/// Pays invoices, and keeps its state in a database.
struct PaymentWorker {
    pool: SqlitePool,
    calls: Calls<Sqlite>,
    service: PaymentService,
}

impl PaymentWorker {
    async fn open() -> Result<Self, Box<dyn Error>> {
        let pool = file("unfenced-payment.sqlite").await?;
        pool.execute(
            "CREATE TABLE IF NOT EXISTS invoices (id INTEGER PRIMARY KEY, state TEXT NOT NULL, call_key TEXT);
             INSERT OR IGNORE INTO invoices (id, state) VALUES (1, 'open'), (2, 'open'), (3, 'open');",
        )
        .await?;
        let mut connection = pool.acquire().await?;
        let rules = Rules::issued_by("dev".parse()?);
        let guard = GuardTable::<Sqlite>::create(&mut connection, "fencing_marks", rules).await?;
        // The service remembers keys for a day. One hour less allows for clock differences and slow requests.
        let options = ServiceOptions::with_key_retention(Duration::from_secs(23 * 60 * 60));
        let calls = Calls::<Sqlite>::create(&mut connection, "payments", guard, options).await?;
        drop(connection);
        let service = PaymentService::open().await?;
        Ok(Self {
            pool,
            calls,
            service,
        })
    }

    async fn work(&self, grant: &Sequencer) -> Result<(), Box<dyn Error>> {
        self.settle_open(grant).await?;
        self.catch_up().await?;
        let open = "SELECT id FROM invoices WHERE state = 'open' ORDER BY id";
        let open: Vec<i64> = sqlx::query_scalar(open).fetch_all(&self.pool).await?;
        for invoice in open {
            let call = self.record(grant, invoice).await?;
            self.send(grant, &call).await?;
        }
        println!("nothing is left to pay");
        Ok(())
    }

    /// Records a payment together with the state of its invoice. Nothing is sent yet.
    async fn record(&self, grant: &Sequencer, invoice: i64) -> Result<Call, Box<dyn Error>> {
        // One grant pays several invoices, so each payment needs its own name. Otherwise the second payment
        // would have the key of the first, and the service would ignore it.
        let operation = Operation::named(&format!("invoice {invoice}"))?;
        let request = format!("pay invoice {invoice}");
        let now = SystemTime::now();
        let tx = self.pool.begin().await?;
        // Fails if a newer holder has taken over, or if an earlier one has left a call open.
        let recorded = self.calls.record(tx, grant, &operation, &request, now);
        let (mut tx, recorded) = recorded.await?;
        let call = recorded.into_call();
        sqlx::query("UPDATE invoices SET state = 'being paid', call_key = ? WHERE id = ?")
            .bind(call.key.as_str())
            .bind(invoice)
            .execute(&mut *tx)
            .await?;
        tx.commit().await?;
        Ok(call)
    }

    /// Sends a recorded call, for the first time or again, and records the result.
    async fn send(&self, grant: &Sequencer, call: &Call) -> Result<(), Box<dyn Error>> {
        let service = async |out: OutgoingCall| self.service.pay(out).await;
        let now = SystemTime::now();
        let sent = self
            .calls
            .send(&self.pool, grant, &call.key, now, service)
            .await?;
        match sent {
            CallProgress::Settled(call) => self.conclude(&call).await,
            // No answer: the payment may have been made. The next run sends the call again.
            CallProgress::Open(call) => Err(format!("no answer about {}", call.key).into()),
            // The service may have forgotten the key, so the call cannot be sent again. A person has to check
            // the account.
            CallProgress::MustAsk(call) => Err(format!("ask about {}", call.key).into()),
        }
    }

    /// Settles the calls that earlier holders left open, oldest first.
    async fn settle_open(&self, grant: &Sequencer) -> Result<(), Box<dyn Error>> {
        let mut last: Option<Call> = None;
        loop {
            let mut connection = self.pool.acquire().await?;
            let page = self
                .calls
                .open_calls(&mut connection, last.as_ref(), 100)
                .await?;
            drop(connection);
            for call in &page {
                let age = call.age(SystemTime::now());
                println!("{} has been open for {} s", call.key, age.as_secs());
                self.send(grant, call).await?;
            }
            match page.into_iter().last() {
                Some(call) => last = Some(call),
                None => return Ok(()),
            }
        }
    }

    /// Handles answers that were recorded before a crash, but not applied to their invoices.
    async fn catch_up(&self) -> Result<(), Box<dyn Error>> {
        let begun = "SELECT call_key FROM invoices WHERE state = 'being paid'";
        let begun: Vec<String> = sqlx::query_scalar(begun).fetch_all(&self.pool).await?;
        for key in begun {
            let mut connection = self.pool.acquire().await?;
            let call = self.calls.find(&mut connection, &key.parse()?).await?;
            drop(connection);
            self.conclude(&call.ok_or("its record is gone")?).await?;
        }
        Ok(())
    }

    /// Applies the result of a settled call to its invoice. Repeating this is safe.
    async fn conclude(&self, call: &Call) -> Result<(), Box<dyn Error>> {
        let state = match &call.state {
            CallState::Done(answer) => format!("paid: {answer}"),
            CallState::Refused(answer) => format!("refused: {answer}"),
            open => return Err(format!("still {open:?}").into()),
        };
        println!("{}: {state}", call.request);
        let invoice = call.request.trim_start_matches("pay invoice ");
        sqlx::query("UPDATE invoices SET state = ? WHERE id = ?")
            .bind(state)
            .bind(invoice.parse::<i64>()?)
            .execute(&self.pool)
            .await?;
        Ok(())
    }
}

/// An external service. It supports idempotency keys, knows nothing of tokens, and is slow.
struct PaymentService(SqlitePool);

impl PaymentService {
    async fn open() -> Result<Self, Box<dyn Error>> {
        let pool = file("unfenced-payment-service.sqlite").await?;
        pool.execute(
            "CREATE TABLE IF NOT EXISTS payments (idempotency_key TEXT PRIMARY KEY, what TEXT)",
        )
        .await?;
        Ok(Self(pool))
    }

    async fn pay(&self, out: OutgoingCall) -> Answer {
        println!("{} (attempt {}) ...", out.request, out.attempt);
        let paid = sqlx::query("INSERT OR IGNORE INTO payments VALUES (?, ?)")
            .bind(out.key.as_str())
            .bind(&out.request)
            .execute(&self.0)
            .await;
        // The payment is made, and the answer is delayed: this is the time to kill the program.
        tokio::time::sleep(Duration::from_secs(3)).await;
        match paid {
            Ok(done) if done.rows_affected() == 1 => Answer::Done("now".to_owned()),
            Ok(_) => Answer::Done("it was made before".to_owned()),
            Err(_) => Answer::Unknown,
        }
    }
}

async fn file(name: &str) -> Result<SqlitePool, sqlx::Error> {
    let options = SqliteConnectOptions::new()
        .filename(name)
        .create_if_missing(true);
    SqlitePool::connect_with(options).await
}
