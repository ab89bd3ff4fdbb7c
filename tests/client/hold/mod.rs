//! Held locks: renewed in the background, lost in time, and released.

mod blocking;
mod cleanup;
mod closing;
mod events;
mod group;
mod lost;
mod maximum;
mod minimum;
mod names;
mod release;
mod renewer;
mod run;
mod shared_lock;
mod shortest_ttl;
mod slot_watch;
mod slots;
mod tickets;
mod timeout;
mod waiting;

use std::sync::Arc;
use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::{
    BootClock, BootInstant, Client, Clock, Environment, HeldLock, LockLost, Options, Sleep,
};
use fencepost_testing::fake::FakeNode;
use tokio::sync::watch;

use crate::{LONG_TIMEOUT, SHORT_TIMEOUT};

/// A clock that only the test advances.
pub(super) struct ManualClock(watch::Sender<BootInstant>);

impl ManualClock {
    pub(super) fn new() -> Arc<Self> {
        let start = BootInstant::from_boot(Duration::from_secs(5_000));
        Arc::new(Self(watch::channel(start).0))
    }

    pub(super) fn advance(&self, by: Duration) {
        self.0.send_modify(|now| *now = now.plus(by));
    }
}

impl Clock for ManualClock {
    fn now(&self) -> BootInstant {
        *self.0.borrow()
    }

    fn sleep_until(&self, moment: BootInstant) -> Sleep<'_> {
        let mut changes = self.0.subscribe();
        Box::pin(async move {
            // The clock owns the sender, and outlives this future.
            let _ = changes.wait_for(|now| *now >= moment).await;
        })
    }
}

/// A client of `node` that uses `clock` and a fixed seed.
pub(super) fn client_on(clock: Arc<dyn Clock>, node: &FakeNode) -> Client {
    client_with(Options::default(), clock, node)
}

fn client_with(options: Options, clock: Arc<dyn Clock>, node: &FakeNode) -> Client {
    let environment = Environment {
        clock,
        seed: Some(7),
        ..Environment::default()
    };
    // Tests count calls, so a delay of the machine must not cause a second attempt.
    let options = options.attempt_timeout(SHORT_TIMEOUT).timeout(LONG_TIMEOUT);
    Client::connect_with(environment, [&node.address], options).unwrap()
}

/// A client of `node` that uses the machine's clock.
pub(super) fn client(node: &FakeNode) -> Client {
    client_on(Arc::new(BootClock), node)
}

/// Holds `resource` for "me".
pub(super) async fn hold(client: &Client, resource: &str, ttl_ms: u64) -> HeldLock {
    let (resource, holder) = (resource.parse().unwrap(), "me".parse().unwrap());
    let hold = client.hold(&resource).take_over(&holder);
    hold.ttl(Ttl::from_ms(ttl_ms).unwrap()).await.unwrap()
}

/// Awaits `future`, and fails after [`LONG_TIMEOUT`].
pub(super) async fn in_time<T>(future: impl IntoFuture<Output = T>) -> T {
    tokio::time::timeout(LONG_TIMEOUT, future)
        .await
        .expect("the future completes in time")
}

/// Waits until the lock is lost.
pub(super) async fn wait_lost(lock: &HeldLock) -> LockLost {
    in_time(lock.lost()).await
}
