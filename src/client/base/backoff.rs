//! The delay between two rounds of attempts.
//!
//! A *round* tries each node once, without a delay. The client backs off only when all of them have failed:
//! briefly during an election, which takes less than a second, and longer when the cluster reports overload.
//! Jitter spreads clients that failed at the same moment.

use std::time::Duration;

const FIRST: Duration = Duration::from_millis(10);
/// The longest delay while there is no leader. It limits what the client adds to the duration of a failover.
const NO_LEADER_MAX: Duration = Duration::from_millis(100);
/// The longest delay while the cluster is overloaded and gives no hint, or refuses TLS connections.
const OVERLOADED_MAX: Duration = Duration::from_secs(1);
/// The longest delay that the client accepts from a server.
const HINT_MAX: Duration = Duration::from_secs(5);

/// The first and the longest delay of a watch that a limit has refused.
const WATCH_LIMIT_FIRST: Duration = Duration::from_millis(500);
const WATCH_LIMIT_MAX: Duration = Duration::from_secs(60);

/// The number of failures in a row that an election can explain. With their delays, they take about 1.5 s.
const ELECTION_FAILURES: u32 = 20;

/// The delay before a call that has failed is repeated by a task that never gives up.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Why a client backs off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackoffReason {
    /// There is no leader, or no node answers.
    NoLeader,
    /// No node allows a TLS connection. That lasts until a certificate is replaced.
    TlsRefused,
    /// The cluster is overloaded; with the delay that it asked for.
    Overloaded(Option<Duration>),
}

/// The delay after round `round`, which counts from 0. `fraction` is the jitter: 0 halves the delay, 1 keeps
/// it. The delay that a server asks for is a minimum, so the jitter adds up to half of that.
pub(crate) fn delay(reason: BackoffReason, round: u32, fraction: f64) -> Duration {
    let doubled = FIRST.saturating_mul(1_u32.checked_shl(round.min(20)).unwrap_or(u32::MAX));
    let (longest, hint) = match reason {
        BackoffReason::NoLeader => (NO_LEADER_MAX, None),
        BackoffReason::TlsRefused => (OVERLOADED_MAX, None),
        BackoffReason::Overloaded(hint) => (OVERLOADED_MAX, hint),
    };
    let jitter = fraction.clamp(0.0, 1.0) / 2.0;
    let hint = hint.unwrap_or_default().min(HINT_MAX).mul_f64(1.0 + jitter);
    doubled
        .min(longest)
        .mul_f64(0.5 + jitter)
        .max(hint.min(HINT_MAX))
}

/// The additional delay of a watch after `failures` in a row: none during an election, and then up to a second. Unlike
/// a waiter or a holder, a watch loses nothing if it returns late.
pub(crate) fn outage_delay(failures: u32, fraction: f64) -> Duration {
    match failures.checked_sub(ELECTION_FAILURES) {
        Some(round) => delay(BackoffReason::Overloaded(None), round, fraction),
        None => Duration::ZERO,
    }
}

/// The additional delay of a watch after a round in which a limit has refused it, with `rounds` such rounds before. Room
/// comes only when another watch ends, which may take hours.
pub(crate) fn watch_limit_delay(rounds: u32, fraction: f64) -> Duration {
    let doubled = WATCH_LIMIT_FIRST.saturating_mul(1 << rounds.min(20));
    let jitter = fraction.clamp(0.0, 1.0) / 2.0;
    doubled.min(WATCH_LIMIT_MAX).mul_f64(0.5 + jitter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_their_limit() {
        let full = |round| delay(BackoffReason::NoLeader, round, 1.0);
        assert_eq!(full(0), FIRST);
        assert_eq!(full(1), FIRST * 2);
        assert_eq!(full(10), NO_LEADER_MAX);
        assert_eq!(full(u32::MAX), NO_LEADER_MAX);
        assert_eq!(
            delay(BackoffReason::Overloaded(None), 30, 1.0),
            OVERLOADED_MAX
        );
    }

    #[test]
    fn lasting_failures_are_retried_about_once_a_second() {
        assert_eq!(delay(BackoffReason::TlsRefused, 10, 1.0), OVERLOADED_MAX);
        assert_eq!(outage_delay(ELECTION_FAILURES - 1, 1.0), Duration::ZERO);
        assert_eq!(outage_delay(ELECTION_FAILURES + 10, 1.0), OVERLOADED_MAX);
    }

    #[test]
    fn a_watch_beyond_a_limit_is_retried_about_once_a_minute() {
        assert_eq!(watch_limit_delay(1, 1.0), WATCH_LIMIT_FIRST * 2);
        assert_eq!(watch_limit_delay(u32::MAX, 0.0), WATCH_LIMIT_MAX / 2);
    }

    #[test]
    fn jitter_removes_at_most_half() {
        assert_eq!(delay(BackoffReason::NoLeader, 1, 0.0), FIRST);
        let between = delay(BackoffReason::NoLeader, 1, 0.3);
        assert!(between > FIRST && between < FIRST * 2);
    }

    #[test]
    fn a_hint_lengthens_the_delay_up_to_a_limit() {
        let hint = |ms| BackoffReason::Overloaded(Some(Duration::from_millis(ms)));
        assert_eq!(delay(hint(250), 0, 0.0), Duration::from_millis(250));
        assert_eq!(delay(hint(250), 0, 1.0), Duration::from_millis(375));
        assert_eq!(delay(hint(3_600_000), 0, 1.0), HINT_MAX);
    }
}
