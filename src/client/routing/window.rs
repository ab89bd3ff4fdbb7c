//! The congestion window, which limits the attempts that a client has in progress. Pure: the time is an argument.
//!
//! A node executes each request that it reads, also one whose attempt has timed out. If a client sends its whole
//! backlog after an outage, most attempts time out in the node's queue, and their retries keep that queue long after
//! the cause has gone. The window keeps the backlog in the client instead, where it costs the cluster nothing and
//! delays no renewal.
//!
//! It is *open* until a node fails or reports congestion, so that it costs a healthy cluster no round trip. Then it can
//! double or halve in one round trip, as in TCP (RFC 5681), and it opens again once no call waits for it.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::base::clock::BootInstant;

/// The most attempts of new work, and of cleanup, for each connection: as many as a stream carries.
const WORK_LIMIT: u32 = 512;
const CLEANUP_LIMIT: u32 = 256;

const SIZE_MIN: f64 = 4.0;
const OPEN: f64 = f64::INFINITY;

/// How much longer than the fastest one a call may take at a congested node.
const QUEUEING_DELAY_MAX: Duration = Duration::from_millis(500);

/// How long a client without calls keeps a small window.
const FAILURE_MEMORY: Duration = Duration::from_secs(10);

/// A window with queued attempts admits one at least this often.
pub(crate) const PERSIST_INTERVAL: Duration = Duration::from_secs(1);

/// The priority of an attempt, from the lowest to the highest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// The first call of an operation, or a poll.
    New,
    /// Scheduled jobs, and the retries and further calls of new work, so that work that has begun also ends.
    Begun,
    /// Takes room from new work, but never waits behind it.
    Cleanup,
    /// Takes room too, but never waits, because a position in a queue is at stake.
    Immediate,
}

/// The lanes in which attempts can wait, in the order in which they are admitted.
const QUEUED_LANES: [Lane; 3] = [Lane::Cleanup, Lane::Begun, Lane::New];

/// The right to one attempt. It ends with [`Window::complete`] or [`Window::free`].
#[derive(Debug)]
pub(crate) struct Permit {
    pub(super) lane: Lane,
    generation: u64,
}

/// Identifies an attempt in the queue. The next one to be admitted from a lane has its lowest position.
pub(crate) type Position = (Lane, u64);

/// Invariant: a lane with queued attempts has no room. So a new attempt cannot pass one of its lane, or of a higher
/// one.
pub(crate) struct Window {
    connections: u32,
    /// At least [`SIZE_MIN`]. More permits than this may be in use after it has shrunk.
    size: f64,
    /// The duration of the fastest attempt that was completed without congestion.
    fastest: Option<Duration>,
    /// The permits of this generation that are in use. `work` has those of the two lower lanes.
    work: u32,
    cleanup: u32,
    immediate: u32,
    /// The number of collapses. Attempts from before the last one count as lost, and take no room.
    generation: u64,
    queue: BTreeMap<Position, oneshot::Sender<Permit>>,
    /// The number of attempts that have ever been queued.
    arrivals: u64,
    completed_at: BootInstant,
    /// When a lane that can wait has last admitted an attempt.
    admitted_at: BootInstant,
}

impl Window {
    pub(crate) fn new(connections: usize) -> Self {
        let never = BootInstant::from_boot(Duration::ZERO);
        Self {
            connections: u32::try_from(connections).expect("a client has at most 64 connections"),
            size: OPEN,
            fastest: None,
            work: 0,
            cleanup: 0,
            immediate: 0,
            generation: 0,
            queue: BTreeMap::new(),
            arrivals: 0,
            completed_at: never,
            admitted_at: never,
        }
    }

    pub(crate) fn in_use(&self) -> u32 {
        self.work + self.cleanup + self.immediate
    }

    pub(crate) fn has_queue(&self) -> bool {
        !self.queue.is_empty()
    }

    /// When an attempt with a permit has last completed.
    pub(crate) fn completed_at(&self) -> BootInstant {
        self.completed_at
    }

    /// Returns whether the client has been without calls for so long that it should forget a failure.
    pub(crate) fn is_stale(&self, now: BootInstant) -> bool {
        now.since(self.admitted_at) >= FAILURE_MEMORY
    }

    /// Admits an attempt if its lane has room.
    pub(crate) fn try_enter(&mut self, lane: Lane, now: BootInstant) -> Option<Permit> {
        self.has_room(lane).then(|| self.admit(lane, now))
    }

    /// Leaves only the limits of the lanes.
    pub(crate) fn open(&mut self, now: BootInstant) {
        self.size = OPEN;
        self.admit_queued(now);
    }

    /// Queues an attempt. Keep the receiver until it has the permit, or until [`cancel`](Self::cancel) has returned.
    pub(crate) fn enqueue(
        &mut self,
        lane: Lane,
        now: BootInstant,
    ) -> (Position, oneshot::Receiver<Permit>) {
        let (sender, receiver) = oneshot::channel();
        self.arrivals += 1;
        let position = (lane, self.arrivals);
        self.queue.insert(position, sender);
        self.admit_queued(now);
        (position, receiver)
    }

