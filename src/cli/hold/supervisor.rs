//! Supervises the running command: its lease, its signals and its end.

use std::{
    ffi::OsString, io, os::unix::process::ExitStatusExt as _, pin::Pin, process::ExitStatus,
    time::Duration,
};

use fencepost::{BootClock, BootInstant, Client, Clock as _, HeldLock};
use rustix::process::{Pid, Signal};
use tokio::signal::unix::{self, SignalKind, signal};

use super::{
    super::{
        duration,
        exit::{self, COMMAND_STILL_RUNS, Failure, HOLD_FAILED, LEASE_LOST},
        shell::quote,
    },
    command::CommandProcesses,
    grant_end::{self, GrantEnd},
    orphans, print_notice,
    signals::ForwardedSignals,
    terminal::Terminal,
    watchdog::Watchdog,
};

/// The watchdog kills the command at most this long before the lease ends. This process should have done it
/// by then.
const WATCHDOG_MARGIN: Duration = Duration::from_millis(50);

/// How the command ended.
enum CommandEnd {
    /// It exited, or a signal of another process ended it.
    Exited(ExitStatus),
    /// It was terminated, because the lease could not be renewed.
    Terminated,
    /// It was killed, because the lease was lost for this reason.
    Killed(String),
}

/// Runs the command and returns its result.
///
/// The outer error means that processes of the command still run. The resource must not be released then.
pub(super) async fn run(
    command: &[OsString],
    client: &Client,
    held: &HeldLock,
    grace: Duration,
    signals: &mut ForwardedSignals,
) -> Result<exit::CommandResult, Failure> {
    let supervisor = Supervisor::start(command, client, held, grace, signals).await;
    let mut supervisor = match supervisor {
        Ok(supervisor) => supervisor,
        Err(error) => return Ok(Err(cannot_run(&error))),
    };
    let end = supervisor.wait().await;
    if !matches!(end, Ok(CommandEnd::Killed(_))) {
        supervisor.end_remaining().await;
    }
    if let Some(terminal) = &supervisor.terminal {
        terminal.take_from(supervisor.processes.group);
    }
    supervisor.watchdog.stop().await;
    let resource = quote(held.resource().as_str());
    if !supervisor.processes.is_empty() {
        return Err(still_running(&resource, supervisor.processes.group));
    }
    Ok(match end {
        Ok(CommandEnd::Exited(status)) => exit_status(status),
        Ok(CommandEnd::Terminated) => Err(Failure::new(
            LEASE_LOST,
            format_args!(
                "the command was terminated, because the lease of {resource} could not be renewed"
            ),
        )),
        Ok(CommandEnd::Killed(reason)) => Err(Failure::new(
            LEASE_LOST,
            format_args!("the command was killed: {reason}"),
        )),
        Err(error) => Err(cannot_run(&error)),
    })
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

/// The time at which the watchdog kills the command.
fn watchdog_deadline(held: &HeldLock, safe_until: BootInstant) -> BootInstant {
    safe_until.minus((held.grant().lease / 40).min(WATCHDOG_MARGIN))
}

/// Returns the exit code of the command as the exit code of `hold`.
fn exit_status(status: ExitStatus) -> exit::CommandResult {
    let code = match (status.code(), status.signal()) {
        (Some(code), _) => code,
        (None, Some(signal)) => 128 + signal,
        (None, None) => HOLD_FAILED.into(),
    };
    match u8::try_from(code) {
        Ok(0) => Ok(()),
        Ok(code) => Err(Failure::silent(code)),
        Err(_) => Err(Failure::silent(HOLD_FAILED)),
    }
}

struct Supervisor<'a> {
    processes: CommandProcesses,
    held: &'a HeldLock,
    grace: Duration,
    watchdog: Watchdog,
    signals: &'a mut ForwardedSignals,
    /// Completes when the cluster has ended the grant.
    grant_end: Pin<Box<dyn Future<Output = GrantEnd>>>,
    /// SIGCHLD: a child has exited or was stopped.
    children: unix::Signal,
    terminal: Option<Terminal>,
}

