//! Plays every order of signals, exits and deadlines against a model of the watchdog, without processes.

use std::{collections::VecDeque, os::unix::process::ExitStatusExt as _};

use super::*;
use crate::commands::hold::command_end::is_crash;

const GRACE: Duration = Duration::from_secs(3);
const START: BootInstant = BootInstant::from_boot(Duration::from_hours(1));

fn code(code: i32) -> ExitStatus {
    ExitStatus::from_raw(code << 8)
}

fn died(signal: Signal) -> ExitStatus {
    ExitStatus::from_raw(signal.as_raw())
}

fn rules(at_most: Option<Duration>, ends_remaining: bool) -> Rules {
    Rules {
        grace: GRACE,
        maximum: Maximum::new(START, at_most),
        ends_remaining,
    }
}

#[derive(Debug, Clone, PartialEq)]
enum Move {
    /// `hold` notices this event.
    Notice(Event),
    /// `hold` reads the next report of the watchdog.
    Read,
    /// The time of the phase's timer comes.
    Wait,
    /// The command exits with this code, and may leave other processes.
    Exit(i32, bool),
    OthersExit,
    /// The watchdog reaches its deadline.
    Overdue,
    KillWatchdog,
}

impl Move {
    fn is_disturbance(&self) -> bool {
        matches!(self, Self::Notice(_) | Self::Overdue | Self::KillWatchdog)
    }
}

/// `hold`, its watchdog and the job. The watchdog follows orders at once, but `hold` reads its reports at any later time.
#[derive(Clone)]
struct World {
    rules: Rules,
    phase: Phase,
    now: BootInstant,
    moves: Vec<Move>,
    reports: VecDeque<Event>,
    status: Option<ExitStatus>,
    has_others: bool,
    has_watchdog: bool,
    /// The running command has got SIGTERM from elsewhere.
    was_cancelled: bool,
    /// `hold` or its watchdog has stopped the running command.
    was_stopped: bool,
    /// The other processes have got a signal to end.
    were_others_ended: bool,
    /// `hold` has learned that it must not go on.
    has_lost: bool,
}

impl World {
    fn new(rules: Rules) -> Self {
        Self {
            rules,
            phase: Phase::START,
            now: START,
            moves: Vec::new(),
            reports: VecDeque::new(),
            status: None,
            has_others: true,
            has_watchdog: true,
            was_cancelled: false,
            was_stopped: false,
            were_others_ended: false,
            has_lost: false,
        }
    }

    fn is_gone(&self) -> bool {
        self.status.is_some() && !self.has_others
    }

    fn possible_moves(&self) -> Vec<Move> {
        let mut moves = vec![Move::Notice(Event::Kill(Cause::Lost))];
        if self.phase.is_working() {
            let events = [
                Event::Signal(Signal::TERM),
                Event::Signal(Signal::HUP),
                Event::TerminalSignal(Signal::INT),
                Event::Terminate(Cause::NotRenewed),
            ];
            moves.extend(events.map(Move::Notice));
        }
        moves.extend((!self.reports.is_empty()).then_some(Move::Read));
        moves.extend(self.phase.timer(self.rules).map(|_| Move::Wait));
        if self.has_watchdog && !self.is_gone() {
            moves.extend([Move::Overdue, Move::KillWatchdog]);
            match self.status {
                None => moves.extend([
                    Move::Exit(0, false),
                    Move::Exit(0, true),
                    Move::Exit(7, true),
                ]),
                Some(_) => moves.push(Move::OthersExit),
            }
        }
        // Repeating a signal or a deadline changes nothing new.
        moves.retain(|it| !matches!(it, Move::Notice(_)) || !self.moves.contains(it));
        moves
    }

    fn play(&mut self, next: Move) {
        self.moves.push(next.clone());
        match next {
            Move::Notice(event) => self.handle(event),
            Move::Read => {
                let report = self.reports.pop_front().unwrap();
                self.handle(report);
            }
            Move::Wait => {
                self.now = self.now.max(self.phase.timer(self.rules).unwrap());
                self.handle(Event::Timer);
            }
            Move::Exit(number, has_others) => self.exit(code(number), has_others),
            Move::OthersExit => self.end_others(),
            Move::Overdue => {
                self.report(Event::Overdue);
                self.kill();
            }
            Move::KillWatchdog => {
                self.report(Event::WatchdogEnded);
                self.has_watchdog = false;
                self.was_stopped |= self.status.is_none();
                self.status.get_or_insert(died(Signal::KILL));
            }
        }
    }

