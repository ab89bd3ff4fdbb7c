//! The maximum hold, `--at-most`: an end of the lease that no renewal moves.

use std::time::Duration;

use fencepost::{BootClock, BootInstant, Clock as _};
use fencepost_core::{grant::Ttl, limits::TTL_MS_MIN};

use crate::text::duration;

/// The same limit as in the client libraries.
const LONGEST: Duration = Duration::from_hours(365 * 24);

/// With a shorter TTL, a busy machine or a failover would often cost the lock.
const DEFAULT_TTL_MIN: Duration = Duration::from_secs(2);

pub(super) fn parse(text: &str) -> Result<Duration, String> {
    match duration::parse(text) {
        Ok(time) if (Duration::from_millis(TTL_MS_MIN)..=LONGEST).contains(&time) => Ok(time),
        Err(malformed) if !text.starts_with('-') => Err(malformed),
        _ => Err("the maximum hold must be between 100ms and 365days".to_owned()),
    }
}

/// The TTL without `--ttl`. A crashed holder should not keep the lock longer than a live one may.
pub(super) fn default_ttl(at_most: Option<Duration>) -> Ttl {
    let ttl = at_most.and_then(|at_most| Ttl::try_from(at_most.max(DEFAULT_TTL_MIN)).ok());
    ttl.unwrap_or_default().min(Ttl::default())
}

/// The maximum of a hold that has begun.
#[derive(Debug, Clone, Copy)]
pub(super) struct Maximum {
    at_most: Duration,
    pub(super) end: BootInstant,
}

impl Maximum {
    /// Without `at_most`, the end never comes.
    pub(super) fn new(held_since: BootInstant, at_most: Option<Duration>) -> Self {
        let at_most = at_most.unwrap_or(Duration::MAX);
        let end = held_since.plus(at_most);
        Self { at_most, end }
    }

    pub(super) fn is_set(self) -> bool {
        self.at_most != Duration::MAX
    }

    pub(super) fn is_reached(self) -> bool {
        BootClock.now() >= self.end
    }

    /// Explains why the command was ended.
    pub(super) fn reason(self, resources: &str) -> String {
        let at_most = duration::exact(self.at_most);
        format!("the hold of {resources} has reached its maximum of {at_most} (--at-most)")
    }
}