    /// Removes an attempt from the queue, unless it has been admitted.
    pub(crate) fn cancel(&mut self, position: Position) {
        self.queue.remove(&position);
    }

    /// Admits one attempt of each lane if none was admitted for a while, like the persist timer of TCP. Otherwise, a
    /// few long attempts at a dead node would hide that the cluster is back.
    pub(crate) fn persist(&mut self, now: BootInstant) {
        if now.since(self.admitted_at) >= PERSIST_INTERVAL {
            for lane in QUEUED_LANES {
                self.admit_first(lane, now);
            }
        }
    }

    /// Ends an attempt that the node has completed, or accepted, after the time `took`.
    pub(crate) fn complete(
        &mut self,
        permit: Permit,
        took: Duration,
        is_congested: bool,
        now: BootInstant,
    ) {
        self.completed_at = now;
        if !is_congested {
            self.fastest = Some(self.fastest.map_or(took, |fastest| fastest.min(took)));
        }
        if permit.generation == self.generation {
            let is_late = took > self.fastest.unwrap_or_default() + QUEUEING_DELAY_MAX;
            match is_congested {
                true if is_late => self.shrink(),
                // It has passed the node's queue of new work.
                true if permit.lane >= Lane::Cleanup && self.work > 0 => {}
                _ if self.has_queue() => self.size += 1.0,
                _ => self.size = OPEN,
            }
        }
        self.free(permit, now);
    }

    /// Shrinks the window after a failure, or collapses it if the node was silent. The attempt keeps its permit.
    pub(crate) fn fail(&mut self, permit: &Permit, was_silent: bool, now: BootInstant) {
        if permit.generation != self.generation {
            return;
        }
        if was_silent && self.size > SIZE_MIN {
            // At a dead node, the other attempts in progress would delay the failover.
            (self.size, self.work, self.cleanup, self.immediate) = (SIZE_MIN, 0, 0, 0);
            self.generation += 1;
            self.admit_queued(now);
        } else {
            self.shrink();
        }
    }

    /// Frees the room of an attempt, and admits the attempts that then fit.
    pub(crate) fn free(&mut self, permit: Permit, now: BootInstant) {
        if permit.generation == self.generation {
            *self.count_of(permit.lane) -= 1;
            self.admit_queued(now);
        }
    }

    /// Starts from the part of the window that is in use, because only that has caused the queue.
    fn shrink(&mut self) {
        self.size = (self.size.min(f64::from(2 * self.in_use())) - 0.5).max(SIZE_MIN);
    }

    fn has_room(&self, lane: Lane) -> bool {
        let fits = |in_use: u32| f64::from(in_use + 1) <= self.size;
        match lane {
            Lane::Immediate => true,
            Lane::Cleanup => self.cleanup < CLEANUP_LIMIT * self.connections && fits(self.cleanup),
            Lane::Begun | Lane::New => {
                self.work < WORK_LIMIT * self.connections && fits(self.in_use())
            }
        }
    }

    fn count_of(&mut self, lane: Lane) -> &mut u32 {
        match lane {
            Lane::New | Lane::Begun => &mut self.work,
            Lane::Cleanup => &mut self.cleanup,
            Lane::Immediate => &mut self.immediate,
        }
    }

    fn admit(&mut self, lane: Lane, now: BootInstant) -> Permit {
        *self.count_of(lane) += 1;
        if lane != Lane::Immediate {
            self.admitted_at = now;
        }
        let generation = self.generation;
        Permit { lane, generation }
    }

    fn admit_queued(&mut self, now: BootInstant) {
        for lane in QUEUED_LANES {
            while self.has_queue() && self.has_room(lane) && self.admit_first(lane, now) {}
        }
    }

