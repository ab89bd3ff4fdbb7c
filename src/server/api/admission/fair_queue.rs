//! Fair queuing: each caller has its own queue, so that the burst of one caller does not delay the calls of another.
//!
//! The runtime, the log and the connection to the leader all serve in the order of arrival. Suppose that a leader completes
//! 10,000 calls a second, and a batch job sends 4,000 acquires at once. If they all started, the next renewal of another
//! caller would wait 400 ms behind them. A job that keeps sending delays every renewal, and short leases expire.
//!
//! So only some of a caller's calls may run at a time, here 128. The other 3,872 wait in the job's queue, where they delay
//! only each other, and the renewal waits 13 ms. Waiting costs no CPU time, unlike a refusal that the caller repeats at once.
//!
//! Unlike fair queuing in a router, this has no scheduler that serves the queues in rotation. It only limits how many calls
//! of each queue run at once.
//!
//! # When a call starts
//!
//! Calls count in one of six [`Pool`]s: one for each [`Priority`], both for the calls that this node executes and for those
//! that it forwards. A pool has a queue for each [caller](CallerKey), and for forwarded calls, one for each caller and term.
//! A call gets its *turn*, and starts, if its queue has no running call. Otherwise, it needs all three of these conditions:
//!
//! 1. **No earlier call waits in its queue.**
//! 2. **Its caller's running calls use less of the pool's capacity than remains free.** This is the *dynamic threshold* by
//!    which network switches share a buffer. In a pool of 4,096, one busy caller gets 2,048, and two settle at about 1,365
//!    each. So room remains for a new caller, although the node does not know how many callers there are.
//! 3. **Its caller's running calls do not fill the *window***, which is 128 calls by default, and 16 times as many for
//!    renewals. The window keeps the delay short, but also limits the caller's throughput. So it applies only while the node
//!    is [overloaded](crate::overload) or *shared*, which means that two callers have used it in the last minute. The first
//!    call of a second caller may therefore still wait behind half a pool.
//!
//! While a follower or its leader is overloaded, the window for forwarded calls shrinks to 16, and to 256 for renewals. The
//! follower must slow the caller down, because the leader cannot: its connection to the follower carries the calls of all
//! callers, so reading less from it would delay them all.
//!
//! # Invariant
//!
//! **Each waiting call has a running call ahead of it in the same queue.** A call always starts if its queue is idle. When a
//! running call ends, the waiting calls of its queue start in order, for as long as the conditions hold. If it was the last
//! running call, at least one starts. So every queue advances as its own calls end, whatever other callers do. It advances
//! only then: capacity that another caller frees starts no waiting call.
//!
//! The price is that a pool's capacity is no hard limit. The first call of a queue, or a call with a large
//! [weight](Step::Execute), can exceed it. The hard limit on calls is in [`capacity`](super::capacity), which also refuses a
//! call that has waited too long.

