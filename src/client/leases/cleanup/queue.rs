//! The queue of releases and withdrawals that their callers cannot repeat. It does no I/O, and callers pass the current
//! time.
//!
//! A request stays here until a node answers it, or until its grant would have expired anyway. Otherwise, an outage of
//! seconds could block a resource for a TTL of hours. While the cluster does not answer, only one request is retried.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use fencepost_core::resource::ResourceName;
use tokio::sync::oneshot;

use crate::base::backoff::RETRY_DELAY;
use crate::base::clock::BootInstant;
use crate::base::error::Error;
use crate::base::log::Log;
use crate::base::outcome::{ReleaseOutcome, Renewal};
use crate::base::request::Withdrawal;

/// The maximum number of concurrent calls, as many as a stream carries.
const RUNNING_MAX: usize = 256;

/// The maximum number of failed requests, a few MiB.
const FAILED_MAX: usize = 10_000;

/// The maximum number of withdrawals that were not tried yet: more than a cluster has waiters. Callers can cancel faster
/// than a slow cluster answers. Releases need no such limit, because each needs a grant first.
const WITHDRAWALS_MAX: usize = 100_000;

/// How long a program that ends, or a hold that has failed, waits for cleanup that does not succeed.
pub(crate) const BRIEF_WAIT: Duration = Duration::from_secs(2);

pub(crate) type JobId = u64;

/// The outcome of a release. A withdrawal has none.
pub(crate) type CleanupResult = Result<Option<ReleaseOutcome>, Error>;

#[derive(Clone)]
pub(crate) enum Request {
    Release(Renewal),
    /// Also releases the grant, if there is one.
    Withdraw(Withdrawal),
}

impl Request {
    fn resource(&self) -> &ResourceName {
        match self {
            Self::Release(grant) => &grant.resource,
            Self::Withdraw(withdrawal) => &withdrawal.resource,
        }
    }
}

pub(crate) struct Job {
    pub(crate) request: Request,
    /// How long the resource can stay locked if the request never arrives.
    pub(crate) lifetime: Duration,
    /// How long to wait before the first call.
    pub(crate) delay: Duration,
    /// The timeout of the first call, if it is not that of the client.
    pub(crate) timeout: Option<Duration>,
    /// Receives the result of the first call.
    pub(crate) caller: Option<oneshot::Sender<CleanupResult>>,
}

impl Job {
    pub(crate) fn new(request: Request, lifetime: Duration) -> Self {
        Self {
            request,
            lifetime,
            delay: Duration::ZERO,
            timeout: None,
            caller: None,
        }
    }

    pub(crate) fn give_up(&self, reason: &'static str, error: Option<&Error>) -> Warning {
        Warning::GivenUp {
            resource: self.request.resource().clone(),
            reason,
            error: error.map(Error::to_string),
        }
    }
}

