//! The checks of a table that the scripts for token columns and for required fences share.

use super::regclass;
use crate::enforcement::{Enforcement, name::Table, sql_file::sql};

pub(super) fn exists(table: &Table) -> String {
    sql!("exists.sql", table = regclass(table))
}

pub(super) fn heirs(table: &Table, trigger: &str) -> String {
    sql!("heirs.sql", table = regclass(table), trigger = trigger)
}

pub(super) fn lacks_key(plan: &Enforcement) -> String {
    sql!(
        "lacks_key.sql",
        table = regclass(&plan.table),
        key_names = plan.key_names(),
        key_length = plan.key.len(),
    )
}
