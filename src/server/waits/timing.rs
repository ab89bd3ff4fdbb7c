//! The times that decide whether a waiter keeps its position. The compiler checks their relations.
//!
//! The clients depend on these times. They probe the node of a waiting call, and must leave a silent one before
//! [`DETACHED_AFTER`] has passed (§probe of `clients/SPECIFICATION.md`):
//!
//! | client | pause before a probe | timeout of the probe |
//! |---|---|---|
//! | Go, Java, Python, TypeScript | 500 ms | 500 ms |
//! | Rust, also for its pings | 500 ms | 1 s |

use std::time::Duration;

use fencepost_core::limits::UNCLAIMED_LEASE_MS;

/// A waiter is removed from its queue if no node has reported it for this long.
pub(super) const DETACHED_AFTER: Duration = Duration::from_secs(2);

/// How often a node reports its open calls to the leader.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_millis(400);

/// The delay after a failed report. Retries of callers cause reports at most this often.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How long the leader may leave reports unacknowledged before a node ends its calls. Their callers have the other half
/// to retry at another node.
pub(super) const UNACKNOWLEDGED_MAX: Duration = DETACHED_AFTER.checked_div(2).unwrap();

/// How long a waiting call still expects the leader's response after its node has stopped reporting it. The report
/// may have failed before this leader was elected.
pub(crate) const UNACKNOWLEDGED_RESPONSE_TIMEOUT: Duration = Duration::from_millis(250);

/// How long a caller may take to repeat its request after its call has ended.
const CALLER_RETRY_TIME: Duration = Duration::from_millis(500);

/// From the last acknowledged report until the caller has returned.
pub(super) const RETURN_TIME: Duration = UNACKNOWLEDGED_MAX.saturating_add(CALLER_RETRY_TIME);

/// A recalled caller keeps its position through a pause of this length.
const RECALL_PAUSE_MAX: Duration = Duration::from_secs(3);

/// How long a recalled call is still reported.
pub(super) const RECALL_REPORTED_FOR: Duration = RECALL_PAUSE_MAX
    .saturating_add(CALLER_RETRY_TIME)
    .saturating_sub(DETACHED_AFTER);

/// A younger call is not recalled: it shows that its process runs. Without this limit, very short leases could keep all
/// callers retrying. The clients know this time (§request).
pub(super) const RECALL_AGE_MIN: Duration = Duration::from_secs(1);

/// The same for a call that repeats its request with a higher attempt.
pub(super) const REPEATED_RECALL_AGE_MIN: Duration = Duration::from_secs(5);

const _: () = {
    let detached_after = DETACHED_AFTER.as_millis();
    let (interval, retry_delay) = (REPORT_INTERVAL.as_millis(), RETRY_DELAY.as_millis());
    // If a node crashes just before a report, its callers still have the promised 1.5 s to reconnect.
    assert!(detached_after - interval - retry_delay >= 1_500);
    // A node repeats a failed report several times before it ends its calls.
    assert!(interval + 3 * retry_delay < UNACKNOWLEDGED_MAX.as_millis());
    // A caller returns in time even if its call has first waited for the leader's response.
    assert!(RETURN_TIME.as_millis() + UNACKNOWLEDGED_RESPONSE_TIMEOUT.as_millis() < detached_after);

    // A frozen process abandons two more grants after the first recall. Its waiters leave before it gets a fourth.
    let two_grants = 2 * UNCLAIMED_LEASE_MS as u128;
    assert!(RECALL_REPORTED_FOR.as_millis() + detached_after < two_grants);
    // A live process with hundreds of waiters could not repeat them all after each of those grants.
    assert!(REPEATED_RECALL_AGE_MIN.as_millis() > two_grants);
};
