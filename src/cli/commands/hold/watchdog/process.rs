//! The watchdog's own process.

use std::{
    ffi::OsString,
    io,
    os::{fd::OwnedFd, unix::process::ExitStatusExt as _},
    process::ExitStatus,
    task::Poll,
    time::Duration,
};

use fencepost::{BootClock, BootInstant, Clock as _};
use rustix::process::{Pid, Signal, WaitOptions, wait};
use tokio::signal::unix::{SignalKind, signal};

use super::{JobReport, Order, channel::Channel};
use crate::commands::hold::command_end::is_crash;
use crate::commands::hold::processes::{Daemons, JobProcesses, KILL_INTERVAL, KILL_TIMEOUT};
use crate::commands::hold::signals::TERMINATING;
use crate::commands::hold::{blocked_signals, exec, helper, locks, orphans};
use crate::output::exit;
use crate::session::caller;

/// The longest time between two looks at the remaining processes. No signal says that one of them has become a daemon.
const CHECK_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// Runs the watchdog until the job is gone.
pub(in crate::commands::hold) fn run() -> exit::CommandResult {
    caller::runtime()?.block_on(async {
        let (channel, stdin) = Channel::accept()?;
        let Some(Order::Start {
            command,
            unblock,
            deadline,
        }) = channel.recv().await
        else {
            return Ok(());
        };
        let mut children = signal(SignalKind::child())?;
        let started = start(&command, &unblock, stdin).map_err(|error| error.to_string());
        channel.send(&JobReport::Started(started.clone().map(Pid::as_raw_pid)));
        let Ok(command) = started else {
            return Ok(());
        };
        let mut watch = Watch::new(channel, command, BootInstant::from_boot(deadline));
        while let Some(next_look) = watch.look() {
            tokio::select! {
                order = watch.channel.recv(), if watch.has_hold => watch.receive(order),
                _ = children.recv() => {}
                () = BootClock.sleep_until(next_look) => {}
            }
        }
        Ok(())
    })
}

/// Starts the process that becomes the command.
fn start(command: &[OsString], unblock: &[i32], stdin: OwnedFd) -> io::Result<Pid> {
    orphans::adopt();
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_name(crate::commands::hold::processes::WATCHDOG_NAME);
    let parent = std::process::id().to_string();
    let mut helper = helper::command(&[exec::NAME, "--parent", &parent])?;
    helper
        .args(unblock.iter().map(|signal| format!("--unblock={signal}")))
        .arg("--")
        .args(command)
        .stdin(stdin);
    let pid = Pid::from_child(&locks::spawn(&mut helper)?);
    // A signal to all fencepost processes must not end or stop the watchdog. The command must not inherit this.
    blocked_signals::block_all()?;
    blocked_signals::unblock(&[Signal::CHILD])?;
    Ok(pid)
}

struct Watch {
    channel: Channel<JobReport, Order>,
    has_hold: bool,
    /// The orders that have arrived, and are not yet carried out.
    orders: Vec<Order>,
    command: Pid,
    processes: JobProcesses,
    deadline: BootInstant,
    /// How often `hold` has ordered SIGCONT.
    continues: u64,
    /// The command has got SIGTERM or SIGKILL.
    was_told_to_end: bool,
    exited_at: Option<BootInstant>,
    has_reported_ending: bool,
    killed_at: Option<BootInstant>,
}

impl Watch {
    fn new(channel: Channel<JobReport, Order>, command: Pid, deadline: BootInstant) -> Self {
        Self {
            channel,
            has_hold: true,
            orders: Vec::new(),
            command,
            processes: JobProcesses::new(command, Vec::new(), Daemons::End),
            deadline,
            continues: 0,
            was_told_to_end: false,
            exited_at: None,
            has_reported_ending: false,
            killed_at: None,
        }
    }

    fn receive(&mut self, order: Option<Order>) {
        match order {
            Some(Order::Deadline(deadline)) => self.deadline = BootInstant::from_boot(deadline),
            Some(order) => self.orders.push(order),
            None => {
                self.has_hold = false;
                self.orders.push(Order::Kill);
            }
        }
    }