/// A call to make now.
pub(crate) struct Call {
    pub(crate) id: JobId,
    pub(crate) request: Request,
    pub(crate) delay: Duration,
    /// Zero if the cluster has not answered for as long as a caller may wait.
    pub(crate) timeout: Duration,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Warning {
    Retrying(ResourceName, String),
    GivenUp {
        resource: ResourceName,
        reason: &'static str,
        error: Option<String>,
    },
}

impl Warning {
    pub(crate) fn write_to(self, log: &Log) {
        match self {
            Self::Retrying(resource, error) => {
                log.write_combined("a release is retried", resource.as_str(), move |resource| {
                    tracing::warn!(%resource, error, "cannot release the resource; retrying in the background");
                });
            }
            Self::GivenUp {
                resource,
                reason,
                error,
            } => log.write_combined(reason, resource.as_str(), move |resource| {
                tracing::warn!(%resource, reason, error, "the resource may stay locked until its lease expires");
            }),
        }
    }
}

struct Entry {
    job: Job,
    created: BootInstant,
    has_failed: bool,
    /// A warning has said that the resource may stay locked.
    is_reported: bool,
}

pub(crate) struct CleanupQueue {
    /// The timeout of the client's calls.
    timeout: Duration,
    entries: BTreeMap<JobId, Entry>,
    /// The entries that were not tried yet. Releases come first, because callers and waiters wait for them.
    releases: VecDeque<JobId>,
    withdrawals: VecDeque<JobId>,
    /// The entries that wait for a retry, by the time at which they are given up.
    failed: BTreeSet<(BootInstant, JobId)>,
    last_id: JobId,
    /// When the cluster last answered a request.
    answered_at: BootInstant,
    /// Whether a call has failed since then.
    is_failing: bool,
    /// The one retry that runs while calls fail.
    probe: Option<JobId>,
    /// The owner logs them after it has unlocked the queue.
    pub(super) warnings: Vec<Warning>,
}

impl CleanupQueue {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            entries: BTreeMap::new(),
            releases: VecDeque::new(),
            withdrawals: VecDeque::new(),
            failed: BTreeSet::new(),
            last_id: 0,
            answered_at: BootInstant::from_boot(Duration::ZERO),
            is_failing: false,
            probe: None,
            warnings: Vec::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn push(&mut self, now: BootInstant, mut job: Job) {
        if job.timeout.is_some_and(|timeout| timeout < self.timeout) {
            // An impatient caller must not end the retries early.
            job.lifetime = job.lifetime.max(self.timeout);
        }
        self.last_id += 1;
        match job.request {
            Request::Release(_) => self.releases.push_back(self.last_id),
            Request::Withdraw(_) => self.withdrawals.push_back(self.last_id),
        }
        let entry = Entry {
            job,
            created: now,
            has_failed: false,
            is_reported: false,
        };
        self.entries.insert(self.last_id, entry);
        if self.withdrawals.len() > WITHDRAWALS_MAX
            && let Some(oldest) = self.withdrawals.pop_front()
        {
            self.give_up(oldest, "too many withdrawals are waiting", None);
        }
    }

    fn running(&self) -> usize {
        self.entries.len() - self.releases.len() - self.withdrawals.len() - self.failed.len()
    }

    /// The next call, if one may start. Report its end to [`complete`](Self::complete).
    pub(crate) fn next_call(&mut self, now: BootInstant) -> Option<Call> {
        if self.running() >= RUNNING_MAX {
            return None;
        }
        let untried = self
            .releases
            .pop_front()
            .or_else(|| self.withdrawals.pop_front());
        let (id, delay, timeout) = if let Some(id) = untried {
            // The time in the queue counts only while the calls ahead get no response.
            let entry = &self.entries[&id];
            let silence = now.since(entry.created.max(self.answered_at));
            let spent = if self.is_failing {
                silence
            } else {
                Duration::ZERO
            };
            let timeout = entry.job.timeout.unwrap_or(self.timeout);
            (id, entry.job.delay, timeout.saturating_sub(spent))
        } else if !self.is_failing {
            (self.failed.pop_last()?.1, Duration::ZERO, self.timeout)
        } else if self.probe.is_none() {
            let id = self.probe.insert(self.failed.pop_last()?.1);
            (*id, RETRY_DELAY, self.timeout)
        } else {
            return None;
        };
        Some(Call {
            id,
            request: self.entries[&id].job.request.clone(),
            delay,
            timeout,
        })
    }

    pub(crate) fn complete(&mut self, now: BootInstant, id: JobId, result: CleanupResult) {
        self.probe.take_if(|probe| *probe == id);
        let Some(entry) = self.entries.get_mut(&id) else {
            return;
        };
        let caller = entry.job.caller.take();
        match &result {
            Ok(_) => {
                self.entries.remove(&id);
                (self.answered_at, self.is_failing) = (now, false);
            }
            Err(error) if error.may_retry() => {
                let end = entry.created.plus(entry.job.lifetime);
                let is_first = !std::mem::replace(&mut entry.has_failed, true);
                if is_first && now < end {
                    let resource = entry.job.request.resource().clone();
                    self.warnings
                        .push(Warning::Retrying(resource, error.to_string()));
                }
                self.is_failing = true;
                self.failed.insert((end, id));
                while let Some(&(end, id)) = self.failed.first()
                    && (end <= now || self.failed.len() > FAILED_MAX)
                {
                    self.failed.pop_first();
                    self.give_up(id, "the retries have ended", Some(error));
                }
            }
            Err(error) => self.give_up(id, "the error is permanent", Some(error)),
        }
        if let Some(caller) = caller {
            // The caller may have stopped waiting.
            let _ = caller.send(result);
        }
    }

