//! Finds the waiting calls of a frozen process, whose connections stay open.
//!
//! Each of its waiters would block the lock for 2 s. So when a grant expires without any renewal, the node *recalls* the calls
//! that may come from the same process: it ends them with an error that clients retry. A live client repeats its request and
//! keeps its position. The requests of a frozen one are no longer reported, and the leader removes them together.
//!
//! A wrong guess costs one retry. The first guess is narrow, because a queue may have thousands of healthy waiters: it takes
//! the holders with the same [`stem`]. If another stem loses its grant soon afterwards, a whole machine may be gone, or the
//! process gives each hold another name. The node then recalls all calls for the resource.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    time::{Duration, Instant},
};

use fencepost_core::resource::{Holder, ResourceName};
use fencepost_issuer::RequestKey;

use super::timing::{RECALL_AGE_MIN, RECALL_REPORTED_FOR, REPEATED_RECALL_AGE_MIN};
use crate::raft::OpenCall;

/// Expiries that are further apart are taken for separate faults.
const RELATED_WITHIN: Duration = Duration::from_secs(10);

/// The calls that may be recalled, and those that were.
#[derive(Debug, Default)]
pub(super) struct Recalls {
    /// Has only resources with calls.
    by_resource: HashMap<ResourceName, ResourceCalls>,
    /// With the time of the last report of each, in ascending order.
    recalled: VecDeque<(Instant, OpenCall)>,
}

#[derive(Debug, Default)]
struct ResourceCalls {
    by_number: BTreeMap<u64, QueuedCall>,
    last_expiry: Option<(Holder, Instant)>,
}

/// A waiting call whose caller retries.
#[derive(Debug)]
pub(crate) struct Recallable {
    pub(crate) resource: ResourceName,
    pub(crate) holder: Holder,
    /// An earlier attempt has queued its request, so the caller itself has retried.
    pub(crate) is_repeated: bool,
}

/// A call whose request is in the queue.
#[derive(Debug)]
struct QueuedCall {
    request: RequestKey,
    holder: Holder,
    exempt_until: Instant,
}

impl Recalls {
    pub(super) fn add(
        &mut self,
        call: &Recallable,
        request: RequestKey,
        number: u64,
        now: Instant,
    ) {
        let age_min = if call.is_repeated {
            REPEATED_RECALL_AGE_MIN
        } else {
            RECALL_AGE_MIN
        };
        let queued = QueuedCall {
            request,
            holder: call.holder.clone(),
            exempt_until: now + age_min,
        };
        let calls = self.by_resource.entry(call.resource.clone()).or_default();
        calls.by_number.insert(number, queued);
    }

    pub(super) fn remove(&mut self, resource: &ResourceName, number: u64) {
        if let Some(calls) = self.by_resource.get_mut(resource) {
            calls.by_number.remove(&number);
            if calls.by_number.is_empty() {
                self.by_resource.remove(resource);
            }
        }
    }

    /// Returns the requests and numbers of the calls to recall, after a grant of `holder` has expired without a renewal.
    pub(super) fn select(
        &mut self,
        resource: &ResourceName,
        holder: &Holder,
        now: Instant,
    ) -> Vec<(RequestKey, u64)> {
        let Some(calls) = self.by_resource.get_mut(resource) else {
            return Vec::new();
        };
        let suspect = stem(holder);
        let suspects_all = calls
            .last_expiry
            .as_ref()
            .is_some_and(|(earlier, at)| stem(earlier) != suspect && now < *at + RELATED_WITHIN);
        calls.last_expiry = (!suspects_all).then(|| (holder.clone(), now));
        let calls = calls.by_number.iter();
        calls
            .filter(|(_, call)| now >= call.exempt_until)
            .filter(|(_, call)| suspects_all || stem(&call.holder) == suspect)
            .map(|(number, call)| (call.request, *number))
            .collect()
    }

    pub(super) fn keep_reporting(&mut self, call: OpenCall, now: Instant) {
        self.recalled.push_back((now + RECALL_REPORTED_FOR, call));
    }

    /// Adds the recalled calls to a report, and forgets those for which it is the last one.
    pub(super) fn report(&mut self, reports: &mut Vec<OpenCall>, now: Instant) {
        reports.extend(self.recalled.iter().map(|(_, call)| *call));
        self.recalled.retain(|(until, _)| now < *until);
    }

    pub(super) fn last_report_due(&self) -> Option<Instant> {
        self.recalled.front().map(|(until, _)| *until)
    }
}

/// Returns the name without the random end that clients give each hold. By default, this is `user@host:pid`.
fn stem(holder: &Holder) -> &str {
    let name = holder.as_str();
    name.rsplit_once(':').map_or(name, |(stem, _)| stem)
}
