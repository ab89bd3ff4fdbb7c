//! The lease clock never ends a lease before the holder's own deadline, also after restarts, and is fast with
//! many leases.

use std::time::{Duration, Instant};

use fencepost_issuer::{
    Command, CommitTimes, DueLease, LeaseClock, LogId, Machine, Renew, Renewal, Replica,
};
use fencepost_testing::rng::Rng;

use crate::fixture::{Fixture, STAMP_MS, acquire, token, ttl};

#[test]
fn a_lease_expires_exactly_after_its_ttl_and_the_margin() {
    let start = Instant::now();
    for ms in [100, 1_000, 30_000, 86_400_000] {
        let mut clock = LeaseClock::new();
        clock.set(token(1), 0, ttl(ms), start);
        let due = start + Duration::from_nanos(ms * 1_002_000);
        assert_eq!(clock.next_deadline(), Some(due));
        assert!(clock.due(due - Duration::from_nanos(1), 9).is_empty());
        assert_eq!(
            clock.due(due, 9),
            [DueLease {
                token: token(1),
                renewals: 0
            }]
        );
        assert_eq!(clock.remaining(token(1), start), Some(due - start));
        assert_eq!(
            clock.remaining(token(1), due + Duration::from_secs(1)),
            Some(Duration::ZERO)
        );
    }
}

#[test]
fn a_holder_with_a_slow_clock_stops_before_its_lease_ends() {
    // The holder counts only 999 ms in one second of the node, so it relies on its lease until TTL / 0.999.
    for ms in [100, 30_000, 86_400_000_u64] {
        let holder_stops_ns = u128::from(ms) * 1_000_000 * 1_000 / 999;
        let mut clock = LeaseClock::new();
        let start = Instant::now();
        clock.set(token(1), 0, ttl(ms), start);
        let due = clock.next_deadline().unwrap() - start;
        assert!(due.as_nanos() > holder_stops_ns);
    }
}

#[test]
fn a_clock_that_steps_back_does_not_panic() {
    let mut fixture = Fixture::new();
    let granted = fixture.grant(acquire("printer", "anna", "a")).value();
    let later = fixture.now;
    fixture.now = later.checked_sub(Duration::from_secs(1)).unwrap();
    fixture.renew(granted);
    assert!(fixture.replica.due(fixture.now, 9).is_empty());
    fixture.restart();
    let remaining = fixture
        .replica
        .clock()
        .remaining(granted, fixture.now)
        .unwrap();
    assert_eq!(remaining, Duration::from_micros(30_060_000));
}

#[test]
fn the_lease_clock_agrees_with_a_list_of_deadlines() {
    for seed in 0..200 {
        let mut rng = Rng::new(seed);
        let mut now = Instant::now();
        let mut clock = LeaseClock::new();
        let mut list: Vec<(Instant, u64, u64)> = Vec::new();
        for step in 0..200 {
            let value = 1 + rng.below(12);
            match rng.below(4) {
                0 => now += Duration::from_millis(rng.below(200)),
                1 => {
                    clock.clear(token(value));
                    list.retain(|lease| lease.1 != value);
                }
                _ => {
                    let ms = 100 + rng.below(300);
                    clock.set(token(value), step, ttl(ms), now);
                    list.retain(|lease| lease.1 != value);
                    list.push((now + Duration::from_nanos(ms * 1_002_000), value, step));
                }
            }
            list.sort();
            let due = list.iter().filter(|lease| lease.0 <= now).take(5);
            let due: Vec<_> = due
                .map(|(_, value, renewals)| DueLease {
                    token: token(*value),
                    renewals: *renewals,
                })
                .collect();
            assert_eq!(clock.due(now, 5), due, "seed {seed}, step {step}");
            assert_eq!(clock.len(), list.len());
            assert_eq!(clock.next_deadline(), list.first().map(|lease| lease.0));
        }
    }
}

#[test]
fn a_hundred_thousand_simultaneous_leases_all_expire() {
    let mut fixture = Fixture::new();
    for number in 0..100_000 {
        fixture.grant(acquire(&format!("r{number}"), "anna", "a"));
    }
    assert_eq!(fixture.replica.clock().len(), 100_000);
    fixture.advance_ms(30_061);
    let mut ended = 0;
    while fixture
        .replica
        .next_deadline()
        .is_some_and(|next| next <= fixture.now)
    {
        ended += fixture.expire_due();
    }
    assert_eq!(ended, 100_000);
    assert_eq!(fixture.machine().grants_len(), 0);
    assert!(fixture.replica.clock().is_empty());
}

#[test]
fn each_renewal_restarts_the_lease() {
    let mut fixture = Fixture::new();
    let granted = fixture.grant(acquire("printer", "anna", "a")).value();
    for number in 1..=3 {
        fixture.advance_ms(10_000);
        let renewals = vec![Renewal {
            token: granted,
            ttl: None,
        }];
        fixture.apply(&Command::Renew(Renew {
            renewals,
            stamped_at_ms: STAMP_MS,
        }));
        let left = fixture
            .replica
            .clock()
            .remaining(granted, fixture.now)
            .unwrap();
        assert_eq!(left, Duration::from_micros(30_060_000));
        let due = fixture.replica.due(fixture.now + left, 1);
        assert_eq!(
            due,
            [DueLease {
                token: granted,
                renewals: number
            }]
        );
    }
}

