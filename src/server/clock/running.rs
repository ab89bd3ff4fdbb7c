//! The *running time* of this process: a monotonic clock that skips most of each suspension.
//!
//! In a *suspension*, no thread of the process runs, as after `SIGSTOP` or while its host stalls. The silence of other nodes
//! during that time says nothing about them. If all nodes share the host, a leader that counted it would believe that it has lost
//! its quorum, and its followers would believe that they have lost their leader. So Raft's timers use this clock, as do
//! those of the pings on incoming connections.
//!
//! **No promise may rest on it.** Leases, deadlines of calls and the age of the last contact use the real clock, because
//! the rest of the world goes on during a suspension.
//!
//! # How it notices a suspension
//!
//! A thread reads the clock regularly. It does not wait behind the node's tasks, so a long gap between two readings means that
//! the whole process has not run. Each gap advances the clock by at most a limit. All readers apply that rule, so it does
//! not matter whether a task or the thread wakes up first.
//!
//! A CPU limit also stops the whole process. Those stops must count in full, or a busy follower would be slow to replace a dead
//! leader. They usually last less than 100 ms, which is below the limit. A small quota causes longer ones, but these repeat.

use std::{
    pin::Pin,
    sync::{LazyLock, Mutex, OnceLock, PoisonError},
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::time::Instant;

/// The thread reads the clock this often within the limit of a gap, so that most of the limit is left for its delays.
const READINGS_PER_LIMIT: u32 = 5;

/// The longest time between two readings of the thread.
const READING_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// A longer gap is a suspension, even if shorter ones precede it. This leaves a margin for a CPU limit: a process that overruns
/// a small quota is stopped for several of the kernel's periods.
const CERTAIN_SUSPENSION: Duration = Duration::from_millis(400);

/// A shorter gap is no suspension if it begins within this time after another one that was above the limit.
const REPEATED_WITHIN: Duration = Duration::from_secs(1);

/// After so many long gaps in a row, further ones are the stops of a tiny quota.
const SUSPENSIONS_IN_A_ROW_MAX: u32 = 3;

/// The kernel's usual period. A process with a tiny quota never runs this long between two stops, so that ends a row.
const QUOTA_PERIOD: Duration = Duration::from_millis(100);

/// What both clocks showed at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    pub(crate) running: Instant,
    pub(crate) real: Instant,
}

/// Reads the running time. It equals the real time until [`start`] is called.
pub(crate) fn now() -> Reading {
    with_clock(|clock| clock.read(real_now()))
}

/// Whether the process has resumed from a suspension of over 400 ms after `since`.
pub(crate) fn has_resumed_since(since: std::time::Instant) -> bool {
    with_clock(|clock| {
        clock.read(real_now());
        clock.resumed_at > Some(since.into())
    })
}

/// Whether such a suspension has ended a moment ago. Other nodes and the disk may have had no time to answer since.
pub(crate) fn has_just_resumed() -> bool {
    with_clock(|clock| {
        let now = clock.read(real_now()).real;
        clock.has_just_resumed(now)
    })
}

/// Waits until the running time has advanced by `time`.
pub(crate) fn sleep(time: Duration) -> Sleep {
    Sleep {
        began: now().running,
        time,
        timer: Box::pin(tokio::time::sleep(time)),
    }
}

/// The future of [`sleep`]. It is public only because openraft's types name it.
#[derive(Debug)]
pub struct Sleep {
    began: Instant,
    time: Duration,
    timer: Pin<Box<tokio::time::Sleep>>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            let now = now();
            let left = self.time.saturating_sub(now.running - self.began);
            if left.is_zero() {
                return Poll::Ready(());
            }
            // A suspension has made the timer early.
            self.timer.as_mut().reset(now.real + left);
        }
    }
}

/// From now on, a suspension advances the clock by at most `gap_max`. The nodes in one process share the lowest limit.
pub(crate) fn start(gap_max: Duration) {
    if start_reading() {
        with_clock(|clock| clock.limit_gaps(gap_max, real_now()));
    }
}

