//! The encodings of commands, outcomes, snapshots and the hash chain: golden bytes, round trips and invalid
//! input.
//!
//! Lines may be added to `golden_bytes.txt`, but never changed. A changed line means that two versions cannot
//! form a cluster, or that an existing log is unreadable.

use std::collections::BTreeMap;

use fencepost_core::grant::{GrantStage, LeftHow};
use fencepost_core::limits::{
    COMMAND_BYTES_MAX, EXPIRIES_PER_COMMAND_MAX, RENEWALS_PER_COMMAND_MAX,
    WITHDRAWALS_PER_COMMAND_MAX,
};
use fencepost_issuer::{
    Command, DecodeError, DueLease, Expire, Level, Machine, RaiseLevel, Renew, Renewal, RequestKey,
    Withdraw, Withdrawal, decode_command, encode_command, encode_outcome,
};

use crate::edited_snapshots::records;
use crate::fixture::{Fixture, acquire, machine_with, resource, token, ttl, waiting};
use crate::random_log::{Coverage, Payload, RealMachine, run_random_log};
use crate::samples::{
    commands, commands_before_queues, commands_of_queues, commands_of_register, commands_of_stages,
    outcomes,
};

/// A state after one of each command that existed before queues.
fn fixture_before_queues() -> Fixture {
    let mut fixture = Fixture::with_machine(machine_with(3, 5));
    let members = [(1, fencepost_issuer::InstanceId::new(0x1234))];
    fixture.at.index += 1;
    fixture.replica.apply_members(fixture.at, &members).unwrap();
    fixture.new_term();
    for (_, command) in commands_before_queues() {
        fixture.apply(&command);
        fixture.apply(&Command::Acquire(acquire("printer", "anna", "y")));
        fixture.apply(&Command::Acquire(acquire("printer", "ben", "z")));
    }
    fixture
}

/// The same with queues: a grant from the queue, two waiters, one withdrawn request, a tombstone and a
/// replaced tombstone.
fn fixture_with_queues() -> Fixture {
    let mut fixture = Fixture::with_machine(machine_with(9, 5));
    for (_, command) in commands_before_queues()
        .into_iter()
        .chain(commands_of_queues())
    {
        fixture.apply(&command);
    }
    let first = fixture.grant(acquire("scanner", "anna", "x"));
    for holder in ["ben", "cleo", "dora", "emil"] {
        fixture.acquire(waiting(acquire("scanner", holder, "x")));
    }
    fixture.release(first.value());
    fixture.withdraw(&[acquire("scanner", "cleo", "x").request], 1);
    fixture.withdraw(&[acquire("scanner", "frida", "x").request], 3);
    let mut later = waiting(acquire("jobs/nächtlich", "frida", "z"));
    fixture.withdraw(&[later.request], 3);
    later.attempt = 4;
    fixture.acquire(later);
    fixture
}

/// The same with marks in the guard register, one of which increased twice.
fn fixture_with_marks() -> Fixture {
    let mut fixture = fixture_with_queues();
    for (_, command) in commands_of_register() {
        fixture.apply(&command);
    }
    let last = fixture.machine().last_token().unwrap();
    for (name, token) in [("scanner", last), ("printer", last), ("printer", token(1))] {
        fixture.admit(name, token);
    }
    fixture
}

/// The same at level 1, with a grant in each stage, and a holder that waits behind its own revoked grant.
fn fixture_with_stages() -> Fixture {
    let mut fixture = Fixture::with_machine(machine_with(9, 5));
    let commands: Vec<_> = commands_of_stages()
        .into_iter()
        .map(|(_, command)| command)
        .collect();
    fixture.apply(&commands[0]);
    fixture.grant(acquire("scanner", "anna", "x"));
    for (name, command) in ["a", "b", "c"].into_iter().zip(&commands[1..]) {
        let token = fixture.grant(acquire(name, "anna", "x")).value();
        let mut command = command.clone();
        match &mut command {
            Command::BeginRevocation(revoke) | Command::Revoke(revoke) => {
                (revoke.resource, revoke.token) = (resource(name), token);
            }
            Command::Finish(finish) => finish.renewal.token = token,
            other => panic!("{other:?} names no grant"),
        }
        fixture.apply(&command);
    }
    fixture.acquire(waiting(acquire("a", "anna", "y")));
    fixture
}