impl<'a> Supervisor<'a> {
    /// Starts the command. It stays stopped until the watchdog knows the deadline and the terminal is passed
    /// on.
    async fn start(
        command: &[OsString],
        client: &Client,
        held: &'a HeldLock,
        grace: Duration,
        signals: &'a mut ForwardedSignals,
    ) -> io::Result<Self> {
        let mut children = signal(SignalKind::child())?;
        let mut processes = CommandProcesses::start(command, client, held)?;
        // If the lease is already lost, the watchdog kills the command immediately.
        let deadline = held
            .safe_until()
            .map_or_else(|| BootClock.now(), |until| watchdog_deadline(held, until));
        let watchdog = match Watchdog::start(&processes, deadline) {
            Ok(watchdog) => watchdog,
            Err(error) => {
                processes.kill().await;
                return Err(error);
            }
        };
        let terminal = Terminal::current();
        if let Some(terminal) = &terminal {
            terminal.give_to(processes.group);
        }
        if processes.wait_until_stopped(&mut children).await {
            processes.signal(Signal::CONT);
        }
        Ok(Self {
            processes,
            held,
            grace,
            watchdog,
            signals,
            grant_end: Box::pin(grant_end::wait_for_end(
                client.clone(),
                held.grant().clone(),
            )),
            children,
            terminal,
        })
    }

    async fn wait(&mut self) -> io::Result<CommandEnd> {
        let mut lost = std::pin::pin!(self.held.lost());
        let mut running_out = std::pin::pin!(self.held.running_out(self.grace));
        // `is_terminating` ends when the lease is renewed after all.
        let (mut is_terminating, mut was_terminated) = (false, false);
        let mut known_until = None;
        loop {
            tokio::select! {
                // After a pause of this process, check the lease first.
                biased;
                lost = &mut lost => {
                    self.processes.kill().await;
                    return Ok(CommandEnd::Killed(lost.to_string()));
                }
                end = &mut self.grant_end => {
                    self.processes.kill().await;
                    return Ok(CommandEnd::Killed(end.to_string()));
                }
                ended = self.processes.wait() => {
                    return ended.map(|status| match is_terminating || was_terminated && !status.success() {
                        true => CommandEnd::Terminated,
                        false => CommandEnd::Exited(status),
                    });
                }
                () = &mut running_out, if !is_terminating => {
                    (is_terminating, was_terminated) = (true, true);
                    self.terminate();
                }
                safe_until = self.held.safe_until_changed(known_until) => {
                    known_until = safe_until;
                    if let Some(safe_until) = safe_until {
                        self.extend_deadline(safe_until).await;
                        if std::mem::take(&mut is_terminating) {
                            running_out.set(self.held.running_out(self.grace));
                        }
                    }
                }
                signal = self.signals.recv() => self.processes.signal(signal),
                _ = self.children.recv() => self.handle_child_change(),
            }
        }
    }

    fn handle_child_change(&self) {
        let group = self.processes.group;
        let children: Vec<_> = self.watchdog.pid().into_iter().chain([group]).collect();
        orphans::reap(&children);
        let (Some(terminal), Some(signal)) = (&self.terminal, self.processes.stop_signal()) else {
            return;
        };
        if [Signal::TTIN, Signal::TTOU].contains(&signal) && terminal.is_foreground(group) {
            // The command used the terminal before it was passed on.
            terminal.give_to(group);
        } else {
            let resource = quote(self.held.resource().as_str());
            let remaining = duration::human(self.held.remaining());
            print_notice(&format!(
                "the command is stopped, and its lease is not renewed: \
                 {resource} is lost in {remaining} unless the command continues"
            ));
            terminal.suspend(group);
        }
        // If the lease was lost in the meantime, the command stays stopped until it is killed.
        if self.held.check().is_ok() {
            self.processes.signal(Signal::CONT);
        }
    }

    fn terminate(&mut self) {
        let resource = quote(self.held.resource().as_str());
        let remaining = duration::human(self.held.remaining());
        print_notice(&format!(
            "cannot renew the lease of {resource}, which ends in {remaining}: terminating the command"
        ));
        self.processes.include_daemons();
        self.processes.signal(Signal::TERM);
        // A stopped process handles SIGTERM only after SIGCONT.
        self.processes.signal(Signal::CONT);
    }

    async fn extend_deadline(&mut self, safe_until: BootInstant) {
        let deadline = watchdog_deadline(self.held, safe_until);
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
        tokio::select! {
            biased;
            _ = self.held.lost() => {}
            _ = &mut self.grant_end => {}
            () = self.processes.terminate_remaining(self.grace) => return,
        }
        self.processes.kill().await;
    }
}
