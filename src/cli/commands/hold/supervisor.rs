//! Supervises the running command: its lease, its signals and its end.

use std::{
    ffi::OsString, fmt::Display, io, os::unix::process::ExitStatusExt as _, pin::Pin,
    process::ExitStatus, time::Duration,
};

use fencepost::{BootClock, BootInstant, Client, Clock as _, HeldLock, LossReason};
use rustix::process::{Pid, Signal};
use tokio::signal::unix::{self, SignalKind, signal};

use super::command::CommandProcesses;
use super::grant_end::{self, GrantEnd};
use super::job_control::JobControl;
use super::locks::Locks;
use super::maximum::{Maximum, RELEASE_DELAY};
use super::signals::{Signals, TERMINATING};
use super::stop_warning::StopWarning;
use super::terminal::Terminal;
use super::watchdog::Watchdog;
use super::{orphans, print_notice};
use crate::output::exit::{self, COMMAND_STILL_RUNS, Failure, HOLD_FAILED, LEASE_LOST};
use crate::text::duration;
use crate::text::shell::quote;

/// The watchdog kills the command at most this long before the lease ends. This process should have done it
/// by then.
const WATCHDOG_MARGIN: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub(super) struct LeaseTimes {
    pub(super) ttl: Duration,
    /// The time between SIGTERM and the end of the lease.
    pub(super) grace: Duration,
}

impl LeaseTimes {
    /// The advice stays on the line of the reason, because schedulers may show only the last line.
    fn with_advice(self, reason: impl Display) -> String {
        // After a stall, the library's message has its own advice, which lacks the figures.
        let reason = reason.to_string();
        let reason = reason.trim_end_matches(". A longer TTL outlasts such a stall");
        let ttl = duration::human(self.ttl);
        // An outage can begin just before a renewal, which is due after a third of the TTL.
        let outage = duration::human((self.ttl * 2 / 3).saturating_sub(self.grace));
        format!(
            "{reason}. With a TTL of {ttl}, an outage or a pause of {outage} can end the command. A longer --ttl \
             outlasts it, but also blocks the lock for longer after a crash."
        )
    }
}

/// How the command ended.
enum CommandEnd {
    /// It exited, or a signal of another process ended it.
    Exited(ExitStatus),
    /// It was terminated, because a lease could not be renewed or the maximum was near, as this text explains.
    Terminated(String),
    /// It was killed, because the lease was lost for this reason.
    Killed(String),
}

/// Runs the command and returns its result.
///
/// The outer error means that processes of the command still run. The resource must not be released then.
pub(super) async fn run(
    command: &[OsString],
    client: &Client,
    locks: &Locks,
    times: LeaseTimes,
    maximum: Maximum,
    terminal: Option<Terminal>,
    signals: &mut Signals,
) -> Result<exit::CommandResult, Failure> {
    let supervisor =
        Supervisor::start(command, client, locks, times, maximum, terminal, signals).await;
    let mut supervisor = match supervisor {
        Ok(supervisor) => supervisor,
        Err(error) => return Ok(Err(cannot_run(&error))),
    };
    let end = supervisor.wait().await;
    if !matches!(end, Ok(CommandEnd::Killed(_))) {
        supervisor.end_remaining().await;
    }
    if let Some(job_control) = &supervisor.job_control {
        job_control.return_terminal();
    }
    supervisor.watchdog.stop().await;
    if !supervisor.processes.is_empty() {
        return Err(still_running(&locks.names(), supervisor.processes.group));
    }
    if maximum.is_reached() {
        tokio::time::sleep(RELEASE_DELAY).await;
    }
    Ok(match end {
        Ok(CommandEnd::Exited(status)) => exit_status(status),
        Ok(CommandEnd::Terminated(reason)) => Err(Failure::new(
            LEASE_LOST,
            format_args!("the command was terminated, because {reason}"),
        )),
        Ok(CommandEnd::Killed(reason)) => Err(Failure::new(
            LEASE_LOST,
            format_args!("the command was killed: {reason}"),
        )),
        Err(error) => Err(cannot_run(&error)),
    })
}

/// Says why the command was terminated. `cause` is what was known at that time, and a renewal may have failed since.
fn not_renewed(lock: &HeldLock, cause: String) -> String {
    let resource = quote(lock.resource().as_str());
    let cause = lock.renewal_error().map_or(cause, |it| it.to_string());
    format!("the lease of {resource} could not be renewed: {cause}")
}

