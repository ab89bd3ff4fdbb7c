//! Makes two process groups act as one job of the shell.
//!
//! The command has its own process group, so that one signal ends all of its processes. The shell knows only the group
//! of `hold`, which may also contain the rest of a pipeline, or a script. The terminal belongs to one group at a time,
//! and sends its signals only there. `hold` therefore
//!
//! - gives the terminal to the group that needs it. The kernel stops a group that uses the terminal in the background,
//!   with SIGTTIN or SIGTTOU, and `hold` continues it in the foreground;
//! - passes Ctrl-C, `Ctrl-\`, hangups and changes of the window's size from either group to the other;
//! - stops when the command stops, and the reverse. A stopped `hold` cannot renew: if this lasts longer than the lease,
//!   the watchdog ends the command.
//!
//! `docs/command-line.md` lists what still differs from a single group.

use std::{pin::Pin, sync::mpsc, time::Duration};

use rustix::process::{Pid, Signal, kill_current_process_group};
use tokio::time::{Sleep, sleep};

use super::command_end::Cause;
use super::locks::Locks;
use super::phase::Event;
use super::relay::{self, Relay};
use super::signals::{self, Scope, Signals};
use super::terminal::Terminal;
use super::watchdog::Watchdog;
use super::{orphans, print_notice};
use crate::text::duration;
use crate::text::shell::quote;

/// The time from a request for the terminal to its transfer. Programs that ask for passwords catch the signal, restore
/// the terminal, and only then stop themselves. They would miss an earlier SIGCONT.
const TRANSFER_DELAY: Duration = Duration::from_millis(50);

/// How long the relay may take for its last signals.
const RELAY_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a message may take. Standard error may be a full pipe, whose reader is stopped.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) enum TerminalEvent {
    /// The group of the command has received this signal of the terminal.
    Relayed(Signal),
    TransferDue,
}

pub(super) struct JobControl<'a> {
    terminal: Terminal,
    locks: &'a Locks,
    watchdog: &'a Watchdog,
    /// The process group of the command.
    command: Pid,
    relay: Option<Relay>,
    /// The signal by which the command has asked for the terminal.
    command_request: Option<Signal>,
    /// The same for other processes in the group of `hold`.
    neighbor_request: Option<Signal>,
    transfer_due: Option<Pin<Box<Sleep>>>,
    /// The command has received SIGTERM, because it cannot get the terminal.
    is_abandoned: bool,
}

impl<'a> JobControl<'a> {
    pub(super) async fn start(
        terminal: Terminal,
        locks: &'a Locks,
        watchdog: &'a Watchdog,
    ) -> Self {
        let relay = match orphans::is_adopting() {
            // The command can run without it, as where the job is a process group.
            true => Relay::start(watchdog).await.ok(),
            false => None,
        };
        let control = Self {
            terminal,
            locks,
            watchdog,
            command: watchdog.command,
            relay,
            command_request: None,
            neighbor_request: None,
            transfer_due: None,
            is_abandoned: false,
        };
        control.offer_terminal();
        control
    }

    pub(super) fn relay_pid(&self) -> Option<Pid> {
        self.relay.as_ref().and_then(Relay::pid)
    }

    /// Waits for the next event for [`handle`](Self::handle). This is cancel safe.
    pub(super) async fn next_event(&mut self) -> TerminalEvent {
        tokio::select! {
            biased;
            Some(signal) = async { self.relay.as_mut()?.recv().await } => TerminalEvent::Relayed(signal),
            Some(()) = async { self.transfer_due.as_mut()?.await; Some(()) } => TerminalEvent::TransferDue,
            else => std::future::pending().await,
        }
    }

    /// Returns what `event` means for the job, if anything.
    pub(super) fn handle(&mut self, event: &TerminalEvent, signals: &mut Signals) -> Option<Event> {
        match *event {
            TerminalEvent::Relayed(signal) if is_request(signal) => {
                self.request_for_command(signal);
                None
            }
            TerminalEvent::Relayed(signal) => {
                pass_to_job(signal, signals);
                Some(Event::TerminalSignal(signal))
            }
            TerminalEvent::TransferDue => self.transfer(signals),
        }
    }

    /// Handles a signal that `hold` has received. Returns an event if it is not one of job control.
    pub(super) fn handle_signal(&mut self, signal: Signal, signals: &mut Signals) -> Option<Event> {
        if is_request(signal) {
            self.neighbor_request = Some(signal);
            self.schedule_transfer();
        } else if signal != Signal::TSTP {
            return Some(Event::Signal(signal));
        } else if signals::is_continued() != Some(true) {
            self.watchdog.signal(signal);
            self.suspend(signal, Scope::Process, signals);
        }
        None
    }

    /// Handles the stop of the command's first process by `signal`. Returns false if it leaves the process stopped.
    pub(super) fn handle_stop(&mut self, signal: Signal, signals: &mut Signals) -> bool {
        if is_request(signal) {
            self.request_for_command(signal);
        } else if self.terminal.foreground() == Some(self.command) {
            self.suspend(Signal::TSTP, Scope::Job, signals);
        } else {
            return false;
        }
        true
    }

