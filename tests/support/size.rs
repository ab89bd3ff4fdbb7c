//! Tests that repeat seeds, rounds or combinations have two sizes. `FENCEPOST_TEST_FULL=1` selects the full one, as the
//! step `tests_full` of `.ci/run` does.

use std::{
    env::{self, VarError},
    time::UNIX_EPOCH,
};

const FULL: &str = "FENCEPOST_TEST_FULL";

/// Returns the value for the size of this run.
pub fn short_or_full<T>(short: T, full: T) -> T {
    match env::var(FULL).as_deref() {
        Err(VarError::NotPresent) => short,
        Ok("1") => full,
        other => panic!("{FULL} must be 1 or unset, not {other:?}"),
    }
}

/// Reads a number from the environment.
pub fn env_number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    let refuse = |_| panic!("{variable} must be a number, not {text:?}");
    Some(text.parse().unwrap_or_else(refuse))
}

/// Prints and returns the seed in this variable. By default, it is fixed for the short size, and new for the full one.
pub fn seed(variable: &str) -> u64 {
    let new = UNIX_EPOCH.elapsed().unwrap().as_secs();
    let seed = env_number(variable).unwrap_or(short_or_full(1, new));
    println!("{variable}={seed} repeats the random choices");
    seed
}
