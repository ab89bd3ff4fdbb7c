//! The options of a hold that say how long it lasts: its TTL, its minimum and its maximum.

use std::time::Duration;

use fencepost_core::grant::Ttl;
use fencepost_core::limits::TTL_MS_MIN;

use crate::base::error::Error;

/// A maximum hold lowers the default TTL to this at most. With less, a slow grant could expire before it arrives.
const DEFAULT_TTL_MIN: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct HoldLimits {
    /// `None` for the default.
    pub(crate) ttl: Option<Ttl>,
    pub(crate) at_least: Option<Ttl>,
    pub(crate) at_most: Option<Duration>,
    pub(crate) keep_after_failure: bool,
    pub(crate) release_on_mark_failed: bool,
    /// The library runs the work as a closure, and so sees a failure by itself.
    pub(crate) sees_result: bool,
}

impl HoldLimits {
    pub(crate) fn validate(self, operation: &'static str) -> Result<(), Error> {
        const NO_MINIMUM: &str = "it needs a minimum hold, so also set at_least";
        let least_ms = self.at_least.map_or(TTL_MS_MIN, Ttl::as_ms);
        if let Some(at_most) = self.at_most
            && at_most < Duration::from_millis(least_ms)
        {
            let limit = format!(
                "it is {} ms, but must be {TTL_MS_MIN} ms or more, and not below at_least",
                at_most.as_millis()
            );
            return Err(Error::invalid(operation, "at_most", limit));
        }
        let options = (self.keep_after_failure, self.release_on_mark_failed);
        let (field, limit) = match (self.at_least, options) {
            (_, (true, true)) => (
                "release_on_mark_failed",
                "it contradicts keep_after_failure, so set only one of them",
            ),
            (None, (true, _)) => ("keep_after_failure", NO_MINIMUM),
            (None, (_, true)) => ("release_on_mark_failed", NO_MINIMUM),
            (Some(_), (false, false)) if !self.sees_result => (
                "at_least",
                "an awaited hold cannot see that its work has failed, so a retry would be skipped. Pass the work to \
                 `run` as a closure. Or add `release_on_mark_failed` and call `mark_failed` after a failure, or add \
                 `keep_after_failure`",
            ),
            _ => return Ok(()),
        };
        Err(Error::invalid(operation, field, limit.to_owned()))
    }

    /// The TTL to request. After a crash, the lock must stay for the minimum, and should not stay much longer than the
    /// maximum.
    pub(crate) fn lease(self) -> Ttl {
        let lowered = |at_most: Duration| {
            let ms = u64::try_from(at_most.max(DEFAULT_TTL_MIN).as_millis()).ok()?;
            Some(Ttl::from_ms(ms).ok()?.min(Ttl::default()))
        };
        let ttl = self.ttl.or_else(|| lowered(self.at_most?));
        let ttl = ttl.unwrap_or_default();
        self.at_least.map_or(ttl, |at_least| at_least.max(ttl))
    }
}
