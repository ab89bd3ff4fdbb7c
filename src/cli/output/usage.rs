//! What callers use, as JSON and as a share of their limits.

use fencepost::{CallerList, CallerUsage, UsageCounts};
use fencepost_core::grant::Ttl;
use serde::Serialize;

#[derive(Serialize)]
pub(crate) struct CallerListJson<'a> {
    callers: Vec<CallerJson<'a>>,
    others: Option<CountsJson>,
}

#[derive(Serialize)]
struct CallerJson<'a> {
    name: &'a str,
    #[serde(flatten)]
    usage: UsageJson,
}

#[derive(Serialize)]
pub(crate) struct UsageJson {
    #[serde(flatten)]
    counts: CountsJson,
    max_grants: Option<u32>,
    max_waiters: Option<u32>,
    max_ttl_ms: Option<u64>,
}

#[derive(Serialize)]
struct CountsJson {
    grants: u64,
    waiters: u64,
}

impl<'a> CallerListJson<'a> {
    pub(crate) fn new(list: &'a CallerList) -> Self {
        let caller = |usage: &'a CallerUsage| CallerJson {
            name: &usage.name,
            usage: UsageJson::new(usage),
        };
        Self {
            callers: list.callers.iter().map(caller).collect(),
            others: list.others.map(CountsJson::new),
        }
    }
}

impl UsageJson {
    pub(crate) fn new(usage: &CallerUsage) -> Self {
        Self {
            counts: CountsJson::new(usage.counts),
            max_grants: usage.max_grants,
            max_waiters: usage.max_waiters,
            max_ttl_ms: usage.max_ttl.map(Ttl::as_ms),
        }
    }
}

impl CountsJson {
    fn new(counts: UsageCounts) -> Self {
        Self {
            grants: counts.grants,
            waiters: counts.waiters,
        }
    }
}

/// Rounds down, so that 100 means that the limit is reached. A limit of 0 has no share.
pub(crate) fn used_percent(usage: &CallerUsage) -> Option<u64> {
    let percent = |has: u64, max: Option<u32>| has.saturating_mul(100).checked_div(max?.into());
    let (grants, waiters) = (usage.counts.grants, usage.counts.waiters);
    percent(grants + waiters, usage.max_grants).max(percent(waiters, usage.max_waiters))
}
