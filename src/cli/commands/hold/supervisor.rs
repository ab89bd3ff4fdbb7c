//! Supervises the running command: its lease, its signals and its end.

use std::{
    ffi::OsString, fmt::Display, io, os::unix::process::ExitStatusExt as _, pin::Pin,
    process::ExitStatus, time::Duration,
};

use fencepost::{BootClock, BootInstant, Client, Clock as _, HeldLock, LossReason};
use rustix::process::{Pid, Signal};
use tokio::signal::unix::{self, SignalKind, signal};

use super::command::CommandProcesses;
use super::command_end::{Cause, CommandEnd};
use super::grant_end::{self, GrantEnd};
use super::job_control::{Event, JobControl};
use super::locks::Locks;
use super::maximum::{Maximum, RELEASE_DELAY};
use super::process_tag::Daemons;
use super::remaining::RemainingWait;
use super::signals::{Signals, TERMINATING};
use super::stop_warning::StopWarning;
use super::terminal::Terminal;
use super::watchdog::Watchdog;
use super::{orphans, print_notice, print_notice_in_background};
use crate::output::exit::{self, COMMAND_STILL_RUNS, Failure, HOLD_FAILED};
use crate::text::duration;
use crate::text::shell::quote;

/// The watchdog kills the command at most this long before the lease ends. This process should have done it
/// by then.
const WATCHDOG_MARGIN: Duration = Duration::from_millis(50);

/// If a command still runs this long after SIGINT, SIGHUP or SIGQUIT, it has not taken the signal as a request to end.
/// Programs also use these signals to cancel a query, to reload their settings, and to print their threads.
const SIGNAL_RESPONSE_TIME: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(super) struct LeaseTimes {
    pub(super) ttl: Duration,
    /// The time between SIGTERM and the end of the lease.
    pub(super) grace: Duration,
}

impl LeaseTimes {
    /// The advice stays on the line of the reason, because schedulers may show only the last line.
    fn with_advice(self, reason: impl Display) -> String {
        let ttl = duration::human(self.ttl);
        // An outage can begin just before a renewal, which is due after a third of the TTL.
        let outage = duration::human((self.ttl * 2 / 3).saturating_sub(self.grace));
        format!(
            "{reason}. With a TTL of {ttl}, an outage or a pause of {outage} can end the command. A longer --ttl \
             outlasts it, but also blocks the lock for longer after a crash."
        )
    }
}

/// What a command has led to, once none of its processes runs.
pub(super) struct JobOutcome {
    pub(super) result: exit::CommandResult,
    /// False after a success, and if the result of the job is unknown.
    pub(super) has_failed: bool,
}

/// Runs the command and returns its result.
///
/// An error means that processes of the command still run. The resource must not be released then.
pub(super) async fn run(
    command: &[OsString],
    client: &Client,
    locks: &Locks,
    times: LeaseTimes,
    maximum: Maximum,
    terminal: Option<Terminal>,
    signals: &mut Signals,
) -> Result<JobOutcome, Failure> {
    let supervisor =
        Supervisor::start(command, client, locks, times, maximum, terminal, signals).await;
    let mut supervisor = match supervisor {
        Ok(supervisor) => supervisor,
        Err(error) => return Ok(cannot_run(&error)),
    };
    let end = supervisor.wait().await;
    if !supervisor.is_killed {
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
        Ok(end) => JobOutcome {
            result: end.result(),
            has_failed: end.has_failed(),
        },
        Err(error) => cannot_run(&error),
    })
}

/// Says that the lease of `lock` runs out. Returns the cause, for the last message.
fn announce_termination(lock: &HeldLock) -> String {
    let resource = quote(lock.resource().as_str());
    let remaining = duration::human(lock.remaining());
    let cause = lock.renewal_error().map_or_else(
        || "no renewal was answered in time, or this process was paused".to_owned(),
        |error| error.to_string(),
    );
    print_notice(&format!(
        "cannot renew the lease of {resource}, which ends in {remaining}: terminating the command\n  {cause}"
    ));
    cause
}

