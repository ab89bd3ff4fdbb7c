//! Random faults. They begin at random times, and mostly overlap.

use std::{sync::Arc, time::Duration};

use fencepost::Client;
use fencepost_testing::rng::Rng;
use futures_util::{FutureExt as _, future::join_all};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    control::{CLIENT_HOST, Condition, Control, Host},
    filters::Filter,
    log,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill,
    /// The machine does not even refuse connections.
    PowerOff,
    KillMany,
    Restart,
    PauseNode,
    /// Any set of nodes, as when their host stalls. They may stop and resume at slightly different times.
    PauseNodes,
    /// Long enough for the nodes to notice, but too short for waiting calls to end.
    PauseAllNodes,
    /// As under a CPU limit, some nodes run for only a part of each 100 ms.
    LateNodes,
    PauseHolder,
    /// Each direction of each link of one node is held for its own time.
    HoldNode,
    /// The same for the links between a holder and the nodes.
    HoldHolder,
    HoldLinks,
    HoldConnections,
    Partition,
    /// A firewall or a wrong MTU at one node.
    Filter,
    ResetConnections,
    Latency,
    SlowDisks,
    StuckDisk,
    /// Heartbeats go on, and nothing commits for longer than the leader keeps a waiter without a call.
    StallCommits,
    /// The followers hear the leader and keep it, but their messages to it are held.
    HoldReplies,
    /// A follower can call the others, but they cannot call it.
    BlockFollower,
    /// Calls to a follower fail at once, so it may need a snapshot while its waiting calls are still open.
    RejectCalls,
    ClockStep,
    Transfer,
}

impl Fault {
    pub(crate) const ALL: [Self; 21] = [
        Self::Kill,
        Self::PowerOff,
        Self::KillMany,
        Self::Restart,
        Self::PauseNode,
        Self::PauseNodes,
        Self::LateNodes,
        Self::PauseHolder,
        Self::HoldNode,
        Self::HoldHolder,
        Self::HoldLinks,
        Self::HoldConnections,
        Self::Partition,
        Self::Filter,
        Self::RejectCalls,
        Self::ResetConnections,
        Self::Latency,
        Self::SlowDisks,
        Self::StuckDisk,
        Self::ClockStep,
        Self::Transfer,
    ];

    /// They have their own runs, because they must outlast the timeouts for waiters, and an election restarts those.
    pub(crate) const WITHOUT_ELECTION: [Self; 4] = [
        Self::PauseAllNodes,
        Self::StallCommits,
        Self::HoldReplies,
        Self::BlockFollower,
    ];
}

/// Longer than any run.
const STUCK: Duration = Duration::from_secs(3_600);

#[derive(Clone)]
pub(crate) struct Nemesis {
    pub(crate) control: Arc<Control>,
    pub(crate) operator: Client,
    pub(crate) rng: Rng,
}

impl Nemesis {
    /// Causes faults until the future is dropped, which ends them all.
    pub(crate) async fn run(mut self) {
        let mut running = JoinSet::new();
        loop {
            let scenario = &self.control.scenario;
            sleep(scenario.fault_interval * u32::from(self.rng.byte()) / 255).await;
            let fault = *self.rng.pick(&scenario.faults);
            log::count(&format!("faults: {fault:?}"), 1);
            let nemesis = Self {
                rng: Rng::new(self.rng.next()),
                ..self.clone()
            };
            running.spawn(nemesis.inject(fault));
            if scenario.is_focused {
                running.join_next().await;
            }
        }
    }

    /// Faults that waiters survive, with the time to see their effects. Among other faults, an election mostly hides these.
    pub(crate) async fn disturb_waiters(self) {
        let scenario = &self.control.scenario;
        // With short timeouts, the leader would miss its quorum on the real clock, and restart the waiters' timeouts anyway.
        for (fault, is_useful) in [
            (Fault::RejectCalls, scenario.snapshot_entries <= 20),
            (Fault::PauseAllNodes, scenario.election_max().as_secs() >= 1),
        ] {
            if is_useful {
                self.clone().inject(fault).await;
                sleep(Duration::from_millis(1_500)).await;
            }
        }
    }

