//! What the script of a run shares with the world that it runs in.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, OnceLock},
    time::Duration,
};

use fencepost_server::simulation::Machine;

use crate::{filters::Filter, log, members::MemberChange, scenario::Scenario};

/// A machine, by the last byte of its address. Those of nodes count from 1, like the first ids.
pub(crate) type Host = u8;

/// The script and the clients without the library. The holders have the next hosts.
pub(crate) const CLIENT_HOST: Host = 100;

pub(crate) const CLIENT_PORT: u16 = 7100;
pub(crate) const PEER_PORT: u16 = 7200;
pub(crate) const HTTP_PORT: u16 = 7300;

pub(crate) fn ip(host: Host) -> IpAddr {
    IpAddr::from([10, 0, 0, host])
}

pub(crate) fn address(host: Host, port: u16) -> SocketAddr {
    SocketAddr::new(ip(host), port)
}

/// Something that is wrong for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    /// The process is killed, and its disk loses what was not synced. The machine refuses connections.
    Killed(Host),
    /// With `Killed`: the machine sends nothing more, and forgets its connections. Packets to it are lost.
    PoweredOff(Host),
    /// The node is asked to stop.
    Stopped(Host),
    Paused(Host),
    /// Added to each sync.
    SlowDisk(Host, Duration),
    /// The wall clock is wrong by this many seconds.
    WrongClock(Host, i32),
    /// Bytes from the first host to the second one wait, and arrive as soon as this ends.
    Held(Host, Host),
    /// The same for about a third of the connections of a host, which the number chooses.
    SomeHeld(Host, u16),
    /// Packets are lost. TCP repeats them at growing intervals.
    Cut(Host, Host),
    /// As behind a firewall: calls of the first node do not reach the second one, but those in the other direction work.
    Blocked(Host, Host),
    /// Some packets of this host are lost.
    Filtered(Host, Filter),
    /// Added to each packet from this host.
    Delayed(Host, Duration),
    /// One connection of this host after another is reset.
    Resetting(Host),
}

pub(crate) struct Control {
    pub(crate) scenario: Scenario,
    /// The host whose node an operator removes or moves.
    pub(crate) leaving: OnceLock<Host>,
    /// Replace the usual settings of the new machine, from its next start.
    pub(crate) new_node_flags: Mutex<Vec<(&'static str, &'static str)>>,
    old_nodes: Mutex<BTreeSet<Host>>,
    conditions: Mutex<Vec<Condition>>,
    machines: Mutex<BTreeMap<Host, Machine>>,
}

/// Ends its conditions when it is dropped.
#[must_use]
pub(crate) struct Imposed(Arc<Control>, Vec<Condition>);

impl Control {
    pub(crate) fn new(scenario: Scenario) -> Arc<Self> {
        let machines = (1..=scenario.machines()).map(|host| (host, Machine::default()));
        // The machine that a node moves to has no process before.
        let is_move = scenario.member_change == Some(MemberChange::Move);
        let conditions = is_move.then(|| Condition::Killed(scenario.machines()));
        Arc::new(Self {
            machines: Mutex::new(machines.collect()),
            leaving: OnceLock::new(),
            new_node_flags: Mutex::default(),
            old_nodes: Mutex::new(scenario.old_nodes.iter().copied().collect()),
            conditions: Mutex::new(conditions.into_iter().collect()),
            scenario,
        })
    }

    pub(crate) fn impose(
        self: &Arc<Self>,
        conditions: impl IntoIterator<Item = Condition>,
    ) -> Imposed {
        let conditions = Vec::from_iter(conditions);
        log::note(format_args!("begins: {conditions:?}"));
        for condition in &conditions {
            if let Condition::WrongClock(..) = condition {
                log::expect_error("synchronize");
            } else {
                log::expect_error("lost the quorum");
            }
            if !matches!(
                condition,
                Condition::WrongClock(..)
                    | Condition::SlowDisk(..)
                    | Condition::Killed(_)
                    | Condition::Stopped(_)
            ) {
                log::expect_error("no node can serve");
            }
        }
        self.conditions().extend(&conditions);
        Imposed(Arc::clone(self), conditions)
    }

    pub(crate) fn end(&self, ended: Condition) {
        let mut conditions = self.conditions();
        let position = conditions.iter().position(|condition| *condition == ended);
        conditions.remove(position.unwrap());
    }

    pub(crate) fn conditions(&self) -> MutexGuard<'_, Vec<Condition>> {
        self.conditions.lock().unwrap()
    }

    /// The hosts whose nodes offer only level 0. A change applies from the next start of the node.
    pub(crate) fn old_nodes(&self) -> MutexGuard<'_, BTreeSet<Host>> {
        self.old_nodes.lock().unwrap()
    }

    pub(crate) fn machines(&self) -> MutexGuard<'_, BTreeMap<Host, Machine>> {
        self.machines.lock().unwrap()
    }

    pub(crate) fn node_hosts(&self) -> Vec<Host> {
        (1..=self.scenario.machines()).collect()
    }

    pub(crate) fn holder_hosts(&self) -> Vec<Host> {
        (1..=self.scenario.holders)
            .map(|number| CLIENT_HOST + number)
            .collect()
    }

    /// The node that has won the latest election, according to the disks. It may be down or cut off.
    pub(crate) fn leader(&self) -> Option<Host> {
        let machines = self.machines();
        let winners = machines.iter().filter_map(|(host, machine)| {
            let (vote, identity) = (machine.disk.vote()?, machine.disk.identity()?);
            (vote.committed && vote.node_id == Some(identity.node_id)).then_some((vote.term, *host))
        });
        winners.max().map(|(_, host)| host)
    }
}

impl Drop for Imposed {
    fn drop(&mut self) {
        log::note(format_args!("ends: {:?}", self.1));
        self.1.iter().for_each(|ended| self.0.end(*ended));
    }
}
