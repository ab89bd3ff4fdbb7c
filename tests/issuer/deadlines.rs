//! The deadlines of a node in random runs: no lease or wait ends early or late, although the node falls behind, restarts,
//! installs snapshots and proposes expiries that arrive late. Planted bugs show that the checks fire.
//!
//! Times are those of the holders' clock. The node's clock is up to 0.1 % faster or slower.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use fencepost_core::grant::EndedHow;
use fencepost_core::token::TokenValue;
use fencepost_issuer::{
    Command, CommitTimes, DueLease, Event, Expire, LogId, Machine, Replica, RequestKey,
};
use fencepost_testing::{rng::Rng, size::short_or_full};

use crate::against_oracle::seeds;
use crate::command_generator::CommandGenerator;
use crate::fixture::{STAMP_MS, machine};
use crate::random_log::through_snapshot;

const STEPS: u64 = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Bug {
    /// The node's clock runs 0.3 % fast, which is beyond the margin.
    FastClock,
    /// An expiry gets its number of renewals when it is committed, not when the lease was due.
    ExpiryNamesCurrentRenewals,
    /// A new term restarts all leases (etcd#9888).
    ElectionRestartsLeases,
    /// A restart ignores the commit times (etcd#17132).
    RestartIgnoresCommitTimes,
    /// A record of the commit times includes an entry that is not committed yet.
    CommitTimeIsAhead,
}

/// What has a deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Lease(TokenValue),
    Wait(RequestKey),
}

/// For each timer, the index of the entry that started it, and its length.
type Timers = BTreeMap<Timer, (u64, Duration)>;

struct Entry {
    at: LogId,
    command: Command,
    committed_at: Duration,
    /// The timers after this entry.
    timers: Timers,
}

/// A log, and one node that applies it.
struct Run {
    rng: Rng,
    bug: Option<Bug>,
    now: Duration,
    generator: CommandGenerator,
    log: BTreeMap<u64, Entry>,
    /// The state at the end of the log.
    committed: Machine,
    /// The node's expiries that are not committed yet.
    proposed: VecDeque<Vec<DueLease>>,
    replica: Replica,
    /// The node's clock: its time at the start, and its rate in millionths.
    origin: Instant,
    rate: u32,
    stalled_until: Duration,
    /// The node's disk. The commit times never have enough records to be thinned out.
    snapshot: Vec<u8>,
    times: CommitTimes,
    /// The commit times that the node read with its last snapshot.
    loaded_times: CommitTimes,
    /// By index: the latest time from which the node may count the timers of that entry.
    known_at: BTreeMap<u64, Instant>,
}

