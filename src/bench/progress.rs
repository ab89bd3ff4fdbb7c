//! Prints the progress of a load on standard error.

use super::super::{console, exit};
use std::fmt;
use std::io::Write;
use std::time::Duration;

pub(super) fn print(message: fmt::Arguments<'_>) {
    // Progress output is optional, so write errors are ignored.
    let _ = writeln!(console::stderr(), "{message}");
}

/// Waits for `work` to finish, and calls `report` every `period`. On Ctrl-C, drops `work` and returns `None`,
/// so that the caller can print the results so far.
///
/// # Errors
///
/// Fails if the process cannot listen for Ctrl-C.
pub(super) async fn with_progress<T>(
    period: Duration,
    work: impl Future<Output = T>,
    mut report: impl FnMut(),
) -> Result<Option<T>, exit::Failure> {
    let mut work = std::pin::pin!(work);
    let mut tick = tokio::time::interval(period);
    tick.tick().await;
    loop {
        tokio::select! {
            done = &mut work => return Ok(Some(done)),
            interrupted = tokio::signal::ctrl_c() => {
                interrupted?;
                return Ok(None);
            }
            _ = tick.tick() => report(),
        }
    }
}