#[test]
fn an_overdue_lease_restarts_in_full_after_a_snapshot() {
    let mut fixture = Fixture::new();
    let granted = fixture.grant(acquire("printer", "anna", "a")).value();
    fixture.renew(granted);
    fixture.advance_ms(40_000);
    assert_eq!(fixture.replica.due(fixture.now, 9).len(), 1);
    fixture.restart();
    assert!(fixture.replica.due(fixture.now, 9).is_empty());
    fixture.advance_ms(30_060);
    assert_eq!(
        fixture.replica.due(fixture.now, 9),
        [DueLease {
            token: granted,
            renewals: 1
        }]
    );
}

#[test]
fn commit_times_are_never_early_and_late_by_at_most_a_second_and_three_percent() {
    const SECONDS: u64 = 20_000;
    let start = Instant::now();
    let at = |second| start + Duration::from_secs(second);
    let mut times = CommitTimes::default();
    // Entry n is committed just after second n - 1, and recorded at second n.
    for second in 1..=SECONDS {
        assert!(times.note(second, at(second)));
        assert!(
            !times.note(second, at(second)),
            "a repeated record is not added"
        );
    }
    for second in 1..=SECONDS {
        let late = times.started(second, at(SECONDS)) - at(second - 1);
        let age = at(SECONDS) - at(second - 1);
        let allowed = Duration::from_secs(1) + age * 3 / 100;
        assert!(late <= allowed, "{second}: {late:?} of {age:?}");
    }
    let now = at(SECONDS + 7);
    assert_eq!(
        times.started(SECONDS + 1, now),
        now,
        "the commit time is unknown"
    );
    assert!(times.iter().len() <= 512);
}

/// A node that crashes. The log, the snapshot and the commit times are on its disk.
struct CrashingNode {
    fixture: Fixture,
    log: Vec<(LogId, Command)>,
    snapshot: Vec<u8>,
    times: CommitTimes,
}

impl CrashingNode {
    fn new() -> Self {
        let fixture = Fixture::new();
        Self {
            snapshot: fixture.machine().snapshot().concat(),
            fixture,
            log: Vec::new(),
            times: CommitTimes::default(),
        }
    }

    fn apply(&mut self, command: Command) {
        self.fixture.apply(&command);
        self.log.push((self.fixture.at, command));
    }

    fn restart(&mut self) {
        let machine = Machine::read_snapshot(&self.snapshot[..]).unwrap();
        let applied = machine.applied().index;
        let now = self.fixture.now;
        let mut replica = Replica::resumed(machine, self.times.clone(), now);
        for (at, command) in self.log.iter().filter(|(at, _)| at.index > applied) {
            replica.apply(*at, command, now).unwrap();
        }
        self.fixture.replica = replica;
    }
}

/// etcd#17132: each crash of a leader prolonged the leases of holders that were long dead.
#[test]
fn a_lease_ends_on_time_despite_repeated_crashes() {
    for seed in 0..100 {
        let mut rng = Rng::new(seed);
        let mut node = CrashingNode::new();
        let first = acquire("printer", "anna", "a");
        node.apply(Command::Acquire(first));
        let granted = node.fixture.machine().last_token().unwrap();
        let mut due = node.fixture.now + Duration::from_micros(30_060_000);
        let (mut crashes, mut renewals, mut skipped) = (0, 3, false);
        while node.fixture.now < due {
            node.fixture.advance_ms(1_000);
            if renewals > 0 && rng.one_in(5) {
                renewals -= 1;
                let renewal = Renewal {
                    token: granted,
                    ttl: None,
                };
                node.apply(Command::Renew(Renew {
                    renewals: vec![renewal],
                    stamped_at_ms: STAMP_MS,
                }));
                due = node.fixture.now + Duration::from_micros(30_060_000);
            }
            let other = acquire("scanner", "ben", &node.fixture.at.index.to_string());
            node.apply(Command::Acquire(other));
            if rng.one_in(4) {
                node.snapshot = node.fixture.machine().snapshot().concat();
            }
            // A crash may precede the record of this second, but a node that starts writes one.
            let crash = rng.one_in(3);
            skipped = crash && !skipped && rng.one_in(2);
            if !skipped {
                node.times.note(node.fixture.at.index, node.fixture.now);
            }
            if crash {
                crashes += 1;
                node.fixture.advance_ms(500);
                node.restart();
            }
            let left = node
                .fixture
                .replica
                .clock()
                .remaining(granted, node.fixture.now);
            let ends = node.fixture.now + left.unwrap();
            assert!(ends >= due, "seed {seed}: early after {crashes} crashes");
            // The interval between two records, with one missing and a restart in between.
            let late = ends - due;
            assert!(
                late <= Duration::from_millis(2_500),
                "seed {seed}: {late:?} late"
            );
        }
        assert!(crashes >= 3, "seed {seed}: only {crashes} crashes");
        // After a reboot the monotonic clock restarts, and the records are useless.
        node.times = CommitTimes::default();
        node.restart();
        let left = node
            .fixture
            .replica
            .clock()
            .remaining(granted, node.fixture.now);
        assert_eq!(left, Some(Duration::from_micros(30_060_000)));
    }
}
