//! Calls the application's `tracing` subscriber on a separate thread.
//!
//! A subscriber may block, for example on a full pipe or an exporter. On a thread of the runtime, that would stop the renewals.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Span, dispatcher};

use super::repeats::{Line, Repeats};

/// The backlog of a subscriber that blocks. Further statements are dropped.
const QUEUED_MAX: usize = 16_384;

/// How long a program that ends waits for its subscriber.
const FLUSH_WAIT: Duration = Duration::from_secs(1);

/// The same for a client that is dropped. This blocks its thread.
const DROP_WAIT: Duration = Duration::from_millis(50);

type Statement = Box<dyn FnOnce() + Send>;

/// The thread starts with the first statement. It ends when this is dropped and the queue is empty.
pub(crate) struct Log {
    queue: OnceLock<mpsc::Sender<Statement>>,
    /// `None` in a simulation.
    repeats: Option<Arc<Repeats>>,
}

impl Default for Log {
    fn default() -> Self {
        Self {
            queue: OnceLock::new(),
            repeats: Some(Arc::default()),
        }
    }
}

impl Log {
    /// A log that runs each statement at once, for a simulation: another thread would escape its seed and its clock.
    pub(crate) fn without_thread() -> Self {
        Self {
            queue: OnceLock::from(mpsc::channel(1).0),
            repeats: None,
        }
    }

    /// Queues a statement such as `warn!`, which runs with the caller's subscriber and span.
    pub(crate) fn write(&self, statement: impl FnOnce() + Send + 'static) {
        let line = in_context(|_| statement());
        self.send(move || line(""));
    }

    /// The same for a warning that one `cause` may repeat for thousands of names. The statement gets `name`, or the
    /// number of the warnings that it stands for, with some of their names.
    pub(crate) fn write_combined(
        &self,
        cause: &'static str,
        name: &str,
        statement: impl FnOnce(&str) + Send + 'static,
    ) {
        let line = in_context(statement);
        let due = match &self.repeats {
            Some(repeats) => repeats.count(cause, name, line),
            None => Some(line),
        };
        if let Some(line) = due {
            let name = name.to_owned();
            self.send(move || line(&name));
        }
    }

    fn send(&self, statement: impl FnOnce() + Send + 'static) {
        let sent = self.queue.get_or_init(start).try_send(Box::new(statement));
        // There is no thread, perhaps because the system could not start one.
        if let Err(mpsc::error::TrySendError::Closed(statement)) = sent {
            statement();
        }
    }

    /// Waits for a limited time until the statements so far have run.
    pub(crate) async fn flush(&self) {
        let (done, flushed) = oneshot::channel::<()>();
        if self.drop_in_turn(done) {
            let _ = tokio::time::timeout(FLUSH_WAIT, flushed).await;
        }
    }

    /// Lets the thread drop `signal` after the statements so far, including the combined ones. Returns false if there is
    /// no thread, or no room.
    fn drop_in_turn(&self, signal: impl Send + 'static) -> bool {
        for line in self.repeats.iter().flat_map(|it| it.take_all()) {
            self.send(line);
        }
        let queue = self.queue.get();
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
    let (sender, mut queue) = mpsc::channel::<Statement>(QUEUED_MAX);
    let thread = thread::Builder::new().name("fencepost-log".to_owned());
    let _ = thread.spawn(move || {
        while let Some(statement) = queue.blocking_recv() {
            statement();
        }
    });
    sender
}

/// Lets `statement` run on any thread, with the subscriber and the span of this one.
fn in_context(statement: impl FnOnce(&str) + Send + 'static) -> Line {
    let (dispatch, span) = (dispatcher::get_default(Dispatch::clone), Span::current());
    Box::new(move |subject| {
        let statement = || statement(subject);
        // Setting any subscriber would turn off the fallback of `tracing` to the crate `log`, for the whole process.
        let statement = || match dispatch.is::<NoSubscriber>() {
            true => statement(),
            false => dispatcher::with_default(&dispatch, || span.in_scope(statement)),
        };
        // The panic hook reports a subscriber that panics.
        let _ = catch_unwind(AssertUnwindSafe(statement));
    })
}
