//! The scripts for PostgreSQL.

mod checks;
pub(super) mod fence;
mod token_column;

use token_column::{
    KEEP, STALE_REFUSAL, UPDATE, create_function, dollar_quoted, raise, raise_stale, regclass,
    stale_message,
};
pub(super) use token_column::{apply, undo};
