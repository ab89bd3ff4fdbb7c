//! A complete run: starts all systems, and measures them in turns.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::Args;
use crate::load::{self, Timing};
use crate::results::{Failure, Peer, Results, Workload, millis};
use crate::systems::{
    self, Api, Clients, Cluster, Empty, Etcd, EtcdGateway, Fencepost, Postgres, Redis, Security,
    System, ZooKeeper,
};

/// The number of clients that wait for one lock.
const WAITERS: usize = 64;

/// The number of clients in the longer turns. A node refuses calls if more than 4,096 are in progress.
const MANY_CONNECTIONS: usize = 2_560;

/// How much longer the turns with these connections are. Each of their locks takes most of a second.
const MANY_CONNECTIONS_TIME_FACTOR: u32 = 4;

/// The load before each measurement.
const WARM_UP: Duration = Duration::from_millis(700);

/// The load before the first round, in durations of a measurement.
const FIRST_WARM_UP: u32 = 4;

/// The same for ZooKeeper, whose virtual machine compiles its code meanwhile.
const FIRST_WARM_UP_ZOOKEEPER: u32 = 30;

type Systems = BTreeMap<Peer, Arc<dyn System>>;

/// Measures everything. One thread runs all clients, because the servers need the processor.
#[tokio::main(flavor = "current_thread")]
pub async fn run(args: &Args) -> Result<Results> {
    let directory = args.target.join("peers");
    let (data, file) = (directory.join("data"), directory.join("results.json"));
    // It exists if an earlier run was interrupted.
    let _ = fs::remove_dir_all(&data);
    fs::create_dir_all(&data)?;
    check_file_system(&data)?;
    let systems = start(args, &data)?;
    let timing = Timing {
        warm_up: WARM_UP,
        duration: args.duration,
    };
    warm_up(&systems, &args.clients, args.duration).await?;
    let mut results = Results::new(&args.fencepost, versions(&systems).await?)?;
    for round in 0..args.rounds {
        let syncs = disk_syncs_per_second(&data)?;
        eprintln!(
            "round {} of {}: {syncs:.0} disk syncs per second",
            round + 1,
            args.rounds
        );
        results.disk_syncs_per_second.push(syncs);
        let order = order(systems.keys().copied().collect(), round);
        measure_round(&systems, &order, &workloads(args), timing, &mut results).await?;
        // If a later round fails, the results of this one can still be used.
        results.save(&file)?;
    }
    if !args.rates_only {
        fail_over(&systems, args.rounds, &mut results).await?;
    }
    results.save(&file)?;
    eprintln!("wrote {}", file.display());
    drop(systems);
    fs::remove_dir_all(&data)?;
    Ok(results)
}

/// Waits for all servers, and puts each system under load.
async fn warm_up(systems: &Systems, clients: &[usize], duration: Duration) -> Result<()> {
    let clients = *clients.iter().max().context("--clients is empty")?;
    for (peer, system) in systems {
        eprintln!("starting {}", peer.name());
        systems::wait_until_ready(&**system).await?;
        let clients = connect(&**system, Workload::OwnConnections(clients)).await?;
        let turns = match peer {
            Peer::Zookeeper => FIRST_WARM_UP_ZOOKEEPER,
            _ => FIRST_WARM_UP,
        };
        let timing = Timing {
            warm_up: Duration::ZERO,
            duration: duration * turns,
        };
        load::measure(clients, system.servers(), timing).await?;
    }
    Ok(())
}

async fn versions(systems: &Systems) -> Result<BTreeMap<Peer, String>> {
    let mut versions = BTreeMap::new();
    for (peer, system) in systems {
        versions.insert(*peer, system.version().await?);
    }
    Ok(versions)
}

async fn measure_round(
    systems: &Systems,
    order: &[Peer],
    workloads: &[Workload],
    timing: Timing,
    results: &mut Results,
) -> Result<()> {
    for workload in workloads {
        let factor = match workload {
            Workload::ManyConnections(_) => MANY_CONNECTIONS_TIME_FACTOR,
            _ => 1,
        };
        let timing = Timing {
            warm_up: timing.warm_up * factor,
            duration: timing.duration * factor,
        };
        for peer in order.iter().filter(|peer| peer.supports(*workload)) {
            let system = &*systems[peer];
            let clients = connect(system, *workload).await?;
            let sample = load::measure(clients, system.servers(), timing).await?;
            let rate = sample.pairs_per_second;
            eprintln!("  {workload}, {}: {rate:.0} per second", peer.name());
            results.add(*peer, *workload, sample);
        }
    }
    Ok(())
}

