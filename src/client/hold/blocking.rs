//! Locks for programs without async code.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::{self, JoinHandle};

use fencepost_core::resource::ResourceName;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::run::{Running, release};
use super::{Hold, HoldRequest, Resume, RunError};
use crate::api::Client;

/// A client for programs without async code. It renews the leases on a separate thread.
///
/// ```no_run
/// use std::time::Duration;
/// use fencepost::{BlockingClient, Client, Options};
///
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = BlockingClient::new(Client::connect(["127.0.0.1:7100"], Options::default())?)?;
/// let resource = "nightly-report".parse()?;
/// let lock = client.block_on(client.hold(&resource).wait(Duration::from_secs(60)))?;
/// println!("send {} with every write", lock.token());
/// client.block_on(lock.release())?;
/// # Ok(())
/// # }
/// ```
///
/// Dropping the client waits until all dropped locks are released, for at most the
/// [timeout](crate::Options::timeout). Locks that are still held are lost: keep the client for as long as you need
/// them.
pub struct BlockingClient {
    client: Client,
    runtime: Handle,
    /// Dropping it stops the thread.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl BlockingClient {
    /// Starts a thread for the background work of `client`.
    ///
    /// # Errors
    ///
    /// If the operating system cannot start the thread.
    pub fn new(client: Client) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let background = client.clone();
        let work = async move {
            // An error means that the client was dropped.
            let _ = stopped.await;
            background.finish_cleanup().await;
            background.renewer.stop_here();
            background.flush_events().await;
        };
        let builder = thread::Builder::new().name("fencepost".to_owned());
        let thread = builder.spawn(move || runtime.block_on(work))?;
        Ok(Self {
            client,
            runtime: handle,
            stop: Some(stop),
            thread: Some(thread),
        })
    }

    /// Acquires and holds `resource`; see [`Client::hold`]. Pass the result to [`block_on`](Self::block_on).
    pub fn hold(&self, resource: &ResourceName) -> Hold {
        self.client.hold(resource)
    }

    /// Takes over the lock of `ticket`; see [`Client::resume`]. Pass the result to [`block_on`](Self::block_on).
    pub fn resume(&self, ticket: &str) -> Resume {
        self.client.resume(ticket)
    }

    /// The async client. Pass the futures of its calls to [`block_on`](Self::block_on).
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Acquires what `hold` names, runs `work` on this thread, and releases the lock, as [`Hold::run`] does. But nothing
    /// can stop the work if the lock is lost, so call [`check`](super::HeldLock::check) between its steps.
    ///
    /// ```no_run
    /// # use fencepost::{BlockingClient, grant::Ttl, sequencer::Sequencer};
    /// # fn write_report(_: &Sequencer) -> std::io::Result<()> { Ok(()) }
    /// # fn example(client: BlockingClient) -> Result<(), Box<dyn std::error::Error>> {
    /// let job = client.hold(&"jobs/report".parse()?).at_least(Ttl::from_ms(300_000)?);
    /// client.run(job, |lock| write_report(lock.sequencer()))?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Hold::run`].
    ///
    /// # Panics
    ///
    /// In async code.
    pub fn run<R: HoldRequest, T, E>(
        &self,
        hold: R,
        work: impl FnOnce(&R::Held) -> Result<T, E>,
    ) -> Result<T, RunError<E, R::Error>> {
        let held = self.block_on(hold.acquire_for_closure());
        let held = held.map_err(RunError::NotAcquired)?;
        let running = Running::new(&held);
        // Outside of `block_on`, so that the work can use it, or another runtime.
        let result = catch_unwind(AssertUnwindSafe(|| work(&held).map_err(RunError::Work)));
        running.end(matches!(result, Ok(Ok(_))));
        self.block_on(release(held, result))
    }

    /// Waits for the result of a call of this client or its locks.
    ///
    /// # Panics
    ///
    /// In async code. Use the [`Client`] there.
    pub fn block_on<C: IntoFuture>(&self, call: C) -> C::Output {
        self.runtime.block_on(call.into_future())
    }
}

impl Drop for BlockingClient {
    fn drop(&mut self) {
        self.stop.take();
        if let Some(thread) = self.thread.take() {
            // If the thread has panicked, there is nothing left to wait for.
            let _ = thread.join();
        }
    }
}
