//! The optional limits of a caller in the access file. `api::admission::quotas` enforces them.

use fencepost_core::grant::Ttl;
use toml::Value;

/// `None` leaves only the limit of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CallerLimits {
    /// Waiters count too, because the state machine grants to a waiter without another check.
    pub(crate) max_grants: Option<u32>,
    pub(crate) max_waiters: Option<u32>,
    pub(crate) max_ttl: Option<Ttl>,
}

pub(super) fn parse_count(key: &str, value: Option<&Value>) -> Result<Option<u32>, String> {
    let parse = |value: &Value| {
        let count = value.as_integer().and_then(|count| count.try_into().ok());
        count.ok_or_else(|| {
            format!(
                "{key} must be a whole number from 0 to {}, without quotes: omit the key for no limit",
                u32::MAX
            )
        })
    };
    value.map(parse).transpose()
}

pub(super) fn parse_ttl(key: &str, value: Option<&Value>) -> Result<Option<Ttl>, String> {
    let parse = |value: &Value| {
        let duration = value.as_str().map(humantime::parse_duration);
        let ttl = duration.and_then(|duration| Ttl::try_from(duration.ok()?).ok());
        ttl.ok_or_else(|| {
            format!(
                "{key} must be a duration from 100ms to 24h, with a unit and in quotes, such as \"10m\""
            )
        })
    };
    value.map(parse).transpose()
}