use std::{
    collections::{BTreeMap, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::{runtime::Handle, sync::oneshot};

use crate::api::base::Priority;

/// Enough calls for a full batch in the log, and few enough for a busy node to complete them in some tens of milliseconds.
const WINDOW_MIN: usize = 128;

/// The window grows with `--max-in-flight`, which clusters with slow commits need to raise anyway. This divisor turns its
/// default of 4,096 into [`WINDOW_MIN`].
const PROPOSALS_PER_WINDOW: usize = 32;

/// The window for forwarded calls while this node or the leader is overloaded. Each is a separate gRPC call, which costs
/// several times as much as an operation on a client's `Pipeline` stream.
const OVERLOAD_FORWARD_WINDOW: usize = 16;

/// Each window is this many times as large for renewals. They share log entries, and must keep up even if commits are slow.
const RENEWAL_WINDOWS: usize = 16;

/// How long a call still counts as running after it is cancelled or ends with an unknown outcome. Its proposal may still wait
/// for a commit, so a caller that gives up quickly could otherwise fill the log. The time is fixed, because the queue does
/// not learn when that proposal ends.
const UNFINISHED_FOR: Duration = Duration::from_millis(200);

/// How long a node counts as shared after two callers have used it. Most holders renew at shorter intervals, so the window
/// stays in force between their renewals.
const SHARED_FOR: Duration = Duration::from_secs(60);

/// The capacities of the pools of forwarded calls, by priority. They add up to the 4,096 streams of the connection to the
/// leader, which only the first calls of further queues can exceed.
const FORWARDED_MAX: [usize; 3] = [1_024, 1_024, 2_048];

/// Identifies a caller by its name in the access file, which lists the callers and their rights. Without that file, each
/// client address is a caller. A forwarded call carries no address, so the leader then counts all forwarded calls as one
/// caller's.
///
/// Callers with the same hash share a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::api) struct CallerKey(u64);

impl CallerKey {
    pub(in crate::api) fn new(name: &str, client: Option<IpAddr>) -> Self {
        let mut hasher = DefaultHasher::new();
        (name, client.filter(|_| name.is_empty())).hash(&mut hasher);
        CallerKey(hasher.finish())
    }
}

impl From<CallerKey> for u64 {
    fn from(key: CallerKey) -> u64 {
        key.0
    }
}

/// What a call needs its turn for, and whether a node that takes this step is overloaded.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) enum Step {
    /// To be executed by this leader. It counts as `weight` calls, which must be at least 1. Only renewals of several leases
    /// and requests for long lists weigh more.
    Execute { weight: usize, is_overloaded: bool },
    /// To be forwarded to the leader of `term`. It does not wait for calls to an earlier leader, which may hang.
    Forward { term: u64, is_overloaded: bool },
}

/// The queues of all callers at one node. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct FairQueue(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// By step (execute, forward), and then by priority.
    pools: [[Pool; 3]; 2],
    /// The caller of the newest call, in any pool.
    last_caller: Option<CallerKey>,
    /// `Some` while the node is shared. The first call after this time clears it.
    shared_until: Option<Instant>,
}

/// The calls of one step and priority. They share a capacity, and take none from other pools.
#[derive(Debug)]
struct Pool {
    /// The free capacity is this number minus `running`, which may exceed it.
    capacity: usize,
    /// While the node is shared, a caller with this many running calls starts no more.
    window: usize,
    /// Replaces `window` while `is_overloaded`, and then applies even if the node is not shared. At most `window`.
    overload_window: usize,
    /// What the [`Step`] of the newest call has said.
    is_overloaded: bool,
    /// Always the sum of `running` over `callers`.
    running: usize,
    /// By caller and term; the term is 0 for executed calls. An entry exists exactly while it has running calls, so idle
    /// callers use no memory.
    callers: BTreeMap<(CallerKey, u64), CallerQueue>,
}

/// The calls of one caller in one pool.
#[derive(Debug, Default)]
struct CallerQueue {
    /// The sum of the weights of the calls that have started and not ended. Above 0 while this queue is in its pool.
    running: usize,
    /// The oldest call first, each with its weight. A message on the sender starts the call, which counts as running from
    /// then on. A closed sender belongs to a call that has given up.
    waiting: VecDeque<(oneshot::Sender<()>, usize)>,
    /// How many calls have given up since they were last removed from `waiting`.
    abandoned: usize,
}

/// The pool and the queue in which a call counts, and its weight.
#[derive(Clone, Copy, Debug)]
struct Place {
    /// The first index into [`State::pools`].
    step_index: usize,
    priority: Priority,
    key: (CallerKey, u64),
    weight: usize,
}

/// A call that waits in its queue, or runs. Dropping it ends the call, and lets the next ones of that queue start.
#[derive(Debug)]
pub(in crate::api) struct Turn<'a> {
    queue: &'a FairQueue,
    place: Place,
    /// `None` once the call knows that it runs.
    start: Option<oneshot::Receiver<()>>,
    /// Whether the call may have left a proposal behind. It then counts for [`UNFINISHED_FOR`] after it is dropped. Set this
    /// only on a running call.
    pub(in crate::api) is_unfinished: bool,
}

