//! A simulated process: a runtime of tokio with a paused clock, which runs only when it is given time.

use std::time::Duration;

use tokio::{
    runtime::{Builder, Runtime},
    time::{Instant, advance, sleep_until},
};

use crate::system::{self, Clocks};

pub(crate) struct Process {
    pub(crate) runtime: Runtime,
    /// When the monotonic clock was zero.
    boot: Instant,
    /// How far the runtime has come on that clock.
    now: Duration,
}

impl Process {
    /// Starts at the time that the clocks show.
    pub(crate) fn start() -> Self {
        let now = system::clocks().monotonic;
        let boot = Instant::from_std(std::time::Instant::now()) - now;
        // When all tasks are idle, tokio jumps to its next timer. The clocks of the system follow.
        let follow = move || set_monotonic(Instant::now() - boot);
        let mut builder = Builder::new_current_thread();
        builder
            .enable_time()
            .start_paused(true)
            .on_thread_unpark(follow);
        let runtime = builder.build().unwrap();
        Self { runtime, boot, now }
    }

    /// Runs all tasks and timers from the time that the clocks show until `end`. After a pause, the timers of all
    /// the missed time are due at once.
    pub(crate) fn run_until(&mut self, end: Duration) {
        let missed = system::clocks().monotonic - self.now;
        self.runtime.block_on(async {
            if !missed.is_zero() {
                advance(missed).await;
            }
            sleep_until(self.boot + end).await;
        });
        self.now = end;
    }
}

fn set_monotonic(monotonic: Duration) {
    system::set_clocks(Clocks {
        monotonic,
        ..system::clocks()
    });
}
