//! The guard register, and the effect of a restore on its marks.

use fencepost_core::limits::FLOOR_MAX;
use fencepost_issuer::{AdmitCheck, AdmitOutcome, Machine, SnapshotError};

use crate::edited_snapshots::{restored_to, with_token_floor};
use crate::fixture::{Fixture, acquire, machine_with, resource, token};

#[test]
fn no_token_is_admitted_after_a_higher_one() {
    let mut fixture = Fixture::new();
    let tokens: Vec<_> = (0..6)
        .map(|n| fixture.grant(acquire("printer", "anna", &n.to_string())))
        .map(|granted| granted.value())
        .collect();
    let mut highest = None;
    for place in [2, 0, 2, 4, 1, 3, 5, 4, 5] {
        let admitted = fixture.admit("printer", tokens[place]) == AdmitOutcome::Admitted;
        assert_eq!(admitted, highest.is_none_or(|highest| place >= highest));
        highest = highest.max(Some(place));
        assert_eq!(
            fixture.machine().high_water(&resource("printer")),
            highest.map(|highest| tokens[highest])
        );
        fixture.restart();
    }
}

#[test]
fn a_token_up_to_the_mark_changes_only_the_log_position() {
    let mut fixture = Fixture::new();
    let older = fixture.grant(acquire("printer", "anna", "a")).value();
    let newer = fixture.grant(acquire("printer", "anna", "b")).value();
    fixture.admit("printer", newer);
    let check = |fixture: &Fixture, token| {
        let machine = fixture.machine();
        machine.check_admit(&resource("printer"), token, false)
    };
    assert_eq!(check(&fixture, newer), AdmitCheck::Equal);
    assert_eq!(
        check(&fixture, older),
        AdmitCheck::Stale { required: newer }
    );
    for token in [newer, older] {
        let before = fixture.machine().snapshot().concat();
        fixture.admit("printer", token);
        // The head contains the log position and the hash chain. No other record changed.
        let after = fixture.machine().snapshot().concat();
        let records = |bytes: &[u8]| crate::edited_snapshots::records(bytes)[1..].to_vec();
        let (mut before, mut after) = (records(&before), records(&after));
        before.pop();
        after.pop();
        assert_eq!(before, after);
    }
}

/// The register of a cluster that lost its disks must not admit the tokens that this cluster had issued.
#[test]
fn a_new_cluster_refuses_all_tokens_below_its_first_floor() {
    let mut fixture = Fixture::new();
    let (first_floor, clock) = (5_000_000, 9_000_000);
    fixture.raise_floor(first_floor, clock);
    let required = token(first_floor + 1);
    for old in [token(1), token(70_000), token(first_floor)] {
        let stale = AdmitOutcome::Stale { required };
        assert_eq!(fixture.admit("printer", old), stale);
    }
    assert_eq!(fixture.machine().high_water(&resource("printer")), None);
    let first = fixture.grant(acquire("printer", "anna", "a")).value();
    assert!(first >= required);
    assert_eq!(fixture.admit("printer", first), AdmitOutcome::Admitted);

    // Later raises concern only new tokens.
    fixture.raise_floor(8_000_000, clock);
    fixture.restart();
    assert_eq!(fixture.admit("scanner", first), AdmitOutcome::Admitted);
    let old = fixture.admit("door", token(70_000));
    assert_eq!(old, AdmitOutcome::Stale { required });
}

#[test]
fn the_lowest_mark_survives_a_snapshot() {
    let mut fixture = Fixture::new();
    let old = fixture.grant(acquire("printer", "anna", "a")).value();
    fixture.admit("printer", old);
    // After the backup, the scanner admitted this token.
    let lost = token(70_000);
    let restored = restored_to(fixture.machine(), 5_000_000);
    let machine = Machine::read_snapshot(&restored[..]).unwrap();
    assert_eq!(
        machine.snapshot().concat(),
        restored,
        "the floor of the marks survives"
    );
    let mut fixture = Fixture::with_machine(machine);
    fixture.new_term();
    let required = token(5_000_001);
    for (name, token) in [("printer", old), ("scanner", lost), ("scanner", old)] {
        assert_eq!(fixture.admit(name, token), AdmitOutcome::Stale { required });
    }
    assert!(fixture.machine().accounts_for(lost));
    let new = fixture.grant(acquire("scanner", "ben", "b")).value();
    assert!(new >= required);
    assert_eq!(fixture.admit("scanner", new), AdmitOutcome::Admitted);
    assert_eq!(
        fixture.machine().high_water(&resource("scanner")),
        Some(new),
        "a mark rises above the floor of all marks"
    );
}

#[test]
fn a_snapshot_whose_marks_exceed_all_later_tokens_is_rejected() {
    let mut fixture = Fixture::new();
    fixture.grant(acquire("printer", "anna", "a"));
    let mut restored = restored_to(fixture.machine(), 5_000_000);
    Machine::read_snapshot(&restored[..]).unwrap();
    // The tokens keep their old floor.
    restored = with_token_floor(&restored, 0);
    assert!(matches!(
        Machine::read_snapshot(&restored[..]),
        Err(SnapshotError::Inconsistent { .. })
    ));
}

#[test]
fn a_snapshot_with_a_floor_above_the_limit_is_rejected() {
    let mut fixture = Fixture::new();
    fixture.grant(acquire("printer", "anna", "a"));
    let highest = restored_to(fixture.machine(), FLOOR_MAX);
    Machine::read_snapshot(&highest[..]).unwrap();
    for snapshot in [
        with_token_floor(&highest, FLOOR_MAX + 1),
        restored_to(fixture.machine(), FLOOR_MAX + 1),
        restored_to(fixture.machine(), u64::MAX),
    ] {
        let read = Machine::read_snapshot(&snapshot[..]);
        assert!(matches!(read, Err(SnapshotError::Inconsistent { .. })));
    }
}

#[test]
fn a_full_register_survives_snapshots() {
    let mut machine = machine_with(3, 5).bounds();
    machine.marks_max = 500;
    let mut fixture = Fixture::with_machine(crate::fixture::machine_within(machine));
    let token = fixture.grant(acquire("printer", "anna", "a")).value();
    for number in 0..500 {
        let name = format!("device {number}");
        assert_eq!(fixture.admit_once(&name, token), AdmitOutcome::Admitted);
    }
    fixture.restart();
    assert_eq!(fixture.machine().marks_len(), 500);
    let limit = 500;
    let full = AdmitOutcome::TooManyMarks { limit };
    assert_eq!(fixture.admit("one more", token), full);
    let required = fencepost_core::token::TokenValue::new(token.get() + 1).unwrap();
    for number in 0..500 {
        let name = format!("device {number}");
        assert_eq!(
            fixture.admit_once(&name, token),
            AdmitOutcome::Stale { required }
        );
    }
}