fn cannot_run(error: &io::Error) -> JobOutcome {
    let message = format!("cannot run the command: {error}");
    JobOutcome {
        result: Err(Failure::new(HOLD_FAILED, message)),
        has_failed: true,
    }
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
    /// Set if the first process has exited, and others remain.
    remaining: Option<RemainingWait>,
    /// A command that exits before this time does so because of a signal.
    asked_to_end_until: Option<BootInstant>,
    is_killed: bool,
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
            remaining: None,
            asked_to_end_until: None,
            is_killed: false,
        })
    }

    /// Waits until the first process has exited, and then for the [remaining](super::remaining) ones.
    async fn wait(&mut self) -> io::Result<CommandEnd> {
        let locks = self.locks;
        let mut lost = std::pin::pin!(locks.lost());
        let mut running_out = std::pin::pin!(locks.running_out(self.times.grace));
        // `is_terminating` ends when the leases are renewed after all.
        let (mut is_terminating, mut termination_reason) = (false, None);
        let mut known_until = None;
        let mut near_maximum = BootClock.sleep_until(self.maximum.end.minus(self.times.grace));
        let mut is_near_maximum = false;
        let mut stop_warning = Some(StopWarning::start(self.processes.group, locks.names()));
        loop {
            let end = tokio::select! {
                // After a pause of this process, check the lease first.
                biased;
                lost = &mut lost => Some(self.kill(Cause::Lease(match lost.reason() {
                    LossReason::NotRenewed => self.times.with_advice(lost.without_advice()),
                    _ => lost.to_string(),
                })).await),
                end = &mut self.grant_end => Some(self.kill(Cause::Lease(end.to_string())).await),
                ended = self.processes.wait(), if self.remaining.is_none() => {
                    let status = ended?;
                    // Another process may get the id that it watches.
                    stop_warning = None;
                    // The watchdog has the same deadline, and may be faster.
                    let is_killed = status.signal() == Some(Signal::KILL.as_raw()) && self.maximum.is_reached();
                    match termination_reason.take() {
                        _ if is_killed => Some(self.kill(self.maximum_cause()).await),
                        _ if is_near_maximum => Some(CommandEnd::Terminated(self.maximum_cause())),
                        Some((lock, cause)) if is_terminating || !status.success() => {
                            Some(CommandEnd::Terminated(self.not_renewed(lock, cause)))
                        }
                        _ => self.handle_exit(status),
                    }
                }
                () = BootClock.sleep_until(self.maximum.end) => Some(self.kill(self.maximum_cause()).await),
                () = &mut near_maximum, if !is_near_maximum => {
                    is_near_maximum = true;
                    self.terminate(self.maximum_cause())
                }
                lock = &mut running_out, if !is_terminating => {
                    let cause = announce_termination(lock);
                    (is_terminating, termination_reason) = (true, Some((lock, cause.clone())));
                    self.terminate(self.not_renewed(lock, cause))
                }
                safe_until = locks.deadline_changed(known_until) => {
                    known_until = safe_until;
                    if let Some(safe_until) = safe_until {
                        self.extend_deadline(safe_until).await;
                        if is_terminating && locks.first_to_end().remaining() > self.times.grace {
                            is_terminating = false;
                            running_out.set(locks.running_out(self.times.grace));
                            self.processes.set_daemons(if is_near_maximum { Daemons::Include } else { Daemons::Exclude });
                        }
                    }
                    None
                }
                signal = self.signals.recv() => self.forward(signal),
                _ = self.children.recv() => {
                    self.handle_child_change(stop_warning.as_ref());
                    None
                }
                Some(event) = async { Some(self.job_control.as_mut()?.next_event().await) } => {
                    self.handle_terminal_event(&event)
                }
                Some(()) = async { self.remaining.as_mut()?.check_due().await; Some(()) } => {
                    self.check_remaining().await
                }
            };
            if let Some(end) = end {
                return Ok(end);
            }
        }
    }

    /// Begins the wait for the remaining processes, unless there are none, or a signal has asked the job to end.
    fn handle_exit(&mut self, status: ExitStatus) -> Option<CommandEnd> {
        let now = BootClock.now();
        let is_asked_to_end = self.asked_to_end_until.is_some_and(|until| now < until);
        if is_asked_to_end || !self.processes.has_remaining(self.relay_pid()) {
            return Some(CommandEnd::Exited(status));
        }
        // Background processes of a script ignore Ctrl-C, so it must reach this process.
        if let Some(job_control) = &self.job_control {
            job_control.return_terminal();
        }
        let wait = RemainingWait::new(status, now, self.times.grace, self.maximum);
        self.remaining = Some(wait);
        None
    }

    async fn check_remaining(&mut self) -> Option<CommandEnd> {
        if self.processes.live_group().is_none() {
            self.watchdog.forget_group().await;
        }
        let (now, relay) = (BootClock.now(), self.relay_pid());
        let wait = self.remaining.as_mut()?;
        if !self.processes.has_remaining(relay) {
            return Some(CommandEnd::Exited(wait.status));
        }
        if let Some(notice) = wait.take_notice(now, || self.processes.name_remaining(relay)) {
            print_notice_in_background(notice);
        }
        let reason = wait.timed_out(now)?;
        Some(self.give_up_waiting(Cause::WaitOver(reason)))
    }

    /// Ends the wait for the remaining processes. [`end_remaining`](Self::end_remaining) then ends them.
    fn give_up_waiting(&self, cause: Cause) -> CommandEnd {
        let wait = self.remaining.as_ref().expect("the wait has begun");
        let (status, relay) = (wait.status, self.relay_pid());
        if self.processes.has_remaining(relay) {
            let processes = self.processes.name_remaining(relay);
            return CommandEnd::LeftProcesses {
                status,
                processes,
                cause,
            };
        }
        match cause {
            _ if !status.success() => CommandEnd::Exited(status),
            // The watchdog or the signal may have ended them.
            cause => CommandEnd::ExitedUnnoticed(status, cause),
        }
    }

    fn forward(&mut self, signal: Signal) -> Option<CommandEnd> {
        let end = self.record_signal(signal);
        match &mut self.job_control {
            Some(job_control) => job_control.handle_signal(signal, self.signals),
            None => self.signal_command(signal),
        }
        if signal == Signal::TERM {
            self.processes.record_termination();
        }
        end
    }

    fn handle_terminal_event(&mut self, event: &Event) -> Option<CommandEnd> {
        self.job_control.as_mut()?.handle(event, self.signals);
        match *event {
            Event::Relayed(signal) => self.record_signal(signal),
            Event::TransferDue => None,
        }
    }

    /// A signal that asks the job to end prevents the wait for its remaining processes, or ends that wait.
    fn record_signal(&mut self, signal: Signal) -> Option<CommandEnd> {
        if !TERMINATING.contains(&signal) {
            return None;
        }
        let time = match signal == Signal::TERM {
            true => Duration::MAX,
            false => SIGNAL_RESPONSE_TIME,
        };
        let until = Some(BootClock.now().plus(time));
        self.asked_to_end_until = self.asked_to_end_until.max(until);
        let is_waiting = self.remaining.is_some();
        is_waiting.then(|| self.give_up_waiting(Cause::Signal(signal)))
    }

    fn relay_pid(&self) -> Option<Pid> {
        self.job_control.as_ref().and_then(JobControl::relay_pid)
    }

    fn handle_child_change(&mut self, stop_warning: Option<&StopWarning>) {
        let group = Some(self.processes.group);
        let children = [group, self.watchdog.pid(), self.relay_pid()];
        orphans::reap(&children.into_iter().flatten().collect::<Vec<_>>());
        if let Some(wait) = &mut self.remaining {
            wait.check_now();
        }
        let job_control = self.job_control.as_mut();
        if let Some(stop_warning) = stop_warning
            && let Some(signal) = self.processes.stop_signal()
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

    fn maximum_cause(&self) -> Cause {
        Cause::Maximum(self.maximum.reason(&self.locks.names()))
    }

    /// Says why the command was terminated. `cause` is what was known at that time, and a renewal may have failed since.
    fn not_renewed(&self, lock: &HeldLock, cause: String) -> Cause {
        let resource = quote(lock.resource().as_str());
        let cause = lock.renewal_error().map_or(cause, |it| it.to_string());
        let reason = format!("the lease of {resource} could not be renewed: {cause}");
        Cause::Lease(self.times.with_advice(reason))
    }

    async fn kill(&mut self, cause: Cause) -> CommandEnd {
        self.is_killed = true;
        if self.remaining.is_none() {
            return CommandEnd::after_kill(self.processes.kill().await, cause);
        }
        // The message needs the names of the processes, but the search for them must not delay the end of their work.
        self.processes.signal(Signal::STOP);
        let end = self.give_up_waiting(cause);
        self.processes.kill().await;
        end
    }

    /// Asks the command to end. If its first process has exited, this also ends the wait for the others.
    fn terminate(&mut self, cause: Cause) -> Option<CommandEnd> {
        self.processes.set_daemons(Daemons::Include);
        if self.remaining.is_some() {
            return Some(self.give_up_waiting(cause));
        }
        self.signal_command(Signal::TERM);
        self.processes.record_termination();
        None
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
