//! The rules for a job, as a pure function from its phase and an event to the next phase and the actions.
//!
//! | how the command ends | its other processes | exit code |
//! |---|---|---|
//! | by itself, with 0 | are awaited up to a limit | 0 only if none had to be ended |
//! | with an error or a crash, or after a forwarded SIGTERM | are awaited for the grace period | the command's |
//! | `hold` or its watchdog stops it | are ended | 124 |
//!
//! The processes that remain after a command may be unfinished work, as in `dump > >(gzip > file)` or `upload &`, or a helper that
//! never ends. `hold` cannot tell which. A script that fails often skips its cleanup, so the wait is long only after a success.
//! To end them means SIGTERM, and SIGKILL after the grace period.
//!
//! Daemons count among these processes unless the command has ended by itself and has not [crashed](super::command_end::is_crash).
//! The watchdog decides that, because it must also do so without `hold`.

#[cfg(test)]
mod tests;

use std::{process::ExitStatus, time::Duration};

use fencepost::BootInstant;
use rustix::process::Signal;

use super::command_end::{Cause, CommandEnd};
use super::maximum::Maximum;
use super::signals::TERMINATING;

/// The longest wait after a success, without `--at-most`. A forgotten helper must not keep the lock for ever.
const DEFAULT_WAIT: Duration = Duration::from_mins(10);

/// A shorter wait is silent, so that cron sends no mail for it.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

/// If a command still runs this long after SIGINT, SIGHUP or SIGQUIT, it has not taken the signal as a request to end.
/// Programs also use these signals to cancel a query, to reload their settings, and to print their threads.
const SIGNAL_RESPONSE_TIME: Duration = Duration::from_secs(5);

/// The options that the rules depend on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rules {
    pub(super) grace: Duration,
    pub(super) maximum: Maximum,
    pub(super) ends_remaining: bool,
}

impl Rules {
    /// How long to wait for the remaining processes. It is `None` if only the maximum hold ends the wait.
    pub(super) fn wait_limit(self, exit: Exit) -> Option<Duration> {
        match self.is_patient(exit) {
            true => (!self.maximum.is_set()).then_some(DEFAULT_WAIT),
            false => Some(self.grace),
        }
    }