async fn fail_over(systems: &Systems, trials: usize, results: &mut Results) -> Result<()> {
    for (peer, system) in systems.iter().filter(|(peer, _)| peer.has_queue()) {
        let times = results.failovers_ms.entry(*peer).or_default();
        for failure in Failure::ALL {
            for _ in 0..trials {
                let took = millis(systems::fail_over(&**system, failure).await?);
                eprintln!("{}, {failure}: next grant after {took:.0} ms", peer.name());
                times.entry(failure).or_default().push(took);
            }
        }
    }
    Ok(())
}

fn workloads(args: &Args) -> Vec<Workload> {
    let clients = &args.clients;
    let own = clients.iter().copied().map(Workload::OwnConnections);
    if args.rates_only {
        return own.collect();
    }
    let most = clients.iter().copied().max().filter(|count| *count > 1);
    own.chain([Workload::ManyConnections(MANY_CONNECTIONS)])
        .chain(most.map(Workload::OneConnection))
        .chain([Workload::OneLock(WAITERS)])
        .collect()
}

/// The order of the systems differs between rounds, because each could affect the next one.
fn order(mut peers: Vec<Peer>, round: usize) -> Vec<Peer> {
    let first = round % peers.len();
    peers.rotate_left(first);
    // With two systems, this would undo the rotation.
    if round % 2 == 1 && peers.len() > 2 {
        peers.reverse();
    }
    peers
}

/// Connects the clients of a workload to the leader.
async fn connect(system: &dyn System, workload: Workload) -> Result<Clients> {
    let leader = system.leader().await?;
    let resource = |client| format!("lock-{client}");
    let mut clients = Clients::new();
    match workload {
        Workload::OwnConnections(count) | Workload::ManyConnections(count) => {
            for client in 0..count {
                clients.extend(system.connect(leader, &[resource(client)]).await?);
            }
        }
        Workload::OneConnection(count) => {
            let resources: Vec<_> = (0..count).map(resource).collect();
            clients = system.connect(leader, &resources).await?;
        }
        Workload::OneLock(count) => {
            for _ in 0..count {
                clients.push(system.connect_waiter(leader, "queue").await?);
            }
        }
    }
    Ok(clients)
}

/// Starts the servers of the selected systems.
fn start(args: &Args, data: &Path) -> Result<Systems> {
    let program = &args.fencepost;
    let mut cluster = None;
    let mut fencepost = |api| -> Result<Arc<dyn System>> {
        let cluster = match &cluster {
            Some(cluster) => Arc::clone(cluster),
            None => Arc::clone(cluster.insert(Cluster::start(data, program, Security::None)?)),
        };
        Ok(Arc::new(Fencepost { cluster, api }))
    };
    let mut members = None;
    let mut etcd = || -> Result<Arc<Etcd>> {
        Ok(Arc::clone(match &members {
            Some(members) => members,
            None => members.insert(Arc::new(Etcd::start(data, &args.root)?)),
        }))
    };
    let mut systems = Systems::new();
    for peer in &args.systems {
        let system: Arc<dyn System> = match peer {
            Peer::Fencepost => fencepost(Api::Library)?,
            Peer::FencepostCalls => fencepost(Api::SingleCalls)?,
            Peer::FencepostJson => fencepost(Api::Json)?,
            Peer::FencepostTls => Arc::new(Fencepost {
                cluster: Cluster::start(data, program, Security::Tls)?,
                api: Api::Library,
            }),
            Peer::Etcd => etcd()?,
            Peer::EtcdJson => Arc::new(EtcdGateway(etcd()?)),
            Peer::Zookeeper => Arc::new(ZooKeeper::start(data, &args.root)?),
            Peer::Redis => Arc::new(Redis::start(data)?),
            Peer::Postgres => Arc::new(Postgres::start(data)?),
            Peer::Empty => Arc::new(Empty::start(data)?),
        };
        systems.insert(*peer, system);
    }
    Ok(systems)
}

/// Fails if `directory` is in memory, where syncing costs nothing.
fn check_file_system(directory: &Path) -> Result<()> {
    let output = Command::new("stat")
        .args(["-f", "-c", "%T"])
        .arg(directory)
        .output()?;
    let kind = String::from_utf8(output.stdout)?;
    ensure!(
        !["tmpfs", "ramfs"].contains(&kind.trim()),
        "{} is not on a disk; set CARGO_TARGET_DIR to a directory that is",
        directory.display()
    );
    Ok(())
}

/// Measures how often one writer can append 4 KiB and sync them. A low value shows a slow or busy disk.
fn disk_syncs_per_second(directory: &Path) -> Result<f64> {
    let mut file = File::create(directory.join("syncs"))?;
    let start = Instant::now();
    let mut syncs = 0.0;
    while start.elapsed() < Duration::from_millis(500) {
        file.write_all(&[1; 4096])?;
        file.sync_data()?;
        syncs += 1.0;
    }
    Ok(syncs / start.elapsed().as_secs_f64())
}
