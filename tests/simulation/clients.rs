//! Starts the clients of the chaos tests on simulated hosts.

use std::{sync::Arc, time::Duration};

use fencepost::{BootInstant, Client, Clock, Environment, Options};
use fencepost_dial::Dialer;
use fencepost_testing::{
    history::recorder::Recorder,
    nodes::client::NodeClient,
    rng::Rng,
    test_client::TestClient,
    workload::{
        caller::Caller,
        client::{self, RunState},
        early_grants, expiry_races, guards,
        inspector::Inspector,
        library_client::LibraryClient,
        library_tickets, long_waiters, minimum_holds, queueing, readers,
        requester::Requester,
        revoker, tickets, ttl_changes,
    },
};
use tokio::{runtime::Handle, task::JoinSet};
use tonic::transport::{Channel, Endpoint};

use crate::{
    control::{CLIENT_PORT, Control, Host, address},
    log, system,
};

/// The id of the client that uses the tickets of the library.
pub(crate) const LIBRARY_TICKETS: u32 = 503;

#[derive(Clone)]
pub(crate) struct Clients {
    pub(crate) control: Arc<Control>,
    pub(crate) recorder: Recorder,
    pub(crate) state: RunState,
    pub(crate) rng: Rng,
}

impl Clients {
    /// They run until [`RunState::stop`] is set. Each holder has a process of `holders`, so that it can be paused.
    pub(crate) fn start(&mut self, holders: &[Handle]) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        let mut clients = self.control.scenario.clients;
        if self.rng.percent(60) {
            tasks.spawn(self.requester().run(self.state.clone()));
            // It writes about as much as they would.
            clients = clients.div_ceil(2);
        }
        if self.rng.fork(1).percent(30) {
            tasks.spawn(tickets::run(self.test_client(97), self.state.clone()));
            clients = (clients - 1).max(1);
        }
        for id in 1..=clients {
            tasks.spawn(client::run(self.test_client(id), self.state.clone()));
        }
        if self.rng.percent(50) {
            tasks.spawn(queueing::hold_repeatedly(
                self.test_client(98),
                self.state.clone(),
            ));
        }
        self.start_special_clients(&mut tasks);
        if self.rng.fork(3).percent(50) {
            self.start_revocations(&mut tasks);
        }
        for (id, process) in (101..).zip(holders) {
            let run = self.holder(id).run(
                self.environment(),
                self.endpoints().join(","),
                self.state.clone(),
            );
            tasks.spawn_on(run, process);
        }
        let (has_guards, has_readers) = (self.rng.percent(40), self.rng.percent(90));
        let only_inspects = self.rng.percent(25);
        for host in self.control.node_hosts() {
            let (id, state) = (u32::from(host), self.state.clone());
            if has_guards {
                tasks.spawn(guards::run(self.reader(200 + id), id.into(), state.clone()));
            }
            if has_readers && only_inspects {
                tasks.spawn(readers::run(self.reader(300 + id), id.into(), state));
            } else if has_readers {
                let (caller, rng) = (self.caller(300 + id, host), Rng::new(self.rng.next()));
                tasks.spawn(Inspector::new(caller, rng, self.read_deadline()).run(state));
            }
        }
        tasks
    }

    /// They aim at the safeguards that random calls seldom reach.
    fn start_special_clients(&mut self, tasks: &mut JoinSet<()>) {
        let (callers, state) = (self.callers(501), self.state.clone());
        if self.control.scenario.aims_at_waiters() || self.rng.percent(70) {
            let rng = Rng::new(self.rng.next());
            tasks.spawn(long_waiters::run(callers.clone(), rng, state.clone()));
        }
        if self.rng.percent(30) {
            let (rng, call_time) = (Rng::new(self.rng.next()), self.control.scenario.call_time());
            tasks.spawn(expiry_races::run(callers, rng, call_time, state.clone()));
        }
        if self.rng.percent(20) {
            let (rng, recorder) = (Rng::new(self.rng.next()), self.recorder.clone());
            tasks.spawn(ttl_changes::run(self.library(), 502, recorder, rng, state));
        }
        let races = if self.rng.fork(4).percent(30) { 2 } else { 0 };
        for id in (506..).take(races) {
            let (rng, call_time) = (self.rng.fork(id.into()), self.control.scenario.call_time());
            let (callers, state) = (self.callers(id), self.state.clone());
            tasks.spawn(early_grants::run(callers, rng, call_time, state));
        }
        if self.rng.fork(2).percent(30) {
            let holder = self.holder(LIBRARY_TICKETS);
            let options = Options::default().timeout(Duration::from_secs(4));
            let clients = [options.clone(), options].map(|it| self.library_with(it));
            tasks.spawn(library_tickets::run(holder, clients, self.state.clone()));
        }
    }

    fn start_revocations(&mut self, tasks: &mut JoinSet<()>) {
        let (rng, call_time) = (Rng::new(self.rng.next()), self.control.scenario.call_time());
        tasks.spawn(revoker::run(
            self.callers(504),
            rng,
            call_time,
            self.state.clone(),
        ));
        if self.rng.percent(50) {
            let (holder, client) = (self.holder(505), self.library());
            tasks.spawn(minimum_holds::run(holder, client, self.state.clone()));
        }
    }

    fn holder(&mut self, id: u32) -> LibraryClient {
        LibraryClient {
            id,
            recorder: self.recorder.clone(),
            rng: Rng::new(self.rng.next()),
        }
    }

    /// The same history, with other random numbers.
    pub(crate) fn fork(&mut self) -> Self {
        Self {
            rng: Rng::new(self.rng.next()),
            ..self.clone()
        }
    }

    pub(crate) fn test_client(&mut self, id: u32) -> TestClient {
        let (nodes, rng) = (node_clients(&self.control), Rng::new(self.rng.next()));
        TestClient::new(id, nodes, self.recorder.clone(), rng)
    }

    fn requester(&mut self) -> Requester {
        let invents_tokens = self.rng.percent(30);
        if invents_tokens {
            log::expect_error("never issued here");
        }
        let (rng, call_time) = (Rng::new(self.rng.next()), self.control.scenario.call_time());
        Requester::new(self.callers(500), rng, call_time, invents_tokens)
    }

    fn callers(&self, id: u32) -> Vec<Caller> {
        let hosts = self.control.node_hosts().into_iter();
        hosts.map(|host| self.caller(id, host)).collect()
    }

    fn caller(&self, id: u32, host: Host) -> Caller {
        Caller {
            id,
            node: host.into(),
            channel: channel(host, CLIENT_PORT, self.control.scenario.call_time()),
            recorder: self.recorder.clone(),
        }
    }

    /// Most readers wait longer than a node does for its quorum, so that they also see late responses.
    fn read_deadline(&mut self) -> Duration {
        self.control.scenario.call_time() * *self.rng.pick(&[1, 6, 6])
    }

    fn reader(&mut self, id: u32) -> TestClient {
        let mut client = self.test_client(id);
        let deadline = self.read_deadline();
        for node in &mut client.nodes {
            *node = node.with_deadline(deadline);
        }
        client
    }

    pub(crate) fn library(&mut self) -> Client {
        self.library_with(Options::default())
    }

    pub(crate) fn library_with(&mut self, options: Options) -> Client {
        Client::connect_with(self.environment(), self.endpoints(), options).unwrap()
    }

    fn environment(&mut self) -> Environment {
        let rate = self.control.scenario.clock_rate(&mut self.rng);
        Environment {
            clock: Arc::new(HolderClock(rate.try_into().unwrap())),
            ..Environment::default()
        }
    }

    fn endpoints(&self) -> Vec<String> {
        let hosts = self.control.node_hosts().into_iter();
        hosts
            .map(|host| address(host, CLIENT_PORT).to_string())
            .collect()
    }
}

/// New connections to all machines, in the order of their hosts.
pub(crate) fn node_clients(control: &Control) -> Vec<NodeClient> {
    let deadline: Duration = control.scenario.call_time();
    let connect = |host| {
        NodeClient::with_channel(
            address(host, CLIENT_PORT),
            deadline,
            channel(host, CLIENT_PORT, deadline),
        )
    };
    control.node_hosts().into_iter().map(connect).collect()
}

pub(crate) fn channel(host: Host, port: u16, deadline: Duration) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{}", address(host, port))).unwrap();
    // Without pings, a connection would stay silent until TCP repeats its packets.
    let endpoint = endpoint
        .http2_keep_alive_interval(deadline)
        .keep_alive_timeout(2 * deadline);
    Dialer::new(&endpoint, deadline).connect_lazy(&endpoint)
}

/// The clock for leases, with its rate in millionths.
struct HolderClock(u32);

impl Clock for HolderClock {
    fn now(&self) -> BootInstant {
        BootInstant::from_boot(system::clocks().monotonic * self.0 / 1_000_000)
    }
}