    /// Returns false if the lane has no queued attempt.
    fn admit_first(&mut self, lane: Lane, now: BootInstant) -> bool {
        let mut queued = self.queue.range((lane, 0)..=(lane, u64::MAX));
        let first = queued.next().map(|(position, _)| *position);
        let Some(sender) = first.and_then(|position| self.queue.remove(&position)) else {
            return false;
        };
        if sender.send(self.admit(lane, now)).is_err() {
            *self.count_of(lane) -= 1;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: BootInstant = BootInstant::from_boot(Duration::from_secs(50));
    const SECOND: Duration = Duration::from_secs(1);

    fn take_all(window: &mut Window, lane: Lane) -> Vec<Permit> {
        std::iter::from_fn(|| window.try_enter(lane, NOW)).collect()
    }

    fn collapsed() -> Window {
        let mut window = Window::new(1);
        let permit = window.try_enter(Lane::New, NOW).unwrap();
        window.fail(&permit, true, NOW);
        window
    }

    /// Completes the attempts of a large batch. Returns their number in each of four round trips.
    fn round_trips(window: &mut Window, took: Duration, is_congested: bool) -> [usize; 4] {
        let mut batch = [(); 500].map(|()| window.enqueue(Lane::New, NOW).1);
        [(); 4].map(|()| {
            let admitted = batch.iter_mut().filter_map(|it| it.try_recv().ok());
            let permits: Vec<_> = admitted.collect();
            let count = permits.len();
            for permit in permits {
                window.complete(permit, took, is_congested, NOW);
            }
            count
        })
    }

    #[test]
    fn a_healthy_cluster_gets_a_full_stream_at_once() {
        let mut window = Window::new(2);
        assert_eq!(take_all(&mut window, Lane::New).len(), 1_024);
        assert_eq!(take_all(&mut window, Lane::Cleanup).len(), 512);
    }

    #[test]
    fn the_window_halves_only_if_calls_are_late_at_a_congested_node() {
        for (case, fastest, took, is_congested, sizes) in [
            ("a long queue", 0, 1, true, [16, 8, 4, 4]),
            ("very slow disks", 0, 3, false, [16, 32, 64, 128]),
            ("a long link", 1, 1, true, [16, 32, 64, 128]),
        ] {
            let mut window = Window::new(1);
            (window.size, window.fastest) = (16.0, Some(fastest * SECOND));
            let counted = round_trips(&mut window, took * SECOND, is_congested);
            assert_eq!(counted, sizes, "{case}");
        }
    }

    #[test]
    fn one_stall_does_not_slow_a_distant_clients_next_burst() {
        let mut window = collapsed();
        let retry = window.try_enter(Lane::Begun, NOW).unwrap();
        window.complete(retry, SECOND / 5, false, NOW);
        assert_eq!(take_all(&mut window, Lane::New).len(), 512);
    }

    #[test]
    fn a_release_at_a_congested_node_grows_the_window_only_without_new_work() {
        for (has_work, room) in [(true, 3), (false, 512)] {
            let mut window = collapsed();
            let _work = has_work.then(|| window.try_enter(Lane::New, NOW));
            let release = window.try_enter(Lane::Cleanup, NOW).unwrap();
            window.complete(release, Duration::ZERO, true, NOW);
            assert_eq!(take_all(&mut window, Lane::New).len(), room);
        }
    }

    #[test]
    fn attempts_from_before_a_collapse_neither_take_room_nor_adjust_the_window() {
        let mut window = Window::new(1);
        let mut lost = take_all(&mut window, Lane::New);
        window.fail(&lost[0], true, NOW);
        assert_eq!(take_all(&mut window, Lane::New).len(), 4);
        window.fail(&lost[1], true, NOW);
        window.complete(lost.pop().unwrap(), SECOND, false, NOW);
        assert!(window.try_enter(Lane::New, NOW).is_none());
    }

    #[test]
    fn urgent_attempts_take_room_from_new_work_but_never_wait_for_it() {
        let mut window = collapsed();
        let work = take_all(&mut window, Lane::New);
        assert!((0..1_000).all(|_| window.try_enter(Lane::Immediate, NOW).is_some()));
        assert_eq!(take_all(&mut window, Lane::Cleanup).len(), 4);
        for permit in work {
            window.free(permit, NOW);
        }
        assert!(window.try_enter(Lane::Begun, NOW).is_none());
    }

    #[test]
    fn work_that_has_begun_comes_first_and_each_lane_keeps_its_order() {
        let mut window = collapsed();
        let mut running = take_all(&mut window, Lane::New);
        let lanes = [Lane::New, Lane::New, Lane::New, Lane::Begun];
        let mut queued = lanes.map(|lane| window.enqueue(lane, NOW));
        window.cancel(queued[0].0);
        for expected in [3, 1, 2] {
            window.free(running.pop().unwrap(), NOW);
            let admitted = queued.iter_mut().position(|(_, it)| it.try_recv().is_ok());
            assert_eq!(admitted, Some(expected));
        }
        assert!(!window.has_queue());
    }

    #[test]
    fn an_opened_window_admits_the_queued_attempts() {
        let mut window = collapsed();
        let _queued = [(); 100].map(|()| window.enqueue(Lane::Cleanup, NOW));
        assert!(window.has_queue());
        window.open(NOW);
        assert!(!window.has_queue());
    }

    #[test]
    fn a_blocked_window_admits_one_attempt_a_second() {
        let mut window = collapsed();
        take_all(&mut window, Lane::New);
        let _queued = [(); 3].map(|()| window.enqueue(Lane::New, NOW));
        for (ms, left) in [(999, 3), (1_000, 2), (1_999, 2), (2_000, 1)] {
            let now = NOW.plus(Duration::from_millis(ms));
            window.try_enter(Lane::Immediate, now).unwrap();
            window.persist(now);
            assert_eq!(window.queue.len(), left, "after {ms} ms");
        }
    }
}
