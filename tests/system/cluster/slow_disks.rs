//! Leaders whose flushes take seconds or hang. They may lose the leadership, but they grant nothing in an old
//! term, end no lease, and continue when the disk recovers.

use std::time::{Duration, Instant};

use fencepost::{Client, Options};
use fencepost_testing::{
    disk::FlushMode,
    library_locks::{hold_lock, record_lease_check},
    waiting::{TIMEOUT, eventually},
};

use crate::{
    durability::{DurabilityTest, seeded_rng},
    fixture::{SAFETY_CHECKS, verify_history},
};

/// etcd#15247: a leader that was stuck in a flush did not notice that it had been deposed, and revoked all leases
/// after the flush.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_deposed_during_a_hanging_flush_ends_no_lease() {
    let ttl = Duration::from_secs(4);
    let mut test = DurabilityTest::start(seeded_rng().fork(6)).await;
    let endpoints = test.cluster.endpoints();
    let client = Client::connect(endpoints.split(','), Options::default()).unwrap();
    let mut holders = Vec::new();
    for number in 11..16 {
        holders.push((
            number,
            hold_lock(&client, &test.recorder, number, ttl).await,
        ));
    }
    let (old, ..) = test.roles().await;
    let disk = test.cluster.disk(old);
    disk.hang_after(0);
    eventually("a flush hangs", TIMEOUT, async || {
        disk.is_hanging().then_some(())
    })
    .await;
    let hung = Instant::now();
    // Stop the leader until another one is elected. It then resumes, and still considers itself the leader.
    test.cluster.process(old).pause();
    test.grant().await;
    test.cluster.process(old).resume();
    while hung.elapsed() < Duration::from_secs(10) {
        test.grant().await;
        for (number, held) in &holders {
            record_lease_check(&test.recorder, *number, held);
        }
        tokio::time::sleep(ttl / 10).await;
    }
    assert!(test.cluster.disk(old).is_hanging());
    test.cluster.disk(old).resume_flush();
    test.restart_and_check().await;
    for (_, held) in &holders {
        held.check().unwrap();
    }
    verify_history(&mut test.cluster, &test.recorder, &SAFETY_CHECKS).await;
}

/// tikv/pd#3423: a node lost the leadership during a flush of four seconds, while it was taking over, and
/// continued with its state in memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_with_slow_flushes_grants_nothing_in_an_old_term() {
    let mut test = DurabilityTest::start(seeded_rng().fork(7)).await;
    let load = test.start_load();
    for _ in 0..2 {
        let (leader, next, _) = test.roles().await;
        test.cluster
            .disk(next)
            .set_flush_mode(FlushMode::Take(Duration::from_secs(4)));
        // The transfer may fail.
        let _ = test.cluster.client(leader).transfer_leader(next).await;
        for _ in 0..3 {
            test.grant().await;
        }
        test.cluster
            .disk(next)
            .set_flush_mode(FlushMode::Take(Duration::ZERO));
        test.restart_and_check().await;
    }
    load.stop().await;
    test.restart_and_check().await;
    verify_history(&mut test.cluster, &test.recorder, &SAFETY_CHECKS).await;
}