impl FairQueue {
    /// `calls_max` is the setting `--max-calls`, and `proposals_max` is `--max-in-flight`.
    pub(super) fn new(calls_max: usize, proposals_max: usize) -> Self {
        let window = WINDOW_MIN.max(proposals_max / PROPOSALS_PER_WINDOW);
        let pool = |capacity, overload_window, windows| Pool {
            capacity,
            window: window * windows,
            overload_window: overload_window * windows,
            is_overloaded: false,
            running: 0,
            callers: BTreeMap::new(),
        };
        let pools = |[normal, high, renewal]: [usize; 3], overload_window: usize| {
            let renewals = pool(renewal, overload_window, RENEWAL_WINDOWS);
            [
                pool(normal, overload_window, 1),
                pool(high, overload_window, 1),
                renewals,
            ]
        };
        // A normal call may need a proposal, so both settings limit its pool. `Priority::High` and `Priority::Renewal` share
        // one limit of `calls_max` in `capacity`, so each gets half.
        let executed = [proposals_max.min(calls_max), calls_max / 2, calls_max / 2];
        FairQueue(Arc::new(Mutex::new(State {
            pools: [
                pools(executed, window),
                pools(FORWARDED_MAX, OVERLOAD_FORWARD_WINDOW),
            ],
            last_caller: None,
            shared_until: None,
        })))
    }

    /// Starts a call, or queues it.
    pub(super) fn take(
        &self,
        caller: CallerKey,
        step: Step,
        priority: Priority,
        now: Instant,
    ) -> Turn<'_> {
        let (step_index, term, weight, is_overloaded) = match step {
            Step::Execute {
                weight,
                is_overloaded,
            } => (0, 0, weight, is_overloaded),
            Step::Forward {
                term,
                is_overloaded,
            } => (1, term, 1, is_overloaded),
        };
        let place = Place {
            step_index,
            priority,
            key: (caller, term),
            weight,
        };
        let mut state = self.lock();
        state.record_caller(caller, now);
        let (pool, is_shared) = state.pool(place);
        pool.is_overloaded = is_overloaded;
        Turn {
            queue: self,
            place,
            start: pool.enter(place, is_shared),
            is_unfinished: false,
        }
    }

    async fn leave_later(self, place: Place) {
        tokio::time::sleep(UNFINISHED_FOR).await;
        let mut state = self.lock();
        let (pool, is_shared) = state.pool(place);
        pool.leave(place, is_shared);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // No code here panics halfway through a change.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn record_caller(&mut self, caller: CallerKey, now: Instant) {
        let last = self.last_caller.replace(caller);
        if last.is_some_and(|last| last != caller) {
            self.shared_until = Some(now + SHARED_FOR);
        }
        self.shared_until.take_if(|until| now >= *until);
    }

    /// Also returns whether the node is shared.
    fn pool(&mut self, place: Place) -> (&mut Pool, bool) {
        let pool = &mut self.pools[place.step_index][place.priority as usize];
        (pool, self.shared_until.is_some())
    }
}

impl Pool {
    /// Whether a caller with so many running calls may start another. Always true for 0, which the invariant relies on.
    fn admits(&self, running: usize, is_shared: bool) -> bool {
        let free = self.capacity.saturating_sub(self.running);
        let fits_window = match self.is_overloaded {
            true => running < self.overload_window,
            false => running < self.window || !is_shared,
        };
        running == 0 || (running < free && fits_window)
    }

    /// Returns `None` if the call starts at once.
    fn enter(&mut self, place: Place, is_shared: bool) -> Option<oneshot::Receiver<()>> {
        let has_turn =
            |calls: &CallerQueue| calls.waiting.is_empty() && self.admits(calls.running, is_shared);
        let starts = self.callers.get(&place.key).is_none_or(has_turn);
        let calls = self.callers.entry(place.key).or_default();
        if starts {
            calls.running += place.weight;
            self.running += place.weight;
            return None;
        }
        let (start, started) = oneshot::channel();
        calls.waiting.push_back((start, place.weight));
        Some(started)
    }