/// Returns whether the clock is read regularly. Otherwise, an idle process would look like a suspended one.
fn start_reading() -> bool {
    static HAS_THREAD: OnceLock<bool> = OnceLock::new();

    #[cfg(feature = "simulation")]
    if fencepost_dial::simulation::is_active() {
        tokio::spawn(async {
            loop {
                tokio::time::sleep(read_and_schedule()).await;
            }
        });
        return true;
    }
    *HAS_THREAD.get_or_init(|| {
        let thread = std::thread::Builder::new().name("running-time".to_owned());
        let started = thread.spawn(|| {
            loop {
                std::thread::park_timeout(read_and_schedule());
            }
        });
        if let Err(error) = &started {
            tracing::warn!(%error, "cannot start a thread, so a pause of all nodes may cause an election");
        }
        started.is_ok()
    })
}

/// Reads the clock, and returns the time until the next reading.
fn read_and_schedule() -> Duration {
    with_clock(|clock| {
        clock.read(real_now());
        clock.reading_interval()
    })
}

#[derive(Default)]
struct RunningClock {
    /// `None` while no thread reads the clock.
    gap_max: Option<Duration>,
    last_read_at: Option<Instant>,
    /// The real time less the running time.
    skipped: Duration,
    /// The end of the last gap above `gap_max`.
    continued_at: Option<Instant>,
    /// The end of the last gap above [`CERTAIN_SUSPENSION`].
    resumed_at: Option<Instant>,
    /// The number of such gaps in a row, up to that one.
    long_gaps: u32,
}

impl RunningClock {
    fn read(&mut self, real: Instant) -> Reading {
        if let (Some(gap_max), Some(last)) = (self.gap_max, self.last_read_at.replace(real)) {
            let gap = real.saturating_duration_since(last);
            let follows = |end: Option<Instant>, within| end.is_some_and(|at| last < at + within);
            if gap > CERTAIN_SUSPENSION {
                self.long_gaps = match follows(self.resumed_at.replace(real), QUOTA_PERIOD) {
                    true => self.long_gaps.saturating_add(1),
                    false => 1,
                };
            }
            if gap > gap_max {
                let is_repeated = follows(self.continued_at.replace(real), REPEATED_WITHIN);
                if (gap > CERTAIN_SUSPENSION && !self.has_tiny_quota()) || !is_repeated {
                    self.skipped += gap.saturating_sub(gap_max);
                }
            }
        }
        Reading {
            running: real - self.skipped,
            real,
        }
    }

    fn has_tiny_quota(&self) -> bool {
        self.long_gaps > SUSPENSIONS_IN_A_ROW_MAX
    }

    /// Under a tiny quota, this would otherwise be true whenever the process runs.
    fn has_just_resumed(&self, now: Instant) -> bool {
        let until = self.resumed_at.zip(self.gap_max);
        !self.has_tiny_quota() && until.is_some_and(|(at, gap_max)| now < at + gap_max)
    }

    fn limit_gaps(&mut self, gap_max: Duration, real: Instant) {
        self.read(real);
        self.gap_max = Some(self.gap_max.map_or(gap_max, |known| known.min(gap_max)));
    }

    fn reading_interval(&self) -> Duration {
        // The first limit follows in a moment.
        let gap_max = self.gap_max.unwrap_or(READING_INTERVAL_MAX);
        (gap_max / READINGS_PER_LIMIT).min(READING_INTERVAL_MAX)
    }
}

/// `use_clock` must read the real clock itself, or a later reading could overtake it and the running time would go back.
fn with_clock<T>(use_clock: impl FnOnce(&mut RunningClock) -> T) -> T {
    static OF_PROCESS: LazyLock<Mutex<RunningClock>> = LazyLock::new(Mutex::default);

    // All simulated processes share a thread, and each has a runtime.
    #[cfg(feature = "simulation")]
    if fencepost_dial::simulation::is_active()
        && let Ok(runtime) = tokio::runtime::Handle::try_current()
    {
        use std::{cell::RefCell, collections::HashMap};
        thread_local! {
            static OF_RUNTIMES: RefCell<HashMap<tokio::runtime::Id, RunningClock>> = RefCell::default();
        }
        return OF_RUNTIMES.with_borrow_mut(|all| use_clock(all.entry(runtime.id()).or_default()));
    }
    use_clock(&mut OF_PROCESS.lock().unwrap_or_else(PoisonError::into_inner))
}

