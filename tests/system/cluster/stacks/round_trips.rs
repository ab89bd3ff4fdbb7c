//! The round trips of a fenced transaction, as a proxy counts them, do not grow with the number of its locks.

use std::{collections::HashSet, time::Duration};

use fencepost_guards::enforcement::Dialect;
use fencepost_testing::{
    proxy::Proxy,
    stacks::{Application, Stack},
};

use super::{
    database::Database,
    ended::Form,
    groups::{numbered, with_group},
    scenario::Write,
};

const LOCKS: [u64; 3] = [1, 10, 100];

/// The first transactions on each connection of a pool prepare statements, and a pool may check or reset a connection
/// at any time: that of MariaDB's connector pings one that was unused for 500 ms. So only counts that two attempts share
/// are judged.
const ATTEMPTS_MAX: u32 = 30;

/// The proxy gets all requests of a pipeline before it delivers the first response.
const DELAY: Duration = Duration::from_millis(1);

pub(super) async fn count(app: &mut Application, proxy: &Proxy, database: &Database, stack: Stack) {
    proxy.set_delay(DELAY);
    for form in [Form::Block, Form::JoinedBlock, Form::OnlyTheMark] {
        if !form.exists_in(stack) {
            continue;
        }
        let limit = limit(stack, database.dialect, form);
        let mut seen = HashSet::new();
        for attempt in 1.. {
            let plain = transaction(app, proxy, &["begin"], &["end"]).await;
            let mut fenced = LOCKS;
            for (count, locks) in fenced.iter_mut().zip(LOCKS) {
                *count = fenced_transaction(app, proxy, form, locks).await;
            }
            let is_steady = !seen.insert((plain, fenced));
            if is_steady && fenced == [fenced[0]; LOCKS.len()] && fenced[0] <= plain + limit {
                println!(
                    "{form:?} adds {} round trips",
                    fenced[0].saturating_sub(plain)
                );
                break;
            }
            assert!(
                attempt < ATTEMPTS_MAX,
                "{form:?} may add {limit} round trips to {plain}, but takes {fenced:?} with {LOCKS:?} locks; all counts: {seen:?}"
            );
        }
    }
}

/// The round trips that a fence adds, as `docs/reference/orms.md` lists them. The marks take one in PostgreSQL, and
/// three in MySQL. With the others, a stack checks that its transaction is open, or sets and releases a savepoint.
fn limit(stack: Stack, dialect: Dialect, form: Form) -> u64 {
    let [block, joined_block, only_the_mark] = match (dialect, stack.name) {
        (Dialect::Postgres, "django" | "drizzle" | "knex" | "prisma") => [1, 3, 1],
        (Dialect::Postgres, _) => [1, 1, 1],
        (_, "django" | "knex" | "prisma") => [3, 5, 3],
        (_, "drizzle") => [3, 6, 4],
        (_, "mysql2") => [3, 4, 4],
        (_, "sql" | "gorm" | "jdbc" | "jpa") => [5, 3, 3],
        (_, "spring") => [5, 5, 5],
        (_, "dbapi") => [7, 5, 4],
        _ => [3, 3, 3],
    };
    match form {
        Form::Block => block,
        Form::JoinedBlock => joined_block,
        Form::OnlyTheMark => only_the_mark,
    }
}

async fn fenced_transaction(app: &mut Application, proxy: &Proxy, form: Form, locks: u64) -> u64 {
    let group = numbered("counted", locks, 5);
    let (block, call) = (with_group("fenced", &group), with_group("raise", &group));
    match form {
        Form::Block => transaction(app, proxy, &[&block], &["end"]).await,
        Form::JoinedBlock => transaction(app, proxy, &["begin", &block], &["end", "end"]).await,
        Form::OnlyTheMark => transaction(app, proxy, &["begin", &call], &["end"]).await,
    }
}

/// Returns the round trips of a transaction that reads and writes.
async fn transaction(
    app: &mut Application,
    proxy: &Proxy,
    opening: &[&str],
    ending: &[&str],
) -> u64 {
    // After a rollback, no ORM reads the account from its cache.
    app.all(&["begin", "fail"]).await;
    let before = proxy.round_trips();
    app.all(opening).await;
    Write::increment(app).await;
    app.all(ending).await;
    proxy.round_trips() - before
}
