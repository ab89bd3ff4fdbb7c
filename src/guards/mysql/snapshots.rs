//! Detects whether a server can refuse old snapshots itself.
//!
//! With `innodb_snapshot_isolation`, MariaDB fails a statement that locks or writes a row which changed since
//! the transaction's snapshot, with error 1020, and rolls the transaction back. The setting was added within
//! several release series, and at first did not detect changes made while the transaction waited for the row.
//! Only releases known to check again after the wait are trusted. MySQL has no such setting.

use sqlx::MySqlConnection;

use crate::sql::{Driver as _, SqlError, Statement};

use super::error_number;

/// The prefix that enables the check for one statement, regardless of the session's setting.
pub(super) const WITH_SNAPSHOT_ISOLATION: &str =
    "SET STATEMENT innodb_snapshot_isolation = ON FOR ";

/// The setting that the server must have.
const SETTING: &str = "innodb_snapshot_isolation";

/// The first release of each series that checks again after a wait (MDEV-36639), and opens a snapshot at
/// SERIALIZABLE before it takes a lock (MDEV-36330). Later series have both.
const FIRST_FIXED: [(u32, u32, u32); 4] = [(10, 11, 14), (11, 4, 8), (11, 8, 3), (12, 1, 1)];

/// ER_CHECKREAD: the row has changed since the snapshot.
const ER_CHECKREAD: u16 = 1020;

/// Queries the server's version, and whether it has the setting.
pub(super) async fn is_supported(connection: &mut MySqlConnection) -> Result<bool, SqlError> {
    let sql = format!("SHOW VARIABLES WHERE Variable_name IN ('version', '{SETTING}')");
    let rows = sqlx::MySql::query(connection, Statement::new(sql)).await?;
    let value = |name: &str| {
        let mut rows = rows.iter();
        let row = rows.find(|row| {
            row.first()
                .is_some_and(|cell| cell.as_deref() == Some(name))
        })?;
        row.get(1)?.as_deref()
    };
    Ok(value(SETTING).is_some() && value("version").is_some_and(is_fixed_release))
}

/// Parses a version such as `10.11.14-MariaDB-0+deb12u2`. MySQL's versions have no such suffix.
fn is_fixed_release(version: &str) -> bool {
    let Some((numbers, _)) = version.split_once("-MariaDB") else {
        return false;
    };
    let mut numbers = numbers.split('.').map(str::parse);
    let (Some(Ok(major)), Some(Ok(minor)), Some(Ok(patch))) =
        (numbers.next(), numbers.next(), numbers.next())
    else {
        return false;
    };
    let [.., newest] = FIRST_FIXED;
    let same = |first: &&(u32, u32, u32)| (first.0, first.1) == (major, minor);
    match FIRST_FIXED.iter().find(same) {
        Some(first) => patch >= first.2,
        None => (major, minor) > (newest.0, newest.1),
    }
}

/// Replaces the error of a refused snapshot by `old` and returns any other as it is.
pub(super) fn map_snapshot_error(error: SqlError, old: SqlError) -> SqlError {
    match error_number(&error) {
        Some(ER_CHECKREAD) => old,
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::is_fixed_release;

    #[test]
    fn only_releases_that_check_again_after_a_wait_are_trusted() {
        for known in [
            "10.11.14-MariaDB-0+deb12u2",
            "10.11.19-MariaDB-0+deb12u1-log",
            "11.4.8-MariaDB",
            "11.8.3-MariaDB-ubu2404",
            "12.1.1-MariaDB",
            "12.2.2-MariaDB",
            "13.0.1-MariaDB",
        ] {
            assert!(is_fixed_release(known), "{known}");
        }
        for unknown in [
            "8.0.36",
            "8.4.3-commercial",
            "9.1.0",
            "12.3.4",
            "5.5.5-MariaDB",
            "10.6.23-MariaDB",
            "10.11.13-MariaDB",
            "11.3.9-MariaDB",
            "11.4.7-MariaDB",
            "11.8.2-MariaDB",
            "12.0.2-MariaDB",
            "12.1-MariaDB",
            "-MariaDB",
            "",
        ] {
            assert!(!is_fixed_release(unknown), "{unknown}");
        }
    }
}
