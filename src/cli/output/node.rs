//! The output of a process that runs nodes. A reader that stalls must not keep it from running or from exiting.

use std::{
    io::{self, Write as _},
    sync::mpsc,
    thread,
    time::Duration,
};

use fencepost_server::node::{NodeError, NodeErrorKind};
use fencepost_server::telemetry::flush_log;

use super::exit::{self, Failure};

/// How long the process waits for a reader.
const READER_TIMEOUT: Duration = Duration::from_secs(1);

/// Prints a line on standard output. If the reader stalls, the line appears when it continues.
pub(crate) fn print(text: &str) -> io::Result<()> {
    let line = format!("{text}\n");
    let write = move || io::stdout().write_all(line.as_bytes());
    write_on_thread(write)?.unwrap_or(Ok(()))
}

/// Writes the rest of the log, and then the failure. Returns a result that has nothing left to print.
pub(crate) fn finish(result: exit::CommandResult) -> exit::CommandResult {
    flush_log(2 * READER_TIMEOUT);
    result.map_err(|failure| {
        let (silent, copy) = (Failure::silent(failure.code()), failure.clone());
        match write_on_thread(move || exit::report(Err(copy))) {
            Ok(_) => silent,
            // Without a thread, `main` prints it.
            Err(_) => failure,
        }
    })
}

/// Maps the error of a node to an exit code. `docs/repairing-a-cluster.md` has the same table.
pub(crate) fn node_failure(error: &NodeError) -> Failure {
    let code = match error.kind() {
        NodeErrorKind::Configuration => exit::CONFIGURATION,
        NodeErrorKind::Identity => exit::IDENTITY,
        NodeErrorKind::StorageDamaged => exit::STORAGE_DAMAGED,
        NodeErrorKind::DiskFull => exit::DISK_FULL,
        NodeErrorKind::RaftFatal => exit::RAFT_FATAL,
        NodeErrorKind::AddressInUse => exit::ADDRESS_IN_USE,
        NodeErrorKind::Unexpected => exit::UNEXPECTED,
    };
    match error {
        NodeError::Config(errors) => errors.0.iter().fold(
            Failure::new(code, "the configuration is not valid"),
            |failure, error| failure.hint(error),
        ),
        error => Failure::new(code, error),
    }
}

/// Returns the result of `write`, or `None` if it still runs after [`READER_TIMEOUT`].
fn write_on_thread<T: Send + 'static>(
    write: impl FnOnce() -> T + Send + 'static,
) -> io::Result<Option<T>> {
    let (sender, result) = mpsc::channel();
    thread::Builder::new().spawn(move || sender.send(write()))?;
    Ok(result.recv_timeout(READER_TIMEOUT).ok())
}