    /// Faults of a minority that never end by themselves.
    pub(crate) fn lasting_faults(&mut self) -> Vec<Condition> {
        let count = self
            .rng
            .below(u64::from(self.control.scenario.nodes / 2) + 1);
        let mut conditions = Vec::new();
        for _ in 0..count {
            let host = self.victim();
            conditions.extend(match self.rng.below(6) {
                0 => vec![Condition::Killed(host)],
                1 => vec![Condition::Paused(host)],
                2 => vec![Condition::SlowDisk(host, STUCK)],
                3 => self
                    .links(host)
                    .filter(|(from, _)| *from == host)
                    .map(cut)
                    .collect(),
                4 => self
                    .links(host)
                    .filter(|(_, to)| *to == host)
                    .map(cut)
                    .collect(),
                _ => self.links(host).map(cut).collect(),
            });
        }
        conditions
    }

    /// Mostly the leader.
    pub(crate) fn victim(&mut self) -> Host {
        let any = *self.rng.pick(&self.control.node_hosts());
        self.control
            .leader()
            .filter(|_| {
                self.rng.percent(if self.control.scenario.is_focused {
                    90
                } else {
                    50
                })
            })
            .unwrap_or(any)
    }

    async fn inject(mut self, fault: Fault) {
        let host = self.victim();
        let mut time = self.random_time();
        let conditions = match fault {
            Fault::Kill => vec![Condition::Killed(host)],
            Fault::PowerOff => vec![Condition::Killed(host), Condition::PoweredOff(host)],
            Fault::KillMany => self.some_nodes(host, 80).map(Condition::Killed).collect(),
            Fault::Restart => vec![Condition::Stopped(host)],
            Fault::PauseNode => vec![Condition::Paused(host)],
            Fault::PauseNodes => return self.pause_nodes(time).await,
            Fault::PauseHolder => vec![Condition::Paused(
                *self.rng.pick(&self.control.holder_hosts()),
            )],
            Fault::LateNodes => return self.make_late(host).await,
            Fault::HoldNode => return self.hold_host(host, self.links(host).collect()).await,
            Fault::HoldHolder => return self.hold_holder().await,
            Fault::HoldLinks => {
                let mut links = self.all_links();
                links.retain(|_| self.rng.percent(40));
                return self.hold(links, |_| Duration::ZERO).await;
            }
            Fault::HoldConnections => vec![Condition::SomeHeld(host, self.rng.byte().into())],
            // For longer than the node may claim contact, and than the leader keeps its waiters.
            Fault::Partition if self.rng.percent(30) => {
                time = self.rng.millis(3_000, 4_500);
                self.links(host).map(cut).collect()
            }
            Fault::Partition => self.partition(host).into_iter().map(cut).collect(),
            Fault::Filter => {
                time = self.rng.millis(1_000, 8_000);
                vec![Condition::Filtered(host, *self.rng.pick(&Filter::ALL))]
            }
            Fault::RejectCalls => return self.reject_calls().await,
            Fault::ResetConnections => {
                time = self.rng.millis(10, 300);
                vec![Condition::Resetting(host)]
            }
            Fault::Latency => {
                let delay = self.rng.millis(20, 300);
                self.some_nodes(host, 50)
                    .map(|host| Condition::Delayed(host, delay))
                    .collect()
            }
            Fault::SlowDisks => {
                let delay = self.rng.millis(20, 500);
                self.some_nodes(host, 60)
                    .map(|host| Condition::SlowDisk(host, delay))
                    .collect()
            }
            Fault::StuckDisk => {
                time *= 2;
                vec![Condition::SlowDisk(host, STUCK)]
            }
            Fault::PauseAllNodes
            | Fault::StallCommits
            | Fault::HoldReplies
            | Fault::BlockFollower => return self.inject_without_election(fault).await,
            Fault::ClockStep => {
                let seconds =
                    self.rng.pick(&[-1, 1]) * self.rng.pick(&[1, 60, 3_600, 400 * 86_400]);
                vec![Condition::WrongClock(host, seconds)]
            }
            Fault::Transfer => return self.transfer(host).await,
        };
        let _imposed = self.control.impose(conditions);
        sleep(time).await;
    }

