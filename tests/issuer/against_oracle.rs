//! Random commands: every outcome, event and view matches the oracle. The state is the same whether its log
//! was applied directly, replayed from its encoding, or continued from a snapshot.

use fencepost_issuer::{Machine, decode_command};
use fencepost_testing::{
    rng::Rng,
    size::{env_number, short_or_full},
};

use crate::{
    fixture::machine_within,
    random_log::{
        Coverage, Entry, Payload, RealMachine, SEEDS_WITHOUT_BYTE_LIMITS, bounds_of,
        run_random_log, through_snapshot,
    },
};

/// `FENCEPOST_SEED` runs one seed, `FENCEPOST_SEEDS` the given number of them.
pub(crate) fn seeds(usual: u64) -> std::ops::Range<u64> {
    match env_number("FENCEPOST_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..env_number("FENCEPOST_SEEDS").unwrap_or(usual),
    }
}

/// What the random commands must cause, each at least 500 times at the full size.
const EXPECTED: [&str; 49] = [
    "outcome granted",
    "outcome held",
    "outcome ended",
    "outcome too_old",
    "outcome parameters_differ",
    "outcome too_many_grants",
    "outcome too_many_bytes",
    "outcome released",
    "outcome unknown",
    "outcome revoked",
    "outcome other_resource",
    "outcome queued",
    "outcome left",
    "outcome too_many_waiters",
    "outcome too_many_grants_of_holder",
    "promotion granted",
    "promotion nothing",
    "withdrawal left",
    "withdrawal granted",
    "withdrawal ended",
    "withdrawal refused",
    "withdrawal marked",
    "withdrawal stale",
    "withdrawal unknown",
    "admission admitted",
    "admission stale",
    "admission ahead",
    "admission too_many_marks",
    "admission too_many_bytes",
    "event admitted",
    "event queued",
    "event left",
    "outcome raised",
    "outcome beyond_clock",
    "renewal renewed",
    "renewal ended",
    "renewal unknown",
    "event granted",
    "event renewed",
    "event released",
    "event expired",
    "event revoked",
    "event superseded",
    "event floor_raised",
    "outcome pending",
    "outcome level_too_low",
    "last renewal renewed",
    "last renewal ended",
    "event revocation_pending",
];

#[test]
fn random_commands_match_the_oracle_also_after_snapshots_and_replays() {
    let seeds = seeds(SEEDS_WITHOUT_BYTE_LIMITS + 150);
    // Steps reach the seeds with byte limits, too. Seeds from the environment all run.
    let is_usual = seeds == (0..SEEDS_WITHOUT_BYTE_LIMITS + 150);
    let step = if is_usual { short_or_full(7, 1) } else { 1 };
    println!(
        "seeds {seeds:?} in steps of {step}, 500 entries each; FENCEPOST_SEED=n runs one of them"
    );
    let mut coverage = Coverage::default();
    for seed in seeds.clone().step_by(step) {
        let log = run_random_log::<RealMachine>(seed, 500, &mut coverage)
            .unwrap_or_else(|what| panic!("{what}"));
        check_replays(seed, &log);
    }
    println!(
        "{} commands, {} snapshots",
        coverage.commands, coverage.reloads
    );
    coverage
        .counts
        .iter()
        .for_each(|(name, times)| println!("{times:>8} {name}"));
    if seeds.end - seeds.start < SEEDS_WITHOUT_BYTE_LIMITS + 150 {
        return;
    }
    // The run must have been thorough.
    assert!(
        coverage.commands >= short_or_full(40_000, 300_000),
        "only {} commands",
        coverage.commands
    );
    for name in EXPECTED {
        let times = coverage.counts.get(name).copied().unwrap_or_default();
        assert!(
            times >= short_or_full(25, 500),
            "{name}: only {times} times"
        );
    }
}

/// Replays a log from its encoding: from the start, and from a snapshot at a random position.
fn check_replays(seed: u64, log: &[Entry]) {
    let cut = usize::try_from(Rng::new(seed ^ 0xcafe).below(log.len() as u64)).unwrap();
    let mut whole = machine_within(bounds_of(seed));
    let mut from_cut = None;
    for (place, entry) in log.iter().enumerate() {
        replay(seed, &mut whole, entry);
        if let Some(machine) = &mut from_cut {
            replay(seed, machine, entry);
        }
        if place == cut {
            from_cut = Some(through_snapshot(&whole));
        }
    }
    let from_cut = from_cut.unwrap();
    assert_eq!(
        whole.digest(),
        from_cut.digest(),
        "seed {seed}, cut after entry {cut}"
    );
}

pub(crate) fn replay(seed: u64, machine: &mut Machine, entry: &Entry) {
    let applied = match &entry.payload {
        Payload::Blank => {
            machine.apply_blank(entry.at).unwrap();
            None
        }
        Payload::Members(members) => {
            machine.apply_members(entry.at, members).unwrap();
            None
        }
        Payload::Command(bytes) => Some(
            machine
                .apply(entry.at, &decode_command(bytes).unwrap())
                .unwrap(),
        ),
    };
    assert_eq!(applied, entry.applied, "seed {seed}, entry {}", entry.at);
    assert_eq!(
        machine.chain(),
        entry.chain,
        "seed {seed}, entry {}",
        entry.at
    );
}
