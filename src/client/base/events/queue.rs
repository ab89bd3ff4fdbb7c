//! Passes events to the listener on a separate thread. Senders never wait, and run no code of the application, not even
//! its log. So they may hold any lock.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, io, thread};

use tokio::sync::{mpsc, oneshot};

use super::{Event, EventKind};
use crate::base::address::Address;
use crate::base::clock::{BootInstant, Clock};
use crate::base::log::Log;

/// Room for several rounds of renewals of 10,000 leases, in about 20 MiB.
const QUEUED_MAX: usize = 65_536;

/// How long a program that ends waits for its listener.
const FLUSH_WAIT: Duration = Duration::from_secs(1);

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// `Options` must stay unwind safe.
#[derive(Clone)]
pub(crate) struct Listener(Arc<AssertUnwindSafe<Callback>>);

type Callback = Box<dyn Fn(Event) + Send + Sync>;

impl Listener {
    pub(crate) fn new(callback: Callback) -> Self {
        Self(Arc::new(AssertUnwindSafe(callback)))
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Listener")
    }
}

enum Message {
    Event(Event),
    Flush(oneshot::Sender<()>),
}

/// The thread ends when this is dropped and the queue is empty.
pub(crate) struct EventQueue {
    sender: mpsc::Sender<Message>,
    /// A warning has said so. The thread resets it, at most once in [`WARNING_INTERVAL`].
    has_dropped: Arc<AtomicBool>,
    pub(crate) clock: Arc<dyn Clock>,
    /// The newest attempt with a response: its node, and when it was sent.
    newest: Mutex<Option<(Address, BootInstant)>>,
}

impl EventQueue {
    pub(crate) fn start(listener: Listener, clock: &Arc<dyn Clock>) -> io::Result<Arc<Self>> {
        let (sender, receiver) = mpsc::channel(QUEUED_MAX);
        let queue = Self {
            sender,
            has_dropped: Arc::default(),
            clock: Arc::clone(clock),
            newest: Mutex::default(),
        };
        let (has_dropped, clock) = (Arc::clone(&queue.has_dropped), Arc::clone(clock));
        let thread = thread::Builder::new().name("fencepost-events".to_owned());
        thread.spawn(move || deliver(receiver, &listener, &has_dropped, &*clock))?;
        Ok(Arc::new(queue))
    }

    pub(crate) fn send(&self, event: Event) {
        if self.sender.try_send(Message::Event(event)).is_err()
            && !self.has_dropped.swap(true, Ordering::Relaxed)
        {
            // The listener may be stuck for good, and the log with it.
            let warn = || tracing::warn!("the listener is too slow, and misses events");
            let _ = thread::Builder::new().spawn(warn);
        }
    }

    /// `node` has answered an attempt that was `sent`. A late response of the former node is no change.
    pub(crate) fn record_response(&self, node: &Address, sent: BootInstant) {
        let mut newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
        if newest.as_ref().is_none_or(|(_, newest)| *newest <= sent)
            && let Some((former, _)) = newest.replace((node.clone(), sent))
            && former != *node
        {
            self.send(Event {
                node: Some(node.clone()),
                ..Event::new(EventKind::NodeChanged, Duration::ZERO)
            });
        }
    }

    /// Waits for a limited time until the listener has received the events so far.
    pub(crate) async fn flush(&self, log: &Log) {
        let (done, flushed) = oneshot::channel();
        let flush = async {
            self.sender.send(Message::Flush(done)).await.ok()?;
            flushed.await.ok()
        };
        if tokio::time::timeout(FLUSH_WAIT, flush).await.is_err() {
            log.write(|| tracing::warn!("the listener is too slow, and may miss the last events"));
        }
    }
}

fn deliver(
    mut queue: mpsc::Receiver<Message>,
    listener: &Listener,
    has_dropped: &AtomicBool,
    clock: &dyn Clock,
) {
    let (mut has_panicked, mut reset_at) = (false, clock.now());
    while let Some(message) = queue.blocking_recv() {
        if clock.now().since(reset_at) >= WARNING_INTERVAL {
            (has_panicked, reset_at) = (false, clock.now());
            has_dropped.store(false, Ordering::Relaxed);
        }
        match message {
            Message::Event(event) => {
                if catch_unwind(|| (listener.0.0)(event)).is_err() && !has_panicked {
                    has_panicked = true;
                    tracing::warn!("the listener has panicked");
                }
            }
            Message::Flush(done) => drop(done),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clock::BootClock;

    /// The listener blocks until its event is received.
    fn start() -> (Arc<EventQueue>, std::sync::mpsc::Receiver<Event>) {
        let (sender, events) = std::sync::mpsc::sync_channel(0);
        let listener = Listener::new(Box::new(move |event| sender.send(event).unwrap()));
        let clock: Arc<dyn Clock> = Arc::new(BootClock);
        (EventQueue::start(listener, &clock).unwrap(), events)
    }

    #[test]
    fn a_stuck_listener_blocks_no_sender_and_fills_no_memory() {
        let (queue, events) = start();
        for _ in 0..QUEUED_MAX + 10 {
            queue.send(Event::new(EventKind::Renewed, Duration::ZERO));
        }
        drop(queue);
        assert!((QUEUED_MAX..=QUEUED_MAX + 1).contains(&events.iter().count()));
    }

    #[test]
    fn the_first_node_and_a_late_response_are_no_change() {
        let (queue, events) = start();
        for (node, sent) in [("a:1", 1), ("b:1", 3), ("a:1", 2), ("b:1", 4)] {
            let sent = BootInstant::from_boot(Duration::from_secs(sent));
            queue.record_response(&node.parse().unwrap(), sent);
        }
        drop(queue);
        let nodes: Vec<_> = events.iter().map(|event| event.node).collect();
        assert_eq!(nodes, ["b:1".parse().ok()]);
    }
}
