//! A Rust client with the thread that runs it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use std::{io, thread};

use fencepost::Client;
use fencepost::resource::ResourceName;
use fencepost::token::Token;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{SetOnce, oneshot, watch};

use crate::call::{Call, Completer, Value};
use crate::failure::Failure;
use crate::inbox::Inbox;
use crate::locked;
use crate::message::Message;
use crate::process::Process;
use crate::settings::Settings;

/// How long a caller that has failed or was cancelled waits for its cleanup, which then continues in the background.
pub(crate) const BRIEF_WAIT: Duration = Duration::from_millis(250);

/// How often the thread of an unreachable client checks whether its cleanup has ended.
const CLEANUP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// An open client, each call in progress and each held lock share this. The thread ends after the last of them.
pub(crate) struct Engine {
    pub(crate) client: Client,
    /// Set if the client has a listener.
    pub(crate) events: Option<Arc<Inbox>>,
    /// The number of holds whose work has started. It rises only while the interpreter runs.
    pub(crate) started_holds: AtomicU64,
    runtime: Handle,
    panics: watch::Receiver<()>,
    is_closing: Arc<AtomicBool>,
    closed_except_spared: SetOnce<()>,
    closed: SetOnce<()>,
    /// The locks of the work that has called `close`.
    spared: Mutex<BTreeSet<Token>>,
    _stop: oneshot::Sender<()>,
}

/// Passes events to Python, and reports their end when the Rust client drops it.
struct Listener(Arc<Inbox>);

impl Drop for Listener {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Engine {
    pub(crate) fn start(settings: &Settings, has_listener: bool) -> Result<Arc<Self>, Failure> {
        let panics = Process::current().panics.subscribe();
        let is_closing = Arc::<AtomicBool>::default();
        let events = has_listener.then(Arc::<Inbox>::default);
        let client = settings.connect(events.clone().map(|inbox| {
            let (listener, is_closing) = (Listener(inbox), Arc::clone(&is_closing));
            move |event| {
                let Listener(inbox) = &listener;
                inbox.add_in_turn(Message::event(&event, is_closing.load(Ordering::Relaxed)));
            }
        }))?;
        let (stop, stopped) = oneshot::channel();
        let life = run(client.clone(), stopped, Arc::clone(&is_closing));
        let runtime = start_thread(life, panics.clone()).map_err(Failure::cannot_start)?;
        Ok(Arc::new(Self {
            client,
            events,
            started_holds: AtomicU64::new(0),
            runtime,
            panics,
            is_closing,
            closed_except_spared: SetOnce::new(),
            closed: SetOnce::new(),
            spared: Mutex::default(),
            _stop: stop,
        }))
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.panics.has_changed().unwrap_or(true)
    }

    /// Runs a task that does not keep the thread alive.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    /// Starts a task that finishes the call itself, and keeps the thread alive only while it has the engine.
    pub(crate) fn task<W: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        task: impl FnOnce(Arc<Self>, Completer) -> W,
    ) -> Call {
        let (call, completer) = Call::new();
        self.spawn(task(Arc::clone(self), completer));
        call
    }

    /// Starts work that Python can wait for and cancel.
    pub(crate) fn call<T: Value>(
        self: &Arc<Self>,
        work: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Call {
        self.task(async move |_engine, mut completer| {
            let result = completer.unless_cancelled(work).await;
            completer.finish(result);
        })
    }

    /// Waits briefly until the client has given up what it has of these resources. The program may end or retry next.
    pub(crate) async fn await_cleanup(&self, matches: impl Fn(&ResourceName) -> bool) {
        let _ = tokio::time::timeout(BRIEF_WAIT, self.client.finish_releases(matches)).await;
    }

    /// Closes the client. The call does not wait for the locks of the caller, whose work cannot end before it returns.
    pub(crate) fn close(self: &Arc<Self>, own: Vec<Token>) -> Call {
        let has_own = !own.is_empty();
        locked(&self.spared).extend(own);
        if !self.is_closing.swap(true, Ordering::Relaxed) {
            self.spawn(Arc::clone(self).close_all());
        }
        self.task(async move |engine, mut completer| {
            match has_own {
                true => engine.closed_except_spared.wait().await,
                false => engine.closed.wait().await,
            };
            engine.flush().await;
            drop(engine);
            completer.finish(Ok(()));
        })
    }

    /// The spared work gets its whole timeout after its `close` has returned.
    async fn close_all(self: Arc<Self>) {
        let is_spared = |token| locked(&self.spared).contains(&token);
        self.client.close_except(is_spared).await;
        let _ = self.closed_except_spared.set(());
        if !locked(&self.spared).is_empty() {
            self.client.close().await;
        }
        let _ = self.closed.set(());
    }

    /// Waits for a limited time until the listener and the log handlers have got what the Rust client has passed on.
    pub(crate) async fn flush(&self) {
        if let Some(events) = &self.events {
            events.flush().await;
        }
        Process::current().log.flush().await;
    }
}

/// Completes when the engine is dropped and the client has finished its cleanup.
async fn run(client: Client, stopped: oneshot::Receiver<()>, is_closing: Arc<AtomicBool>) {
    let _ = stopped.await;
    // A client that was never closed has no reason to give up early.
    while !is_closing.load(Ordering::Relaxed) && !client.unreleased().is_empty() {
        tokio::time::sleep(CLEANUP_CHECK_INTERVAL).await;
    }
    client.finish().await;
}

/// Runs a runtime until `life` completes or any thread panics. Its end fails all calls, and marks all leases as lost.
fn start_thread(
    life: impl Future<Output = ()> + Send + 'static,
    mut panics: watch::Receiver<()>,
) -> io::Result<Handle> {
    // The thread creates the runtime, so that no thread of Python ever drops one.
    let (sender, handle) = mpsc::channel();
    let thread = thread::Builder::new().name("fencepost".to_owned());
    thread.spawn(move || {
        let runtime = match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return drop(sender.send(Err(error))),
        };
        drop(sender.send(Ok(runtime.handle().clone())));
        runtime.block_on(async {
            tokio::select! {
                () = life => {}
                _ = panics.changed() => {}
            }
        });
        // The read of a file may hang.
        runtime.shutdown_background();
    })?;
    handle.recv().map_err(io::Error::other)?
}