impl Run {
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let (mut rng, origin) = (Rng::new(seed), Instant::now());
        let rate = match bug {
            Some(Bug::FastClock) => 1_003_000,
            _ => *rng.pick(&[999_000, 1_000_000, 1_001_000]),
        };
        Self {
            generator: CommandGenerator::new(rng.fork(1)),
            rng,
            bug,
            now: Duration::ZERO,
            log: BTreeMap::new(),
            committed: machine(),
            proposed: VecDeque::new(),
            replica: Replica::new(machine(), origin),
            origin,
            rate,
            stalled_until: Duration::ZERO,
            snapshot: machine().snapshot().concat(),
            times: CommitTimes::default(),
            loaded_times: CommitTimes::default(),
            known_at: BTreeMap::new(),
        }
    }

    /// Returns what the node's clock shows at this time.
    fn clock_at(&self, time: Duration) -> Instant {
        self.origin + time * self.rate / 1_000_000
    }

    fn applied(&self) -> u64 {
        self.replica.machine().applied().index
    }

    /// `Err` names the violated check.
    fn step(&mut self) -> Result<(), String> {
        let longest_ms = *self.rng.pick(&[5, 20, 20, 400]);
        self.now += self.rng.millis(1, longest_ms);
        self.commit()?;
        if self.now < self.stalled_until {
            return Ok(());
        }
        match self.rng.below(100) {
            0 => self.stalled_until = self.now + self.rng.millis(1, 2_000),
            1 => self.load(through_snapshot(&self.committed)),
            2..6 => self.restart(),
            6..10 => self.snapshot = self.replica.machine().snapshot().concat(),
            10..20 => {
                let ahead = u64::from(self.bug == Some(Bug::CommitTimeIsAhead));
                let index = self.committed.applied().index + ahead;
                self.times.note(index, self.clock_at(self.now));
            }
            _ => self.apply_log(),
        }
        self.check_deadlines()?;
        self.propose_expiries()
    }

    /// Appends a random command to the log. Its expiries are those of the node.
    fn commit(&mut self) -> Result<(), String> {
        let at = self.generator.step();
        let mut command = self.generator.command();
        if let Command::Expire(_) = command {
            command = self.oldest_proposal();
        }
        let events = self.committed.apply(at, &command).unwrap().events;
        self.generator.observe(&events);
        let before = self.log.values().last();
        let mut timers = before.map_or_else(Timers::new, |entry| entry.timers.clone());
        for event in &events {
            if let Event::Ended { token, how, .. } = event
                && *how == EndedHow::Expired
            {
                let (index, length) = timers[&Timer::Lease(token.value())];
                if self.now < self.log[&index].committed_at + length {
                    return Err(format!("NO-EARLY: entry {at} expires {token}"));
                }
            }
            update_timers(&mut timers, at.index, event);
        }
        let entry = Entry {
            at,
            command,
            committed_at: self.now,
            timers,
        };
        self.log.insert(at.index, entry);
        Ok(())
    }

    fn oldest_proposal(&mut self) -> Command {
        let mut leases = self.proposed.pop_front().unwrap_or_default();
        if self.bug == Some(Bug::ExpiryNamesCurrentRenewals) {
            for lease in &mut leases {
                let grant = self.replica.machine().grant(lease.token);
                lease.renewals = grant.map_or(lease.renewals, |grant| grant.renewals);
            }
        }
        Command::Expire(Expire {
            leases,
            stamped_at_ms: STAMP_MS,
        })
    }

    fn apply_log(&mut self) {
        let now = self.clock_at(self.now);
        for (index, entry) in self.log.range(self.applied() + 1..) {
            let machine = self.replica.machine();
            let is_new_term = entry.at.term > machine.applied().term;
            if is_new_term && self.bug == Some(Bug::ElectionRestartsLeases) {
                let bytes = machine.snapshot().concat();
                self.replica.install(&bytes[..], now).unwrap();
            }
            self.replica.apply(entry.at, &entry.command, now).unwrap();
            let known_at = recorded_time(&self.loaded_times, *index).unwrap_or(now);
            self.known_at.insert(*index, known_at);
        }
    }

    /// Sometimes the machine reboots too, which makes the commit times useless.
    fn restart(&mut self) {
        if self.rng.one_in(4) {
            self.times = CommitTimes::default();
        }
        self.load(Machine::read_snapshot(&self.snapshot[..]).unwrap());
    }

    /// Continues from the node's own snapshot, or from that of a leader.
    fn load(&mut self, machine: Machine) {
        let now = self.clock_at(self.now);
        let known_at = |index| (index, recorded_time(&self.times, index).unwrap_or(now));
        self.known_at = (1..=machine.applied().index).map(known_at).collect();
        self.loaded_times = self.times.clone();
        self.replica = match self.bug {
            Some(Bug::RestartIgnoresCommitTimes) => Replica::new(machine, now),
            _ => Replica::resumed(machine, self.times.clone(), now),
        };
    }

    /// Each timer lasts at least its length from the commit of its entry, and at most 0.2 % more from `known_at`.
    fn check_deadlines(&self) -> Result<(), String> {
        let Some(Entry { at, timers, .. }) = self.log.get(&self.applied()) else {
            return Ok(());
        };
        let (clock, now) = (self.replica.clock(), self.clock_at(self.now));
        if clock.len() + clock.waits_len() != timers.len() {
            return Err(format!("TIMERS: {clock:?} after {at}, not {timers:?}"));
        }
        for (timer, (index, length)) in timers {
            let remaining = match timer {
                Timer::Lease(token) => clock.remaining(*token, now),
                Timer::Wait(request) => clock.remaining_wait(request, now),
            };
            let end = now + remaining.ok_or_else(|| format!("TIMERS: {timer:?} is missing"))?;
            if end < self.clock_at(self.log[index].committed_at + *length) {
                return Err(format!("NO-EARLY: {timer:?} after entry {at}"));
            }
            if end > now.max(self.known_at[index] + *length * 1_002 / 1_000) {
                return Err(format!("NO-LATE: {timer:?} after entry {at}"));
            }
        }
        Ok(())
    }

    /// The node also proposes when it is behind, as a deposed leader does.
    fn propose_expiries(&mut self) -> Result<(), String> {
        let due = self.replica.due(self.clock_at(self.now), 10);
        for lease in &due {
            let grant = self.replica.machine().grant(lease.token);
            if grant.map(|grant| grant.renewals) != Some(lease.renewals) {
                return Err(format!("NO-LATE: an expiry of {lease:?} has no effect"));
            }
        }
        if !due.is_empty() && self.proposed.len() < 2 {
            self.proposed.push_back(due);
        }
        Ok(())
    }
}

