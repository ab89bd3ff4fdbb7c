//! Supervises a job: collects its events, and carries out the actions that [its phase](super::phase) demands.

use std::{ffi::OsString, io, time::Duration};

use fencepost::{BootClock, Client, Clock as _};
use tokio::signal::unix::{self, SignalKind, signal};

use super::command_end::{CommandEnd, is_crash};
use super::deadlines::Deadlines;
use super::job_control::JobControl;
use super::lease_end::JobEnd;
use super::locks::Locks;
use super::phase::{Action, Event, Phase, Rules};
use super::signals::Signals;
use super::stop_warning::StopWarning;
use super::terminal::Terminal;
use super::watchdog::Watchdog;
use super::{orphans, print_notice_in_background};
use crate::output::exit::{self, COMMAND_STILL_RUNS, Failure, HOLD_FAILED};
use crate::text::duration;

/// On macOS, the time from SIGKILL at the maximum hold to the release. In it, the watchdog of a nested `hold` kills its command.
const RELEASE_DELAY: Duration = Duration::from_millis(100);

/// Runs the command, whose leases have this `ttl`. Returns the result of `hold`, and what it means for the locks.
pub(super) async fn run(
    command: &[OsString],
    client: &Client,
    locks: &Locks,
    ttl: Duration,
    rules: Rules,
    terminal: Option<Terminal>,
    signals: &mut Signals,
) -> (exit::CommandResult, JobEnd) {
    let mut deadlines = Deadlines::new(client, locks, ttl, rules);
    let start = async {
        let children = signal(SignalKind::child())?;
        let watchdog = Watchdog::start(command, locks, &signals.blocked, deadlines.for_watchdog());
        io::Result::Ok((children, watchdog.await?))
    };
    let (children, watchdog) = match start.await {
        Ok(started) => started,
        Err(error) => {
            let message = format!("cannot run the command: {error}");
            return (Err(Failure::new(HOLD_FAILED, message)), JobEnd::Failed);
        }
    };
    let job_control = match terminal {
        Some(terminal) => Some(JobControl::start(terminal, locks, &watchdog).await),
        None => None,
    };
    let mut supervisor = Supervisor {
        rules,
        deadlines: &mut deadlines,
        watchdog: &watchdog,
        signals,
        children,
        job_control,
        stop_warning: None,
        exit_report: None,
    };
    let end = supervisor.supervise(locks).await;
    supervisor
        .finish(end.as_ref().is_ok_and(CommandEnd::is_orderly))
        .await;
    match end {
        Ok(end) => {
            let result = end.result(|cause| deadlines.explain(cause));
            match end.is_success() {
                true => (result, JobEnd::Succeeded),
                false => (result, JobEnd::Failed),
            }
        }
        Err(names) => (Err(still_running(&names, locks)), JobEnd::StillRuns),
    }
}

/// The failure if processes survive SIGKILL: those of other users, and those that hang in the kernel.
fn still_running(processes: &str, locks: &Locks) -> Failure {
    let message = format!(
        "processes of the command still run and could not be killed ({processes}), while {} can pass to another holder",
        locks.names()
    );
    Failure::new(COMMAND_STILL_RUNS, message).hint(
        "Only root can end processes of other users: run `sudo -E fencepost hold`, and not `sudo` below it.",
    )
}

struct Supervisor<'a, 'l> {
    rules: Rules,
    deadlines: &'a mut Deadlines<'l>,
    watchdog: &'a Watchdog,
    signals: &'a mut Signals,
    /// SIGCHLD: a child has exited or was stopped.
    children: unix::Signal,
    /// `None` without a terminal.
    job_control: Option<JobControl<'a>>,
    /// `None` after the command, because another process may get the id that it watches.
    stop_warning: Option<StopWarning>,
    /// The watchdog's report that processes have ended. Signals that have arrived count first, because they may be the cause.
    exit_report: Option<Event>,
}

