//! The properties of our parsers, each as a function of bytes. `main.rs` checks them with seeded mutations, and
//! `tests/parsers/fuzz` with libFuzzer.
//!
//! For any input, a parser does not panic and stays within its memory limit. If it accepts the input, the decoded value
//! is encoded and decoded again, and must be the same.
//!
//! A mutation would rarely pass a checksum, so inputs do not contain the real ones. A binary checksum is stored as its
//! XOR with the correct value: zeros mean correct, and the same function converts in both directions. In text, a
//! placeholder stands for the correct checksum.
//!
//! Private parsers are compiled into this crate with `#[path]`, so the product needs no hooks for it.

// The included files have unit tests and links that work only in their own crates.
#![cfg(not(any(test, doc)))]
#![allow(clippy::unwrap_used, reason = "a property fails by panicking")]

mod headers;
mod input;
mod issuer;
mod memory;
mod raft;
mod sequencer;
mod store;

/// A parser with its properties.
pub struct Parser {
    /// The name in messages.
    pub name: &'static str,
    /// Panics if a property does not hold for this input. Returns whether the parser accepted it.
    pub check: fn(&[u8]) -> bool,
    /// Returns inputs that the parser accepts.
    pub samples: fn() -> Vec<Vec<u8>>,
}

/// The targets of the fuzzer by name. Small parsers share the target of a related one.
pub const TARGETS: [(&str, &[Parser]); 7] = [
    ("commands", &[issuer::COMMAND, raft::ENTRY]),
    ("snapshots", &[issuer::SNAPSHOT, raft::SNAPSHOT_HEADER]),
    ("journal", &[store::JOURNAL]),
    ("runs", &[store::RUNS, store::META_RECORD]),
    (
        "identity",
        &[store::IDENTITY, store::WATERMARK, store::COMMIT_TIMES],
    ),
    (
        "sequencer",
        &[
            sequencer::LINE,
            sequencer::ENVELOPE,
            sequencer::STORED_VALUE,
        ],
    ),
    ("headers", &[headers::REQUEST, headers::STALE_RESPONSE]),
];

/// Returns the parsers of the target with this name.
pub fn target(name: &str) -> Option<&'static [Parser]> {
    let found = TARGETS.iter().find(|(known, _)| *known == name);
    found.map(|(_, parsers)| *parsers)
}
