//! An experiment after Martin Kleppmann: a holder is stopped inside its critical section until others have written.
//! Then it resumes and writes too.
//!
//! The nodes, the clients and PostgreSQL are real processes. Each critical section updates a fenced and an unfenced
//! register in the same way, and the test counts the lost updates of both. `docs/guards/testing.md` describes the
//! experiment and its results.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for their timeouts, and fail by panicking"
)]

mod client;
mod number_set;
mod process;
mod protocol;
mod reading;
mod registers;
mod report;
mod settings;
mod stopped_holder;
mod tally;