fn cannot_run(error: &io::Error) -> Failure {
    Failure::new(HOLD_FAILED, format_args!("cannot run the command: {error}"))
}

/// The failure if processes survive SIGKILL: those of other users, and those that hang in the kernel.
fn still_running(resource: &str, group: Pid) -> Failure {
    let group = group.as_raw_nonzero();
    Failure::new(
        COMMAND_STILL_RUNS,
        format_args!(
            "processes of the command still run and could not be killed, while {resource} can pass to another holder"
        ),
    )
    .hint(format_args!("`pgrep -a -g {group}` lists them."))
    .hint("Only root can end processes of other users: run `sudo fencepost hold`, and not `sudo` below it.")
}

/// The time at which the watchdog kills the command, if the earliest lease ends at `safe_until`.
fn watchdog_deadline(locks: &Locks, safe_until: BootInstant) -> BootInstant {
    let lease = locks.first_to_end().grant().lease;
    safe_until.minus((lease / 40).min(WATCHDOG_MARGIN))
}

/// Returns the exit code of the command as the exit code of `hold`.
fn exit_status(status: ExitStatus) -> exit::CommandResult {
    match exit::code_of_command(status).unwrap_or(HOLD_FAILED) {
        0 => Ok(()),
        code => Err(Failure::silent(code)),
    }
}

struct Supervisor<'a> {
    processes: CommandProcesses,
    locks: &'a Locks,
    times: LeaseTimes,
    maximum: Maximum,
    watchdog: Watchdog,
    signals: &'a mut Signals,
    /// Completes when the cluster has ended a grant.
    grant_end: Pin<Box<dyn Future<Output = GrantEnd> + 'a>>,
    /// SIGCHLD: a child has exited or was stopped.
    children: unix::Signal,
    /// `None` without a terminal.
    job_control: Option<JobControl<'a>>,
}

impl<'a> Supervisor<'a> {
    /// Starts the command. It stays stopped until the watchdog knows the deadline and the terminal is passed
    /// on.
    async fn start(
        command: &[OsString],
        client: &Client,
        locks: &'a Locks,
        times: LeaseTimes,
        maximum: Maximum,
        terminal: Option<Terminal>,
        signals: &'a mut Signals,
    ) -> io::Result<Self> {
        let mut children = signal(SignalKind::child())?;
        let mut processes = CommandProcesses::start(command, client, locks, &signals.blocked)?;
        // If a lease is already lost, the watchdog kills the command immediately.
        let deadline = locks
            .first_to_end()
            .safe_until()
            .map_or_else(|| BootClock.now(), |until| watchdog_deadline(locks, until));
        let watchdog = match Watchdog::start(&processes, deadline.min(maximum.end)) {
            Ok(watchdog) => watchdog,
            Err(error) => {
                processes.kill().await;
                return Err(error);
            }
        };
        let job_control = match terminal {
            Some(terminal) => Some(JobControl::start(terminal, locks, processes.group).await),
            None => None,
        };
        if processes.wait_until_stopped(&mut children).await {
            processes.signal(Signal::CONT);
        }
        Ok(Self {
            processes,
            locks,
            times,
            maximum,
            watchdog,
            signals,
            grant_end: Box::pin(grant_end::wait_for_any_end(client.clone(), locks)),
            children,
            job_control,
        })
    }

