//! Kills the writing process repeatedly on the same directory.

use std::time::Duration;

use fencepost_testing::{rng::Rng, scratch};

use crate::{
    acknowledged::AcknowledgedHistory,
    worker::{self, TIMEOUT, Worker},
};

/// Number of kills. `FENCEPOST_TEST_KILLS` overrides it.
const KILLS: u64 = 30;

#[test]
fn nothing_acknowledged_is_lost_by_kill_9_and_no_healthy_directory_is_refused() {
    if let Some((dir, seed)) = worker::role() {
        worker::work(&dir, seed);
    }
    let kills = std::env::var("FENCEPOST_TEST_KILLS").map_or(KILLS, |text| text.parse().unwrap());
    let test = "kill::nothing_acknowledged_is_lost_by_kill_9_and_no_healthy_directory_is_refused";
    let dir = scratch::in_memory();
    let mut history = AcknowledgedHistory::default();
    let mut random = Rng::new(4);
    for kill in 0.. {
        if !history.needs_more_rounds(kill, kills) {
            break;
        }
        let worker = Worker::spawn(worker::command(test, dir.path(), kill));
        assert_eq!(worker.next_line(TIMEOUT).as_deref(), Some("opening"));
        // Kill one process in four while it opens the store, the others while they write.
        let lines = if kill % 4 == 3 {
            0
        } else {
            1 + random.below(60)
        };
        for _ in 0..lines {
            history.record(
                &worker
                    .next_line(TIMEOUT)
                    .expect("the worker exited unexpectedly"),
            );
        }
        let instant = Duration::from_micros(random.below(4_000));
        if let Some(line) = worker.next_line(instant) {
            history.record(&line);
        }
        for line in worker.kill() {
            history.record(&line);
        }
        history.check(dir.path());
    }
    println!("after the kills: {:?}", history.counts);
}
