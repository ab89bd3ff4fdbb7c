//! Checks the properties of the parsers with seeded mutations of valid samples.
#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

use std::panic::catch_unwind;

use fencepost_parsers::{TARGETS, target};
use fencepost_testing::rng::Rng;

fn below(rng: &mut Rng, end: usize) -> usize {
    usize::try_from(rng.below(end as u64)).unwrap()
}

/// Replaces a few bytes: by a random or extreme number, by nothing, or by a part of a sample.
fn mutate(bytes: &mut Vec<u8>, samples: &[Vec<u8>], rng: &mut Rng) {
    // The structure of a long sample is mostly at its beginning.
    let end = *rng.pick(&[bytes.len(), bytes.len().min(64)]);
    let at = below(rng, end + 1);
    let length = *rng.pick(&[1, 2, 4, 8, 40]);
    let (removed, inserted) = match rng.below(8) {
        0 | 1 => (1, vec![rng.byte()]),
        2 => (1, vec![*rng.pick(b"\x01\x02\x03\r\n %:09")]),
        3 => (length, vec![*rng.pick(&[0, 0xff]); length]),
        4 => (0, vec![*rng.pick(b"\0\xff\r\n %9"); length]),
        5 => (*rng.pick(&[length, bytes.len()]), Vec::new()),
        _ => {
            let other = rng.pick(samples);
            let part = other[below(rng, other.len())..].iter().take(length);
            (*rng.pick(&[0, length]), part.copied().collect())
        }
    };
    bytes.splice(at..bytes.len().min(at + removed), inserted);
}

fn check(name: &str, seeds: u64) {
    for parser in target(name).unwrap() {
        let (name, samples) = (parser.name, (parser.samples)());
        for (number, sample) in samples.iter().enumerate() {
            assert!((parser.check)(sample), "{name}: sample {number} is refused");
        }
        let mut accepted = 0;
        for seed in 0..seeds {
            let mut rng = Rng::new(seed);
            let mut input = rng.pick(&samples).clone();
            for _ in 0..=rng.below(3) {
                mutate(&mut input, &samples, &mut rng);
            }
            let Ok(is_accepted) = catch_unwind(|| (parser.check)(&input)) else {
                panic!("{name}, seed {seed}: b\"{}\"", input.escape_ascii());
            };
            accepted += u64::from(is_accepted && !samples.contains(&input));
        }
        println!("{name}: {accepted} of {seeds} mutations accepted");
        // With few accepted inputs, the mutations do not get behind the checksums.
        assert!((seeds / 200..seeds).contains(&accepted), "{name}");
    }
}

#[test]
fn mutated_commands_keep_the_properties() {
    check("commands", 15_000);
}

#[test]
fn mutated_snapshots_keep_the_properties() {
    check("snapshots", 5_000);
}

#[test]
fn mutated_journals_keep_the_properties() {
    check("journal", 500);
}

#[test]
fn mutated_log_runs_keep_the_properties() {
    check("runs", 5_000);
}

#[test]
fn mutated_identities_keep_the_properties() {
    check("identity", 4_000);
}

#[test]
fn mutated_sequencers_keep_the_properties() {
    check("sequencer", 5_000);
}

#[test]
fn mutated_headers_keep_the_properties() {
    check("headers", 5_000);
}

#[test]
fn ci_fuzzes_every_target() {
    let names = TARGETS.map(|(name, _)| name).join(" ");
    let line = format!("readonly fuzz_targets=\"{names}\"");
    assert!(
        include_str!("../../.ci/steps/faults.sh").contains(&line),
        "{line}"
    );
}