    async fn wait(&mut self) -> io::Result<CommandEnd> {
        let locks = self.locks;
        let mut lost = std::pin::pin!(locks.lost());
        let mut running_out = std::pin::pin!(locks.running_out(self.times.grace));
        // `is_terminating` ends when the leases are renewed after all.
        let (mut is_terminating, mut termination_reason) = (false, None);
        let mut known_until = None;
        let mut near_maximum = BootClock.sleep_until(self.maximum.end.minus(self.times.grace));
        let mut is_near_maximum = false;
        let stop_warning = StopWarning::start(self.processes.group, locks.names());
        loop {
            tokio::select! {
                // After a pause of this process, check the lease first.
                biased;
                lost = &mut lost => {
                    self.processes.kill().await;
                    return Ok(CommandEnd::Killed(match lost.reason() {
                        LossReason::NotRenewed => self.times.with_advice(lost),
                        _ => lost.to_string(),
                    }));
                }
                end = &mut self.grant_end => {
                    self.processes.kill().await;
                    return Ok(CommandEnd::Killed(end.to_string()));
                }
                ended = self.processes.wait() => {
                    let status = ended?;
                    // The watchdog has the same deadline, and may be faster.
                    if status.signal() == Some(Signal::KILL.as_raw()) && self.maximum.is_reached() {
                        return Ok(self.kill_at_maximum().await);
                    }
                    return Ok(match termination_reason {
                        _ if is_near_maximum => CommandEnd::Terminated(self.maximum.reason(&locks.names())),
                        Some((lock, cause)) if is_terminating || !status.success() => {
                            CommandEnd::Terminated(self.times.with_advice(not_renewed(lock, cause)))
                        }
                        _ => CommandEnd::Exited(status),
                    });
                }
                () = BootClock.sleep_until(self.maximum.end) => return Ok(self.kill_at_maximum().await),
                () = &mut near_maximum, if !is_near_maximum => {
                    is_near_maximum = true;
                    self.processes.include_daemons();
                    self.signal_command(Signal::TERM);
                }
                lock = &mut running_out, if !is_terminating => {
                    is_terminating = true;
                    termination_reason = Some((lock, self.terminate(lock)));
                }
                safe_until = locks.deadline_changed(known_until) => {
                    known_until = safe_until;
                    if let Some(safe_until) = safe_until {
                        self.extend_deadline(safe_until).await;
                        if is_terminating && locks.first_to_end().remaining() > self.times.grace {
                            is_terminating = false;
                            running_out.set(locks.running_out(self.times.grace));
                        }
                    }
                }
                signal = self.signals.recv() => match &mut self.job_control {
                    Some(job_control) => job_control.handle_signal(signal, self.signals),
                    None => self.signal_command(signal),
                },
                _ = self.children.recv() => self.handle_child_change(&stop_warning),
                Some(event) = async { Some(self.job_control.as_mut()?.next_event().await) } => {
                    if let Some(job_control) = &mut self.job_control {
                        job_control.handle(&event, self.signals);
                    }
                }
            }
        }
    }

    fn handle_child_change(&mut self, stop_warning: &StopWarning) {
        let relay = self.job_control.as_ref().and_then(JobControl::relay_pid);
        let children = [Some(self.processes.group), self.watchdog.pid(), relay];
        orphans::reap(&children.into_iter().flatten().collect::<Vec<_>>());
        let job_control = self.job_control.as_mut();
        if let Some(signal) = self.processes.stop_signal()
            && !job_control.is_some_and(|control| control.handle_stop(signal, self.signals))
        {
            stop_warning.report_first_process();
        }
    }

    fn signal_command(&self, signal: Signal) {
        self.processes.signal(signal);
        if TERMINATING.contains(&signal) {
            // A stopped process handles them only after SIGCONT.
            self.processes.signal(Signal::CONT);
        }
    }

    async fn kill_at_maximum(&mut self) -> CommandEnd {
        self.processes.kill().await;
        CommandEnd::Killed(self.maximum.reason(&self.locks.names()))
    }

    /// Asks the command to end, because the lease of `lock` runs out. Returns the cause, for the last message.
    fn terminate(&mut self, lock: &HeldLock) -> String {
        let resource = quote(lock.resource().as_str());
        let remaining = duration::human(lock.remaining());
        let cause = lock.renewal_error().map_or_else(
            || "no renewal was answered in time, or this process was paused".to_owned(),
            |error| error.to_string(),
        );
        print_notice(&format!(
            "cannot renew the lease of {resource}, which ends in {remaining}: terminating the command\n  {cause}"
        ));
        self.processes.include_daemons();
        self.signal_command(Signal::TERM);
        cause
    }

    async fn extend_deadline(&mut self, safe_until: BootInstant) {
        let deadline = watchdog_deadline(self.locks, safe_until).min(self.maximum.end);
        if self.watchdog.set_deadline(deadline).await.is_ok() {
            return;
        }
        // The watchdog was killed or stopped. If a new one cannot start, this process still enforces the
        // deadline.
        if let Ok(watchdog) = Watchdog::start(&self.processes, deadline) {
            self.watchdog = watchdog;
        }
    }

    /// Ends the processes that the command left behind, before the lease ends.
    async fn end_remaining(&mut self) {
        let ended = async {
            if let Some(job_control) = &mut self.job_control {
                job_control.end_relay(self.signals).await;
            }
            self.processes.terminate_remaining(self.times.grace).await;
        };
        tokio::select! {
            biased;
            _ = self.locks.lost() => {}
            _ = &mut self.grant_end => {}
            () = BootClock.sleep_until(self.maximum.end) => {}
            () = ended => return,
        }
        self.processes.kill().await;
    }
}
