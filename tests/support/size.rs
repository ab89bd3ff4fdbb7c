//! Tests that repeat seeds, rounds or combinations have two sizes. `FENCEPOST_TEST_FULL=1` selects the full one, as the
//! step `tests_full` of `.ci/run` does.

use std::env::{self, VarError};

const FULL: &str = "FENCEPOST_TEST_FULL";

/// Returns the value for the size of this run.
pub fn short_or_full<T>(short: T, full: T) -> T {
    match env::var(FULL).as_deref() {
        Err(VarError::NotPresent) => short,
        Ok("1") => full,
        other => panic!("{FULL} must be 1 or unset, not {other:?}"),
    }
}