    fn handle(&mut self, event: Event) {
        let (is_own, is_loss) = (
            matches!(event, Event::Terminate(_)),
            matches!(event, Event::Kill(_)),
        );
        self.has_lost |= is_loss && self.phase.is_working();
        let actions;
        (self.phase, actions) = self.phase.clone().next(event, self.now, self.rules);
        for action in actions {
            match action {
                Action::Signal(Signal::TERM) if self.status.is_none() => {
                    self.was_stopped |= is_own;
                    self.was_cancelled |= !is_own;
                }
                Action::Signal(Signal::TERM | Signal::HUP) => self.signal_others(),
                Action::TerminateRemaining => {
                    assert!(self.status.is_some(), "{:?}", self.moves);
                    self.signal_others();
                }
                Action::Kill if self.has_watchdog => self.kill(),
                Action::TakeOver => {
                    self.were_others_ended = true;
                    self.has_others = false;
                    self.handle(Event::Gone);
                }
                _ => {}
            }
        }
        let is_killed = self.is_gone() || !self.has_watchdog;
        assert!(!is_loss || is_killed, "it runs on: {:?}", self.moves);
    }

    fn report(&mut self, event: Event) {
        self.reports.extend(self.has_watchdog.then_some(event));
    }

    fn exit(&mut self, status: ExitStatus, has_remaining: bool) {
        (self.status, self.has_others) = (Some(status), has_remaining);
        self.report(Event::Exited(Exit {
            status,
            at: self.now,
            was_told_to_end: self.was_cancelled || self.was_stopped,
            has_remaining,
        }));
    }

    fn signal_others(&mut self) {
        if self.status.is_some() && self.has_others && !self.were_others_ended {
            self.were_others_ended = true;
            self.report(Event::EndingProcesses("gzip 7".to_owned()));
        }
    }

    fn end_others(&mut self) {
        if std::mem::take(&mut self.has_others) {
            self.report(Event::Gone);
        }
    }

    fn kill(&mut self) {
        if self.status.is_none() {
            self.was_stopped = true;
            self.exit(died(Signal::KILL), true);
        }
        self.signal_others();
        self.end_others();
    }

    /// Lets only time pass. Then the job ends, unless it may work on.
    fn settle(&mut self) {
        while !matches!(self.phase, Phase::Finished(_)) {
            match self.phase.timer(self.rules) {
                _ if !self.reports.is_empty() => self.play(Move::Read),
                Some(_) => self.play(Move::Wait),
                None => return assert!(self.phase.has_command(), "it hangs: {:?}", self.moves),
            }
        }
    }

    fn exit_code(&self) -> Option<u8> {
        let Phase::Finished(end) = &self.phase else {
            return None;
        };
        let result = end.result(|_| String::new());
        Some(result.map_or_else(|failure| failure.code(), |()| 0))
    }

    fn check_end(&self) {
        let (Phase::Finished(end), Some(exit_code)) = (&self.phase, self.exit_code()) else {
            return;
        };
        let story = format_args!("{:?} gives {exit_code}", self.moves);
        assert!(self.is_gone(), "the lock is released too early: {story}");
        let has_moved = |is_wanted: fn(&Move) -> bool| self.moves.iter().any(is_wanted);
        let is_ended_by_hold =
            has_moved(|it| matches!(it, Move::Notice(Event::Terminate(_) | Event::Kill(_))));
        let is_disturbed = has_moved(Move::is_disturbance);
        let own_code = self.status.and_then(|status| status.code());
        let is_right = match own_code {
            _ if self.was_stopped => exit_code == 124,
            // It is not known which of the two signals has ended the command.
            _ if self.was_cancelled && is_ended_by_hold && exit_code == 124 => true,
            Some(0) if self.has_lost => exit_code == 124,
            // A further signal or a deadline can interrupt the grace period.
            Some(0) if self.was_cancelled => {
                exit_code == 0 || self.moves.iter().filter(|it| it.is_disturbance()).count() > 1
            }
            Some(0) if self.were_others_ended && !self.rules.ends_remaining => exit_code != 0,
            // The work is done, but `hold` may not have known that in time.
            Some(0) if is_disturbed || self.now >= START.plus(DEFAULT_WAIT) => true,
            _ => own_code == Some(exit_code.into()),
        };
        assert!(is_right, "{story}");
        let keeps_minimum = exit_code == 0 && !self.was_cancelled;
        assert!(!end.is_success() || keeps_minimum, "{story}");
        let has_sigterm = self
            .moves
            .contains(&Move::Notice(Event::Signal(Signal::TERM)));
        assert!(end.is_success() || exit_code != 0 || has_sigterm, "{story}");
    }
}

