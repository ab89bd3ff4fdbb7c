//! The signals that ask a command to stop: Ctrl-C, SIGTERM and the end of the terminal.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::ignored_signals::is_ignored;

/// Receives stop signals. It records them from its creation on, so that none is missed between two waits.
pub(crate) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` below `nohup`.
    hangup: Option<Signal>,
}

impl StopSignals {
    /// Installs the handlers. From then on these signals no longer end the process.
    pub(crate) fn listen() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: match is_ignored(rustix::process::Signal::HUP) {
                true => None,
                false => Some(signal(SignalKind::hangup())?),
            },
        })
    }

    /// Waits for the next signal. Returns the exit code that shells use for it, 128 + its number.
    pub(crate) async fn recv(&mut self) -> u8 {
        tokio::select! {
            _ = self.interrupt.recv() => 128 + 2,
            _ = self.terminate.recv() => 128 + 15,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => 128 + 1,
        }
    }
}
