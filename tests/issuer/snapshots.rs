//! A snapshot restores the whole state or is rejected.

use std::io::Read;

use fencepost_issuer::{AdmitOutcome, Machine, SnapshotError};
use fencepost_testing::{rng::Rng, size::short_or_full};

use crate::edited_snapshots::with_last_token;
use crate::fixture::{Fixture, acquire, machine, machine_with, machine_within, waiting};
use crate::random_log::{Coverage, RealMachine, bounds_of, run_random_log};

/// A state with records of every type.
fn full_state() -> Fixture {
    let mut fixture = Fixture::with_machine(machine_with(14, 20));
    for number in 0..12 {
        let token = fixture
            .grant(acquire(&format!("r{number}"), "anna", "a"))
            .value();
        match number % 4 {
            0 => drop(fixture.release(token)),
            1 => drop(fixture.renew(token)),
            2 => drop(fixture.acquire(acquire(&format!("r{number}"), "ben", "b"))),
            _ => {}
        }
    }
    for (resource, holder) in [("r1", "ben"), ("r1", "cleo"), ("r3", "ben"), ("r5", "ben")] {
        fixture.acquire(waiting(acquire(resource, holder, "waits")));
    }
    // One waiter is withdrawn, one request is withdrawn before it arrives, and one arrives later all the
    // same.
    fixture.withdraw(&[acquire("r1", "ben", "waits").request], 1);
    fixture.withdraw(&[acquire("r6", "dora", "never").request], 3);
    fixture.withdraw(&[acquire("r6", "dora", "later").request], 0);
    fixture.acquire(waiting(acquire("r6", "dora", "later")));
    fixture.advance_ms(60_000);
    // Two leases end in one entry, which leaves a free resource with a queue.
    let due = fixture.replica.due(fixture.now, 20);
    assert!(fixture.expire(due) > 1);
    assert!(!fixture.machine().promotable(9).is_empty());
    // An unclaimed grant.
    fixture.promote("r5");
    // Marks, one of them for a resource without a grant.
    let last = fixture.machine().last_token().unwrap();
    for name in ["r1", "r5", "nowhere"] {
        assert_eq!(fixture.admit(name, last), AdmitOutcome::Admitted);
    }
    fixture
}

#[test]
fn a_truncated_snapshot_is_rejected() {
    let bytes = full_state().machine().snapshot().concat();
    for length in 0..bytes.len() {
        assert!(
            Machine::read_snapshot(&bytes[..length]).is_err(),
            "the first {length} bytes"
        );
    }
    let longer = [&bytes[..], &[0]].concat();
    assert!(Machine::read_snapshot(&longer[..]).is_err());
}

#[test]
fn a_snapshot_with_a_flipped_bit_is_rejected() {
    let bytes = full_state().machine().snapshot().concat();
    for at in 0..bytes.len() {
        for bit in 0..8 {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << bit;
            assert!(
                Machine::read_snapshot(&flipped[..]).is_err(),
                "byte {at}, bit {bit}"
            );
        }
    }
}

#[test]
fn a_rejected_snapshot_leaves_the_state_unchanged() {
    let mut fixture = full_state();
    let before = (fixture.machine().digest(), fixture.replica.clock().len());
    let mut bytes = machine().snapshot().concat();
    bytes[20] ^= 1;
    fixture
        .replica
        .install(&bytes[..], fixture.now)
        .unwrap_err();
    assert_eq!(
        (fixture.machine().digest(), fixture.replica.clock().len()),
        before
    );
}

#[test]
fn a_read_error_differs_from_a_damaged_snapshot() {
    struct FailingReader;
    impl Read for FailingReader {
        fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
            Err(std::io::Error::other("read failed"))
        }
    }
    assert!(matches!(
        Machine::read_snapshot(FailingReader),
        Err(SnapshotError::Io(_))
    ));
    assert!(matches!(
        Machine::read_snapshot(&b""[..]),
        Err(SnapshotError::Decode(_))
    ));
}

