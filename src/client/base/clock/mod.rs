//! The clock for lease deadlines.
//!
//! A lease expires even while the holder's machine is suspended. On a clock that stops during suspension, a
//! laptop that wakes up would still trust a lease that ended hours ago. `CLOCK_BOOTTIME` includes suspension;
//! `std::time::Instant` does not.

#[cfg(any(test, not(any(target_os = "linux", target_os = "macos"))))]
mod combined;

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
use combined::now as read_clock;

#[cfg(any(target_os = "linux", target_os = "macos"))]
fn read_clock() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    #[cfg(target_os = "linux")]
    let time = clock_gettime(ClockId::Boottime);
    // On macOS this clock continues during sleep. `Instant` reads another one.
    #[cfg(target_os = "macos")]
    let time = clock_gettime(ClockId::Monotonic);
    // This clock is never negative, and zero would be a safe value.
    Duration::try_from(time).unwrap_or_default()
}

/// A time since the machine started, including suspension. Not comparable between machines.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BootInstant(Duration);

impl BootInstant {
    /// The time `since_boot` after the machine started.
    #[must_use]
    pub const fn from_boot(since_boot: Duration) -> Self {
        Self(since_boot)
    }

    /// The duration from `earlier` to this time; zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// The time `duration` later. Saturates at the maximum.
    #[must_use]
    pub const fn plus(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }

    /// The time `duration` earlier. Saturates at the start of the machine.
    #[must_use]
    pub const fn minus(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration))
    }

    /// The duration since the machine started.
    #[must_use]
    pub const fn since_boot(self) -> Duration {
        self.0
    }
}

impl fmt::Debug for BootInstant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "boot+{:?}", self.0)
    }
}

/// The future of [`Clock::sleep_until`].
pub type Sleep<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// How often a sleep that uses tokio's timers checks the clock. Those timers stop during suspension, so the end
/// of the sleep may be noticed this much later after the machine wakes up.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The clock that a client reads. A simulation provides its own.
pub trait Clock: Send + Sync {
    /// The current time.
    fn now(&self) -> BootInstant;

    /// Waits until `moment` on this clock, including when the clock jumps because the machine was suspended.
    ///
    /// The default implementation reads the clock every 50 ms. It works with every clock, and may end that much
    /// too late.
    fn sleep_until(&self, moment: BootInstant) -> Sleep<'_> {
        Box::pin(async move {
            loop {
                match moment.since(self.now()) {
                    Duration::ZERO => return,
                    remaining => tokio::time::sleep(remaining.min(POLL_INTERVAL)).await,
                }
            }
        })
    }
}

/// The machine's clock that includes suspension: `CLOCK_BOOTTIME` on Linux, and `CLOCK_MONOTONIC` on macOS.
///
/// On other systems, it is the monotonic clock plus all forward jumps of the wall clock. Setting the wall clock forward
/// can then end a lease early, which is safe. This clock starts at its first reading, so each process has its own.
#[derive(Debug, Clone, Copy, Default)]
pub struct BootClock;

impl Clock for BootClock {
    fn now(&self) -> BootInstant {
        BootInstant(read_clock())
    }

    #[cfg(target_os = "linux")]
    fn sleep_until(&self, moment: BootInstant) -> Sleep<'_> {
        Box::pin(async move {
            while self.now() < moment {
                // If no file descriptor is left for a timer, short sleeps replace it.
                if timer::wait_until(moment).await.is_err() {
                    tokio::time::sleep(moment.since(self.now()).min(POLL_INTERVAL)).await;
                }
            }
        })
    }
}

/// A kernel timer on the clock that includes suspension. It fires immediately if its time passed during suspension.
/// The timers of tokio stop during suspension.
#[cfg(target_os = "linux")]
mod timer {
    use super::BootInstant;
    use std::io;

    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };
    use tokio::io::{Interest, unix::AsyncFd};

    pub(super) async fn wait_until(moment: BootInstant) -> io::Result<()> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Boottime, flags)?;
        let since_boot = moment.since_boot();
        let expiration = Itimerspec {
            it_interval: Timespec {
                tv_sec: 0,
                tv_nsec: 0,
            },
            it_value: Timespec {
                // Saturating is fine: no sleep lasts that long.
                tv_sec: i64::try_from(since_boot.as_secs()).unwrap_or(i64::MAX),
                tv_nsec: since_boot.subsec_nanos().into(),
            },
        };
        timerfd_settime(&timer, TimerfdTimerFlags::ABSTIME, &expiration)?;
        #[expect(
            deprecated,
            reason = "the replacement is unsafe, for types whose descriptor may change; that of an OwnedFd cannot"
        )]
        let timer = AsyncFd::with_interest(timer, Interest::READABLE)?;
        timer.readable().await?.retain_ready();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_boot_clock_never_goes_back() {
        let readings: Vec<_> = (0..1_000).map(|_| BootClock.now()).collect();
        assert!(readings.is_sorted());
        assert!(readings[0] > BootInstant::from_boot(Duration::ZERO));
    }

    /// A clock that uses the default `sleep_until`, as in a simulation.
    struct ClockWithoutTimer;

    impl Clock for ClockWithoutTimer {
        fn now(&self) -> BootInstant {
            BootClock.now()
        }
    }

    #[tokio::test]
    async fn sleep_until_ends_at_its_deadline_and_at_once_after_it() {
        let start = BootClock.now();
        BootClock.sleep_until(start).await;
        for clock in [&BootClock as &dyn Clock, &ClockWithoutTimer] {
            let moment = clock.now().plus(Duration::from_millis(120));
            clock.sleep_until(moment).await;
            assert!(clock.now() >= moment);
        }
    }

    #[tokio::test]
    async fn sleeping_until_the_maximum_never_ends() {
        let never = BootClock.sleep_until(BootInstant::from_boot(Duration::MAX));
        let waited = tokio::time::timeout(Duration::from_millis(50), never).await;
        assert!(waited.is_err());
    }

    #[test]
    fn arithmetic_saturates_at_both_ends() {
        let (early, late) = (
            BootInstant::from_boot(Duration::ZERO),
            BootInstant::from_boot(Duration::MAX),
        );
        assert_eq!(early.since(late), Duration::ZERO);
        assert_eq!(late.plus(Duration::from_secs(1)), late);
    }
}
