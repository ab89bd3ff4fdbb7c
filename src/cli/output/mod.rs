//! What a command shows: its result, its failure and its exit code.
//!
//! A result goes to standard output, as text or as JSON ([`OutputFormat`]). Progress, warnings and failures go to
//! standard error as text. Write both through [`console`], which escapes control characters in text from other
//! machines. A command does not print its failure: it returns an [`exit::Failure`].
//!
//! [`table`] aligns columns, [`stage`] describes revoked and finished grants, and [`json`] and [`usage`] have the objects
//! that several commands print. `node` is for the commands that run nodes. Scripts depend on exit codes and JSON fields, so
//! never remove one or change its meaning.

pub(crate) mod console;
#[cfg_attr(
    not(feature = "node"),
    allow(dead_code, reason = "some exit codes are those of nodes")
)]
pub(crate) mod exit;
pub(crate) mod json;
#[cfg(feature = "node")]
pub(crate) mod node;
pub(crate) mod stage;
pub(crate) mod table;
pub(crate) mod unoptimized;
pub(crate) mod usage;

/// The format of standard output. Errors go to standard error as text in both formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum OutputFormat {
    /// Text and tables
    Human,
    /// JSON, one object per line; tokens are strings, because JavaScript numbers are exact only up to 2^53
    Json,
}
