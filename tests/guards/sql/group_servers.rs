//! `fenced_all` on a server: its round trips, its waits for other transactions, and old snapshots.

use fencepost_guards::{
    EqualTokens,
    sequencer::Sequencer,
    sql::{GuardTable, SqlError},
};
use fencepost_testing::{
    databases,
    proxy::Proxy,
    waiting::{TIMEOUT, eventually},
};
use sqlx::{Connection as _, MySql, Postgres};

use crate::fixtures::{rules, sequencer_for, stale};

use super::{
    database::{Database, TestDialect},
    groups::{DEPOSIT, group, numbered, present, tokens},
    isolation::BALANCE,
    on_database,
};

mod postgres {
    super::on_database!(marks_are_locked_in_the_order_of_their_bytes, Postgres, new);
    super::on_database!(an_old_snapshot_is_refused, Postgres, new);

    #[tokio::test]
    async fn a_group_takes_one_round_trip() {
        let url = super::databases::postgres_on_tcp().fresh("group").await;
        assert_eq!(super::round_trips::<sqlx::Postgres>(&url).await, [1; 5]);
    }
}

mod mysql {
    super::on_database!(marks_are_locked_in_the_order_of_their_bytes, MySql, new);
    super::on_database!(an_old_snapshot_is_refused, MySql, new);
    super::on_database!(a_large_group_locks_no_other_mark, MySql, new);
    super::on_database!(marks_that_a_trigger_changes_are_refused, MySql, new);
    super::on_database!(a_group_needs_no_primary_key, MySql, new);

    #[tokio::test]
    async fn a_group_takes_two_round_trips() {
        let url = super::databases::mariadb_on_tcp().fresh("group").await;
        let counts = super::round_trips::<sqlx::MySql>(&url).await;
        assert_eq!(counts[1..], [2; 4]);
        assert_eq!(counts[0], 1, "a single lock");
    }
}

mod old_mysql {
    super::on_database!(marks_are_locked_in_the_order_of_their_bytes, MySql, old);
    super::on_database!(an_old_snapshot_is_refused, MySql, old);
}

trait Server: TestDialect {
    /// Counts the other sessions of this database that wait for a mark.
    const WAITERS: &str;
}

impl Server for Postgres {
    const WAITERS: &str = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
}

impl Server for MySql {
    const WAITERS: &str = "SELECT count(*) FROM information_schema.processlist \
        WHERE db = DATABASE() AND info LIKE '%INSERT%' AND id <> CONNECTION_ID() AND time > 1";
}

/// The round trips of the call for 1, 2, 10, 100 and 1,000 locks, whose marks exist.
async fn round_trips<DB: TestDialect>(url: &str) -> Vec<u64> {
    let (server, _) = url.split_once('@').unwrap().1.split_once('/').unwrap();
    let proxy = Proxy::start(server);
    let url = url.replace(server, &proxy.address().to_string());
    let mut connection = DB::Connection::connect(&url).await.unwrap();
    let guard = GuardTable::<DB>::create(&mut connection, "fencing_marks", rules());
    let guard = guard.await.unwrap();
    let mut counts = Vec::new();
    for locks in [1, 2, 10, 100, 1_000] {
        let group = numbered(locks, 5);
        present(&guard, &mut connection, &group).await.unwrap();
        let tx = connection.begin().await.unwrap();
        let before = proxy.round_trips();
        let tx = guard.fenced_all(tx, &group).await.unwrap();
        counts.push(proxy.round_trips() - before);
        tx.commit().await.unwrap();
    }
    counts
}

/// A holder that raises one mark after the other has the second, and asks for the later ones while the group waits.
/// The group has not read yet, so it is admitted afterwards, and sees that holder's write.
async fn marks_are_locked_in_the_order_of_their_bytes<DB: Server>(database: Database<DB>) {
    let guard = database.marks(rules()).await;
    // A collation would put `a` before `Z`, and UTF-16 the last name before the one in front of it.
    for names in [
        ["9", "Z", "a", "b"],
        ["9", "\u{FF5E}", "\u{FF5F}", "\u{1F512}"],
    ] {
        let [earlier, later] = [5, 6].map(|token| group(&names.map(|name| (name, token))));
        let (mut holder, mut waiter) = (database.connect().await, database.connect().await);
        let held = DB::begin(&mut holder, "READ COMMITTED").await.unwrap();
        let mut held = guard.fenced(held, &earlier[1]).await.unwrap();
        let waiting = async {
            let tx = waiter.begin().await.unwrap();
            let fenced = guard.fenced_all(tx, later.iter().rev()).await;
            let mut tx = fenced.unwrap();
            let balance = DB::numbers(&mut tx, BALANCE).await.unwrap();
            tx.commit().await.unwrap();
            balance[0][0]
        };
        let holding = async {
            let mut watcher = database.connect().await;
            eventually("the group waits", TIMEOUT, async || {
                (DB::numbers(&mut watcher, DB::WAITERS).await.unwrap() == [[1]]).then_some(())
            })
            .await;
            for sequencer in &earlier[2..] {
                held = guard.fenced(held, sequencer).await.unwrap();
            }
            DB::run(&mut held, DEPOSIT).await.unwrap();
            held.commit().await.unwrap();
        };
        let (seen, ()) = tokio::join!(waiting, holding);
        assert_eq!(seen, database.account(1).await.unwrap().0);
    }
}