#[expect(
    clippy::disallowed_methods,
    reason = "timers wait for this clock, so it must be that of tokio"
)]
fn real_now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// The running time at each of these real times, in milliseconds.
    fn running_times(gap_max: Option<u64>, real_times: &[u64]) -> Vec<u128> {
        let (mut clock, start) = (RunningClock::default(), real_now());
        if let Some(gap_max) = gap_max {
            clock.limit_gaps(ms(gap_max), start);
        }
        let read = |real: &u64| (clock.read(start + ms(*real)).running - start).as_millis();
        real_times.iter().map(read).collect()
    }

    #[test]
    fn a_suspension_counts_only_up_to_the_limit_and_only_once() {
        let running = running_times(Some(120), &[20, 5_020, 5_021, 5_040]);
        assert_eq!(running, [20, 140, 141, 160]);
    }

    #[test]
    fn the_stops_of_a_cpu_limit_count_in_full() {
        let real = [20, 115, 135, 235, 255, 375];
        assert_eq!(running_times(Some(120), &real), real.map(u128::from));
    }

    #[test]
    fn longer_stops_count_in_full_while_they_repeat_unless_they_are_certain_suspensions() {
        let running = running_times(Some(120), &[300, 310, 600, 610, 900, 2_900]);
        assert_eq!(running, [120, 130, 420, 430, 720, 840]);
        let quiet_second = (400..=1_300).step_by(100);
        let real: Vec<_> = [300]
            .into_iter()
            .chain(quiet_second)
            .chain([1_600])
            .collect();
        assert_eq!(running_times(Some(120), &real).last(), Some(&1_240));
    }

    #[test]
    fn the_stops_of_a_tiny_quota_count_in_full_from_the_fourth_on_and_excuse_nothing() {
        let (mut clock, start) = (RunningClock::default(), real_now());
        clock.limit_gaps(ms(120), start);
        let mut stop_until = |real| {
            let before = clock.last_read_at.unwrap() - clock.skipped;
            let now = clock.read(start + ms(real));
            let counted = (now.running - before).as_millis();
            (counted, clock.has_just_resumed(now.real))
        };
        let (suspension, stop) = ((120, true), (500, false));
        assert_eq!(
            [500, 1_000, 1_500, 2_000, 2_500].map(&mut stop_until),
            [suspension, suspension, suspension, stop, stop]
        );
        stop_until(2_600);
        assert_eq!(stop_until(3_100), suspension);
    }

    #[test]
    fn nothing_is_skipped_without_regular_readings() {
        assert_eq!(running_times(None, &[20, 5_020]), [20, 5_020]);
    }

    #[test]
    fn only_a_long_gap_is_reported_as_a_suspension_whatever_the_limit_is() {
        for gap_max in [ms(100), ms(2_000)] {
            let (mut clock, start) = (RunningClock::default(), real_now());
            clock.limit_gaps(gap_max, start);
            // As under a small CPU limit.
            for real in [190, 380, 680, 870] {
                clock.read(start + ms(real));
            }
            assert_eq!(clock.resumed_at, None);
            for real in [1_400, 1_401] {
                clock.read(start + ms(real));
            }
            assert_eq!(clock.resumed_at, Some(start + ms(1_400)));
        }
    }

    #[tokio::test]
    async fn the_clock_of_an_idle_process_keeps_running() {
        start(ms(100));
        // A busy machine may stop the whole process now and then.
        for _ in 0..30 {
            let before = now();
            tokio::time::sleep(2 * CERTAIN_SUSPENSION).await;
            let after = now();
            if after.running - before.running == after.real - before.real {
                assert!(!has_resumed_since(before.real.into_std()));
                return;
            }
        }
        panic!("no thread reads the clock");
    }
}
