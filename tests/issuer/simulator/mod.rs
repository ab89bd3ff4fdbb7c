//! A simulated cluster: nodes with differing clocks, holders that pause, wait, withdraw and reconnect, a log
//! in which entries arrive late or twice, and changing leaders. The state machine and the lease clocks are
//! the real ones.

mod checks;
mod holder;
mod leader;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use checks::{Checks, Entry};
use fencepost_core::grant::LeftHow;
use fencepost_issuer::{
    Bounds, Command, CommitTimes, Event, LogId, Machine, Outcome, Release, Replica, RequestKey,
    RequestStatus, Withdraw, WithdrawOutcome,
};
use fencepost_testing::rng::Rng;
use holder::Holder;

use crate::edited_snapshots::with_queues_reversed;
use crate::fixture::{STAMP_MS, machine_within};

/// A planted bug, to show that the checks fire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bug {
    None,
    /// `Expire` ends a lease that was renewed after its deadline was computed.
    ExpireIgnoresRenewals,
    /// The leader proposes the current number of renewals in its state.
    ExpireNamesTheCurrentRenewals,
    /// A new leader restarts all leases (etcd#9888).
    ElectionRestartsLeases,
    /// The nodes' clocks run 25 % fast, far beyond the margin.
    FastClock,
    /// Requests that left the queue are still granted.
    WithdrawnIsGranted,
    /// A new leader serves the queues from their ends.
    ElectionReversesQueues,
    /// `Withdraw` ignores attempts.
    StaleWithdrawActs,
    /// `Withdraw` also ends grants.
    WithdrawEndsGrants,
    /// No leader proposes promotions.
    NoPromotions,
}

/// The simulated faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Faults {
    /// Frequent elections. Nothing ends late.
    ElectionsOnly,
    /// Also nodes that stall, restart and act on outdated state, and a network that loses, delays and repeats
    /// messages.
    All,
}

struct Node {
    replica: Replica,
    applied: usize,
    /// The node's disk: the last snapshot and the commit times.
    snapshot: Vec<u8>,
    times: CommitTimes,
    noted: u64,
    /// Ticks of the node's clock in a million real microseconds.
    ppm: u64,
    origin: Instant,
    stalled_until: u64,
}

/// A command on its way into the log.
#[derive(Clone)]
struct Proposal {
    arrives: u64,
    sent: u64,
    /// The proposing node; the leader for commands of holders.
    by: usize,
    command: Command,
}

pub(crate) struct Simulator {
    rng: Rng,
    bug: Bug,
    faults: Faults,
    now: u64,
    term: u64,
    leader: usize,
    nodes: Vec<Node>,
    holders: Vec<Holder>,
    in_flight: Vec<Proposal>,
    log: Vec<(LogId, Command)>,
    /// The state at the end of the log, and the hash chain at each index.
    committed: Machine,
    chains: Vec<[u8; 32]>,
    checks: Checks,
    /// The average number of steps between elections.
    election_interval: u64,
    /// When leaders next check for overdue leases and waits.
    next_check_at: u64,
    /// When a node last reported an open call for each waiter.
    last_reported: BTreeMap<RequestKey, u64>,
}

/// Remembers few ids, so that late copies often meet a state that has forgotten them.
fn new_machine() -> Machine {
    machine_within(Bounds {
        settled_ids_max: 12,
        ..Bounds::default()
    })
}

impl Simulator {
    pub(crate) fn new(seed: u64, bug: Bug, faults: Faults) -> Self {
        let mut rng = Rng::new(seed);
        let ppm = |rng: &mut Rng| 999_500 + rng.below(1_001);
        let mut nodes = Vec::new();
        for _ in 0..3 {
            let fast = if bug == Bug::FastClock { 250_000 } else { 0 };
            let origin = Instant::now() + Duration::from_secs(rng.below(1_000));
            nodes.push(Node {
                replica: Replica::new(new_machine(), origin),
                applied: 0,
                snapshot: new_machine().snapshot().concat(),
                times: CommitTimes::default(),
                noted: 0,
                ppm: ppm(&mut rng) + fast,
                origin,
                stalled_until: 0,
            });
        }
        // A waiter is only removed after two seconds without an election.
        let election_interval = *rng.pick(&[40, 40, 1_000]);
        let mut holders = Vec::new();
        for name in holder::NAMES {
            let ppm = ppm(&mut rng);
            holders.push(Holder::new(name, ppm, &mut rng));
        }
        Self {
            rng,
            bug,
            faults,
            now: 0,
            term: 1,
            leader: 0,
            nodes,
            holders,
            in_flight: Vec::new(),
            log: Vec::new(),
            committed: new_machine(),
            chains: Vec::new(),
            checks: Checks::default(),
            election_interval,
            next_check_at: 0,
            last_reported: BTreeMap::new(),
        }
    }

