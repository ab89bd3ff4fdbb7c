//! The signals that `hold` receives, and how it stops or ends by one of them.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use rustix::process::{Signal, kill_current_process_group};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::blocked_signals::{self, Sender, SignalReader};
use super::terminal::Terminal;
use crate::os::ignored_signals::{is_ignored, is_in_status};

/// Signals that end the wait for the resource, before the command runs.
pub(super) const TERMINATING: [Signal; 4] = [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT];
/// Ctrl-Z, and a read or a write by a process group that is not in the foreground.
const STOPPING: [Signal; 3] = [Signal::TSTP, Signal::TTIN, Signal::TTOU];
const SECOND_SIGNAL_DELAY: Duration = Duration::from_secs(1);

/// Receives signals, except those that the caller ignores. It records them, so that none is missed between two
/// waits.
pub(super) struct Signals {
    received: UnboundedReceiver<(Signal, Sender)>,
    source: Arc<Source>,
    /// Signals that were taken from `received`, and not yet returned.
    backlog: VecDeque<(Signal, Sender)>,
    /// The signals that `hold` has blocked, and that the command must unblock.
    pub(super) blocked: Vec<Signal>,
    /// A signal other than SIGHUP arrived that terminates a process by default.
    is_asked_to_end: bool,
    /// The user has pressed Ctrl-C.
    pub(super) is_interrupted: bool,
}

impl Signals {
    /// Call this before any other thread starts. The signals keep their default actions until
    /// [`start_recording`](Self::start_recording), so that they can end a read of a key file that hangs.
    pub(super) fn listen(terminal: Option<&Terminal>) -> io::Result<Self> {
        let mut signals = [&TERMINATING[..], &[Signal::USR1, Signal::USR2]].concat();
        let mut blocked = Vec::new();
        if terminal.is_some() {
            signals.extend(STOPPING);
            signals.push(Signal::WINCH);
            // It still continues the process, and then stays pending for `is_continued`.
            blocked = blocked_signals::block(&[Signal::CONT])?;
        }
        signals.retain(|signal| !is_ignored(*signal));
        blocked.extend(blocked_signals::block(&signals)?);
        let (queue, received) = unbounded_channel();
        let source = Arc::new(Source {
            reader: SignalReader::new(&signals)?,
            queue: Mutex::new(queue),
            is_recording: AtomicBool::new(false),
        });
        let for_thread = Arc::clone(&source);
        std::thread::Builder::new().spawn(move || {
            while for_thread.reader.wait().is_ok() {
                for_thread.collect();
            }
        })?;
        Ok(Self {
            received,
            source,
            backlog: VecDeque::new(),
            blocked,
            is_asked_to_end: false,
            is_interrupted: false,
        })
    }

    /// From now on, the signals no longer end or stop the process.
    pub(super) fn start_recording(&self) {
        self.source.is_recording.store(true, Ordering::SeqCst);
    }

    /// Whether [`recv`](Self::recv) would return at once. It asks the kernel, because the other thread may not have run yet.
    pub(super) fn has_arrived(&self) -> bool {
        self.source.collect();
        !self.backlog.is_empty() || !self.received.is_empty()
    }

    /// Waits for the next signal. This is cancel safe.
    pub(super) async fn recv(&mut self) -> Signal {
        let next = match self.backlog.pop_front() {
            None => self.received.recv().await,
            next => next,
        };
        let Some((signal, sender)) = next else {
            return std::future::pending().await;
        };
        self.is_asked_to_end |= TERMINATING.contains(&signal) && signal != Signal::HUP;
        self.is_interrupted |= (signal, sender) == (Signal::INT, Sender::Terminal);
        signal
    }

    /// Waits for the next signal that terminates a process by default, while no command runs.
    pub(super) async fn recv_terminating(&mut self) -> Signal {
        loop {
            let signal = self.recv().await;
            if TERMINATING.contains(&signal) {
                return signal;
            }
            if STOPPING.contains(&signal) && is_continued() != Some(true) {
                self.stop(signal, Scope::Process);
            }
        }
    }

    /// Waits for the second signal that terminates a process by default. The first one is for the command, and may
    /// arrive just after its end. SIGHUP does not count: when a terminal closes, the shell and the kernel both send it,
    /// and the shell adds SIGTERM for a stopped job. It returns a moment later, because `timeout` also sends two signals,
    /// and a healthy cluster can complete the release meanwhile.
    pub(super) async fn recv_second_terminating(&mut self) {
        while !self.is_asked_to_end {
            self.recv_terminating().await;
        }
        while self.recv_terminating().await == Signal::HUP {}
        tokio::time::sleep(SECOND_SIGNAL_DELAY).await;
    }

    /// Stops by `signal`, and returns when this process continues.
    ///
    /// Returns false if it has not stopped: the kernel does not stop a process group that no shell can continue.
    pub(super) fn stop(&mut self, signal: Signal, scope: Scope) -> bool {
        blocked_signals::take_default_action(signal, || {
            if scope == Scope::Job {
                let _ = kill_current_process_group(signal);
            }
        });
        // As in the kernel, continuing cancels earlier requests to stop.
        while let Ok(next) = self.received.try_recv() {
            self.backlog.push_back(next);
        }
        self.backlog
            .retain(|(signal, _)| !STOPPING.contains(signal));
        is_continued() != Some(false)
    }

    /// Ends this process by SIGINT. Only then does a shell end the loop or script that has started it.
    pub(super) fn end_by_interrupt(&self) {
        blocked_signals::take_default_action(Signal::INT, || {});
    }
}

/// Moves signals from the kernel to the queue of [`Signals`].
struct Source {
    reader: SignalReader,
    /// It stays locked while a signal is on its way, so that [`collect`](Self::collect) misses none.
    queue: Mutex<UnboundedSender<(Signal, Sender)>>,
    is_recording: AtomicBool,
}

impl Source {
    fn collect(&self) {
        let queue = self.queue.lock().expect("no thread panics with this lock");
        while let Some((signal, sender)) = self.reader.try_read() {
            if !self.is_recording.load(Ordering::SeqCst) {
                blocked_signals::take_default_action(signal, || {});
            // `hold` is a member of the process group that it signals.
            } else if sender != Sender::Process(std::process::id()) {
                let _ = queue.send((signal, sender));
            }
        }
    }
}

/// What to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Process,
    /// The process group of `hold`, with the rest of its pipeline or script.
    Job,
}

/// Whether SIGCONT has arrived after the last signal that stops a process. Only Linux says so.
pub(super) fn is_continued() -> Option<bool> {
    is_in_status("ShdPnd:", Signal::CONT)
}

/// The exit code that shells use for a signal, 128 + its number.
pub(super) fn exit_code(signal: Signal) -> u8 {
    crate::output::exit::code_of_signal(signal.as_raw())
}
