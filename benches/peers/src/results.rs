//! The results of a run, as a JSON file.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::common::{machine::processor, number::number, program, summary::Summary};

/// A system, or one of the ways to call it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Peer {
    /// Three nodes, called through the client library
    Fencepost,
    /// The same nodes, called by single gRPC calls
    FencepostCalls,
    /// The same nodes, called through the JSON API
    FencepostJson,
    /// Three nodes with TLS and access control, called through the client library
    FencepostTls,
    /// Three members
    Etcd,
    /// The same members, called through their JSON gateway
    EtcdJson,
    /// Three servers
    Zookeeper,
    /// One server
    Redis,
    /// One server
    Postgres,
    /// One gRPC server that does nothing, called by single gRPC calls
    Empty,
}

impl Peer {
    pub const ALL: [Self; 10] = [
        Self::Fencepost,
        Self::FencepostCalls,
        Self::FencepostJson,
        Self::FencepostTls,
        Self::Etcd,
        Self::EtcdJson,
        Self::Zookeeper,
        Self::Redis,
        Self::Postgres,
        Self::Empty,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Fencepost => "fencepost",
            Self::FencepostCalls => "fencepost, single calls",
            Self::FencepostJson => "fencepost, JSON",
            Self::FencepostTls => "fencepost, secured",
            Self::Etcd => "etcd",
            Self::EtcdJson => "etcd, JSON gateway",
            Self::Zookeeper => "ZooKeeper",
            Self::Redis => "Redis",
            Self::Postgres => "PostgreSQL",
            Self::Empty => "empty gRPC server",
        }
    }

    /// Whether the system is a cluster whose grants survive the loss of a server.
    fn is_replicated(self) -> bool {
        !matches!(self, Self::Redis | Self::Postgres | Self::Empty)
    }

    pub fn supports(self, workload: Workload) -> bool {
        match workload {
            Workload::OwnConnections(_) => true,
            // These turns are long, so only the closest rivals of single calls take part.
            Workload::ManyConnections(_) => matches!(
                self,
                Self::Fencepost | Self::FencepostCalls | Self::Zookeeper | Self::Empty
            ),
            // The others process the requests of one connection in order.
            Workload::OneConnection(_) => !matches!(
                self,
                Self::FencepostJson | Self::EtcdJson | Self::Zookeeper | Self::Postgres
            ),
            Workload::OneLock(_) => self.has_queue(),
        }
    }

    /// Whether the system has a first-come queue. Waiting is the same for all ways to call a system.
    pub fn has_queue(self) -> bool {
        self.is_replicated()
            && !matches!(
                self,
                Self::FencepostCalls | Self::FencepostJson | Self::EtcdJson
            )
    }
}

/// What the clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// This many clients take different locks, each over a separate connection.
    OwnConnections(usize),
    /// The same with very many clients, in longer turns.
    ManyConnections(usize),
    /// This many clients take different locks over one connection.
    OneConnection(usize),
    /// So many clients wait for the same lock.
    OneLock(usize),
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OwnConnections(1) => write!(f, "1 client"),
            Self::OwnConnections(count) => write!(f, "{count} clients"),
            Self::ManyConnections(count) => write!(f, "{} clients", number(*count as f64)),
            Self::OneConnection(count) => write!(f, "{count} clients, one connection"),
            Self::OneLock(count) => write!(f, "{count} clients, one lock"),
        }
    }
}

/// How a leader fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Failure {
    /// SIGKILL: the process has crashed, and its kernel closes the connections.
    Killed,
    /// SIGSTOP: as with a silent machine, only a timeout shows the other servers that the leader has failed.
    Paused,
}

impl Failure {
    pub const ALL: [Self; 2] = [Self::Killed, Self::Paused];
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Killed => "leader killed",
            Self::Paused => "leader paused",
        })
    }
}

/// The result of one measurement. A pair is an acquire and its release.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Sample {
    pub pairs_per_second: f64,
    pub acquire_p50_ms: f64,
    pub acquire_p99_ms: f64,
    /// The CPU time of all servers of the system.
    pub server_cpu_us_per_pair: f64,
    /// The CPU time of the process that runs all clients.
    pub client_cpu_us_per_pair: f64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Measurement {
    peer: Peer,
    workload: Workload,
    sample: Sample,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Results {
    /// The version and the commit of fencepost.
    #[serde(default = "unknown_program")]
    pub program: String,
    /// The measured systems with their versions. Those from this repository have none.
    pub versions: BTreeMap<Peer, String>,
    measurements: Vec<Measurement>,
    pub cores: usize,
    /// The name of the processor, or nothing.
    #[serde(default)]
    pub processor: String,
    /// How often one writer could append 4 KiB and sync them, measured before each round.
    pub disk_syncs_per_second: Vec<f64>,
    /// The times from the failure of the leader to the next grant, in milliseconds.
    pub failovers_ms: BTreeMap<Peer, BTreeMap<Failure, Vec<f64>>>,
}

fn unknown_program() -> String {
    "an unknown build".to_owned()
}

impl Results {
    pub fn new(fencepost: &Path, versions: BTreeMap<Peer, String>) -> Result<Self> {
        Ok(Self {
            program: program::version(fencepost)?,
            versions,
            measurements: Vec::new(),
            cores: std::thread::available_parallelism()?.get(),
            processor: processor().unwrap_or_default(),
            disk_syncs_per_second: Vec::new(),
            failovers_ms: BTreeMap::new(),
        })
    }

    pub fn read(file: &Path) -> Result<Self> {
        let error = || format!("cannot read {}", file.display());
        serde_json::from_reader(File::open(file).with_context(error)?).with_context(error)
    }

    pub fn save(&self, file: &Path) -> Result<()> {
        Ok(serde_json::to_writer_pretty(File::create(file)?, self)?)
    }

    pub fn add(&mut self, peer: Peer, workload: Workload, sample: Sample) {
        self.measurements.push(Measurement {
            peer,
            workload,
            sample,
        });
    }

    /// The measured workloads, without repetitions.
    pub fn workloads(&self) -> Vec<Workload> {
        let mut workloads = Vec::new();
        for measurement in &self.measurements {
            if !workloads.contains(&measurement.workload) {
                workloads.push(measurement.workload);
            }
        }
        workloads
    }

    /// Summarizes one value over all rounds; `None` if it was not measured.
    pub fn summary(
        &self,
        peer: Peer,
        workload: Workload,
        value: fn(&Sample) -> f64,
    ) -> Option<Summary> {
        Summary::of(self.samples(peer, workload).map(value).collect())
    }

    /// Divides the rate of `peer` by that of `other` in each round, and summarizes these ratios.
    pub fn ratio(&self, peer: Peer, other: Peer, workload: Workload) -> Option<Summary> {
        let rounds = self
            .samples(peer, workload)
            .zip(self.samples(other, workload));
        let ratios = rounds.map(|(own, other)| own.pairs_per_second / other.pairs_per_second);
        Summary::of(ratios.collect())
    }

    /// One for each round, in their order.
    fn samples(&self, peer: Peer, workload: Workload) -> impl Iterator<Item = &Sample> {
        let measured = self.measurements.iter();
        let measured = measured.filter(move |m| m.peer == peer && m.workload == workload);
        measured.map(|m| &m.sample)
    }
}

/// Returns a duration in milliseconds.
pub fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}
