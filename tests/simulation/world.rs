//! Advances the simulated time: in each step, every process runs, and then the network delivers.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use fencepost_testing::{checks::protocol::MachineClock, rng::Rng};
use tokio::runtime::Handle;

use crate::{
    control::{CLIENT_HOST, CLIENT_PORT, Condition, Control, HTTP_PORT, Host, PEER_PORT},
    log,
    network::{Network, vary},
    node::Node,
    observer,
    process::Process,
    scenario::Scenario,
    system::{self, Clocks},
};

/// The wall clock at the start of a run, in 2027.
const WALL_START: Duration = Duration::from_secs(1_800_000_000);

pub(crate) struct World {
    control: Arc<Control>,
    pub(crate) now: Duration,
    nodes: BTreeMap<Host, Node>,
    /// Their monotonic clocks show the true time, because they record the history.
    clients: BTreeMap<Host, Process>,
    clocks: BTreeMap<Host, NodeClock>,
    pub(crate) network: Network,
    rng: Rng,
}

struct NodeClock {
    uptime_at_start: Duration,
    machine: MachineClock,
}

impl NodeClock {
    fn new(scenario: &Scenario, rng: &mut Rng) -> Self {
        Self {
            uptime_at_start: rng.millis(10_000, 1_000_000_000),
            machine: MachineClock {
                rate: scenario.clock_rate(rng).try_into().unwrap(),
                wall_at_start: WALL_START + rng.millis(0, 50),
            },
        }
    }

    fn monotonic(&self, now: Duration) -> Duration {
        self.uptime_at_start + self.machine.elapsed(now)
    }
}

impl World {
    pub(crate) fn new(control: Arc<Control>, mut rng: Rng) -> Self {
        let scenario = &control.scenario;
        let client_hosts = || [CLIENT_HOST].into_iter().chain(control.holder_hosts());
        let hosts = control.node_hosts().into_iter().chain(client_hosts());
        let mut network = Network::new(hosts, scenario.latency, rng.fork(1));
        let mut clocks = BTreeMap::new();
        for (host, machine) in control.machines().iter_mut() {
            let ports = [CLIENT_PORT, PEER_PORT, HTTP_PORT];
            machine.listeners = ports.map(|port| network.bind(*host, port)).into();
            let clock = NodeClock::new(scenario, &mut rng);
            observer::add_clock(*host, clock.machine);
            clocks.insert(*host, clock);
        }
        Self {
            clients: client_hosts()
                .map(|host| (host, Process::start()))
                .collect(),
            now: Duration::ZERO,
            nodes: BTreeMap::new(),
            control,
            clocks,
            network,
            rng,
        }
    }

    pub(crate) fn runtime(&self, client_host: Host) -> Handle {
        self.clients[&client_host].runtime.handle().clone()
    }

    pub(crate) fn step(&mut self) {
        let end = self.now + self.control.scenario.step;
        let conditions = self.control.conditions().clone();
        for host in self.control.node_hosts() {
            self.step_node(host, end, &conditions);
        }
        observer::observe(&self.control, &conditions, self.now..end);
        for (host, process) in &mut self.clients {
            if !conditions.contains(&Condition::Paused(*host)) {
                log::enter(*host, self.now);
                self.network.enter(*host);
                system::set_clocks(Clocks {
                    monotonic: self.now,
                    wall_at_boot: WALL_START,
                });
                process.run_until(end);
            }
        }
        self.now = end;
        self.network.exchange(end, &conditions);
    }

    fn step_node(&mut self, host: Host, end: Duration, conditions: &[Condition]) {
        let has = |condition: fn(Host) -> Condition| conditions.contains(&condition(host));
        let clock = &self.clocks[&host];
        let mut wall_at_boot = clock.machine.wall_at_start - clock.uptime_at_start;
        let mut sync_delay = Duration::ZERO;
        for condition in conditions {
            match *condition {
                Condition::SlowDisk(slow, time) if slow == host => sync_delay += time,
                Condition::WrongClock(wrong, seconds) if wrong == host => {
                    let shifted = wall_at_boot.as_secs().strict_add_signed(seconds.into());
                    wall_at_boot = Duration::new(shifted, wall_at_boot.subsec_nanos());
                }
                _ => {}
            }
        }
        log::enter(host, self.now);
        self.network.enter(host);
        system::set_clocks(Clocks {
            monotonic: clock.monotonic(self.now),
            wall_at_boot,
        });
        let mut node = match self.nodes.remove(&host) {
            Some(node) => node,
            None if has(Condition::Killed) || has(Condition::Stopped) => return,
            None => {
                self.network.close_unaccepted(host);
                Node::start(&self.control, host)
            }
        };
        if has(Condition::Killed) || node.has_exited(&self.control, host) {
            node.kill(&mut self.rng);
            return self.network.close_unaccepted(host);
        }
        if has(Condition::Stopped) {
            node.shutdown.cancel();
        }
        if !has(Condition::Paused) {
            let usual = self.control.scenario.sync_time;
            node.disk
                .work(&mut || vary(usual, &mut self.rng), sync_delay);
            node.process.run_until(clock.monotonic(end));
        }
        self.nodes.insert(host, node);
    }
}

impl Drop for World {
    /// Sockets must be closed on their own host.
    fn drop(&mut self) {
        for (host, node) in std::mem::take(&mut self.nodes) {
            self.network.enter(host);
            drop(node);
        }
        for (host, process) in std::mem::take(&mut self.clients) {
            self.network.enter(host);
            drop(process);
        }
    }
}
