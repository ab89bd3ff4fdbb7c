//! The scripts for MySQL and MariaDB.

mod checks;
pub(super) mod fence;
mod token_column;

use token_column::{TRIGGERS, signal, signal_stale};
pub(super) use token_column::{apply, undo};
