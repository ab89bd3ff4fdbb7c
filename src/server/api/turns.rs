//! Lets callers take turns, so that a burst of one does not delay the calls of another.
//!
//! Tasks, the log and the connection to the leader all serve in the order of arrival. A call that starts behind thousands
//! of others waits for all of them, at every step. So a caller may have only some of its calls running, and the others wait
//! here, where they delay only each other. Waiting costs no CPU time, unlike a refusal that the caller repeats at once.
//!
//! A call starts if both of these hold for its caller:
//!
//! 1. It has fewer calls running than are left for the others. One caller gets half of a [`Lane`], and two a third each.
//! 2. It has fewer than [`WINDOW`] recent calls running, or no other caller has used this node lately. A call is recent
//!    until the end of its [`PERIOD`]. So slow disks or distant nodes do not stop a caller, but the callers' calls cannot
//!    pile up either while the cluster completes a window in each period.

use std::{
    collections::{BTreeMap, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::sync::oneshot;

use super::call_limit::Priority;

/// Enough calls for full batches in the log, and few enough for a busy node to complete them in some tens of milliseconds.
const WINDOW: usize = 256;

const PERIOD: Duration = Duration::from_millis(100);

/// How long a node counts as shared after two callers have used it. Most holders renew more often.
const SHARED_FOR: Duration = Duration::from_secs(60);

/// The size of each lane of forwarded calls. Both must fit into the 4,096 streams of the connection to the leader.
const FORWARDED_MAX: usize = 2_048;

/// A caller of the access file, or without that file, the address of a client. Callers with the same hash share their turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallerKey(u64);

impl CallerKey {
    pub(super) fn new(name: &str, client: Option<IpAddr>) -> Self {
        let mut hasher = DefaultHasher::new();
        (name, client.filter(|_| name.is_empty())).hash(&mut hasher);
        CallerKey(hasher.finish())
    }
}

/// What a call needs its turn for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Execute,
    Forward,
}

/// The turns at one node. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct Turns(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// For each step, one lane for new work and one for existing grants.
    lanes: [Lane; 4],
    last_caller: Option<CallerKey>,
    shared_until: Option<Instant>,
    /// Whether a task ends the periods. It runs only while calls wait.
    has_timer: bool,
}

/// Calls that share a limit.
#[derive(Debug)]
struct Lane {
    size: usize,
    running: usize,
    period: u64,
    /// Only callers with running calls.
    callers: BTreeMap<CallerKey, Calls>,
}

/// The calls of one caller in one lane.
#[derive(Debug, Default)]
struct Calls {
    running: usize,
    /// Those of `running` that started in this period.
    recent: usize,
    /// Each receives the period in which it starts.
    waiting: VecDeque<oneshot::Sender<u64>>,
}

/// The place of a call: in the queue of its caller, and then among the running calls. Dropping it gives it up.
#[derive(Debug)]
pub(super) struct Turn<'a> {
    turns: &'a Turns,
    lane: usize,
    caller: CallerKey,
    progress: Progress,
}

#[derive(Debug)]
enum Progress {
    Waiting(oneshot::Receiver<u64>),
    Running { period: u64 },
}

impl Turns {
    /// The leader executes up to `new_work_max` calls of normal priority at a time, and `existing_max` others.
    pub(super) fn new(new_work_max: usize, existing_max: usize) -> Self {
        let sizes = [new_work_max, existing_max, FORWARDED_MAX, FORWARDED_MAX];
        let lanes = sizes.map(|size| Lane {
            size,
            running: 0,
            period: 0,
            callers: BTreeMap::new(),
        });
        Turns(Arc::new(Mutex::new(State {
            lanes,
            last_caller: None,
            shared_until: None,
            has_timer: false,
        })))
    }