    fn give_up(&mut self, id: JobId, reason: &'static str, error: Option<&Error>) {
        if let Some(entry) = self.entries.remove(&id)
            && !entry.is_reported
        {
            self.warnings.push(entry.job.give_up(reason, error));
        }
    }

    /// Gives up a call that will never end, and all other requests if no call is left to start them. Callers that wait
    /// get no result.
    pub(crate) fn abandon(&mut self, id: JobId, reason: &'static str) {
        self.probe.take_if(|probe| *probe == id);
        self.give_up(id, reason, None);
        if self.running() == 0 {
            self.report_rest(reason);
            self.entries.clear();
            self.releases.clear();
            self.withdrawals.clear();
            self.failed.clear();
        }
    }

    pub(crate) fn resources(&self) -> Vec<ResourceName> {
        let requests = self.entries.values().map(|entry| &entry.job.request);
        let resources: BTreeSet<_> = requests.map(Request::resource).collect();
        resources.into_iter().cloned().collect()
    }

    /// The jobs for the resources that `matches` accepts.
    pub(crate) fn jobs_of(&self, matches: impl Fn(&ResourceName) -> bool) -> Vec<JobId> {
        let entries = self.entries.iter();
        let matching = entries.filter(|(_, entry)| matches(entry.job.request.resource()));
        matching.map(|(id, _)| *id).collect()
    }

    pub(crate) fn has_job(&self, id: JobId) -> bool {
        self.entries.contains_key(&id)
    }

    /// Until when a program that began to end at `began` waits: for a timeout after the newest request and after the last
    /// response, and at least briefly. `None` if the queue is empty.
    pub(crate) fn final_deadline(&self, began: BootInstant) -> Option<BootInstant> {
        let (oldest, newest) = (
            self.entries.values().next()?,
            self.entries.values().next_back()?,
        );
        let mut start = newest.created.min(began);
        // Other tasks may add requests without end. So responses postpone the end only while earlier requests are left.
        if oldest.created <= began {
            start = start.max(self.answered_at);
        }
        let at_least = began.plus(BRIEF_WAIT.min(self.timeout));
        Some(start.plus(self.timeout).max(at_least))
    }

