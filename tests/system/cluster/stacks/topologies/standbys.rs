//! PostgreSQL with a streaming standby, which serves old data or replaces the primary.

use fencepost_testing::{
    databases::{Durability, Postgres},
    proxy::{Direction, Proxy},
    running::PATIENCE,
    stacks::{Application, Stack},
    waiting::eventually,
};

use crate::stacks::{
    database::Database,
    scenario::{fence, fenced},
};

use super::{
    UPDATES, create_tables,
    holder::Holder,
    race::{Race, UnknownCommits, unguarded_control},
    wait_for_copy,
};

/// The standby connects to the primary, so the log travels as responses.
const LOG: Direction = Direction::Responses;
const ACKNOWLEDGEMENTS: Direction = Direction::Requests;

struct Pair {
    primary: Database,
    standby: Database,
    /// Carries the replication.
    link: Proxy,
    /// Dropping it kills the primary.
    primary_server: Postgres,
    _standby_server: Postgres,
}

impl Pair {
    async fn start() -> Self {
        // This durability leaves `synchronous_commit` on.
        let primary_server = Postgres::start_on_tcp(Durability::ServerCrash);
        let primary = create_tables(primary_server.url("postgres")).await;
        let (link, _) = primary.proxy().unwrap();
        let standby_server =
            Postgres::start_standby(Durability::ServerCrash, link.address().port());
        primary
            .wait_for(
                "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'",
                1,
            )
            .await;
        Self {
            primary,
            standby: Database::connect(standby_server.url("postgres")).await,
            link,
            primary_server,
            _standby_server: standby_server,
        }
    }
}

async fn configure(server: &Database, setting: &str) {
    server.execute(&format!("ALTER SYSTEM SET {setting}")).await;
    server.execute("SELECT pg_reload_conf()").await;
}

async fn promote(standby: &Database) {
    assert_eq!(
        standby.number("SELECT pg_promote()::int::bigint").await,
        Some(1)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs .ci/run topologies"]
async fn a_lagging_replica_loses_no_update() {
    let pair = Pair::start().await;
    let (primary, replica) = (&pair.primary, &pair.standby);
    configure(replica, "recovery_min_apply_delay = '1s'").await;
    let mut holders = Holder::start_all(primary, Some(&replica.url)).await;
    unguarded_control(&mut holders, primary).await;
    wait_for_copy(primary, replica).await;

    let race = Race::default();
    race.run(&mut holders, UPDATES).await;
    race.assert_none_lost(primary).await;
    wait_for_copy(primary, replica).await;
    race.assert_none_lost(replica).await;

    // Django's router is in effect: only a fenced block sees what the replica lacks.
    pair.link.hold(LOG);
    let lease = fence("routed", 1);
    let (old, new) = (replica.balance().await, primary.deposit(&lease).await);
    let mut django =
        Application::start_with_replica(Stack::DJANGO, &primary.url, Some(&replica.url)).await;
    for (begin, expected) in [("begin", old), (&fenced(&lease), new), ("begin", old)] {
        django.all(&[begin]).await;
        assert_eq!(django.read().await, expected);
        django.all(&["end"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs .ci/run topologies"]
async fn a_synchronous_failover_before_a_commit_is_copied_loses_no_update() {
    let unknown = synchronous_failover(LOG).await;
    assert_eq!((unknown.arrived, unknown.missing), (0, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs .ci/run topologies"]
async fn a_synchronous_failover_after_a_commit_is_copied_loses_no_update() {
    let unknown = synchronous_failover(ACKNOWLEDGEMENTS).await;
    assert_eq!((unknown.arrived, unknown.missing), (1, 0));
}

/// After half of the updates, one direction of the replication stops. The primary dies while one holder waits for its
/// commit, and the four others wait for the mark. The holders then start again, on the promoted standby.
async fn synchronous_failover(stopped: Direction) -> UnknownCommits {
    let pair = Pair::start().await;
    let (primary, standby) = (&pair.primary, &pair.standby);
    configure(primary, "synchronous_standby_names = '*'").await;
    primary
        .wait_for(
            "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'",
            1,
        )
        .await;
    let mut holders = Holder::start_all(primary, None).await;
    unguarded_control(&mut holders, primary).await;

    let race = Race::default();
    let half = holders.len() * UPDATES / 2;
    let crash = async {
        let is_due = async || (race.acknowledged() >= half).then_some(());
        eventually("half of the updates commit", 5 * PATIENCE, is_due).await;
        pair.link.hold(stopped);
        // A shorter wait may still end, because of bytes that had already passed the proxy.
        let stuck = "SELECT count(*) FROM pg_stat_activity WHERE query_start < now() - interval '2s' \
                     AND (wait_event = 'SyncRep' OR wait_event_type = 'Lock')";
        primary.wait_for(stuck, 5).await;
        drop(pair.primary_server);
    };
    race.run_until(&mut holders, crash).await;
    drop(pair.link);
    promote(standby).await;

    holders = Holder::start_all(standby, None).await;
    race.assert_still_refused(&mut holders).await;
    race.run(&mut holders, UPDATES / 2).await;
    race.assert_none_lost(standby).await
}

/// The control for `synchronous_standby_names`: without it, the same fault breaks the promise.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs .ci/run topologies"]
async fn an_asynchronous_failover_loses_updates_and_admits_a_refused_token() {
    let pair = Pair::start().await;
    let (primary, standby) = (&pair.primary, &pair.standby);
    let (late, newer) = (fence("lowered", 5), fence("lowered", 6));
    let copied = primary.deposit(&late).await;
    wait_for_copy(primary, standby).await;
    pair.link.hold(LOG);
    primary.deposit(&newer).await;
    assert_eq!(primary.fenced(&late, async |_| None).await, None);
    drop(pair.primary_server);
    drop(pair.link);
    promote(standby).await;
    assert_eq!(standby.fenced(&late, async |_| None).await, Some(copied));
}