/// Returns the time of the first record that includes this entry.
fn recorded_time(times: &CommitTimes, index: u64) -> Option<Instant> {
    let mut records = times.iter();
    records.find_map(|(committed, time)| (committed >= index).then_some(time))
}

fn update_timers(timers: &mut Timers, index: u64, event: &Event) {
    let started = |ms| (index, Duration::from_millis(ms));
    match event {
        Event::Granted {
            token,
            lease,
            request,
            ..
        } => {
            timers.remove(&Timer::Wait(*request));
            timers.insert(Timer::Lease(token.value()), started(lease.as_ms()))
        }
        Event::Renewed { token, ttl, .. } => {
            timers.insert(Timer::Lease(token.value()), started(ttl.as_ms()))
        }
        Event::Ended { token, .. } => timers.remove(&Timer::Lease(token.value())),
        Event::Queued {
            request, wait_ms, ..
        } => timers.insert(Timer::Wait(*request), started(u64::from(*wait_ms))),
        Event::Left { request, .. } => timers.remove(&Timer::Wait(*request)),
        Event::RevocationPending { .. } | Event::FloorRaised { .. } | Event::Admitted { .. } => {
            None
        }
    };
}

fn run(seed: u64, bug: Option<Bug>) -> Result<(), String> {
    let mut run = Run::new(seed, bug);
    (0..STEPS).try_for_each(|_| run.step())
}

/// Returns in how many of 20 runs the bug violates this check.
fn caught(bug: Bug, check: &str) -> usize {
    let violates = |seed: &u64| run(*seed, Some(bug)).is_err_and(|what| what.starts_with(check));
    let caught = (0..20).filter(violates).count();
    println!("{check} fails in {caught} of 20 runs");
    caught
}

#[test]
fn nothing_ends_early_or_late_despite_restarts_snapshots_and_elections() {
    for seed in seeds(short_or_full(25, 100)) {
        assert_eq!(run(seed, None), Ok(()), "FENCEPOST_SEED={seed}");
    }
}

#[test]
fn a_clock_that_runs_faster_than_agreed_is_caught() {
    assert_eq!(caught(Bug::FastClock, "NO-EARLY"), 20);
}

#[test]
fn an_expiry_with_the_current_number_of_renewals_is_caught() {
    // Some runs have no renewal between the proposal of an expiry and its commit.
    assert!(caught(Bug::ExpiryNamesCurrentRenewals, "NO-EARLY") >= 10);
}

#[test]
fn an_election_that_restarts_leases_is_caught() {
    assert_eq!(caught(Bug::ElectionRestartsLeases, "NO-LATE"), 20);
}

#[test]
fn a_restart_that_ignores_the_commit_times_is_caught() {
    assert_eq!(caught(Bug::RestartIgnoresCommitTimes, "NO-LATE"), 20);
}

#[test]
fn a_commit_time_from_before_the_commit_is_caught() {
    // The early entry must start a timer that is still running when the node restarts.
    assert!(caught(Bug::CommitTimeIsAhead, "NO-EARLY") >= 10);
}