    /// Does all that is due. Returns the time of the next look, or `None` after the last report.
    ///
    /// The order matters if this process is paused at any point. The clock is read after the reaping, so only work that has ended
    /// before the deadline counts as finished. The orders are read after the clock, because they may have postponed the deadline.
    fn look(&mut self) -> Option<BootInstant> {
        let status = self.reap();
        let now = BootClock.now();
        while self.has_hold
            && let Poll::Ready(order) = self.channel.try_recv()
        {
            self.receive(order);
        }
        if now >= self.deadline && self.killed_at.is_none() {
            self.channel.send(&JobReport::Overdue);
            self.begin_killing(now);
        }
        if let Some(status) = status {
            let has_remaining = self.report_exit(status, now);
            if !has_remaining {
                return None;
            }
        } else if self.exited_at.is_some() && self.processes.is_gone() {
            self.channel.send(&JobReport::Gone);
            return None;
        }
        for order in std::mem::take(&mut self.orders) {
            self.carry_out(&order, now);
        }
        match (self.killed_at, self.exited_at) {
            (Some(killed_at), _) if now.since(killed_at) > KILL_TIMEOUT => {
                let names = self.processes.names();
                self.channel.send(&JobReport::Survivors(names));
                None
            }
            (Some(_), _) => {
                self.processes.kill();
                Some(now.plus(KILL_INTERVAL))
            }
            // Most daemons leave their session at once, so the first looks come early.
            (None, Some(exited_at)) => {
                let interval = (now.since(exited_at) / 2).clamp(KILL_INTERVAL, CHECK_INTERVAL_MAX);
                Some(now.plus(interval).min(self.deadline))
            }
            (None, None) => Some(self.deadline),
        }
    }

    /// Reaps all children that have exited. Returns the status of the command if it is among them.
    fn reap(&self) -> Option<ExitStatus> {
        let mut exit = None;
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
            if pid != self.command || self.exited_at.is_some() {
                continue;
            }
            match status.stopping_signal() {
                Some(signal) => self.channel.send(&JobReport::Stopped {
                    signal,
                    continues: self.continues,
                }),
                None => exit = Some(ExitStatus::from_raw(status.as_raw())),
            }
        }
        exit
    }

    /// Returns whether other processes remain.
    fn report_exit(&mut self, status: ExitStatus, now: BootInstant) -> bool {
        self.exited_at = Some(now);
        if !self.was_told_to_end && !is_crash(status) {
            self.processes.daemons = Daemons::Stay {
                job_sessions: Vec::new(),
            };
        }
        let has_remaining = !self.processes.is_gone();
        self.channel.send(&JobReport::Exited {
            status: status.into_raw(),
            at: now.since_boot(),
            was_told_to_end: self.was_told_to_end,
            has_remaining,
            daemons: self.processes.daemons.clone(),
        });
        has_remaining
    }

    fn carry_out(&mut self, order: &Order, now: BootInstant) {
        match *order {
            Order::Signal(number) if let Some(signal) = Signal::from_named_raw(number) => {
                self.signal(signal);
            }
            Order::Name => self
                .channel
                .send(&JobReport::Remaining(self.processes.names())),
            Order::TerminateRemaining => {
                self.begin_ending();
                self.processes.terminate();
            }
            Order::Kill => self.begin_killing(now),
            Order::Start { .. } | Order::Deadline(_) | Order::Signal(_) => {}
        }
    }

    fn signal(&mut self, signal: Signal) {
        if TERMINATING.contains(&signal) {
            self.begin_ending();
        }
        self.was_told_to_end |= signal == Signal::TERM;
        self.continues += u64::from(signal == Signal::CONT);
        // A stopped job must not run again after its deadline.
        if self.killed_at.is_none() {
            self.processes.signal_group(signal);
        }
    }

    fn begin_killing(&mut self, now: BootInstant) {
        // The search for the processes must not delay the end of their work.
        if self.exited_at.is_some() && !self.processes.is_gone() {
            self.processes.signal_group(Signal::STOP);
        }
        self.begin_ending();
        self.was_told_to_end = true;
        self.killed_at.get_or_insert(now);
    }

    /// Tells `hold` which processes it is about to end, if the command has exited.
    fn begin_ending(&mut self) {
        if self.exited_at.is_none() || self.has_reported_ending || self.processes.is_gone() {
            return;
        }
        self.has_reported_ending = true;
        self.processes.note_sessions();
        self.channel.send(&JobReport::Ending {
            names: self.processes.names(),
            daemons: self.processes.daemons.clone(),
        });
    }
}