    /// Ends a running call, and starts the next ones of its caller.
    fn leave(&mut self, place: Place, is_shared: bool) {
        let Some(mut calls) = self.callers.remove(&place.key) else {
            return;
        };
        calls.running -= place.weight;
        self.running -= place.weight;
        while self.admits(calls.running, is_shared)
            && let Some((start, weight)) = calls.waiting.pop_front()
        {
            // The call may have given up.
            if start.send(()).is_ok() {
                calls.running += weight;
                self.running += weight;
            }
        }
        // Without a running call, the loop has emptied the queue, so no waiting call is dropped here.
        if calls.running > 0 {
            self.callers.insert(place.key, calls);
        }
    }

    /// Counts a waiting call that has given up. Behind calls that hang, the queue would otherwise grow without bound.
    fn abandon(&mut self, place: Place) {
        let Some(calls) = self.callers.get_mut(&place.key) else {
            return;
        };
        calls.abandoned += 1;
        if calls.abandoned > calls.waiting.len() / 2 {
            calls.waiting.retain(|(start, _)| !start.is_closed());
            calls.abandoned = 0;
        }
    }
}

impl Turn<'_> {
    pub(super) fn is_running(&self) -> bool {
        self.start.is_none()
    }

    /// Waits until the call may run.
    pub(super) async fn wait(&mut self) {
        if let Some(start) = &mut self.start {
            // The pool drops no sender whose receiver is open.
            let _ = start.await;
            self.start = None;
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if self.is_unfinished
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(self.queue.clone().leave_later(self.place));
            return;
        }
        let mut state = self.queue.lock();
        let (pool, is_shared) = state.pool(self.place);
        // The call may have been started before it has noticed. Calls are started under this lock, and the receiver closes
        // under it too. So either the message has arrived and the call counts as running, or it never will.
        let start = self.start.take();
        if start.is_none_or(|mut start| start.try_recv().is_ok()) {
            pool.leave(self.place, is_shared);
        } else {
            pool.abandon(self.place);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::clock;

    const EXECUTE: Step = Step::Execute {
        weight: 1,
        is_overloaded: false,
    };

    fn take<'a>(queue: &'a FairQueue, caller: &str, priority: Priority) -> Turn<'a> {
        let caller = CallerKey::new(caller, None);
        queue.take(caller, EXECUTE, priority, clock::now())
    }

    fn burst<'a>(queue: &'a FairQueue, caller: &str, count: usize) -> Vec<Turn<'a>> {
        let calls = (0..count).map(|_| take(queue, caller, Priority::Normal));
        calls.collect()
    }

    fn running(calls: &mut [Turn<'_>]) -> usize {
        let started = calls.iter_mut().map(|call| call.wait().now_or_never());
        started.flatten().count()
    }

    #[test]
    fn each_caller_leaves_as_much_to_the_others_as_it_takes() {
        let queue = FairQueue::new(16, 16);
        let mut bursts = ["a", "b", "c", "d", "e", "f"].map(|caller| burst(&queue, caller, 20));
        let shares = bursts.each_mut().map(|calls| running(calls));
        assert_eq!(shares, [8, 4, 2, 1, 1, 1]);
    }

    #[test]
    fn an_overloaded_node_runs_few_calls_even_of_its_only_caller() {
        let caller = CallerKey::new("a", None);
        for (is_overloaded, expected) in [
            (false, [512, 512]),
            (true, [WINDOW_MIN, OVERLOAD_FORWARD_WINDOW]),
        ] {
            let queue = FairQueue::new(1_024, 1_024);
            let steps = [
                Step::Execute {
                    weight: 1,
                    is_overloaded,
                },
                Step::Forward {
                    term: 1,
                    is_overloaded,
                },
            ];
            let counts = steps.map(|step| {
                let take = |_| queue.take(caller, step, Priority::Normal, clock::now());
                running(&mut (0..600).map(take).collect::<Vec<_>>())
            });
            assert_eq!(counts, expected);
        }
    }

    #[test]
    fn each_priority_and_step_has_a_pool() {
        let (queue, caller) = (FairQueue::new(2, 2), CallerKey::new("a", None));
        let calls = [
            EXECUTE,
            Step::Forward {
                term: 1,
                is_overloaded: false,
            },
        ]
        .map(|step| {
            [Priority::Normal, Priority::High, Priority::Renewal]
                .map(|priority| queue.take(caller, step, priority, clock::now()))
        });
        assert!(calls.iter().flatten().all(Turn::is_running));
        assert!(!take(&queue, "a", Priority::Renewal).is_running());
    }

    #[test]
    fn the_window_applies_only_while_callers_share_the_node() {
        let queue = FairQueue::new(32_768, 4_096);
        assert_eq!(running(&mut burst(&queue, "busy", 3_000)), 2_048);
        drop(take(&queue, "quiet", Priority::Renewal));
        let mut calls = burst(&queue, "busy", 129);
        assert_eq!(running(&mut calls), 128);
        calls.remove(0);
        assert_eq!(running(&mut calls), 128, "the next call has started");
        let (busy, later) = (CallerKey::new("busy", None), clock::now() + SHARED_FOR);
        let alone = queue.take(busy, EXECUTE, Priority::Normal, later);
        assert!(alone.is_running());
    }

    #[test]
    fn the_window_grows_with_the_proposals_and_is_larger_for_renewals() {
        let queue = FairQueue::new(32_768, 8_192);
        drop(take(&queue, "quiet", Priority::Normal));
        assert_eq!(running(&mut burst(&queue, "busy", 300)), 256);
        let renewals = (0..4_100).map(|_| take(&queue, "busy", Priority::Renewal));
        assert_eq!(running(&mut renewals.collect::<Vec<_>>()), 4_096);
    }

    #[test]
    fn a_heavy_call_counts_as_several() {
        let (queue, caller) = (FairQueue::new(40, 16), CallerKey::new("a", None));
        let heavy = Step::Execute {
            weight: 4,
            is_overloaded: false,
        };
        let take = |_| queue.take(caller, heavy, Priority::Renewal, clock::now());
        let mut calls: Vec<_> = (0..5).map(take).collect();
        assert_eq!(running(&mut calls), 3);
        calls.remove(0);
        assert_eq!(running(&mut calls), 3);
    }

    #[test]
    fn calls_to_a_new_leader_do_not_wait_for_those_to_the_old_one() {
        let (queue, caller) = (FairQueue::new(16, 16), CallerKey::new("a", None));
        let take = |term| {
            queue.take(
                caller,
                Step::Forward {
                    term,
                    is_overloaded: false,
                },
                Priority::Normal,
                clock::now(),
            )
        };
        let mut hanging: Vec<_> = (0..600).map(|_| take(1)).collect();
        assert_eq!(running(&mut hanging), 512);
        assert!(take(2).is_running());
    }

    #[tokio::test]
    async fn an_unfinished_call_keeps_its_turn_for_a_while() {
        let queue = FairQueue::new(2, 2);
        let mut calls = burst(&queue, "a", 2);
        calls.remove(0).is_unfinished = true;
        assert_eq!(running(&mut calls), 0);
        calls[0].wait().await;
    }

    #[test]
    fn calls_that_give_up_leave_nothing_behind() {
        let queue = FairQueue::new(2, 2);
        let mut calls = burst(&queue, "a", 5);
        (0..1_000).for_each(|_| drop(take(&queue, "a", Priority::Normal)));
        let queued = |calls: &CallerQueue| calls.waiting.len();
        assert!(
            queue.lock().pools[0][0]
                .callers
                .values()
                .map(queued)
                .sum::<usize>()
                < 10
        );
        // One gives up while it waits, and one after it was started, but before it has noticed.
        calls.remove(1);
        calls.remove(0);
        calls.remove(0);
        assert_eq!(running(&mut calls), 1);
        drop(calls);
        let pool = &queue.lock().pools[0][0];
        assert_eq!((pool.running, pool.callers.len()), (0, 0));
    }

    #[test]
    fn addresses_count_only_without_names() {
        let [one, other] = [[10, 0, 0, 1], [10, 0, 0, 2]].map(|ip| Some(IpAddr::from(ip)));
        assert_eq!(CallerKey::new("a", one), CallerKey::new("a", other));
        assert_ne!(CallerKey::new("", one), CallerKey::new("", other));
    }
}