#[test]
fn a_snapshot_with_stages_is_read_whole() {
    let bytes = bytes_of(&golden()["snapshot of format 5 with stages"]);
    let machine = Machine::read_snapshot(&bytes[..]).unwrap();
    let stages: Vec<_> = machine.grants().map(|grant| grant.stage).collect();
    assert_eq!(
        stages,
        [
            GrantStage::Working,
            GrantStage::RevocationPending,
            GrantStage::Finished
        ]
    );
    assert_eq!(
        (machine.level(), machine.waiters_len()),
        (Level::GRANT_STAGES, 1)
    );
    assert_eq!(machine.snapshot().concat(), bytes);
}

#[test]
fn a_level_of_a_later_version_is_unknown() {
    let later = Level::new(Level::NEWEST.get() + 1);
    let raise = Command::RaiseLevel(RaiseLevel {
        level: later,
        stamped_at_ms: 1,
    });
    let decoded = decode_command(&encode_command(&raise).unwrap());
    assert!(
        matches!(decoded, Err(DecodeError::Tag { what: "level", .. })),
        "{decoded:?}"
    );
}

#[test]
fn encodings_match_the_golden_bytes() {
    let mut actual = BTreeMap::new();
    for (name, command) in commands().into_iter().chain(commands_of_stages()) {
        actual.insert(
            name.to_owned(),
            hex::encode(encode_command(&command).unwrap()),
        );
    }
    for (name, outcome) in outcomes() {
        actual.insert(name.to_owned(), hex::encode(encode_outcome(&outcome)));
    }
    let empty = machine_with(3, 5);
    actual.insert(
        "chain of an empty state".to_owned(),
        hex::encode(empty.chain()),
    );
    let before = fixture_before_queues();
    actual.insert("chain".to_owned(), hex::encode(before.machine().chain()));
    let with = fixture_with_queues();
    actual.insert(
        "chain with queues".to_owned(),
        hex::encode(with.machine().chain()),
    );
    let marks = fixture_with_marks();
    actual.insert(
        "chain with marks".to_owned(),
        hex::encode(marks.machine().chain()),
    );
    for (name, machine) in [
        ("of an empty state", &empty),
        ("before queues", before.machine()),
        ("with queues", with.machine()),
        ("with marks", marks.machine()),
    ] {
        let bytes = machine.snapshot().concat();
        actual.insert(format!("snapshot of format 4 {name}"), hex::encode(&bytes));
    }
    let stages = fixture_with_stages().machine().snapshot().concat();
    actual.insert(
        "snapshot of format 5 with stages".to_owned(),
        hex::encode(stages),
    );
    let key = acquire("printer", "anna", "id").request;
    actual.insert("request key".to_owned(), hex::encode(key.as_bytes()));
    let mut expected = golden();
    // Older formats are no longer written. Another test reads them.
    expected.retain(|name, _| {
        !(1..=3).any(|old| name.starts_with(&format!("snapshot of format {old}")))
    });
    let actual_text: String = actual
        .iter()
        .map(|(name, bytes)| format!("{name}: {bytes}\n"))
        .collect();
    assert!(actual == expected, "the bytes are now\n{actual_text}");
}

fn golden() -> BTreeMap<String, String> {
    include_str!("golden_bytes.txt")
        .lines()
        .filter_map(|line| line.split_once(": "))
        .map(|(name, bytes)| (name.to_owned(), bytes.to_owned()))
        .collect()
}

fn bytes_of(digits: &str) -> Vec<u8> {
    hex::decode(digits).unwrap()
}

/// Returns the records between head and end. Older formats do not contain the start of a renewed lease, which
/// is the end of a grant's record.
fn body(snapshot: &[u8]) -> Vec<Vec<u8>> {
    const GRANT: u8 = 4;
    let mut records = records(snapshot);
    for grant in records.iter_mut().filter(|record| record[0] == GRANT) {
        grant.truncate(grant.len() - 8);
    }
    records[1..records.len() - 1].to_vec()
}

