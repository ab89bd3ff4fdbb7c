//! Formats points in time, always in UTC.

use std::time::{Duration, SystemTime};

use time::OffsetDateTime;

/// The end of the year 9999, after which formatting a time fails.
const UNIX_MS_MAX: u64 = 253_402_300_799_999;

/// Formats milliseconds since 1970 as `2026-03-01T02:00:00.000Z`.
pub(crate) fn utc(unix_ms: u64) -> String {
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms.min(UNIX_MS_MAX));
    humantime::format_rfc3339_millis(time).to_string()
}

/// Formats the day as `2026-03-01`.
pub(crate) fn date(time: OffsetDateTime) -> String {
    format!(
        "{}-{:02}-{:02}",
        time.year(),
        u8::from(time.month()),
        time.day()
    )
}