/// Returns the number of ends that it has checked.
fn explore(world: &World) -> usize {
    let mut settled = world.clone();
    settled.settle();
    settled.check_end();
    if world.exit_code().is_some() {
        return 1;
    }
    let explore_after = |next| {
        let mut world = world.clone();
        world.play(next);
        explore(&world)
    };
    world.possible_moves().into_iter().map(explore_after).sum()
}

#[test]
fn every_order_of_events_ends_as_the_table_says() {
    for ends_remaining in [false, true] {
        let count = explore(&World::new(rules(None, ends_remaining)));
        assert!(count > 10_000, "{count}");
    }
}

#[test]
fn the_wait_depends_on_the_exit_code_and_the_options() {
    let at_most = Some(Duration::from_hours(2));
    for (number, rules, seconds) in [
        (0, rules(None, false), Some(600)),
        (0, rules(at_most, false), None),
        (0, rules(at_most, true), Some(3)),
        (1, rules(None, false), Some(3)),
        (1, rules(at_most, false), Some(3)),
    ] {
        let mut world = World::new(rules);
        world.play(Move::Exit(number, true));
        world.play(Move::Read);
        while world.phase.is_working() && world.phase.timer(rules).is_some() {
            world.play(Move::Wait);
        }
        let waited = world.now.since(START).as_secs();
        assert_eq!(
            world.were_others_ended.then_some(waited),
            seconds,
            "{number} {rules:?}"
        );
    }
}

#[test]
fn a_cancelled_job_has_the_grace_period_and_keeps_its_code() {
    let mut world = World::new(rules(None, false));
    world.play(Move::Notice(Event::Signal(Signal::TERM)));
    world.play(Move::Exit(0, true));
    world.play(Move::Read);
    assert!(!world.were_others_ended);
    assert_eq!(world.phase.timer(world.rules), Some(START.plus(GRACE)));
    world.settle();
    assert_eq!(world.exit_code(), Some(0));
}

#[test]
fn a_signal_prevents_the_wait_unless_the_command_has_outlived_it() {
    for (signal, seconds, expected) in [
        (Signal::HUP, 4, Some(129)),
        (Signal::HUP, 5, None),
        (Signal::USR1, 0, None),
    ] {
        let mut world = World::new(rules(None, false));
        world.play(Move::Notice(Event::Signal(signal)));
        world.now = START.plus(Duration::from_secs(seconds));
        world.play(Move::Exit(0, true));
        world.play(Move::Read);
        if !world.phase.is_working() {
            world.settle();
        }
        assert_eq!(world.exit_code(), expected, "{signal:?} after {seconds} s");
    }
}

#[test]
fn the_maximum_fails_no_job_that_has_done_its_work() {
    for (has_helper, event) in [
        (false, Event::Kill(Cause::Maximum)),
        (true, Event::Terminate(Cause::Maximum)),
    ] {
        let mut world = World::new(rules(Some(Duration::from_secs(9)), has_helper));
        world.play(Move::Exit(0, has_helper));
        if has_helper {
            world.play(Move::Read);
        }
        world.play(Move::Notice(event));
        world.settle();
        assert_eq!(world.exit_code(), Some(0), "{:?}", world.moves);
    }
}

#[test]
fn only_signals_and_four_codes_are_crashes() {
    let crashes = Vec::from_iter((0..=255).filter(|number| is_crash(code(*number))));
    assert_eq!(crashes, [134, 137, 139, 143]);
    assert!(is_crash(died(Signal::INT)) && !is_crash(died(Signal::PIPE)));
}