#[test]
fn arbitrary_bytes_are_rejected_without_a_panic() {
    let good = full_state().machine().snapshot().concat();
    for seed in 0..short_or_full(2_000, 20_000) {
        let mut rng = Rng::new(seed);
        let mut bytes = if rng.one_in(2) {
            good.clone()
        } else {
            Vec::new()
        };
        for _ in 0..1 + rng.below(20) {
            let at = usize::try_from(rng.below(bytes.len() as u64 + 1)).unwrap();
            bytes.insert(at, rng.next().to_le_bytes()[0]);
        }
        assert!(Machine::read_snapshot(&bytes[..]).is_err(), "seed {seed}");
    }
}

#[test]
fn the_digest_of_a_state_is_that_of_its_snapshot() {
    let mut fixture = full_state();
    let digest = fixture.machine().digest();
    let bytes = fixture.machine().snapshot().concat();
    assert_eq!(bytes[bytes.len() - 32..], digest);
    let restored = Machine::read_snapshot(&bytes[..]).unwrap();
    assert_eq!(restored.digest(), digest);
    fixture.new_term();
    assert_ne!(fixture.machine().digest(), digest);
}

#[test]
fn a_snapshot_keeps_its_state_while_the_machine_changes() {
    let mut fixture = Fixture::new();
    for number in 0..2_000 {
        let token = fixture.grant(acquire(&format!("r{number}"), "emil", "a"));
        if number >= 1_000 {
            fixture.release(token.value());
        }
    }
    let before = fixture.machine().snapshot().concat();
    let mut pieces = Vec::new();
    for (number, piece) in fixture.machine().snapshot().enumerate() {
        pieces.push(piece);
        // Every kind of record changes, also those that were not encoded yet.
        let name = format!("r{}", 999 - number);
        let token = fixture.machine().last_token().unwrap();
        fixture.admit(&name, token);
        fixture.acquire(waiting(acquire(&name, "flora", "waits")));
        let held = fixture.grant(acquire(&name, "emil", "b")).value();
        fixture.renew(held);
        fixture.release(held);
    }
    assert!(pieces.len() > 30);
    assert_eq!(pieces.concat(), before);
}

#[test]
fn a_snapshot_of_many_grants_has_small_pieces() {
    let mut fixture = Fixture::new();
    let tail = "x".repeat(140);
    let (grants, mebibytes) = short_or_full((25_000, 4), (200_000, 32));
    for number in 0..grants {
        let holder = format!("somebody {}", number % 3);
        fixture.grant(acquire(&format!("{number:06}-{tail}"), &holder, "a"));
    }
    let pieces: Vec<_> = fixture.machine().snapshot().collect();
    assert!(pieces.iter().all(|piece| piece.len() < 70_000));
    let bytes = pieces.concat();
    println!("{} MiB in {} pieces", bytes.len() >> 20, pieces.len());
    assert!(bytes.len() > mebibytes << 20);
    let before = fixture.machine().chain();
    let restored = Machine::read_snapshot(&bytes[..]).unwrap();
    assert_eq!(restored.chain(), before);
    assert_eq!(restored.grants_len(), grants);
    assert_eq!(restored.digest(), fixture.machine().digest());
}

#[test]
fn snapshots_of_random_states_are_rejected_after_any_change() {
    let mut coverage = Coverage::default();
    for seed in 0..20 {
        let log = run_random_log::<RealMachine>(seed, 300, &mut coverage).unwrap();
        let mut machine = machine_within(bounds_of(seed));
        for entry in &log {
            crate::against_oracle::replay(seed, &mut machine, entry);
        }
        let bytes = machine.snapshot().concat();
        let mut rng = Rng::new(seed);
        for _ in 0..200 {
            let mut changed = bytes.clone();
            let at = usize::try_from(rng.below(bytes.len() as u64)).unwrap();
            changed[at] = changed[at].wrapping_add(1 + rng.next().to_le_bytes()[0] % 255);
            assert!(
                Machine::read_snapshot(&changed[..]).is_err(),
                "seed {seed}, byte {at}"
            );
        }
    }
}

#[test]
fn an_ended_grant_whose_token_was_never_issued_is_rejected() {
    let mut fixture = Fixture::with_machine(machine());
    let token = fixture.grant(acquire("r", "anna", "a")).value();
    fixture.release(token);
    let snapshot = fixture.machine().snapshot().concat();
    let read = |last| Machine::read_snapshot(&with_last_token(&snapshot, last)[..]);
    assert!(read(token.get()).is_ok());
    let error = read(token.get() - 1).unwrap_err();
    assert!(error.to_string().contains("never issued"), "{error}");
}