    /// Passes on the last signals, and ends the relay.
    pub(super) async fn end_relay(&mut self, signals: &mut Signals) {
        let Some(mut relay) = self.relay.take() else {
            return;
        };
        relay.end();
        let last_signals = async {
            while let Some(signal) = relay.recv().await {
                if !is_request(signal) {
                    pass_to_job(signal, signals);
                }
            }
        };
        let _ = tokio::time::timeout(RELAY_TIMEOUT, last_signals).await;
    }

    /// Leaves the relay to the code that kills and reaps the job.
    pub(super) fn forget_relay(&mut self) {
        self.relay = None;
    }

    /// Takes the terminal back after the command. One that was killed may have left it without an echo.
    pub(super) fn take_terminal_back(&self, restores_modes: bool) {
        if restores_modes && self.terminal.foreground() == Some(self.command) {
            self.terminal.restore_modes();
        }
        self.return_terminal();
    }

    /// Returns the terminal to the group of `hold`, and continues the processes that wait for it there.
    fn return_terminal(&self) {
        let job = self.terminal.job;
        let was_taken = self.terminal.transfer(self.command, job);
        if was_taken || self.neighbor_request.is_some() {
            let _ = kill_current_process_group(Signal::CONT);
        }
    }

    fn offer_terminal(&self) {
        if self.terminal.is_for_command() {
            self.terminal.give_to(self.command);
        }
    }

    fn request_for_command(&mut self, signal: Signal) {
        self.command_request = Some(signal);
        self.schedule_transfer();
    }

    fn schedule_transfer(&mut self) {
        self.transfer_due
            .get_or_insert_with(|| Box::pin(sleep(TRANSFER_DELAY)));
    }

    fn transfer(&mut self, signals: &mut Signals) -> Option<Event> {
        self.transfer_due = None;
        let ours = [self.terminal.job, self.command];
        let foreground = self.terminal.foreground();
        let is_background = foreground.is_some_and(|group| !ours.contains(&group));
        match (self.neighbor_request, self.command_request) {
            (Some(signal), _) if is_background => {
                self.watchdog.signal(Signal::TSTP);
                self.suspend(signal, Scope::Process, signals);
            }
            (None, Some(signal)) if is_background => {
                if !self.suspend(signal, Scope::Job, signals) {
                    return Some(self.abandon());
                }
            }
            (Some(_), command_request) => {
                self.return_terminal();
                self.neighbor_request = None;
                if command_request.is_some() {
                    self.schedule_transfer();
                }
            }
            (None, Some(_)) => {
                self.terminal.give_to(self.command);
                self.continue_command();
            }
            (None, None) => {}
        }
        None
    }

    /// Stops `hold` until the shell continues it, and then continues the command. Returns false if no shell can.
    fn suspend(&mut self, signal: Signal, scope: Scope, signals: &mut Signals) -> bool {
        let first_to_end = self.locks.first_to_end();
        print_in_time(format!(
            "the command is stopped, and its lease is not renewed: \
             {} is lost in {} unless the command continues",
            quote(first_to_end.resource().as_str()),
            duration::human(first_to_end.remaining())
        ));
        self.terminal.transfer(self.command, self.terminal.job);
        // The shell may be faster, because it does not wait for `hold` if that is part of a script.
        let is_over = scope == Scope::Process && signals::is_continued() == Some(true);
        let has_stopped = is_over || signals.stop(signal, scope);
        self.neighbor_request = None;
        self.offer_terminal();
        self.continue_command();
        has_stopped
    }

    /// Ends a command that would wait for the terminal, and hold the lock, for ever.
    fn abandon(&mut self) -> Event {
        if std::mem::replace(&mut self.is_abandoned, true) {
            return Event::Kill(Cause::NoTerminal);
        }
        let text = "the command needs the terminal, but no shell can bring it to the foreground: terminating the command";
        print_in_time(text.to_owned());
        Event::Terminate(Cause::NoTerminal)
    }

    fn continue_command(&mut self) {
        self.command_request = None;
        // If a lease was lost in the meantime, the command stays stopped until it is killed.
        if self.locks.are_held() {
            self.watchdog.signal(Signal::CONT);
        }
    }
}

/// Whether the kernel sends `signal` to a group that needs the terminal.
fn is_request(signal: Signal) -> bool {
    [Signal::TTIN, Signal::TTOU].contains(&signal)
}

fn pass_to_job(signal: Signal, signals: &mut Signals) {
    signals.is_interrupted |= signal == Signal::INT;
    relay::pass_to_own_group(signal);
}

/// Prints a message, but waits for this no longer than [`NOTICE_TIMEOUT`].
fn print_in_time(text: String) {
    let (printed, wait) = mpsc::channel();
    let _ = std::thread::Builder::new().spawn(move || {
        print_notice(&text);
        let _ = printed.send(());
    });
    let _ = wait.recv_timeout(NOTICE_TIMEOUT);
}
