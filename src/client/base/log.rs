//! Calls the application's `tracing` subscriber on a separate thread.
//!
//! A subscriber may block, for example on a full pipe or an exporter. On a thread of the runtime, that would stop the renewals.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Span, dispatcher};

/// Room for a warning about each of the 10,000 failed releases that a client keeps. Further statements are dropped.
const QUEUED_MAX: usize = 16_384;

/// How long a program that ends waits for its subscriber.
const FLUSH_WAIT: Duration = Duration::from_secs(1);

/// The same for a client that is dropped. This blocks its thread.
const DROP_WAIT: Duration = Duration::from_millis(50);

type Statement = Box<dyn FnOnce() + Send>;

/// The thread starts with the first statement. It ends when this is dropped and the queue is empty.
#[derive(Default)]
pub(crate) struct Log(OnceLock<mpsc::Sender<Statement>>);

impl Log {
    /// A log that runs each statement at once, for a simulation: another thread would escape its seed and its clock.
    pub(crate) fn without_thread() -> Self {
        Self(OnceLock::from(mpsc::channel(1).0))
    }

    /// Queues a statement such as `warn!`, which runs with the caller's subscriber and span.
    pub(crate) fn write(&self, statement: impl FnOnce() + Send + 'static) {
        let (dispatch, span) = (dispatcher::get_default(Dispatch::clone), Span::current());
        // Setting any subscriber would turn off the fallback of `tracing` to the crate `log`, for the whole process.
        let statement = move || match dispatch.is::<NoSubscriber>() {
            true => statement(),
            false => dispatcher::with_default(&dispatch, move || span.in_scope(statement)),
        };
        let sent = self.0.get_or_init(start).try_send(Box::new(statement));
        // There is no thread, perhaps because the system could not start one.
        if let Err(mpsc::error::TrySendError::Closed(statement)) = sent {
            run(statement);
        }
    }

    /// Waits for a limited time until the statements so far have run.
    pub(crate) async fn flush(&self) {
        let (done, flushed) = oneshot::channel::<()>();
        if self.drop_in_turn(done) {
            let _ = tokio::time::timeout(FLUSH_WAIT, flushed).await;
        }
    }

    /// Lets the thread drop `signal` after the statements so far. Returns false if there is no thread, or no room.
    fn drop_in_turn(&self, signal: impl Send + 'static) -> bool {
        let queue = self.0.get();
        queue.is_some_and(|queue| queue.try_send(Box::new(|| drop(signal))).is_ok())
    }
}

impl Drop for Log {
    /// The program may end next.
    fn drop(&mut self) {
        let (done, flushed) = std::sync::mpsc::channel::<()>();
        if self.drop_in_turn(done) {
            let _ = flushed.recv_timeout(DROP_WAIT);
        }
    }
}

fn start() -> mpsc::Sender<Statement> {
    let (sender, mut queue) = mpsc::channel(QUEUED_MAX);
    let thread = thread::Builder::new().name("fencepost-log".to_owned());
    let _ = thread.spawn(move || std::iter::from_fn(|| queue.blocking_recv()).for_each(run));
    sender
}

/// The panic hook reports a subscriber that panics.
fn run(statement: Statement) {
    let _ = catch_unwind(AssertUnwindSafe(statement));
}