    async fn pause_nodes(mut self, time: Duration) {
        let any = *self.rng.pick(&self.control.node_hosts());
        let (share, spread) = (*self.rng.pick(&[50, 100]), *self.rng.pick(&[0, 30, 300]));
        let pauses = self.some_nodes(any, share).map(|host| {
            let (start, more) = (self.rng.millis(0, spread), self.rng.millis(0, spread));
            let control = &self.control;
            async move {
                sleep(start).await;
                let _imposed = control.impose([Condition::Paused(host)]);
                sleep(time + more).await;
            }
        });
        join_all(pauses).await;
    }

    async fn make_late(mut self, host: Host) {
        let (time, pause) = (self.rng.millis(1_000, 6_000), self.rng.millis(50, 90));
        let late = self.some_nodes(host, 60).map(|host| {
            let (control, offset) = (&self.control, self.rng.millis(0, 100));
            async move {
                sleep(offset).await;
                throttle(control, host, pause, QUOTA_PERIOD).await
            }
        });
        let _ = timeout(time, join_all(late)).await;
    }

    async fn reject_calls(mut self) {
        let mut followers = self.control.node_hosts();
        followers.retain(|host| Some(*host) != self.control.leader());
        let host = *self.rng.pick(&followers);
        let _imposed = self
            .control
            .impose([Condition::Filtered(host, Filter::Rejecting)]);
        sleep(2 * self.control.scenario.election_max() + self.rng.millis(0, 400)).await;
    }

    async fn transfer(mut self, host: Host) {
        let to = self.rng.percent(50).then_some(host.into());
        let result = self.operator.transfer_leader(to).await;
        log::note(format_args!("transfer to {to:?}: {result:?}"));
    }

    async fn inject_without_election(mut self, fault: Fault) {
        let leader = self.control.leader().unwrap_or(1);
        let (hosts, election_max) = (
            self.control.node_hosts(),
            self.control.scenario.election_max(),
        );
        let others = |host| hosts.iter().copied().filter(move |other| *other != host);
        let (conditions, time): (Vec<_>, _) = match fault {
            Fault::PauseAllNodes => (
                hosts.iter().copied().map(Condition::Paused).collect(),
                self.rng.millis(530, 650),
            ),
            Fault::StallCommits => (
                others(leader)
                    .map(|host| Condition::SlowDisk(host, STUCK))
                    .collect(),
                self.rng.millis(2_200, 3_000),
            ),
            Fault::HoldReplies => (
                others(leader)
                    .map(|host| Condition::Held(host, leader))
                    .collect(),
                2 * election_max + Duration::from_millis(*self.rng.pick(&[100, 200, 1_900])),
            ),
            _ => {
                let follower = *self.rng.pick(&Vec::from_iter(others(leader)));
                (
                    others(follower)
                        .map(|host| Condition::Blocked(host, follower))
                        .collect(),
                    2 * election_max + self.rng.millis(1_600, 2_200),
                )
            }
        };
        let _imposed = self.control.impose(conditions);
        sleep(time).await;
    }

    /// Shorter than a timeout, about as long as an election, or longer than a lease.
    fn random_time(&mut self) -> Duration {
        let (from, to) = *self.rng.pick(&[(5, 150), (150, 1_000), (1_000, 3_000)]);
        self.rng.millis(from, to) * self.control.scenario.fault_stretch
    }

    async fn hold_holder(&mut self) {
        let holder = *self.rng.pick(&self.control.holder_hosts());
        let nodes = self.control.node_hosts().into_iter();
        let links = nodes.flat_map(|node| [(holder, node), (node, holder)]);
        self.hold_host(holder, links.collect()).await;
    }

