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
}

#[cfg(target_os = "linux")]
impl SignalReader {
    pub(super) fn new(signals: &[Signal]) -> io::Result<Self> {
        use nix::sys::signalfd::{SfdFlags, SignalFd};
        let source = SignalFd::with_flags(&set_of(signals), SfdFlags::SFD_CLOEXEC)?;
        Ok(Self { source })
    }

    /// Blocks the thread until a signal arrives. Of several, the one with the lowest number comes first.
    pub(super) fn read(&self) -> io::Result<(Signal, Sender)> {
        loop {
            let info = match self.source.read_signal() {
                Ok(Some(info)) => info,
                Ok(None) | Err(nix::Error::EINTR) => continue,
                Err(error) => return Err(error.into()),
            };
            let sender = match info.ssi_code {
                nix::libc::SI_KERNEL => Sender::Terminal,
                _ => Sender::Process(info.ssi_pid),
            };
            if let Some(signal) = Signal::from_named_raw(info.ssi_signo.cast_signed()) {
                return Ok((signal, sender));
            }
        }
    }
}

#[cfg(not(target_os = "linux"))]
impl SignalReader {
    pub(super) fn new(signals: &[Signal]) -> io::Result<Self> {
        let source = set_of(signals);
        Ok(Self { source })
    }

    /// Blocks the thread until a signal arrives.
    pub(super) fn read(&self) -> io::Result<(Signal, Sender)> {
        loop {
            if let Some(signal) = Signal::from_named_raw(self.source.wait()? as i32) {
                return Ok((signal, Sender::Unknown));
            }
        }
    }
}
