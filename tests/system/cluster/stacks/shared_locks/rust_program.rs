//! Rust's application, with those commands of [`fencepost_testing::stacks`] that the jobs use.
//!
//! It runs in its own process, so that SIGSTOP stops its renewals as in the other languages.

use std::{env, io, process::Command, slice, time::Duration};

use fencepost::{
    Client, HeldExclusive, HeldLock, HoldError, Options,
    grant::Ttl,
    guard::{Refusal, Rules},
    resource::ResourceName,
    sequencer::Sequencer,
};
use fencepost_guards::sql::{GuardTable, SqlDatabase, SqlError};
use fencepost_testing::{binary::rerun_test, stacks::Failure};
use sqlx::{AssertSqlSafe, Executor as _, Transaction};

use crate::stacks::database::{Database, Pool, open, with_pool};

const BE_STACK: &str = "FENCEPOST_TEST_BE_STACK";

pub(super) fn command() -> Command {
    let mut command = rerun_test("stacks::shared_locks::pauses_in_postgres");
    command.env(BE_STACK, "1");
    command
}

pub(super) fn is_this_process() -> bool {
    env::var_os(BE_STACK).is_some()
}

enum Held {
    Shared(Box<HeldLock>),
    Exclusive(Box<HeldExclusive>),
}

impl Held {
    async fn acquire(client: &Client, arguments: &str) -> Result<Self, HoldError> {
        let fields: Vec<&str> = arguments.split('\t').collect();
        let [side, name, ttl_ms, wait_ms] = fields[..] else {
            panic!("{arguments:?} does not describe a hold");
        };
        let name: ResourceName = name.parse().unwrap();
        let ttl = Ttl::from_ms(ttl_ms.parse().unwrap()).unwrap();
        let wait = Duration::from_millis(wait_ms.parse().unwrap());
        if side == "shared" {
            let held = client.hold_shared(&name).ttl(ttl).wait(wait).await?;
            Ok(Self::Shared(Box::new(held)))
        } else {
            let held = client.hold_exclusive(&name).ttl(ttl).wait(wait).await?;
            Ok(Self::Exclusive(Box::new(held)))
        }
    }

    fn sequencers(&self) -> &[Sequencer] {
        match self {
            Self::Shared(held) => slice::from_ref(held.sequencer()),
            Self::Exclusive(held) => held.sequencers(),
        }
    }

    async fn release(self) -> Result<String, Failure> {
        match self {
            Self::Shared(held) => without_fields(held.release().await),
            Self::Exclusive(held) => without_fields(held.release().await),
        }
    }
}

/// Blocks its thread while it waits for a command, so the renewals need a worker thread.
pub(super) async fn run() {
    let endpoints = env::var("FENCEPOST_ENDPOINTS").unwrap();
    let client = Client::connect(endpoints.split(','), Options::default()).unwrap();
    let database = Database::connect(env::var("DATABASE_URL").unwrap()).await;
    let mut held: Option<Held> = None;
    with_pool!(database, pool => {
        let guard = open(pool, &mut pool.acquire().await.unwrap(), Rules::default()).await;
        println!("ready");
        while let Some((verb, arguments)) = next_command() {
            let opened = match verb.as_str() {
                "begin" => pool.begin().await.map_err(other),
                "fenced" => match pool.begin().await {
                    Ok(transaction) => fenced(transaction, &guard, held.as_ref().unwrap()).await,
                    Err(error) => Err(other(error)),
                },
                _ => {
                    respond(Box::pin(change_hold(&client, &mut held, &verb, &arguments)).await);
                    continue;
                }
            };
            let mut transaction = match opened {
                Ok(transaction) => transaction,
                Err(failure) => {
                    respond(Err(failure));
                    continue;
                }
            };
            println!("ok");
            let closed = loop {
                let (verb, sql) = next_command().expect("the block is closed");
                match verb.as_str() {
                    "execute" => respond(without_fields(transaction.execute(AssertSqlSafe(sql)).await)),
                    "query" => {
                        let rows: Result<Vec<i64>, sqlx::Error> =
                            sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(&mut *transaction).await;
                        respond(rows.map(|ids| as_fields(&ids)).map_err(other));
                    }
                    "raise" => match fenced(transaction, &guard, held.as_ref().unwrap()).await {
                        Ok(admitted) => {
                            transaction = admitted;
                            println!("ok");
                        }
                        // The guard has rolled the transaction back.
                        Err(failure) => {
                            respond(Err(failure));
                            assert_eq!(next_command().unwrap().0, "fail");
                            break Ok(());
                        }
                    },
                    "end" => break transaction.commit().await,
                    "fail" => break transaction.rollback().await,
                    _ => panic!("{verb} is no command inside a block"),
                }
            };
            respond(without_fields(closed));
        }
    });
}

async fn change_hold(
    client: &Client,
    held: &mut Option<Held>,
    verb: &str,
    arguments: &str,
) -> Result<String, Failure> {
    match verb {
        "hold" => {
            let acquired = Held::acquire(client, arguments).await.map_err(other)?;
            Ok(held.insert(acquired).sequencers()[0].token.to_string())
        }
        "release" => held.take().unwrap().release().await,
        _ => panic!("{verb} is no command outside a block"),
    }
}

async fn fenced<DB: SqlDatabase>(
    transaction: Transaction<'static, DB>,
    guard: &GuardTable<DB>,
    held: &Held,
) -> Result<Transaction<'static, DB>, Failure> {
    match Box::pin(guard.fenced_all(transaction, held.sequencers())).await {
        Ok(transaction) => Ok(transaction),
        Err(SqlError::GroupRefused(refused))
            if matches!(refused.refusal, Refusal::Stale { .. }) =>
        {
            Err(failed("stale", refused))
        }
        Err(SqlError::GroupRefused(refused)) => Err(failed("foreign", refused)),
        Err(error @ SqlError::Isolation { .. }) => Err(failed("snapshot", error)),
        Err(error) => Err(other(error)),
    }
}

/// The first field of the next line, and the rest.
fn next_command() -> Option<(String, String)> {
    let line = io::stdin().lines().next()?.unwrap();
    let (verb, rest) = line.split_once('\t').unwrap_or((line.as_str(), ""));
    Some((verb.to_owned(), rest.to_owned()))
}

fn respond(response: Result<String, Failure>) {
    match response {
        Ok(fields) if fields.is_empty() => println!("ok"),
        Ok(fields) => println!("ok\t{fields}"),
        Err(Failure { kind, message }) => println!("error\t{kind}\t{message}"),
    }
}

fn as_fields(ids: &[i64]) -> String {
    let fields: Vec<String> = ids.iter().map(i64::to_string).collect();
    fields.join("\t")
}

fn without_fields<T>(result: Result<T, impl ToString>) -> Result<String, Failure> {
    result.map(|_| String::new()).map_err(other)
}

fn other(error: impl ToString) -> Failure {
    failed("other", error)
}

fn failed(kind: &str, error: impl ToString) -> Failure {
    Failure {
        kind: kind.to_owned(),
        message: error.to_string().replace('\n', " "),
    }
}
