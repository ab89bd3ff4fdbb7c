//! Many holders at once, at every isolation level: grants are exclusive, and tokens strictly increase.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use fencepost_guards::{
    issuer_table::{AcquireOutcome, IssuerTable, LeaseOutcome},
    sql::SqlDatabase,
    token::TokenValue,
};
use fencepost_testing::scratch;

use super::{acquire, bank, holder, mariadb, postgres, resource, sqlite, ttl};

const HOLDERS: usize = 8;
const GRANTS: usize = 40;

/// The tokens in the order of their grants, and until when the current holder is safe.
#[derive(Default)]
struct GrantLog {
    tokens: Vec<TokenValue>,
    safe_until: Option<Instant>,
}

/// One holder. It releases every second grant and lets the others expire, until there were enough.
async fn compete<DB: SqlDatabase>(table: IssuerTable<DB>, name: String, log: Arc<Mutex<GrantLog>>) {
    let report = resource("report");
    let started = Instant::now();
    for turn in 0.. {
        assert!(started.elapsed() < Duration::from_secs(120), "not done");
        // A grant that expires is short. One that is released lasts longer than any pause of this machine.
        let lease = if turn % 2 == 0 { ttl(60_000) } else { ttl(100) };
        // A new name each time: the same one would supersede its last grant instead of waiting.
        let me = holder(&format!("{name}-{turn}"));
        let sent = Instant::now();
        let acquired = acquire(&table, &report, &me, lease).await;
        let AcquireOutcome::Granted(sequencer) = acquired else {
            if log.lock().unwrap().tokens.len() >= GRANTS {
                return;
            }
            continue;
        };
        {
            let mut log = log.lock().unwrap();
            let (now, safe_until) = (Instant::now(), sent + lease.as_duration());
            // A holder that learns of its grant after its own deadline has nothing, and another may have the
            // resource.
            if safe_until <= now {
                continue;
            }
            assert!(log.safe_until <= Some(now), "two holders at once");
            log.safe_until = Some(safe_until);
            log.tokens.push(sequencer.token);
        }
        if turn % 2 == 0 {
            // From here on, another holder may be granted the resource.
            log.lock().unwrap().safe_until = None;
            let mut released = table.release(&sequencer).await;
            while released
                .as_ref()
                .is_err_and(fencepost_guards::sql::SqlError::may_retry)
            {
                released = table.release(&sequencer).await;
            }
            assert_eq!(released.unwrap(), LeaseOutcome::Updated);
        }
        if log.lock().unwrap().tokens.len() >= GRANTS {
            return;
        }
    }
}

async fn race<DB: SqlDatabase>(table: IssuerTable<DB>) {
    let log = Arc::new(Mutex::new(GrantLog::default()));
    let mut running = tokio::task::JoinSet::new();
    for n in 0..HOLDERS {
        running.spawn(compete(
            table.clone(),
            format!("holder-{n}"),
            Arc::clone(&log),
        ));
    }
    running.join_all().await;
    let tokens = &log.lock().unwrap().tokens;
    assert!(tokens.len() >= GRANTS);
    assert!(
        tokens.windows(2).all(|pair| pair[0] < pair[1]),
        "{tokens:?}"
    );
}

/// Generates a test in which holders race on a server, once for each statement with which connections begin.
macro_rules! race_at_every_level {
    ($test:ident, $connect:ident, [$($begin:literal),+ $(,)?]) => {
        #[cfg(feature = "system")]
        #[tokio::test(flavor = "multi_thread")]
        async fn $test() {
            for begin in [$($begin),+] {
                let pool = $connect(begin).await;
                let table = IssuerTable::open(pool, "lock_grants", bank()).await;
                race(table.unwrap()).await;
            }
        }
    };
}

race_at_every_level!(
    exclusive_and_rising_at_every_level_of_postgres,
    postgres,
    [
        "SET default_transaction_isolation = 'read committed'",
        "SET default_transaction_isolation = 'repeatable read'",
        "SET default_transaction_isolation = 'serializable'",
    ]
);

race_at_every_level!(
    exclusive_and_rising_at_every_level_of_mariadb,
    mariadb,
    [
        "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED",
        "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
        "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
        "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE",
        // The result must not depend on the time zone of the connection.
        "SET time_zone = '-11:00'",
    ]
);

#[tokio::test(flavor = "multi_thread")]
async fn exclusive_and_rising_in_sqlite() {
    let directory = scratch::in_memory();
    let pool = sqlite(&directory).await;
    let table = IssuerTable::open(pool, "lock_grants", bank()).await;
    race(table.unwrap()).await;
}
