//! Waits for a condition, with a timeout.

use std::time::{Duration, Instant};

/// The timeout of everything that has no time limit to test. It only ends tests that hang.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Repeats `check` until it returns a value. Panics with `what` after `within`.
pub async fn eventually<T>(
    what: &str,
    within: Duration,
    mut check: impl AsyncFnMut() -> Option<T>,
) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = check().await {
            return value;
        }
        tokio::time::sleep(next_pause(what, started, within)).await;
    }
}

/// Waits until a condition holds. Panics with `what` after [`TIMEOUT`].
pub async fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    while !holds() {
        tokio::time::sleep(next_pause(what, started, TIMEOUT)).await;
    }
}

/// Like [`wait_until`], but blocks the thread.
pub fn block_until(what: &str, holds: impl FnMut() -> bool) {
    block_within(what, TIMEOUT, holds);
}

/// Like [`block_until`], with another timeout.
pub fn block_within(what: &str, within: Duration, mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    while !holds() {
        std::thread::sleep(next_pause(what, started, within));
    }
}

/// The pause grows, so that a short wait ends promptly and a long one leaves the CPU to other tests.
fn next_pause(what: &str, started: Instant, within: Duration) -> Duration {
    let waited = started.elapsed();
    assert!(waited < within, "timed out after {within:?}: {what}");
    (waited / 10).clamp(Duration::from_millis(1), Duration::from_millis(25))
}
