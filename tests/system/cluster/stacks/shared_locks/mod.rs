//! Uploaders and collectors of all five languages share one lock, and are stopped until they lose it.
//!
//! Each round stops one process between the two transactions of its job. A rival on the other side then works on the
//! same blob, while three more processes run other jobs. The second transaction of the stopped process would now leave
//! a link to a missing blob. So the database must refuse it in every round, and the control, which holds the lock but
//! does not use the guard, must lose that blob in every round.

mod conflicts;
mod jobs;
mod rust_program;

use std::time::Duration;

use fencepost_testing::{
    nodes::Cluster,
    stacks::{Application, Stack},
};
use futures_util::future::join_all;
use tokio::time::sleep;

use self::jobs::{Catalog, Job};
use super::{
    database::Database,
    holds::{Observer, Side},
};
use crate::languages::reserve_core;

/// The rounds that stop each language once on each side.
const CYCLE: usize = 10;

/// Each round waits for this lease to expire. It does no harm if a busy machine lets it expire before the pause.
const PAUSED_TTL_MS: u64 = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Length {
    Short,
    /// Also kills and isolates leaders.
    Long,
}

/// Also the entry point of Rust's program: the test binary starts itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn pauses_in_postgres() {
    if rust_program::is_this_process() {
        Box::pin(rust_program::run()).await;
    } else {
        run(Database::postgres().await, Length::Short).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn pauses_in_mariadb() {
    run(Database::mariadb().await, Length::Short).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs .ci/run stacks"]
async fn pauses_and_faults_in_postgres() {
    run(Database::postgres().await, Length::Long).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs .ci/run stacks"]
async fn pauses_and_faults_in_mariadb() {
    run(Database::mariadb().await, Length::Long).await;
}

async fn run(database: Database, length: Length) {
    let (rounds, control_rounds) = match length {
        Length::Short => (CYCLE, 2),
        Length::Long => (10 * CYCLE, CYCLE),
    };
    let mut cluster = Cluster::patient().await;
    if length == Length::Long {
        cluster.attach_relays();
    }
    cluster.start_and_wait().await;
    database.migrate().await;
    let core = reserve_core().await;
    let mut apps = start_applications(&database, &cluster).await;
    // A long run keeps its core. Otherwise, several runs starve the start of Spring in another test.
    let _core = (length == Length::Long).then_some(core);
    let mut catalog = Catalog::create(database, Observer::new(&cluster)).await;

    for number in 0..rounds {
        let work = Box::pin(round(&catalog, &mut apps, number));
        if length == Length::Long {
            tokio::join!(work, disturb_leader(&mut cluster, &catalog, number));
            cluster.relays().release_all();
            cluster.start_and_wait().await;
        } else {
            work.await;
        }
        assert_eq!(catalog.lost_blobs().await, 0, "in round {number}");
    }
    for app in &mut apps {
        Box::pin(conflicts::are_retried(&catalog, app)).await;
    }
    assert_eq!(catalog.lost_blobs().await, 0, "after the conflicts");
    catalog.print_counts().await;

    catalog.is_guarded = false;
    for number in 0..control_rounds {
        let before = catalog.lost_blobs().await;
        Box::pin(round(&catalog, &mut apps, number)).await;
        let after = catalog.lost_blobs().await;
        assert!(after > before, "the control lost nothing in round {number}");
    }
    catalog.print_counts().await;
}

async fn start_applications(database: &Database, cluster: &Cluster) -> Vec<Application> {
    let endpoints = cluster.endpoints();
    let stacks = [Stack::SQL, Stack::JDBC, Stack::DJANGO, Stack::KNEX];
    let programs = stacks.into_iter().map(Stack::program);
    let programs = programs.chain([rust_program::command()]);
    let start = |program| Application::start_with_cluster(program, &database.url, &endpoints);
    join_all(programs.map(start)).await
}

/// In four cycles, each language is stopped on each side with each other language as its rival.
async fn round(catalog: &Catalog, apps: &mut [Application], number: usize) {
    let mut others: Vec<&mut Application> = apps.iter_mut().collect();
    let paused = others.remove(number % others.len());
    let rival = others.remove((number / CYCLE) % others.len());
    let side = [Side::Shared, Side::Exclusive][number % 2];
    let blob = catalog.new_id();
    if side == Side::Exclusive {
        catalog.leave_unused(blob).await;
    }

    let mut job = Job::hold(catalog, paused, side, PAUSED_TTL_MS).await;
    let change = job.prepare(blob).await.expect("there is no later holder");
    job.process().pause_and_wait();
    catalog.count("pauses");

    let overtake = async {
        // The rival gets the lock only when the lease of the stopped process has expired.
        catalog.complete_job(rival, side.other(), blob).await;
        job.process().resume();
        let is_refused = !job.commit(&change).await;
        assert_eq!(is_refused, catalog.is_guarded, "round {number}: {change}");
        job.release().await;
    };
    let others = others.into_iter().zip(number..);
    let others = others.map(|(app, first)| other_jobs(catalog, app, first));
    tokio::join!(overtake, join_all(others));
}

async fn other_jobs(catalog: &Catalog, app: &mut Application, first: usize) {
    let sides = [Side::Shared, Side::Shared, Side::Exclusive];
    for side in sides.into_iter().cycle().skip(first).take(2) {
        catalog.complete_job(app, side, catalog.new_id()).await;
    }
}

/// In some rounds, kills the leader or cuts it off from the other nodes. Clients still reach an isolated leader.
async fn disturb_leader(cluster: &mut Cluster, catalog: &Catalog, number: usize) {
    // Once for each side.
    let is_partition = matches!(number, 30 | 77);
    if !is_partition && number % (CYCLE + 1) != 5 {
        return;
    }
    // Spreads the faults over the wait, the expiry and the hand-overs after it.
    let delay_ms = (u64::try_from(number).unwrap() * 137) % (PAUSED_TTL_MS + 300);
    sleep(Duration::from_millis(delay_ms)).await;
    let leader = cluster.wait_for_leader().await;
    if is_partition {
        for follower in cluster.initial_members().filter(|node| *node != leader) {
            cluster.relays().hold(leader, follower);
            cluster.relays().hold(follower, leader);
        }
        catalog.count("partitions");
    } else {
        cluster.kill(leader);
        catalog.count("killed leaders");
    }
}