    /// Mostly, one direction is held and released before the other. Independent times would seldom agree on that.
    async fn hold_host(&mut self, host: Host, links: Vec<(Host, Host)>) {
        let (lag, is_sending_late) = (self.rng.millis(0, 700), self.rng.percent(80));
        let delay = |from| lag * u32::from((from == host) == is_sending_late);
        self.hold(links, delay).await;
    }

    /// The holds begin one after the other, and end one after the other. `delay` postpones those of a sender.
    async fn hold(&mut self, links: Vec<(Host, Host)>, delay: impl Fn(Host) -> Duration) {
        let (control, leader) = (&self.control, self.control.leader());
        let (limit, after_election) = (self.rng.millis(1_500, 3_000), self.rng.millis(0, 1_200));
        let (short, spread) = (
            self.rng.percent(20).then(|| self.rng.millis(0, 500)),
            *self.rng.pick(&[20, 100, 300]),
        );
        // Old bytes are most dangerous soon after an election, before pings have closed their connections.
        let election = async {
            while control.leader() == leader {
                sleep(Duration::from_millis(20)).await;
            }
            sleep(after_election).await;
        };
        let end = timeout(short.unwrap_or(limit), election).map(drop).shared();
        let holds = links.into_iter().map(|(from, to)| {
            let (start, more) = (self.rng.millis(0, spread), self.rng.millis(0, spread));
            let (delay, end) = (delay(from), end.clone());
            async move {
                sleep(delay + start).await;
                let _imposed = control.impose([Condition::Held(from, to)]);
                end.await;
                sleep(delay + more).await;
            }
        });
        join_all(holds).await;
    }

    /// Two sides, in one or both directions, or any links. Sometimes clients reach only one side.
    fn partition(&mut self, host: Host) -> Vec<(Host, Host)> {
        let side: Vec<Host> = self.some_nodes(host, 20).collect();
        let mut links = self.all_links();
        match self.rng.below(5) {
            0 => links.retain(|(from, to)| side.contains(from) && !side.contains(to)),
            1 => links.retain(|(from, to)| !side.contains(from) && side.contains(to)),
            2 => links.retain(|_| self.rng.percent(40)),
            _ => links.retain(|(from, to)| side.contains(from) != side.contains(to)),
        }
        if self.rng.percent(25) {
            links.extend(self.client_hosts().map(|client| (host, client)));
        }
        links
    }

    fn some_nodes(&mut self, certain: Host, percent: u64) -> impl Iterator<Item = Host> + use<> {
        let mut hosts = self.control.node_hosts();
        hosts.retain(|host| *host == certain || self.rng.percent(percent));
        hosts.into_iter()
    }

    fn client_hosts(&self) -> impl Iterator<Item = Host> + use<> {
        self.control.holder_hosts().into_iter().chain([CLIENT_HOST])
    }

    /// Both directions between each pair of nodes.
    fn all_links(&self) -> Vec<(Host, Host)> {
        let hosts = self.control.node_hosts();
        let pairs = hosts
            .iter()
            .flat_map(|from| hosts.iter().map(|to| (*from, *to)));
        pairs.filter(|(from, to)| from != to).collect()
    }

    fn links(&self, host: Host) -> impl Iterator<Item = (Host, Host)> + use<> {
        let links = self.all_links().into_iter();
        links.filter(move |(from, to)| *from == host || *to == host)
    }
}

/// The period of the kernel's CPU limits.
pub(crate) const QUOTA_PERIOD: Duration = Duration::from_millis(100);

/// Pauses a node for a part of each period.
pub(crate) async fn throttle(
    control: &Arc<Control>,
    host: Host,
    pause: Duration,
    period: Duration,
) -> ! {
    loop {
        let paused = control.impose([Condition::Paused(host)]);
        sleep(pause).await;
        drop(paused);
        sleep(period - pause).await;
    }
}

fn cut((from, to): (Host, Host)) -> Condition {
    Condition::Cut(from, to)
}
