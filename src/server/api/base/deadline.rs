//! Deadlines of calls: the caller's timeout, within this node's limits.

use std::time::{Duration, Instant};

use tonic::metadata::MetadataMap;

/// The timeout of calls for which the caller sets none.
const DEFAULT: Duration = Duration::from_secs(10);

/// The longest that a call may take, not counting its wait in a queue.
const MAX: Duration = Duration::from_secs(60);

/// The node responds at most this long before the caller's deadline, so that the response arrives in time.
const RESPONSE_RESERVE_MAX: Duration = Duration::from_millis(50);

pub(in crate::api) fn grpc_timeout(metadata: &MetadataMap) -> Option<Duration> {
    let value = metadata.get("grpc-timeout")?;
    parse(value.to_str().ok()?)
}

/// A call may wait in a queue for `wait`, in addition to the limits here.
pub(in crate::api) fn for_call(timeout: Option<Duration>, wait: Duration, now: Instant) -> Instant {
    let remaining = timeout.unwrap_or(wait.saturating_add(DEFAULT));
    with_reserve(remaining.min(wait.saturating_add(MAX)), now)
}

pub(in crate::api) fn for_forwarded_call(remaining: Duration, now: Instant) -> Instant {
    with_reserve(remaining.min(MAX), now)
}

fn with_reserve(remaining: Duration, now: Instant) -> Instant {
    now + remaining.saturating_sub((remaining / 10).min(RESPONSE_RESERVE_MAX))
}

/// Parses up to eight digits and a unit, as gRPC over HTTP/2 defines them.
fn parse(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let count = digits.parse::<u64>().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(count * 3_600)),
        "M" => Some(Duration::from_secs(count * 60)),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    #[test]
    fn timeouts_are_read_as_grpc_writes_them() {
        assert_eq!(parse("100m"), Some(Duration::from_millis(100)));
        assert_eq!(parse("2S"), Some(Duration::from_secs(2)));
        assert_eq!(
            parse("99999999H"),
            Some(Duration::from_secs(99_999_999 * 3_600))
        );
        for odd in ["", "S", "1", "123456789S", "-1S", "1 S", "1s", "é", "1é"] {
            assert_eq!(parse(odd), None, "{odd:?}");
        }
    }

    #[test]
    fn an_answer_comes_before_the_caller_stops_listening() {
        let now = clock::now();
        let remaining = |ms| for_forwarded_call(Duration::from_millis(ms), now) - now;
        assert_eq!(remaining(100), Duration::from_millis(90));
        assert_eq!(remaining(10_000), Duration::from_millis(9_950));
        assert_eq!(remaining(u64::MAX), Duration::from_millis(59_950));
        assert_eq!(remaining(0), Duration::ZERO);
    }

    #[test]
    fn a_wait_extends_the_default_and_the_maximum() {
        let now = clock::now();
        let minute = Duration::from_secs(60);
        let ms = |timeout, wait| (for_call(timeout, wait, now) - now).as_millis();
        assert_eq!(ms(None, Duration::ZERO), 9_950);
        assert_eq!(ms(None, minute), 69_950);
        assert_eq!(ms(Some(minute), 2 * minute), 59_950);
        assert_eq!(ms(Some(Duration::MAX), minute), 119_950);
        assert_eq!(ms(Some(Duration::MAX), Duration::ZERO), 59_950);
    }
}