    /// Warns once about each request that is left, because the program is about to end.
    pub(crate) fn report_rest(&mut self, reason: &'static str) {
        for entry in self.entries.values_mut() {
            if !std::mem::replace(&mut entry.is_reported, true) {
                self.warnings.push(entry.job.give_up(reason, None));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use fencepost_core::{grant::Ttl, token::TokenValue};

    use super::*;
    use crate::base::error::ErrorKind;
    use crate::base::request::AcquireRequest;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(1_000 + seconds))
    }

    /// A queue with one release for each lifetime, in seconds. The resources are numbered from 1, like the jobs.
    fn queue(lifetimes: impl IntoIterator<Item = u64>) -> CleanupQueue {
        let mut queue = CleanupQueue::new(TIMEOUT);
        for (number, seconds) in (1..).zip(lifetimes) {
            let request = Request::Release(Renewal {
                resource: number.to_string().parse().unwrap(),
                holder: "me".parse().unwrap(),
                token: TokenValue::new(number).unwrap(),
                ttl: None,
            });
            queue.push(at(0), Job::new(request, Duration::from_secs(seconds)));
        }
        queue
    }

    fn calls(queue: &mut CleanupQueue, now: BootInstant) -> Vec<Call> {
        std::iter::from_fn(|| queue.next_call(now)).collect()
    }

    fn fail(queue: &mut CleanupQueue, now: BootInstant, call: &Call) {
        queue.complete(
            now,
            call.id,
            Err(Error::new("release", ErrorKind::Unavailable)),
        );
    }

    fn fail_untried(queue: &mut CleanupQueue, now: BootInstant) {
        while !queue.releases.is_empty() {
            let call = queue.next_call(now).unwrap();
            fail(queue, now, &call);
        }
    }

    fn given_up(queue: &CleanupQueue) -> Vec<&str> {
        let names = queue.warnings.iter().filter_map(|warning| match warning {
            Warning::GivenUp { resource, .. } => Some(resource.as_str()),
            Warning::Retrying(..) => None,
        });
        names.collect()
    }

    #[test]
    fn an_outage_retries_one_request_and_its_end_all() {
        let mut queue = queue([600; 50]);
        fail_untried(&mut queue, at(10));
        assert!(matches!(queue.warnings[..], [Warning::Retrying(..), ..]));
        let [probe] = &calls(&mut queue, at(10))[..] else {
            panic!("expected one call")
        };
        queue.complete(at(15), probe.id, Ok(None));
        assert_eq!(calls(&mut queue, at(15)).len(), 49);
    }

    #[test]
    fn a_request_is_given_up_by_name_when_its_lease_is_over() {
        let mut queue = queue([30, 7_200]);
        fail_untried(&mut queue, at(10));
        for (seconds, names) in [
            (29, &[][..]),
            (30, &["1"]),
            (7_199, &["1"]),
            (7_200, &["1", "2"]),
        ] {
            let call = queue.next_call(at(seconds)).unwrap();
            fail(&mut queue, at(seconds), &call);
            assert_eq!(given_up(&queue), names);
        }
        assert!(queue.is_empty());
    }

    #[test]
    fn the_limit_gives_up_the_request_that_ends_first() {
        let mut queue = queue((0..=FAILED_MAX).map(|index| if index == 7 { 60 } else { 600 }));
        fail_untried(&mut queue, at(10));
        assert_eq!(given_up(&queue), ["8"]);
        assert_eq!(queue.entries.len(), FAILED_MAX);
    }

    #[test]
    fn a_permanent_error_is_not_retried() {
        let mut queue = queue([600]);
        let call = queue.next_call(at(0)).unwrap();
        queue.complete(
            at(0),
            call.id,
            Err(Error::new("release", ErrorKind::Denied)),
        );
        assert_eq!(given_up(&queue), ["1"]);
        assert!(queue.is_empty());
    }

    #[test]
    fn the_time_in_the_queue_counts_only_without_responses() {
        let mut queue = queue([600; RUNNING_MAX + 2]);
        let first = calls(&mut queue, at(0));
        assert_eq!(first.len(), RUNNING_MAX);
        queue.complete(at(9), first[0].id, Ok(None));
        assert_eq!(queue.next_call(at(9)).unwrap().timeout, TIMEOUT);
        fail(&mut queue, at(13), &first[1]);
        assert_eq!(queue.next_call(at(13)).unwrap().timeout.as_secs(), 6);
    }

    #[test]
    fn a_program_that_ends_waits_briefly_and_warns_once() {
        let mut queue = queue([600]);
        assert_eq!(queue.final_deadline(at(1)), Some(at(10)));
        assert_eq!(queue.final_deadline(at(60)), Some(at(62)));
        queue.report_rest("the program ends");
        let call = queue.next_call(at(60)).unwrap();
        queue.abandon(call.id, "the runtime has shut down");
        assert_eq!(given_up(&queue), ["1"]);
        assert!(queue.is_empty());
    }

    #[test]
    fn a_program_that_ends_waits_while_its_releases_complete() {
        let mut queue = queue([600; 2]);
        let earlier = calls(&mut queue, at(0));
        queue.complete(at(8), earlier[0].id, Ok(None));
        assert_eq!(queue.final_deadline(at(1)), Some(at(18)));

        queue.push(at(9), Job::new(earlier[0].request.clone(), TIMEOUT));
        queue.complete(at(17), earlier[1].id, Ok(None));
        assert_eq!(queue.final_deadline(at(1)), Some(at(11)));
    }

    #[test]
    fn withdrawals_are_limited_and_delay_no_release() {
        let mut queue = queue([600]);
        let release = queue.next_call(at(0)).unwrap().request;
        let (resource, holder) = ("cancelled".parse().unwrap(), "me".parse().unwrap());
        let request = AcquireRequest::new(resource, holder, Ttl::default(), [7; 16].into());
        for _ in 0..=WITHDRAWALS_MAX {
            queue.push(
                at(0),
                Job::new(Request::Withdraw(request.withdrawal()), TIMEOUT),
            );
        }
        assert_eq!(given_up(&queue), ["cancelled"]);
        queue.push(at(0), Job::new(release, TIMEOUT));
        let next = queue.next_call(at(0)).unwrap();
        assert!(matches!(next.request, Request::Release(_)));
    }
}
