//! The order of the steps, and what they share. A step leaves no transaction open, and has its own resources.

use std::sync::atomic::{AtomicI64, Ordering};

use fencepost::sequencer::Sequencer;
use fencepost_guards::enforcement::Dialect;
use fencepost_testing::{
    nodes::Cluster,
    stacks::{Application, Stack, with_fences},
};

use crate::languages::reserve_core;

use super::{
    blocks, contention, database::Database, ended, groups, holds, pauses, refusals, round_trips,
};

pub(super) async fn run(stack: Stack, database: Database) {
    let mut cluster = Cluster::new(1).await;
    let _core = reserve_core().await;
    cluster.start_all();
    let endpoints = cluster.endpoints();
    let database = &database;
    let proxied = database.proxy();
    let second_url = proxied.as_ref().map_or(&database.url, |(_, url)| url);
    let (mut first, second) = tokio::join!(
        Application::start_with_cluster(stack.program(), &database.url, &endpoints),
        Application::start_with_cluster(stack.program(), second_url, &endpoints)
    );
    let app = &mut first;
    refusals::missing_table(app, database).await;
    database.migrate().await;
    blocks::commit_and_rollback(app, database).await;
    blocks::joining(app, database, stack).await;
    blocks::only_the_mark(app, database).await;
    blocks::savepoints(app, database).await;
    blocks::failed_statement(app, database).await;
    refusals::late_holder(app, database, "late").await;
    refusals::issuers(app, database, "foreign").await;
    refusals::swallowed(app, database).await;
    refusals::undone_writes(app, database).await;
    refusals::names(app, database).await;
    pauses::between_read_and_mark(app, database).await;
    pauses::inside_the_block(app, database).await;
    pauses::behind_another_holder(app, database).await;
    pauses::behind_the_holder_of_a_second_mark(app, database).await;
    groups::new_and_old(app, database).await;
    groups::refused(app, database, "refused").await;
    groups::duplicates(app, database).await;
    groups::thousand_locks(app, database).await;
    let mut both = [first, second];
    contention::run(&mut both, database).await;
    let [app, behind_proxy] = &mut both;
    database.add_triggers().await;
    refusals::late_holder(app, database, "late with triggers").await;
    refusals::issuers(app, database, "foreign with triggers").await;
    groups::refused(app, database, "refused with triggers").await;
    cluster.wait_until_ready().await;
    let observer = holds::Observer::new(&cluster);
    holds::both_sides(app, database, &observer).await;
    holds::overtaken(app, database, &observer).await;
    // SQLite has one lock for all marks, and no server.
    if let Some((proxy, _)) = &proxied {
        pauses::order_of_marks(app, database).await;
        groups::beside_separate_marks(app, database).await;
        groups::old_snapshot(app, database).await;
        ended::by_an_operator(app, database, stack).await;
        round_trips::count(behind_proxy, proxy, database, stack).await;
    }
    if matches!(database.dialect, Dialect::Postgres | Dialect::MySql) {
        database.require_fence("accounts/{id}", "accounts/1").await;
        groups::with_a_required_fence(app, database).await;
        refusals::without_the_right_fence(app, database).await;
        holds::with_a_required_fence(app, database, &observer).await;
    }
}

pub(super) fn fence(resource: &str, token: u64) -> Sequencer {
    Sequencer {
        issuer: "prod".parse().unwrap(),
        resource: resource.parse().unwrap(),
        token: token.try_into().unwrap(),
    }
}

pub(super) fn fenced(fence: &Sequencer) -> String {
    with_fences("fenced", &[fence])
}

pub(super) fn raise(fence: &Sequencer) -> String {
    with_fences("raise", &[fence])
}

/// A command that sets the balance and inserts a new entry.
pub(super) struct Write {
    pub(super) command: String,
    pub(super) balance: i64,
    pub(super) entry: i64,
}

impl Write {
    pub(super) fn new(balance: i64) -> Self {
        static ENTRIES: AtomicI64 = AtomicI64::new(1);
        let entry = ENTRIES.fetch_add(1, Ordering::Relaxed);
        Self {
            command: format!("write\t{balance}\t{entry}"),
            balance,
            entry,
        }
    }

    /// Reads the balance, and writes it back with 1 more.
    pub(super) async fn increment(app: &mut Application) -> Self {
        let write = Self::new(app.read().await + 1);
        app.all(&[&write.command]).await;
        write
    }

    /// Whether the write is committed. Both tables must agree.
    pub(super) async fn arrived(&self, database: &Database) -> bool {
        let has_entry = database.has_entry(self.entry).await;
        let has_balance = database.balance().await == self.balance;
        assert_eq!(has_entry, has_balance, "half of {:?}", self.command);
        has_entry
    }
}