    /// Runs the simulation. `Err` names the violated check.
    pub(crate) fn run(&mut self, steps: u64) -> Result<(), String> {
        for _ in 0..steps {
            self.now += 1_000 + self.rng.below(9_000);
            if self.rng.one_in(self.election_interval) {
                self.elect();
            }
            self.step_holders();
            self.apply_log()?;
            self.step_leaders();
            self.commit()?;
            // This bug is planted by restarting a node, which restarts its waits.
            let reverses = self.bug == Bug::ElectionReversesQueues;
            if self.faults == Faults::ElectionsOnly && !reverses {
                self.checks.check_not_late(self.now)?;
            }
        }
        Ok(())
    }

    /// How often each kind of event occurred.
    pub(crate) fn counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.checks.counts
    }

    fn elect(&mut self) {
        self.term += 1;
        self.leader = usize::try_from(self.rng.below(3)).unwrap();
        // A new leader has received no reports yet.
        self.last_reported.clear();
        if self.bug == Bug::ElectionRestartsLeases {
            let now = self.clock_of(self.leader);
            let replica = &mut self.nodes[self.leader].replica;
            let bytes = replica.machine().snapshot().concat();
            replica.install(&bytes[..], now).unwrap();
        }
    }

    /// Restarts a node from its disk. Sometimes the machine rebooted too, and the commit times belong to
    /// another clock.
    fn restart(&mut self, node: usize) {
        let now = self.clock_of(node);
        let node = &mut self.nodes[node];
        if self.now.is_multiple_of(4) {
            node.times = CommitTimes::default();
        }
        let machine = Machine::read_snapshot(&node.snapshot[..]).unwrap();
        node.applied = usize::try_from(machine.applied().index).unwrap();
        node.replica = Replica::resumed(machine, node.times.clone(), now);
    }

    /// Records the commit time about once a second, and sometimes writes a snapshot.
    fn save(&mut self, node: usize) {
        let now = self.clock_of(node);
        let node = &mut self.nodes[node];
        if self.now < node.noted + 1_000_000 {
            return;
        }
        node.noted = self.now;
        node.times.note(node.applied as u64, now);
        if self.now.is_multiple_of(5) {
            node.snapshot = node.replica.machine().snapshot().concat();
        }
    }

    fn clock_of(&self, node: usize) -> Instant {
        let Node { ppm, origin, .. } = self.nodes[node];
        origin + Duration::from_nanos(self.now * ppm / 1_000)
    }

    /// Messages take milliseconds; with all faults, some take seconds.
    fn delay(&mut self) -> u64 {
        let long = self.faults == Faults::All && self.rng.one_in(6);
        1_000 + self.rng.below(if long { 2_000_000 } else { 15_000 })
    }

    /// With all faults, some messages are lost and some arrive again much later.
    fn send(&mut self, by: usize, command: Command) {
        let unreliable = self.faults == Faults::All;
        let mut proposal = Proposal {
            arrives: self.now + self.delay(),
            sent: self.now,
            by,
            command,
        };
        if unreliable && self.rng.one_in(12) {
            proposal.arrives += self.rng.below(6_000_000);
            self.in_flight.push(proposal.clone());
            proposal.arrives = self.now + self.delay();
        }
        if unreliable && self.rng.one_in(15) {
            return;
        }
        self.in_flight.push(proposal);
    }

    fn apply_log(&mut self) -> Result<(), String> {
        for index in 0..self.nodes.len() {
            if self.faults == Faults::All && self.rng.one_in(300) {
                self.restart(index);
            }
            if self.faults == Faults::All && self.rng.one_in(200) {
                self.nodes[index].stalled_until = self.now + self.rng.below(2_000_000);
            }
            if self.nodes[index].stalled_until > self.now {
                continue;
            }
            let now = self.clock_of(index);
            let node = &mut self.nodes[index];
            for (at, command) in &self.log[node.applied..] {
                let reverses = self.bug == Bug::ElectionReversesQueues;
                if reverses && at.term > node.replica.machine().applied().term {
                    let bytes = with_queues_reversed(node.replica.machine());
                    node.replica.install(&bytes[..], now).unwrap();
                }
                node.replica
                    .apply(*at, command, now)
                    .map_err(|broken| broken.to_string())?;
                if node.replica.machine().chain() != self.chains[node.applied] {
                    return Err(format!("HASH: node {index} differs at {at}"));
                }
                node.applied += 1;
            }
            self.save(index);
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<(), String> {
        let now = self.now;
        let (mut arrived, later): (Vec<_>, Vec<_>) = self
            .in_flight
            .drain(..)
            .partition(|proposal| proposal.arrives <= now);
        self.in_flight = later;
        arrived.sort_by_key(|proposal| proposal.arrives);
        for proposal in arrived {
            let at = LogId::new(self.term, self.log.len() as u64 + 1);
            let reverses = self.bug == Bug::ElectionReversesQueues;
            if reverses && at.term > self.committed.applied().term {
                let bytes = with_queues_reversed(&self.committed);
                self.committed = Machine::read_snapshot(&bytes[..]).unwrap();
            }
            let mut planted = proposal.command.clone();
            let fake_outcome = self.apply_bug(&proposal, &mut planted);
            let mut applied = self.committed.apply(at, &planted).unwrap();
            if let Some((outcome, mut events)) = fake_outcome {
                applied.outcome = outcome;
                events.append(&mut applied.events);
                applied.events = events;
            }
            let entry = Entry {
                now,
                sent: proposal.sent,
                command: &proposal.command,
                outcome: &applied.outcome,
                events: &applied.events,
            };
            let holders = &self.holders;
            let ppm = |name: &fencepost_core::resource::Holder| {
                let same = |holder: &&Holder| holder.name == name.as_str();
                holders.iter().find(same).unwrap().ppm
            };
            self.checks.check_entry(&entry, ppm)?;
            self.notify_holders(&proposal.command, &applied.outcome, &applied.events);
            self.log.push((at, planted));
            self.chains.push(self.committed.chain());
        }
        Ok(())
    }

    /// Changes a command as the planted bug does. Returns a false outcome and events to report in addition.
    fn apply_bug(
        &self,
        proposal: &Proposal,
        command: &mut Command,
    ) -> Option<(Outcome, Vec<Event>)> {
        match command {
            Command::Expire(expire) => {
                let knows = match self.bug {
                    Bug::ExpireIgnoresRenewals => &self.committed,
                    Bug::ExpireNamesTheCurrentRenewals => self.nodes[proposal.by].replica.machine(),
                    _ => return None,
                };
                for lease in &mut expire.leases {
                    if let Some(grant) = knows.grant(lease.token) {
                        lease.renewals = grant.renewals;
                    }
                }
                None
            }
            Command::Withdraw(withdraw) => match self.bug {
                Bug::StaleWithdrawActs => {
                    let places = withdraw.withdrawals.iter_mut();
                    places.for_each(|withdrawal| withdrawal.attempt = u32::MAX);
                    None
                }
                Bug::WithdrawnIsGranted => {
                    let fake_outcome = self.fake_outcome(withdraw);
                    // A `Superseded` withdrawal never acts.
                    withdraw.how = LeftHow::Superseded;
                    Some(fake_outcome)
                }
                Bug::WithdrawEndsGrants => {
                    let request = withdraw.withdrawals.first()?.request;
                    let RequestStatus::Granted { token, .. } =
                        self.committed.request_status(&request)
                    else {
                        return None;
                    };
                    let outcome = WithdrawOutcome::Left { how: withdraw.how };
                    *command = Command::Release(Release {
                        token: token.value(),
                        stamped_at_ms: STAMP_MS,
                    });
                    Some((Outcome::Withdraw(vec![outcome]), Vec::new()))
                }
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns the outcome and events that a withdrawal would have had.
    fn fake_outcome(&self, withdraw: &Withdraw) -> (Outcome, Vec<Event>) {
        let (mut each, mut events) = (Vec::new(), Vec::new());
        for withdrawal in &withdraw.withdrawals {
            let waiter = self.committed.all_waiters();
            let mut waiter = waiter.filter(|waiter| waiter.request == withdrawal.request);
            let Some(waiter) = waiter.next() else {
                each.push(WithdrawOutcome::Unknown);
                continue;
            };
            if withdraw.how != LeftHow::WaitedOut && withdrawal.attempt < waiter.attempt {
                each.push(WithdrawOutcome::Stale);
                continue;
            }
            each.push(WithdrawOutcome::Left { how: withdraw.how });
            if self.checks.is_closed(&waiter.request) {
                continue;
            }
            events.push(Event::Left {
                resource: waiter.resource.clone(),
                holder: waiter.holder.clone(),
                request: waiter.request,
                how: withdraw.how,
            });
        }
        (Outcome::Withdraw(each), events)
    }
}