#[test]
fn snapshots_of_older_formats_are_still_read() {
    let golden = golden();
    for (format, name, chain) in [
        (1, "of an empty state", "chain of an empty state"),
        (1, "before queues", "chain"),
        (2, "of an empty state", "chain of an empty state"),
        (2, "before queues", "chain"),
        (2, "with queues", "chain with queues"),
        (3, "of an empty state", "chain of an empty state"),
        (3, "before queues", "chain"),
        (3, "with queues", "chain with queues"),
        (3, "with marks", "chain with marks"),
    ] {
        let bytes = bytes_of(&golden[&format!("snapshot of format {format} {name}")]);
        let machine = Machine::read_snapshot(&bytes[..]).unwrap();
        assert_eq!(hex::encode(machine.chain()), golden[chain]);
        // Limits that the old format lacks have their current defaults, and `raised_above` may be missing.
        let bounds = machine.bounds();
        assert_eq!(bounds.marks_max, 1_000_000);
        assert_eq!(bounds.grants_bytes_max, 512 << 20);
        assert_eq!(machine.marks_len() > 0, name == "with marks");
        let new = bytes_of(&golden[&format!("snapshot of format 4 {name}")]);
        assert_eq!(body(&machine.snapshot().concat()), body(&new));
    }
}

#[test]
fn commands_survive_a_round_trip() {
    for (name, command) in commands().into_iter().chain(commands_of_stages()) {
        let bytes = encode_command(&command).unwrap();
        assert_eq!(decode_command(&bytes).as_ref(), Ok(&command), "{name}");
        cut_and_lengthened(&bytes, |bytes| decode_command(bytes).is_err());
    }
}

fn cut_and_lengthened(bytes: &[u8], refused: impl Fn(&[u8]) -> bool) {
    for length in 0..bytes.len() {
        assert!(
            refused(&bytes[..length]),
            "{} cut to {length}",
            hex::encode(bytes)
        );
    }
    assert!(refused(&[bytes, &[0]].concat()));
}

#[test]
fn random_commands_survive_a_round_trip() {
    let mut coverage = Coverage::default();
    for seed in 0..40 {
        for entry in run_random_log::<RealMachine>(seed, 300, &mut coverage).unwrap() {
            let Payload::Command(bytes) = entry.payload else {
                continue;
            };
            let command = decode_command(&bytes).unwrap();
            assert_eq!(encode_command(&command).unwrap(), bytes);
        }
    }
}

#[test]
fn unknown_formats_and_tags_are_rejected() {
    for found in [10, 15, 0, 255] {
        let bytes = [&[1, found], &[0; 64][..]].concat();
        assert_eq!(
            decode_command(&bytes),
            Err(DecodeError::Tag {
                what: "command",
                found
            })
        );
    }
    assert_eq!(
        decode_command(&[2, 1]),
        Err(DecodeError::Format { found: 2 })
    );
    assert_eq!(decode_command(&[]), Err(DecodeError::Truncated));
    assert_eq!(
        decode_command(&[1; COMMAND_BYTES_MAX + 1]),
        Err(DecodeError::TooLong)
    );
}

#[test]
fn a_count_that_exceeds_the_rest_is_rejected_before_allocating() {
    // A renew command that announces four billion renewals.
    let bytes = [&[1, 2], &[0; 8][..], &[0xff, 0xff, 0xff, 0xff, 0x0f]].concat();
    assert_eq!(decode_command(&bytes), Err(DecodeError::Truncated));
}

#[test]
fn the_largest_batches_fit_into_one_command() {
    let kept = Renewal {
        token: token(i64::MAX as u64),
        ttl: None,
    };
    let renew = |renewal, count| {
        Command::Renew(Renew {
            renewals: vec![renewal; count],
            stamped_at_ms: u64::MAX,
        })
    };
    encode_command(&renew(kept, RENEWALS_PER_COMMAND_MAX)).unwrap();
    let named = Renewal {
        ttl: Some(ttl(86_400_000)),
        ..kept
    };
    let too_long = encode_command(&renew(named, RENEWALS_PER_COMMAND_MAX)).unwrap_err();
    assert!(too_long.bytes > COMMAND_BYTES_MAX);
    let lease = DueLease {
        token: token(i64::MAX as u64),
        renewals: u64::MAX,
    };
    let leases = vec![lease; EXPIRIES_PER_COMMAND_MAX];
    encode_command(&Command::Expire(Expire {
        leases,
        stamped_at_ms: u64::MAX,
    }))
    .unwrap();
    let withdrawal = Withdrawal {
        request: RequestKey::from_bytes([0xff; 16]),
        attempt: u32::MAX,
    };
    encode_command(&Command::Withdraw(Withdraw {
        withdrawals: vec![withdrawal; WITHDRAWALS_PER_COMMAND_MAX],
        how: LeftHow::Detached,
        stamped_at_ms: u64::MAX,
    }))
    .unwrap();
}
