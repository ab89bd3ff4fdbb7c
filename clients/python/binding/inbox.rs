//! A queue from Rust's threads to one thread of Python, for events or log records.

use std::mem;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use pyo3::prelude::*;

use crate::call::{Call, Completer};
use crate::locked;
use crate::message::Message;
use crate::process::Local;

/// [`Inbox::add`] drops further messages. This bounds the memory behind a log handler that blocks.
const MESSAGES_MAX: usize = 16_384;

/// [`Inbox::add_in_turn`] waits from here on. The client's own queue of events then fills, and warns when it is full.
const BATCH_MAX: usize = 256;

/// How long a closing client waits for a listener or a log handler.
const FLUSH_WAIT: Duration = Duration::from_secs(1);
const FLUSH_CHECK_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(crate) struct Inbox {
    state: Mutex<State>,
    emptied: Condvar,
}

#[derive(Default)]
struct State {
    messages: Vec<Message>,
    /// Set while the reader waits, which shows that it has handled all messages.
    reader: Option<Completer>,
    /// The reader has messages, and has not asked for further ones yet.
    is_reader_busy: bool,
    is_closed: bool,
}

impl Inbox {
    /// Never waits.
    pub(crate) fn add(&self, message: Message) {
        let mut state = locked(&self.state);
        if state.messages.len() < MESSAGES_MAX {
            state.messages.push(message);
            state.serve_reader();
        }
    }

    /// Waits while the reader is behind.
    pub(crate) fn add_in_turn(&self, message: Message) {
        let is_full = |state: &mut State| state.messages.len() >= BATCH_MAX;
        drop(self.emptied.wait_while(locked(&self.state), is_full));
        self.add(message);
    }

    pub(crate) fn close(&self) {
        let mut state = locked(&self.state);
        state.is_closed = true;
        state.serve_reader();
    }

    /// Waits for a limited time until Python has handled all messages.
    pub(crate) async fn flush(&self) {
        let flushed = async {
            while !locked(&self.state).is_flushed() {
                tokio::time::sleep(FLUSH_CHECK_INTERVAL).await;
            }
        };
        let _ = tokio::time::timeout(FLUSH_WAIT, flushed).await;
    }
}

impl State {
    fn serve_reader(&mut self) {
        if (self.is_closed || !self.messages.is_empty())
            && let Some(mut reader) = self.reader.take()
        {
            self.is_reader_busy = !self.messages.is_empty();
            reader.finish(Ok(mem::take(&mut self.messages)));
        }
    }

    fn is_flushed(&self) -> bool {
        self.messages.is_empty() && !self.is_reader_busy
    }
}

#[pyclass(frozen, module = "fencepost._core")]
pub(crate) struct Reader(Local<Arc<Inbox>>);

impl Reader {
    pub(crate) fn new(inbox: &Arc<Inbox>) -> Self {
        Self(Local::new(Arc::clone(inbox)))
    }
}

#[pymethods]
impl Reader {
    /// The result is a list of messages. It is empty only at the end, or if another reader takes over.
    fn read(&self) -> Call {
        let Some(inbox) = self.0.get() else {
            return Call::finished(Vec::<Message>::new());
        };
        let (call, completer) = Call::new();
        let mut state = locked(&inbox.state);
        // Each import of the package starts a reader of the log.
        if let Some(mut earlier) = state.reader.replace(completer) {
            earlier.finish(Ok(Vec::<Message>::new()));
        }
        state.is_reader_busy = false;
        state.serve_reader();
        inbox.emptied.notify_all();
        call
    }
}
