//! The warning of a program that was built without optimization, as for the demo and the tutorial.

use super::console;

/// `None` in an optimized build. `debug_assertions` cannot decide that, because the profile `quick` turns them off.
pub(crate) fn warning() -> Option<&'static str> {
    (env!("OPT_LEVEL") == "0").then_some(
        "this program is not optimized, and needs about ten times the CPU time for a lock. For production and \
         benchmarks, install it with `cargo install --locked --path .`, or build a package with `deploy/package`",
    )
}

/// Prints the warning on standard error. A failure to print it must not change the exit code.
pub(crate) fn warn() {
    let _ = console::warn(warning().map(str::to_owned));
}
