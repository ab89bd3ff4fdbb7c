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
        client::{self, RunState},
        guards,
        library_client::LibraryClient,
        queueing, readers,
    },
};
use tokio::{runtime::Handle, task::JoinSet};
use tonic::transport::Endpoint;

use crate::{
    control::{CLIENT_PORT, Control, address},
    system,
};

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
        for id in 1..=self.control.scenario.clients {
            tasks.spawn(client::run(self.test_client(id), self.state.clone()));
        }
        if self.rng.percent(50) {
            tasks.spawn(queueing::hold_repeatedly(
                self.test_client(98),
                self.state.clone(),
            ));
        }
        for (id, process) in (101..).zip(holders) {
            let holder = LibraryClient {
                id,
                recorder: self.recorder.clone(),
                rng: Rng::new(self.rng.next()),
            };
            let run = holder.run(
                self.environment(),
                self.endpoints().join(","),
                self.state.clone(),
            );
            tasks.spawn_on(run, process);
        }
        let (has_guards, has_readers) = (self.rng.percent(40), self.rng.percent(85));
        for host in self.control.node_hosts() {
            let (id, state) = (u32::from(host), self.state.clone());
            if has_guards {
                tasks.spawn(guards::run(self.reader(200 + id), id.into(), state.clone()));
            }
            if has_readers {
                tasks.spawn(readers::run(self.reader(300 + id), id.into(), state));
            }
        }
        tasks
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

    /// Most wait longer than a node does for its quorum, so that they also see late responses.
    fn reader(&mut self, id: u32) -> TestClient {
        let mut client = self.test_client(id);
        let deadline = self.control.scenario.call_time() * *self.rng.pick(&[1, 6, 6]);
        for node in &mut client.nodes {
            *node = node.with_deadline(deadline);
        }
        client
    }

    pub(crate) fn library(&mut self) -> Client {
        Client::connect_with(self.environment(), self.endpoints(), Options::default()).unwrap()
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
        let address = address(host, CLIENT_PORT);
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        // Without pings, a connection would stay silent until TCP repeats its packets.
        let endpoint = endpoint
            .http2_keep_alive_interval(deadline)
            .keep_alive_timeout(2 * deadline);
        let channel = Dialer::new(&endpoint, deadline).connect_lazy(&endpoint);
        NodeClient::with_channel(address, deadline, channel)
    };
    control.node_hosts().into_iter().map(connect).collect()
}

/// The clock for leases, with its rate in millionths.
struct HolderClock(u32);

impl Clock for HolderClock {
    fn now(&self) -> BootInstant {
        BootInstant::from_boot(system::clocks().monotonic * self.0 / 1_000_000)
    }
}