    fn is_patient(self, exit: Exit) -> bool {
        exit.status.success() && !exit.was_told_to_end && !self.ends_remaining
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Phase {
    /// The command runs. The last request to end it, if any, is this signal at this time.
    Running(Option<(Signal, BootInstant)>),
    /// The command runs, and `hold` has forwarded SIGTERM to it.
    Cancelled,
    /// The command runs, and `hold` has sent its own SIGTERM. It may run on if the lease is renewed after all.
    Terminating(Cause),
    /// The job gets SIGKILL, and the end of the command is not yet reported.
    Killing(Cause),
    /// The command has exited by itself or after a forwarded SIGTERM, and other processes remain.
    Waiting { exit: Exit, is_announced: bool },
    /// The result is certain, and the remaining processes are being ended. They have got SIGKILL if `kill_at` is `None`.
    Ending {
        end: CommandEnd,
        kill_at: Option<BootInstant>,
    },
    /// No process is left.
    Finished(CommandEnd),
    /// These processes could not be killed.
    Survived(String),
}

/// How the first process of the command has ended.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Exit {
    pub(super) status: ExitStatus,
    pub(super) at: BootInstant,
    /// It has got SIGTERM or SIGKILL. If not, such a signal has come too late for it, and has reached only the other processes.
    pub(super) was_told_to_end: bool,
    pub(super) has_remaining: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Event {
    /// `hold` has received a signal for the command.
    Signal(Signal),
    /// The terminal has sent a signal to the command.
    TerminalSignal(Signal),
    /// The job must end soon.
    Terminate(Cause),
    /// The job must end now.
    Kill(Cause),
    /// The time of [`Phase::timer`] has come.
    Timer,

    // The watchdog reports the other events.
    /// A signal has stopped the first process.
    Stopped(Signal),
    /// The watchdog kills the job, because its deadline has passed.
    Overdue,
    Exited(Exit),
    /// The answer to [`Action::NameRemaining`].
    Remaining(String),
    /// These remaining processes get a signal to end.
    EndingProcesses(String),
    Gone,
    Survivors(String),
    WatchdogEnded,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Action {
    /// Signal the process group of the command.
    Signal(Signal),
    /// Suspend `hold` together with the command, or warn that it keeps renewing.
    HandleStop(Signal),
    /// Take the terminal back. Background processes of a script ignore Ctrl-C, so it must reach `hold`.
    ReturnTerminal(ExitStatus),
    NameRemaining,
    /// Say that `hold` waits for these processes, and for how long.
    Announce(String, Option<Duration>),
    TerminateRemaining,
    Kill,
    /// Kill the job without the watchdog.
    TakeOver,
}

type Step = (Phase, Vec<Action>);

impl Phase {
    pub(super) const START: Self = Self::Running(None);

    /// Whether the job may still do its work. Afterwards, signals and the terminal no longer affect it.
    pub(super) fn is_working(&self) -> bool {
        self.has_command() || matches!(self, Self::Waiting { .. })
    }

    pub(super) fn has_command(&self) -> bool {
        matches!(
            self,
            Self::Running(_) | Self::Cancelled | Self::Terminating(_)
        )
    }

    /// The time at which this phase needs [`Event::Timer`].
    pub(super) fn timer(&self, rules: Rules) -> Option<BootInstant> {
        match self {
            Self::Waiting { exit, is_announced } if !is_announced => {
                Some(exit.at.plus(NOTICE_AFTER))
            }
            Self::Waiting { exit, .. } => Some(exit.at.plus(rules.wait_limit(*exit)?)),
            Self::Ending { kill_at, .. } => *kill_at,
            _ => None,
        }
    }

    pub(super) fn next(self, event: Event, now: BootInstant, rules: Rules) -> Step {
        match (self, event) {
            (phase @ (Self::Finished(_) | Self::Survived(_)), _) => (phase, vec![]),
            (_, Event::Survivors(names)) => (Self::Survived(names), vec![]),
            (phase, Event::Overdue) => {
                let cause = match now >= rules.maximum.end {
                    true => Cause::Maximum,
                    false => Cause::Lost,
                };
                phase.next(Event::Kill(cause), now, rules)
            }
            (phase, Event::WatchdogEnded) => {
                let (phase, _) = phase.next(Event::Kill(Cause::NoWatchdog), now, rules);
                (phase, vec![Action::TakeOver])
            }
            (Self::Killing(cause), event) => while_killing(cause, &event),
            (Self::Waiting { exit, is_announced }, event) => {
                while_waiting(exit, is_announced, event, now, rules)
            }
            (Self::Ending { end, kill_at }, event) => while_ending(end, kill_at, event),
            (phase, Event::Exited(exit)) => phase.after_exit(exit, now, rules),
            (phase, event) => phase.while_running(&event, now),
        }
    }

    fn while_running(self, event: &Event, now: BootInstant) -> Step {
        match *event {
            Event::Signal(signal) => (self.after_signal(signal, now), forward(signal)),
            Event::TerminalSignal(signal) => (self.after_signal(signal, now), vec![]),
            Event::Terminate(cause) => (Self::Terminating(cause), forward(Signal::TERM)),
            Event::Kill(cause) => (Self::Killing(cause), vec![Action::Kill]),
            Event::Stopped(signal) => (self, vec![Action::HandleStop(signal)]),
            _ => (self, vec![]),
        }
    }

    fn after_signal(self, signal: Signal, now: BootInstant) -> Self {
        match self {
            Self::Running(_) if signal == Signal::TERM => Self::Cancelled,
            Self::Running(_) if TERMINATING.contains(&signal) => Self::Running(Some((signal, now))),
            phase => phase,
        }
    }

    fn after_exit(self, exit: Exit, now: BootInstant, rules: Rules) -> Step {
        let interrupted = |cause| CommandEnd::left(exit.status, cause);
        let end = match self {
            Self::Terminating(cause) if exit.was_told_to_end => CommandEnd::Terminated(cause),
            Self::Cancelled if !exit.has_remaining => CommandEnd::Cancelled(exit.status),
            _ if !exit.has_remaining => CommandEnd::Exited(exit.status),
            Self::Terminating(cause) => interrupted(cause),
            Self::Cancelled if !exit.was_told_to_end => interrupted(Cause::Signal(Signal::TERM)),
            Self::Running(Some((signal, at))) if exit.at.since(at) < SIGNAL_RESPONSE_TIME => {
                interrupted(Cause::Signal(signal))
            }
            _ => {
                let is_announced = !rules.is_patient(exit);
                let actions = vec![Action::ReturnTerminal(exit.status)];
                return (Self::Waiting { exit, is_announced }, actions);
            }
        };
        match exit.has_remaining {
            true => end_remaining(end, now, rules),
            false => (Self::Finished(end), vec![]),
        }
    }
}

fn while_killing(cause: Cause, event: &Event) -> Step {
    let phase = match *event {
        Event::Exited(exit) => {
            let end = match exit.was_told_to_end {
                true => CommandEnd::after_kill(exit.status, cause),
                // The watchdog has the same deadline, so the job has finished in time, while `hold` was paused.
                false if cause == Cause::Maximum && !exit.has_remaining => {
                    CommandEnd::Exited(exit.status)
                }
                false => CommandEnd::left(exit.status, cause),
            };
            match exit.has_remaining {
                true => Phase::Ending { end, kill_at: None },
                false => Phase::Finished(end),
            }
        }
        // Only the watchdog knew how the command has ended.
        Event::Gone => Phase::Finished(CommandEnd::Killed(cause)),
        _ => Phase::Killing(cause),
    };
    (phase, vec![])
}

fn while_waiting(
    exit: Exit,
    is_announced: bool,
    event: Event,
    now: BootInstant,
    rules: Rules,
) -> Step {
    let waiting = |is_announced| Phase::Waiting { exit, is_announced };
    let give_up = |cause| end_remaining(CommandEnd::left(exit.status, cause), now, rules);
    let limit = rules.wait_limit(exit);
    let own_end = match exit.was_told_to_end {
        true => CommandEnd::Cancelled(exit.status),
        false => CommandEnd::Exited(exit.status),
    };
    match event {
        Event::Gone => (Phase::Finished(own_end), vec![]),
        Event::Signal(signal) if TERMINATING.contains(&signal) => {
            let (phase, actions) = give_up(Cause::Signal(signal));
            (phase, [forward(signal), actions].concat())
        }
        Event::Signal(signal) => (waiting(is_announced), forward(signal)),
        Event::TerminalSignal(signal) if TERMINATING.contains(&signal) => {
            give_up(Cause::Signal(signal))
        }
        Event::Timer if !is_announced => (waiting(true), vec![Action::NameRemaining]),
        Event::Timer | Event::Terminate(Cause::Maximum) if rules.ends_remaining => {
            end_remaining(own_end, now, rules)
        }
        Event::Terminate(cause) => give_up(cause),
        Event::Kill(cause) => kill_remaining(CommandEnd::left(exit.status, cause)),
        Event::Timer if exit.was_told_to_end => give_up(Cause::Cancelled),
        Event::Timer if let Some(limit) = limit => give_up(Cause::WaitOver(limit)),
        Event::Remaining(names) => (waiting(is_announced), vec![Action::Announce(names, limit)]),
        _ => (waiting(is_announced), vec![]),
    }
}

fn while_ending(end: CommandEnd, kill_at: Option<BootInstant>, event: Event) -> Step {
    let end = match event {
        Event::Gone => return (Phase::Finished(end), vec![]),
        Event::Kill(_) | Event::Timer if kill_at.is_some() => return kill_remaining(end),
        Event::EndingProcesses(names) => end.with_processes(names),
        _ => end,
    };
    (Phase::Ending { end, kill_at }, vec![])
}

fn end_remaining(end: CommandEnd, now: BootInstant, rules: Rules) -> Step {
    let kill_at = Some(now.plus(rules.grace));
    let actions = vec![Action::TerminateRemaining];
    (Phase::Ending { end, kill_at }, actions)
}

fn kill_remaining(end: CommandEnd) -> Step {
    (Phase::Ending { end, kill_at: None }, vec![Action::Kill])
}

fn forward(signal: Signal) -> Vec<Action> {
    match TERMINATING.contains(&signal) {
        // A stopped process handles them only after SIGCONT.
        true => vec![Action::Signal(signal), Action::Signal(Signal::CONT)],
        false => vec![Action::Signal(signal)],
    }
}
