//! Receives signals by blocking them, not by handlers.
//!
//! A handler would replace the default action for good. Without one, `hold` can still stop or end by a signal, which
//! is how a shell learns of Ctrl-Z and Ctrl-C. Threads and child processes inherit the blocked set.

use std::io;

use nix::sys::signal::{SigSet, SigmaskHow, Signal as NixSignal, raise};
use rustix::process::Signal;

/// Who sent a signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(dead_code, reason = "only Linux names the sender, and always does")]
pub(super) enum Sender {
    Terminal,
    Process(u32),
    Unknown,
}

fn set_of(signals: &[Signal]) -> SigSet {
    let known = |signal: &Signal| NixSignal::try_from(signal.as_raw()).ok();
    signals.iter().filter_map(known).collect()
}

/// Blocks `signals` in this thread. Returns those that were not blocked before.
pub(super) fn block(signals: &[Signal]) -> io::Result<Vec<Signal>> {
    let before = set_of(signals).thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let is_new = |signal: &Signal| before.iter().all(|old| old as i32 != signal.as_raw());
    Ok(signals.iter().copied().filter(is_new).collect())
}

pub(super) fn block_all() -> io::Result<()> {
    Ok(SigSet::all().thread_block()?)
}

pub(super) fn unblock(signals: &[Signal]) -> io::Result<()> {
    Ok(set_of(signals).thread_unblock()?)
}

/// Lets the blocked `signal` stop or end this process, right after `before` has run. A SIGCONT in between cancels a
/// stop. Returns when the process continues, or immediately if it ignores the signal.
pub(super) fn take_default_action(signal: Signal, before: impl FnOnce()) {
    // These calls fail only for numbers that are not signals.
    let _ = NixSignal::try_from(signal.as_raw()).and_then(raise);
    before();
    if let Ok(mask) = set_of(&[signal]).thread_swap_mask(SigmaskHow::SIG_UNBLOCK) {
        let _ = mask.thread_set_mask();
    }
}

/// Waits for signals that all threads have blocked.
pub(super) struct SignalReader {
    #[cfg(target_os = "linux")]
    source: nix::sys::signalfd::SignalFd,
    #[cfg(not(target_os = "linux"))]
    source: SigSet,
    /// Other systems cannot wait for a signal without taking it.
    #[cfg(not(target_os = "linux"))]
    taken: std::sync::atomic::AtomicI32,
}

impl SignalReader {
    /// Blocks the thread until a signal arrives.
    pub(super) fn read(&self) -> io::Result<(Signal, Sender)> {
        loop {
            self.wait()?;
            if let Some(received) = self.try_read() {
                return Ok(received);
            }
        }
    }
}

#[cfg(target_os = "linux")]
impl SignalReader {
    pub(super) fn new(signals: &[Signal]) -> io::Result<Self> {
        use nix::sys::signalfd::{SfdFlags, SignalFd};
        let flags = SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK;
        let source = SignalFd::with_flags(&set_of(signals), flags)?;
        Ok(Self { source })
    }

    /// Blocks the thread until a signal may have arrived.
    pub(super) fn wait(&self) -> io::Result<()> {
        use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
        let source = std::os::fd::AsFd::as_fd(&self.source);
        match poll(
            &mut [PollFd::new(source, PollFlags::POLLIN)],
            PollTimeout::NONE,
        ) {
            Ok(_) | Err(nix::Error::EINTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Takes a signal that has arrived. Of several, the one with the lowest number comes first.
    pub(super) fn try_read(&self) -> Option<(Signal, Sender)> {
        let info = self.source.read_signal().ok()??;
        let sender = match info.ssi_code {
            nix::libc::SI_KERNEL => Sender::Terminal,
            _ => Sender::Process(info.ssi_pid),
        };
        Some((
            Signal::from_named_raw(info.ssi_signo.cast_signed())?,
            sender,
        ))
    }
}

#[cfg(not(target_os = "linux"))]
impl SignalReader {
    pub(super) fn new(signals: &[Signal]) -> io::Result<Self> {
        let (source, taken) = (set_of(signals), 0.into());
        Ok(Self { source, taken })
    }

    /// Blocks the thread until a signal has arrived.
    pub(super) fn wait(&self) -> io::Result<()> {
        let signal = self.source.wait()? as i32;
        self.taken
            .store(signal, std::sync::atomic::Ordering::SeqCst);
        Ok(())
    }

    /// Takes the signal for which [`wait`](Self::wait) has returned.
    pub(super) fn try_read(&self) -> Option<(Signal, Sender)> {
        let signal = self.taken.swap(0, std::sync::atomic::Ordering::SeqCst);
        Some((Signal::from_named_raw(signal)?, Sender::Unknown))
    }
}
