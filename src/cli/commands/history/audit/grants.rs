//! Collects the grants of a resource from events that arrive in any order, and any number of times.

use std::collections::BTreeMap;

use fencepost_core::grant::{EndedHow, Revocation};
use fencepost_core::resource::Holder;

use crate::commands::history::Query;
use crate::commands::history::report::{Ending, PastGrant};
use crate::commands::history::time::Time;

/// How many grants are kept of which no line shows that they started before the end of the period.
const LATER_MAX: usize = 1_000;

/// What a line says about a grant.
pub(super) enum GrantFact {
    Granted,
    /// It was renewed, or is in a snapshot.
    Held,
    RevocationPending(Revocation),
    Ended(EndedHow, Revocation),
}

struct SeenGrant {
    holder: Holder,
    granted: Option<Time>,
    /// The start of the earliest run of lines that mentions it. If no line grants it, it is older than this.
    granted_before_ms: u64,
    end: Option<(Time, EndedHow)>,
    /// Set once a line shows that it is revoked.
    revocation: Option<Revocation>,
}

pub(super) struct Grants<'a> {
    query: &'a Query,
    /// The newest grants that started before the end of the period. One more than the limit shows that there are more.
    started: BTreeMap<u64, SeenGrant>,
    /// The oldest grants that follow them. Their lines may be late or repeated, and must not displace the others.
    later: BTreeMap<u64, SeenGrant>,
    /// The highest token that was dropped from `later` without a time after the period.
    dropped_undated: u64,
    /// A token that was seen with two holders.
    reused_token: Option<u64>,
}

/// The grants of the period.
pub(super) struct Selection {
    /// The oldest first.
    pub(super) grants: Vec<PastGrant>,
    /// The limit has cut off older grants.
    pub(super) more: bool,
    /// Newer grants of unknown times were dropped, and may belong to the period.
    pub(super) more_undated: bool,
}

impl<'a> Grants<'a> {
    pub(super) fn new(query: &'a Query) -> Self {
        Self {
            query,
            started: BTreeMap::new(),
            later: BTreeMap::new(),
            dropped_undated: 0,
            reused_token: None,
        }
    }

    /// `run_ms` is the start of the consecutive lines that contain this event.
    pub(super) fn add(
        &mut self,
        token: u64,
        holder: Holder,
        fact: GrantFact,
        time: Time,
        run_ms: u64,
    ) {
        let known = self.started.get(&token).or_else(|| self.later.get(&token));
        if known.is_some_and(|known| known.holder != holder) {
            self.reused_token = Some(token);
        }
        let granted = matches!(fact, GrantFact::Granted).then_some(time);
        let (end, revocation) = match fact {
            GrantFact::Granted | GrantFact::Held => (None, None),
            GrantFact::RevocationPending(revocation) => (None, Some(revocation)),
            GrantFact::Ended(how, revocation) => (
                Some((time, how)),
                (how == EndedHow::Revoked).then_some(revocation),
            ),
        };
        let seen = SeenGrant {
            holder,
            granted,
            granted_before_ms: run_ms,
            end,
            revocation,
        };
        let until_ms = *self.query.period.end();
        if time.latest() <= until_ms || token <= self.newest_started() {
            // Lower tokens were granted earlier, whatever their lines say.
            while let Some(older) = self
                .later
                .first_entry()
                .filter(|older| *older.key() <= token)
            {
                let (token, seen) = older.remove_entry();
                merge(&mut self.started, token, seen);
            }
            merge(&mut self.started, token, seen);
            while self.started.len() > self.query.limit + 1 {
                self.started.pop_first();
            }
        } else {
            merge(&mut self.later, token, seen);
            if self.later.len() > LATER_MAX
                && let Some((token, seen)) = self.later.pop_last()
                && !seen.starts_after(until_ms)
                && !seen.ends_after(until_ms)
            {
                self.dropped_undated = self.dropped_undated.max(token);
            }
        }
    }

    /// Returns a token that belongs to two grants. Clusters of the first release all start with the same tokens.
    pub(super) fn reused_token(&self) -> Option<u64> {
        self.reused_token
    }

    pub(super) fn finish(mut self) -> Selection {
        let last_token = self.last_token_of_period();
        let more_undated = last_token.is_none() && self.dropped_undated > self.newest_started();
        self.started.append(&mut self.later);
        let since_ms = *self.query.period.start();
        let mut grants = Vec::new();
        let mut next_start = None;
        for (token, seen) in self.started.into_iter().rev() {
            let grant = seen.into_past_grant(token, next_start);
            next_start = Some(grant.from.latest());
            if last_token.is_none_or(|last| token <= last)
                && grant.to.is_none_or(|to| to.latest() >= since_ms)
            {
                grants.push(grant);
            }
        }
        let more = grants.len() > self.query.limit;
        grants.truncate(self.query.limit);
        grants.reverse();
        Selection {
            grants,
            more,
            more_undated,
        }
    }

    fn newest_started(&self) -> u64 {
        self.started.last_key_value().map_or(0, |(token, _)| *token)
    }

    /// Returns a token above which all grants started after the period, if a line shows one.
    fn last_token_of_period(&self) -> Option<u64> {
        let until_ms = *self.query.period.end();
        if let Some((token, seen)) = self.started.last_key_value()
            && seen.ends_after(until_ms)
        {
            return Some(*token);
        }
        self.later
            .iter()
            .find_map(|(token, seen)| match seen.starts_after(until_ms) {
                true => Some(token - 1),
                false => seen.ends_after(until_ms).then_some(*token),
            })
    }
}

fn merge(grants: &mut BTreeMap<u64, SeenGrant>, token: u64, new: SeenGrant) {
    let Some(known) = grants.get_mut(&token) else {
        grants.insert(token, new);
        return;
    };
    let granted = known.granted.into_iter().chain(new.granted);
    known.granted = granted.reduce(Time::best);
    known.granted_before_ms = known.granted_before_ms.min(new.granted_before_ms);
    // In a cluster at its memory limit, only the first event of a revocation has the reason and the operator.
    if known
        .revocation
        .as_ref()
        .is_none_or(|it| *it == Revocation::default())
    {
        known.revocation = new.revocation.or(known.revocation.take());
    }
    match (&mut known.end, new.end) {
        (Some((time, ..)), Some((other, ..))) => *time = time.best(other),
        (None, end) => known.end = end,
        (Some(_), None) => {}
    }
}

impl SeenGrant {
    fn starts_after(&self, ms: u64) -> bool {
        self.granted.is_some_and(|time| time.is_after(ms))
    }

    fn ends_after(&self, ms: u64) -> bool {
        self.end
            .as_ref()
            .is_some_and(|(time, ..)| time.is_after(ms))
    }

    /// `next_start_ms` is the latest time at which the next grant can have started.
    fn into_past_grant(self, token: u64, next_start_ms: Option<u64>) -> PastGrant {
        let (to, how) = match self.end {
            Some((time, how)) => (Some(time), Ending::Ended(how)),
            None => (next_start_ms.map(Time::Before), Ending::Unknown),
        };
        let revocation_pending = to.is_none() && self.revocation.is_some();
        let Revocation { reason, operator } = self.revocation.unwrap_or_default();
        PastGrant {
            holder: self.holder.to_string(),
            token: token.to_string(),
            from: self.granted.unwrap_or(Time::Before(self.granted_before_ms)),
            to,
            how,
            revocation_pending,
            reason: reason.map(|reason| reason.to_string()),
            operator: operator.map(|name| name.to_string()),
        }
    }
}