/// Another holder is admitted to one mark of the group after the transaction's first read.
async fn an_old_snapshot_is_refused<DB: TestDialect>(database: Database<DB>) {
    let (mut slow, mut quick) = (database.connect().await, database.connect().await);
    let other = database.marks(rules()).await;
    let once = rules().equal_tokens(EqualTokens::Once);
    for guard in [other.clone(), database.marks(once).await] {
        database.run("DELETE FROM fencing_marks").await;
        let (ours, theirs) = (group(&[("a", 6), ("b", 6), ("c", 6)]), group(&[("b", 5)]));
        // The first time, the snapshot lacks the mark. The second time, the token stays the same.
        for _ in 0..2 {
            let mut tx = DB::begin(&mut slow, "REPEATABLE READ").await.unwrap();
            DB::numbers(&mut tx, BALANCE).await.unwrap();
            present(&other, &mut quick, &theirs).await.unwrap();
            let error: SqlError = guard.fenced_all(tx, &ours).await.err().unwrap();
            assert!(error.may_retry(), "{error}");
            assert_eq!(tokens::<DB>(&mut slow).await, [5]);
        }
        present(&guard, &mut slow, &ours).await.unwrap();
    }
}

/// At SERIALIZABLE, a read locks each row that it visits.
async fn a_large_group_locks_no_other_mark(database: Database<MySql>) {
    let guard = database.marks(rules()).await;
    let (mut large, mut small) = (database.connect().await, database.connect().await);
    let (group, beside) = (numbered(1_000, 5), [sequencer_for("bank", "beside", 5)]);
    present(&guard, &mut small, &beside).await.unwrap();
    let tx = MySql::begin(&mut large, "SERIALIZABLE").await.unwrap();
    let _tx = guard.fenced_all(tx, &group).await.unwrap();
    MySql::run(&mut small, MySql::IMPATIENT).await.unwrap();
    present(&guard, &mut small, &beside).await.unwrap();
}

/// Without a primary key, the group's read fails after the marks were changed.
async fn marks_that_a_trigger_changes_are_refused(database: Database<MySql>) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let group = numbered(2, 5);
    present(&guard, &mut connection, &group).await.unwrap();
    for change in [
        "ALTER TABLE fencing_marks ADD updated_at DATETIME(6);
         CREATE TRIGGER touch BEFORE UPDATE ON fencing_marks FOR EACH ROW SET NEW.updated_at = NOW(6)",
        "ALTER TABLE fencing_marks DROP PRIMARY KEY, ADD UNIQUE (resource)",
    ] {
        database.run(change).await;
        let tx = connection.begin().await.unwrap();
        let error = guard.fenced_all(tx, &group).await.unwrap_err();
        assert!(matches!(error, SqlError::Unfit { .. }), "{error}");
    }
}

async fn a_group_needs_no_primary_key(database: Database<MySql>) {
    let (guard, mut connection) = (database.marks(rules()).await, database.connect().await);
    let change = "ALTER TABLE fencing_marks DROP PRIMARY KEY, ADD UNIQUE (resource)";
    database.run(change).await;
    let valid = group(&[("a", 6), ("b", 6)]);
    present(&guard, &mut connection, &valid).await.unwrap();
    let refused = present(&guard, &mut connection, &group(&[("a", 7), ("b", 5)])).await;
    assert_eq!(refused, Err(("b".to_owned(), stale(5, 6))));
    assert_eq!(tokens::<MySql>(&mut connection).await, [6, 6]);
}

/// The iterator that selects the sequencers of held locks does not keep a task from being spawned.
#[tokio::test]
async fn the_call_can_run_in_a_spawned_task() {
    let database = Database::<Postgres>::new().await;
    let (guard, pool) = (database.marks(rules()).await, database.pool(1).await);
    let task = tokio::spawn(async move {
        let locks: Vec<(Sequencer, u8)> = numbered(2, 5).into_iter().zip(0..).collect();
        let tx = pool.begin().await.unwrap();
        let fenced = guard.fenced_all(tx, locks.iter().map(|lock| &lock.0)).await;
        fenced.is_ok()
    });
    assert!(task.await.unwrap());
}