    /// Starts a call, or queues it. A renewal goes before the waiting releases of its caller.
    pub(super) fn take(
        &self,
        caller: CallerKey,
        step: Step,
        priority: Priority,
        now: Instant,
    ) -> Turn<'_> {
        let mut state = self.lock();
        let window = state.record_caller(caller, now);
        let lane = 2 * step as usize + usize::from(priority != Priority::Normal);
        let progress = state.lanes[lane].enter(caller, priority, window);
        let needs_timer = matches!(progress, Progress::Waiting(_))
            && !std::mem::replace(&mut state.has_timer, true);
        drop(state);
        if needs_timer {
            tokio::spawn(self.clone().end_periods());
        }
        Turn {
            turns: self,
            lane,
            caller,
            progress,
        }
    }

    async fn end_periods(self) {
        loop {
            tokio::time::sleep(PERIOD).await;
            if !self.lock().end_period() {
                return;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // No code here panics halfway through a change.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the window that applies from now on.
    fn record_caller(&mut self, caller: CallerKey, now: Instant) -> usize {
        let last = self.last_caller.replace(caller);
        if last.is_some_and(|last| last != caller) {
            self.shared_until = Some(now + SHARED_FOR);
        }
        self.shared_until.take_if(|until| now >= *until);
        self.window()
    }

    fn window(&self) -> usize {
        self.shared_until.map_or(usize::MAX, |_| WINDOW)
    }

    /// Returns whether calls still wait.
    fn end_period(&mut self) -> bool {
        let window = self.window();
        self.has_timer = false;
        for lane in &mut self.lanes {
            lane.period += 1;
            for calls in lane.callers.values_mut() {
                calls.recent = 0;
                calls.waiting.retain(|call| !call.is_closed());
                let free = lane.size.saturating_sub(lane.running);
                lane.running += calls.start_waiting(free, window, lane.period);
                self.has_timer |= !calls.waiting.is_empty();
            }
        }
        self.has_timer
    }
}

impl Lane {
    fn enter(&mut self, caller: CallerKey, priority: Priority, window: usize) -> Progress {
        let free = self.size.saturating_sub(self.running);
        let calls = self.callers.entry(caller).or_default();
        if calls.waiting.is_empty() && calls.may_start(free, window) {
            calls.start();
            self.running += 1;
            let period = self.period;
            return Progress::Running { period };
        }
        let (start, started) = oneshot::channel();
        match priority {
            Priority::Renewal => calls.waiting.push_front(start),
            Priority::Normal | Priority::High => calls.waiting.push_back(start),
        }
        Progress::Waiting(started)
    }

    fn leave(&mut self, caller: CallerKey, period: u64, window: usize) {
        let Some(calls) = self.callers.get_mut(&caller) else {
            return;
        };
        self.running -= 1;
        calls.running -= 1;
        calls.recent -= usize::from(period == self.period);
        let free = self.size.saturating_sub(self.running);
        self.running += calls.start_waiting(free, window, self.period);
        if calls.running == 0 {
            self.callers.remove(&caller);
        }
    }
}

impl Calls {
    /// The first call always starts. So a waiting call has a running one before it, whose end checks again.
    fn may_start(&self, free: usize, window: usize) -> bool {
        self.running == 0 || (self.running < free && self.recent < window)
    }

    fn start(&mut self) {
        self.running += 1;
        self.recent += 1;
    }

    /// Returns how many calls it has started.
    fn start_waiting(&mut self, free: usize, window: usize, period: u64) -> usize {
        let mut started = 0;
        while self.may_start(free.saturating_sub(started), window)
            && let Some(call) = self.waiting.pop_front()
        {
            // The call may have given up.
            if call.send(period).is_ok() {
                self.start();
                started += 1;
            }
        }
        started
    }
}

impl Turn<'_> {
    pub(super) fn is_running(&self) -> bool {
        matches!(self.progress, Progress::Running { .. })
    }

    /// Waits until the call may run.
    pub(super) async fn wait(&mut self) {
        // The lane drops no sender whose receiver is open.
        if let Progress::Waiting(started) = &mut self.progress
            && let Ok(period) = started.await
        {
            self.progress = Progress::Running { period };
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        // With the lock, no other thread is between starting this call and counting it.
        let mut state = self.turns.lock();
        let period = match &mut self.progress {
            Progress::Running { period } => Some(*period),
            Progress::Waiting(started) => {
                started.close();
                started.try_recv().ok()
            }
        };
        if let Some(period) = period {
            let window = state.window();
            state.lanes[self.lane].leave(self.caller, period, window);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::clock;

    fn take<'a>(turns: &'a Turns, caller: &str, priority: Priority) -> Turn<'a> {
        let caller = CallerKey::new(caller, None);
        turns.take(caller, Step::Execute, priority, clock::now())
    }

    fn burst<'a>(turns: &'a Turns, caller: &str, count: usize) -> Vec<Turn<'a>> {
        let calls = (0..count).map(|_| take(turns, caller, Priority::Normal));
        calls.collect()
    }

    fn running(calls: &mut [Turn<'_>]) -> usize {
        let started = calls.iter_mut().map(|call| call.wait().now_or_never());
        started.flatten().count()
    }

    #[tokio::test]
    async fn each_caller_leaves_as_much_to_the_others_as_it_takes() {
        let turns = Turns::new(16, 16);
        let mut bursts = ["a", "b", "c", "d", "e", "f"].map(|caller| burst(&turns, caller, 20));
        let shares = bursts.each_mut().map(|calls| running(calls));
        assert_eq!(shares, [8, 4, 2, 1, 1, 1]);
        assert!(take(&turns, "a", Priority::High).is_running());
        let key = CallerKey::new("a", None);
        let forwarded = turns.take(key, Step::Forward, Priority::Normal, clock::now());
        assert!(forwarded.is_running());
    }

    #[tokio::test]
    async fn the_window_applies_only_while_callers_share_the_node() {
        let turns = Turns::new(4_096, 16);
        assert_eq!(running(&mut burst(&turns, "busy", 3_000)), 2_048);
        drop(take(&turns, "quiet", Priority::Renewal));
        let mut calls = burst(&turns, "busy", WINDOW + 1);
        assert_eq!(running(&mut calls), WINDOW);
        calls.remove(0);
        assert_eq!(running(&mut calls), WINDOW, "the next call has started");
        let (busy, later) = (CallerKey::new("busy", None), clock::now() + SHARED_FOR);
        let alone = turns.take(busy, Step::Execute, Priority::Normal, later);
        assert!(alone.is_running());
    }

    #[tokio::test]
    async fn slow_calls_leave_the_window() {
        let turns = Turns::new(4_096, 16);
        drop(take(&turns, "quiet", Priority::Normal));
        let mut calls = burst(&turns, "busy", 3 * WINDOW);
        assert!(turns.lock().end_period());
        assert_eq!(running(&mut calls), 2 * WINDOW);
        calls.remove(0);
        assert_eq!(running(&mut calls), 2 * WINDOW - 1, "it was not recent");
        // The timer ends the next period.
        calls.last_mut().unwrap().wait().await;
    }

    #[tokio::test]
    async fn a_renewal_passes_the_releases_of_its_caller() {
        let turns = Turns::new(2, 2);
        let [first, release, renewal] = [Priority::High, Priority::High, Priority::Renewal]
            .map(|priority| take(&turns, "a", priority));
        drop(first);
        let mut waiting = [release, renewal];
        assert_eq!(running(&mut waiting), 1);
        assert!(waiting[1].is_running());
    }

    #[tokio::test]
    async fn calls_that_give_up_leave_nothing_behind() {
        let turns = Turns::new(2, 2);
        let mut calls = burst(&turns, "a", 5);
        // One gives up while it waits, and one after it was started, but before it has noticed.
        calls.remove(1);
        calls.remove(0);
        calls.remove(0);
        assert_eq!(running(&mut calls), 1);
        calls.pop();
        assert!(!turns.lock().end_period(), "no call waits");
        drop(calls);
        let lane = &turns.lock().lanes[0];
        assert_eq!((lane.running, lane.callers.len()), (0, 0));
    }

    #[test]
    fn addresses_count_only_without_names() {
        let [one, other] = [[10, 0, 0, 1], [10, 0, 0, 2]].map(|ip| Some(IpAddr::from(ip)));
        assert_eq!(CallerKey::new("a", one), CallerKey::new("a", other));
        assert_ne!(CallerKey::new("", one), CallerKey::new("", other));
    }
}
