//! Collects the grants of a resource from events that arrive in any order, and any number of times.

use std::collections::BTreeMap;

use fencepost_core::grant::EndedHow;
use fencepost_core::resource::{Holder, RevokeReason};

use super::line::EventJson;
use crate::history::Query;
use crate::history::report::{Ending, PastGrant};
use crate::history::time::Time;

/// What a line says about a grant.
pub(super) enum GrantFact {
    Granted,
    /// It was renewed, or is in a snapshot.
    Held,
    Ended(EndedHow, Option<String>),
}

struct SeenGrant {
    holder: Holder,
    granted: Option<Time>,
    /// The start of the earliest run of lines that mentions it. If no line grants it, it is older than this.
    granted_before_ms: u64,
    end: Option<(Time, EndedHow, Option<RevokeReason>)>,
}

pub(super) struct Grants<'a> {
    query: &'a Query,
    /// The newest grants with an event that is not after the period. One more than the limit shows that there are more.
    by_token: BTreeMap<u64, SeenGrant>,
    /// The oldest grant with an event after the period. No later one can have started within the period.
    first_later: BTreeMap<u64, SeenGrant>,
}

impl<'a> Grants<'a> {
    pub(super) fn new(query: &'a Query) -> Self {
        Self {
            query,
            by_token: BTreeMap::new(),
            first_later: BTreeMap::new(),
        }
    }

    /// `run_ms` is the start of the consecutive lines that contain this event.
    pub(super) fn add(&mut self, event: &EventJson, fact: GrantFact, time: Time, run_ms: u64) {
        let (Ok(token), Ok(holder)) = (event.token.parse(), Holder::new(event.holder.as_str()))
        else {
            return;
        };
        let seen = SeenGrant {
            holder,
            granted: matches!(fact, GrantFact::Granted).then_some(time),
            granted_before_ms: run_ms,
            end: match fact {
                GrantFact::Ended(how, reason) => {
                    let reason = reason.and_then(|text| RevokeReason::new(text).ok());
                    Some((time, how, reason))
                }
                GrantFact::Granted | GrantFact::Held => None,
            },
        };
        if time.is_after(*self.query.period.end()) {
            merge(&mut self.first_later, token, seen);
            if self.first_later.len() > 1 {
                self.first_later.pop_last();
            }
        } else {
            merge(&mut self.by_token, token, seen);
            if self.by_token.len() > self.query.limit + 1 {
                self.by_token.pop_first();
            }
        }
    }

    /// Returns the grants of the period, the oldest first, and whether the limit has cut off older ones.
    pub(super) fn finish(mut self) -> (Vec<PastGrant>, bool) {
        if let Some((token, seen)) = self.first_later.pop_first() {
            merge(&mut self.by_token, token, seen);
        }
        let period = &self.query.period;
        let mut grants = Vec::new();
        let mut next_start = None;
        for (token, seen) in self.by_token.into_iter().rev() {
            let grant = seen.into_past_grant(token, next_start);
            next_start = Some(grant.from.latest());
            if grant.from.is_after(*period.end()) {
                // So are all newer ones, whatever their lines say.
                grants.clear();
            } else if grant.to.is_none_or(|to| to.latest() >= *period.start()) {
                grants.push(grant);
            }
        }
        let more = grants.len() > self.query.limit;
        grants.truncate(self.query.limit);
        grants.reverse();
        (grants, more)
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
    match (&mut known.end, new.end) {
        (Some((time, ..)), Some((other, ..))) => *time = time.best(other),
        (None, end) => known.end = end,
        (Some(_), None) => {}
    }
}

impl SeenGrant {
    /// `next_start_ms` is the latest time at which the next grant can have started.
    fn into_past_grant(self, token: u64, next_start_ms: Option<u64>) -> PastGrant {
        let (to, how, reason) = match self.end {
            Some((time, how, reason)) => (Some(time), Ending::Ended(how), reason),
            None => (next_start_ms.map(Time::Before), Ending::Unknown, None),
        };
        PastGrant {
            holder: self.holder.to_string(),
            token: token.to_string(),
            from: self.granted.unwrap_or(Time::Before(self.granted_before_ms)),
            to,
            how,
            reason: reason.map(|reason| reason.to_string()),
        }
    }
}
