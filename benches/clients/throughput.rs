//! Locks acquired and released per second. The contenders take turns, so that a slow phase of the machine affects all.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use fencepost_testing::nodes::Cluster;
use serde_json::json;

use crate::{
    Settings,
    common::machine::cpu_time,
    contenders::{Case, Contender, Language, System},
    driver::Driver,
    results::{Results, Turn},
    servers::Servers,
};

/// How long a holder waits for its lock. This is less than the default TTL, so the run fails if a client has not
/// released a lock.
const WAIT: Duration = Duration::from_secs(20);

/// The load before each turn. Meanwhile, a client opens its stream again, which it has closed while it was idle.
const LEAD_IN: Duration = Duration::from_millis(100);

pub(crate) async fn measure(settings: &Settings, cluster: &mut Cluster, results: &mut Results) {
    let mut systems = BTreeMap::new();
    for system in settings.contenders().map(Contender::system) {
        let start = || Servers::start(system, cluster);
        systems.entry(system).or_insert_with(start);
    }
    for servers in systems.values() {
        results.versions.extend(servers.version(cluster).await);
    }
    let mut runners = Vec::new();
    for contender in settings.contenders() {
        eprintln!("warming up {contender}");
        let servers = &systems[&contender.system()];
        let runner = Runner::start(contender, &settings.cases, servers, cluster).await;
        for case in &runner.cases {
            let duration = runner.warm_up_time(*case, settings.warm_up);
            runner.cycle(*case, duration).await;
        }
        runners.push(runner);
    }
    for round in 1..=settings.rounds {
        eprintln!("round {round} of {}", settings.rounds);
        for case in &settings.cases {
            for runner in runners.iter().filter(|it| it.cases.contains(case)) {
                let turn = runner.take_turn(*case, settings.duration).await;
                results.turns.push(turn);
            }
        }
        // Each could affect the next one.
        runners.reverse();
    }
    for runner in &runners {
        if runner.servers.leader(cluster).await != runner.leader {
            let contender = runner.contender;
            eprintln!("warning: the leader has changed, which may have slowed {contender}");
            results.has_leader_changed = true;
        }
    }
}

/// The processes of one contender. The first one runs the cases that need only one.
struct Runner<'a> {
    contender: Contender,
    cases: Vec<Case>,
    drivers: Vec<Driver>,
    servers: &'a Servers,
    leader: SocketAddr,
}

impl<'a> Runner<'a> {
    async fn start(
        contender: Contender,
        cases: &[Case],
        servers: &'a Servers,
        cluster: &Cluster,
    ) -> Self {
        let mut cases = cases.to_vec();
        cases.retain(|case| contender.supports(*case));
        let leader = servers.leader(cluster).await;
        let mut command = contender.cycle_program();
        // Our clients find the leader. The others get it, because a follower would add a hop.
        command.env("FENCEPOST_ENDPOINTS", cluster.endpoints());
        command.env("LOCK_SERVER", leader.to_string());
        let needed = cases.iter().map(|case| processes(contender, *case)).max();
        let mut drivers = Vec::new();
        for _ in 0..needed.unwrap_or(0) {
            drivers.push(Driver::start(&mut command).await);
        }
        Self {
            contender,
            cases,
            drivers,
            servers,
            leader,
        }
    }

    /// A JVM, of the client or of the servers, gets `jvm_time` for all cases together.
    fn warm_up_time(&self, case: Case, jvm_time: Duration) -> Duration {
        match (self.contender.language, self.contender.system(), case) {
            (Language::Java, ..) | (_, System::ZooKeeper, _) => {
                jvm_time.div_f64(self.cases.len() as f64)
            }
            (Language::Typescript, _, Case::Processes) => jvm_time / 3,
            (Language::Typescript, ..) => jvm_time / 10,
            _ => jvm_time / 60,
        }
    }

    fn drivers(&self, case: Case) -> &[Driver] {
        &self.drivers[..processes(self.contender, case)]
    }

    async fn take_turn(&self, case: Case, duration: Duration) -> Turn {
        self.cycle(case, LEAD_IN).await;
        let cpu_times = || {
            let clients = self.drivers(case).iter();
            let clients = total_cpu_time(clients.map(|driver| driver.process.child.id()));
            (total_cpu_time(self.servers.process_ids), clients)
        };
        let before = cpu_times();
        let (locks, locks_per_second) = self.cycle(case, duration).await;
        let after = cpu_times();
        let contender = self.contender;
        assert!(locks > 0.0, "{contender} took no lock in {duration:?}");
        eprintln!("  {case}, {contender}: {locks_per_second:.0} per second");
        let us_per_lock = |time: Duration| time.as_secs_f64() * 1e6 / locks;
        Turn {
            contender,
            case,
            locks_per_second,
            server_cpu_us_per_lock: us_per_lock(after.0 - before.0),
            client_cpu_us_per_lock: us_per_lock(after.1 - before.1),
        }
    }

    /// Returns the number of locks, and the locks per second.
    async fn cycle(&self, case: Case, duration: Duration) -> (f64, f64) {
        let (drivers, id) = (self.drivers(case), self.contender.to_string());
        for driver in drivers {
            let mut fields = json!({
                "prefix": format!("cycle/{}/lock", driver.process.child.id()),
                "holders": case.holders() / drivers.len(),
                "shared": case.is_shared(),
                "duration_ms": duration.as_millis(),
                "wait_ms": WAIT.as_millis(),
            });
            if case == Case::Processes && drivers.len() == 1 {
                fields["separate_clients"] = true.into();
            }
            if let Some(ttl) = case.ttl() {
                fields["ttl_ms"] = json!(ttl.as_millis());
            }
            driver.send_with("cycle", &id, fields);
        }
        tokio::time::sleep(duration).await;
        let (mut locks, mut longest_ms) = (0.0, 1.0);
        for driver in drivers {
            let cycled = driver.expect(&id, "cycled").await;
            locks += cycled["count"].as_f64().unwrap();
            longest_ms = cycled["elapsed_ms"].as_f64().unwrap().max(longest_ms);
        }
        (locks, locks * 1e3 / longest_ms)
    }
}

/// Java has separate clients instead of processes, because each JVM would need its own warm-up.
fn processes(contender: Contender, case: Case) -> usize {
    match case {
        Case::Processes if contender.language != Language::Java => case.holders(),
        _ => 1,
    }
}

fn total_cpu_time(process_ids: impl IntoIterator<Item = u32>) -> Duration {
    let ids = process_ids.into_iter();
    ids.map(|id| cpu_time(&id.to_string())).sum()
}