impl Supervisor<'_, '_> {
    /// Lets the command run, and returns its end, or the names of the processes that could not be killed.
    async fn supervise(&mut self, locks: &Locks) -> Result<CommandEnd, String> {
        let mut phase = Phase::START;
        let mut pending = self.watchdog.begin().await;
        self.stop_warning = Some(StopWarning::start(self.watchdog.command, locks.names()));
        loop {
            let event = match phase {
                Phase::Finished(end) => return Ok(end),
                Phase::Survived(names) => return Err(names),
                _ if let Some(event) = pending.take() => event,
                _ => self.next_event(&phase).await,
            };
            let actions;
            (phase, actions) = phase.next(event, BootClock.now(), self.rules);
            self.stop_warning.take_if(|_| !phase.has_command());
            for action in actions {
                pending = self.carry_out(action).await;
            }
        }
    }

    /// Signals that arrive after the work are left for the release, which they can interrupt.
    async fn next_event(&mut self, phase: &Phase) -> Event {
        let (is_working, timer) = (phase.is_working(), phase.timer(self.rules));
        loop {
            if let Some(report) = self
                .exit_report
                .take_if(|_| !(is_working && self.signals.has_arrived()))
            {
                return report;
            }
            let event = tokio::select! {
                // After a pause of this process, check the lease first.
                biased;
                event = self.deadlines.next(self.watchdog, is_working) => Some(event),
                // Ctrl-C may have ended the processes, so it counts before their end.
                Some(event) = async { Some(self.job_control.as_mut()?.next_event().await) }, if is_working => {
                    self.job_control.as_mut().and_then(|control| control.handle(&event, self.signals))
                }
                event = self.watchdog.recv(), if self.exit_report.is_none() => match event {
                    Event::Exited(_) | Event::Gone => {
                        self.exit_report = Some(event);
                        None
                    }
                    _ => Some(event),
                },
                signal = self.signals.recv(), if is_working => match &mut self.job_control {
                    Some(control) => control.handle_signal(signal, self.signals),
                    None => Some(Event::Signal(signal)),
                },
                Some(()) = async { BootClock.sleep_until(timer?).await; Some(()) } => Some(Event::Timer),
                _ = self.children.recv() => {
                    self.tend_children();
                    None
                }
            };
            if let Some(event) = event {
                return event;
            }
        }
    }

    /// As a subreaper, or as PID 1 of a container, this process gets orphans that do not belong to the job.
    fn tend_children(&self) {
        let relay = self.job_control.as_ref().and_then(JobControl::relay_pid);
        orphans::reap(&Vec::from_iter(
            relay.into_iter().chain([self.watchdog.pid]),
        ));
        self.watchdog.wake();
    }

    /// Returns the event with which the action has ended, if any.
    async fn carry_out(&mut self, action: Action) -> Option<Event> {
        match action {
            Action::Signal(signal) => self.watchdog.signal(signal),
            Action::HandleStop(signal) => {
                let control = self.job_control.as_mut();
                if !control.is_some_and(|control| control.handle_stop(signal, self.signals)) {
                    self.stop_warning.as_ref()?.report_first_process();
                }
            }
            Action::ReturnTerminal(status) => self
                .job_control
                .as_ref()?
                .take_terminal_back(is_crash(status)),
            Action::NameRemaining => self.watchdog.name_remaining(),
            Action::Announce(processes, limit) => announce_wait(&processes, limit),
            Action::TerminateRemaining => self.watchdog.terminate_remaining(),
            Action::Kill => self.watchdog.kill_job(),
            Action::TakeOver => {
                // The relay is in the command's group, so it ends with the job.
                self.job_control
                    .iter_mut()
                    .for_each(JobControl::forget_relay);
                return Some(self.watchdog.take_over().await);
            }
        }
        None
    }

    async fn finish(mut self, was_orderly: bool) {
        if let Some(control) = &mut self.job_control {
            control.end_relay(self.signals).await;
            control.take_terminal_back(!was_orderly);
        }
        self.watchdog.finish().await;
        if !cfg!(target_os = "linux") && self.rules.maximum.is_reached() {
            tokio::time::sleep(RELEASE_DELAY).await;
        }
    }
}

fn announce_wait(processes: &str, limit: Option<Duration>) {
    let limit = limit.map_or_else(
        || "until --at-most".to_owned(),
        |limit| format!("for up to {}", duration::human(limit)),
    );
    print_notice_in_background(format!(
        "the command has exited; keeping the lock {limit}, while its remaining processes run: {processes}\n  \
         If they are only helpers, --end-remaining ends them."
    ));
}
