//! The number of grants and waiting requests of each holder, and of each caller.
//!
//! The holders of a caller are those whose names begin with `CALLER/`. All counts follow from the grants and waiters, so
//! they are neither in snapshots nor in the hash.

use std::collections::BTreeMap;
use std::ops::Bound;

use fencepost_core::resource::Holder;

/// From this number of holders on, a prefix has stored totals. Smaller ones are added up on demand, because without
/// access control each holder may have another prefix.
const STORED_FROM_HOLDERS: u32 = 32;

/// Totals stay until a prefix has fewer holders than this. So they take at most 7 bytes for each grant.
const STORED_HOLDERS_MIN: u32 = STORED_FROM_HOLDERS / 2;

/// What the holders of one caller have.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallerCounts {
    /// Live grants.
    pub grants: u32,
    /// Requests that wait in a queue.
    pub waiters: u32,
}

/// Counts grants and waiting requests together, because granting a waiter must never exceed the limit. A
/// holder with neither has no entry.
#[derive(Debug, Default)]
pub(super) struct HolderUsage {
    by_name: BTreeMap<Holder, Usage>,
    /// The keys end in `/`.
    by_prefix: BTreeMap<Box<str>, PrefixUsage>,
}

#[derive(Debug, Default, Clone, Copy)]
struct Usage {
    /// Grants and waiting requests.
    total: u32,
    waiters: u32,
}

impl Usage {
    const GRANT: Self = Self {
        total: 1,
        waiters: 0,
    };
    const WAITER: Self = Self {
        total: 1,
        waiters: 1,
    };

    fn add(&mut self, more: Self) {
        self.total = self.total.saturating_add(more.total);
        self.waiters = self.waiters.saturating_add(more.waiters);
    }

    fn subtract(&mut self, less: Self) {
        self.total = self.total.saturating_sub(less.total);
        self.waiters = self.waiters.saturating_sub(less.waiters);
    }
}

#[derive(Debug, Default, Clone, Copy)]
struct PrefixUsage {
    holders: u32,
    sum: Usage,
}

/// Returns the name up to and including its first `/`.
fn prefix(holder: &Holder) -> Option<&str> {
    let name = holder.as_str();
    name.get(..=name.find('/')?)
}

impl HolderUsage {
    pub(super) fn of_caller(&self, caller: &str) -> CallerCounts {
        let prefix = format!("{caller}/");
        let stored = self.by_prefix.get(prefix.as_str()).copied();
        let Usage { total, waiters } = stored.unwrap_or_else(|| self.add_up(&prefix)).sum;
        let grants = total.saturating_sub(waiters);
        CallerCounts { grants, waiters }
    }

    /// For a prefix without stored totals, which has few holders.
    fn add_up(&self, prefix: &str) -> PrefixUsage {
        let from_prefix = (Bound::Included(prefix), Bound::Unbounded);
        let holders = self.by_name.range::<str, _>(from_prefix);
        let own = holders.take_while(|(name, _)| name.as_str().starts_with(prefix));
        let mut totals = PrefixUsage::default();
        for (_, usage) in own.take(STORED_FROM_HOLDERS as usize) {
            totals.holders += 1;
            totals.sum.add(*usage);
        }
        totals
    }

    pub(super) fn total(&self, holder: &Holder) -> u32 {
        self.usage(holder).total
    }

    pub(super) fn waiters(&self, holder: &Holder) -> u32 {
        self.usage(holder).waiters
    }

    fn usage(&self, holder: &Holder) -> Usage {
        self.by_name.get(holder).copied().unwrap_or_default()
    }

    /// Counts a grant. Returns the holder's name with shared text, so that a thousand grants of one holder
    /// store it once.
    #[must_use]
    pub(super) fn add_grant(&mut self, holder: &Holder) -> Holder {
        self.add(holder, Usage::GRANT)
    }

    pub(super) fn remove_grant(&mut self, holder: &Holder) {
        self.remove(holder, Usage::GRANT);
    }

    /// Counts a waiting request and returns the shared name as [`HolderUsage::add_grant`] does.
    #[must_use]
    pub(super) fn add_waiter(&mut self, holder: &Holder) -> Holder {
        self.add(holder, Usage::WAITER)
    }

    pub(super) fn remove_waiter(&mut self, holder: &Holder) {
        self.remove(holder, Usage::WAITER);
    }

    fn add(&mut self, holder: &Holder, more: Usage) -> Holder {
        let entry = self.by_name.entry(holder.clone());
        // For a known holder, this is the stored name.
        let shared = entry.key().clone();
        let usage = entry.or_default();
        let is_new = usage.total == 0;
        usage.add(more);
        let Some(prefix) = prefix(holder) else {
            return shared;
        };
        if let Some(totals) = self.by_prefix.get_mut(prefix) {
            totals.holders = totals.holders.saturating_add(is_new.into());
            totals.sum.add(more);
        } else if is_new {
            let totals = self.add_up(prefix);
            if totals.holders >= STORED_FROM_HOLDERS {
                self.by_prefix.insert(prefix.into(), totals);
            }
        }
        shared
    }

    fn remove(&mut self, holder: &Holder, less: Usage) {
        let Some(usage) = self.by_name.get_mut(holder) else {
            return;
        };
        usage.subtract(less);
        let is_gone = usage.total == 0;
        if is_gone {
            self.by_name.remove(holder);
        }
        if let Some(prefix) = prefix(holder)
            && let Some(totals) = self.by_prefix.get_mut(prefix)
        {
            totals.holders = totals.holders.saturating_sub(is_gone.into());
            totals.sum.subtract(less);
            if totals.holders < STORED_HOLDERS_MIN {
                self.by_prefix.remove(prefix);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_without_grants_and_waiters_has_no_entry() {
        let mut holders = HolderUsage::default();
        let (anna, again) = (Holder::new("anna").unwrap(), Holder::new("anna").unwrap());
        let shared = holders.add_grant(&anna);
        let second = holders.add_grant(&again);
        assert!(std::ptr::eq(shared.as_str(), second.as_str()));
        assert_eq!(holders.total(&anna), 2);
        let _ = holders.add_waiter(&anna);
        assert_eq!((holders.total(&anna), holders.waiters(&anna)), (3, 1));
        holders.remove_waiter(&anna);
        holders.remove_grant(&anna);
        assert_eq!((holders.total(&again), holders.waiters(&anna)), (1, 0));
        holders.remove_grant(&anna);
        holders.remove_grant(&anna);
        assert_eq!(holders.total(&anna), 0);
        assert!(holders.by_name.is_empty());
    }

    #[test]
    fn only_prefixes_with_many_holders_take_memory() {
        let mut holders = HolderUsage::default();
        let name = |prefix: u32, number: u32| Holder::new(format!("{prefix}/{number}")).unwrap();
        for number in 0..100 {
            let _ = holders.add_grant(&name(number + 1, 0));
            let _ = holders.add_grant(&name(0, number));
        }
        assert!(holders.by_prefix.len() == 1 && holders.by_prefix.contains_key("0/"));
        for number in STORED_HOLDERS_MIN - 1..100 {
            holders.remove_grant(&name(0, number));
        }
        assert!(holders.by_prefix.is_empty());
    }
}
